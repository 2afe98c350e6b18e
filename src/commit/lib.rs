//! The git commit that the program is built from.
//!
//! Invariant: a new commit compiles only the target that uses the macro. A build script would
//! compile every test of its package again.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// The abbreviated commit of the package that is compiled, as an `Option<&str>`. `None` without git,
/// or if the package is not the root of a checkout.
#[proc_macro]
pub fn abbreviated(_: TokenStream) -> TokenStream {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let code = package.and_then(|package| expression(&package));
    code.as_deref().unwrap_or("None").parse().expect("an expression")
}

fn expression(package: &Path) -> Option<String> {
    // Sources that were unpacked inside another repository do not have its commit.
    if !package.join(".git").exists() {
        return None;
    }
    let commit = rev_parse(package, &["--short=8", "HEAD"])?;
    let branch = rev_parse(package, &["--symbolic-full-name", "HEAD"])?;
    let mut code = String::new();
    // Cargo watches included files, and one of these changes when the commit does.
    for name in ["HEAD", "logs/HEAD", &branch] {
        let file = package.join(rev_parse(package, &["--git-path", name])?);
        if let Some(file) = file.to_str().filter(|_| file.is_file()) {
            code += &format!("const _: &[u8] = include_bytes!({file:?});");
        }
    }
    Some(format!("{{ {code} Some({commit:?}) }}"))
}

fn rev_parse(package: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(package).arg("rev-parse").args(arguments).output();
    let output = output.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim_end().to_owned())
}
