//! The version and commit of this program, and the etcd version that members report.
//!
//! Clients and tools depend on the version of the API, so members report the version of etcd whose
//! behaviour they follow. The version of this program is in `Cargo.toml`.

use std::sync::LazyLock;

/// The etcd version the API follows.
pub const ETCD_VERSION: &str = "3.7.4";

/// The commit that this program was built from; `None` if it was built outside git.
const COMMIT: Option<&str> = commit::abbreviated!();

/// What `etcd-tui --version` prints after the name. The version is the first word, because scripts
/// parse it.
pub fn release() -> &'static str {
    static RELEASE: LazyLock<String> = LazyLock::new(|| release_of(COMMIT));
    &RELEASE
}

fn release_of(commit: Option<&str>) -> String {
    format!("{} (commit {})", env!("CARGO_PKG_VERSION"), commit.unwrap_or("unknown"))
}

/// The output of `node --version`: etcd's four lines with its labels, because scripts parse them. The
/// launcher tells our node from etcd by the word `etcd-tui`.
pub fn version_lines() -> String {
    format!(
        "etcd Version: {ETCD_VERSION}\nGit SHA: {} (etcd-tui {})\nGo Version: none (Rust {})\nGo OS/Arch: {}/{}\n",
        COMMIT.unwrap_or("Not provided"),
        env!("CARGO_PKG_VERSION"),
        env!("CARGO_PKG_RUST_VERSION"),
        std::env::consts::OS,
        go_architecture(std::env::consts::ARCH),
    )
}

/// Go's name of an architecture.
fn go_architecture(rust: &str) -> &str {
    match rust {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_four_lines_have_etcds_labels() {
        let lines = version_lines();
        let labels: Vec<_> = lines.lines().filter_map(|line| line.split_once(": ")).collect();
        let names: Vec<_> = labels.iter().map(|(label, _)| *label).collect();
        assert_eq!(names, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]);
        assert_eq!(labels[0].1, ETCD_VERSION);
    }

    #[test]
    fn the_release_is_the_version_and_then_the_commit() {
        let version = env!("CARGO_PKG_VERSION");
        assert_eq!(release_of(Some("c834a619")), format!("{version} (commit c834a619)"));
        assert_eq!(release_of(None), format!("{version} (commit unknown)"));
        assert!(crate::cli::definition().render_version().contains(release()));
    }

    #[test]
    fn architectures_are_named_as_in_go() {
        assert_eq!(go_architecture("x86_64"), "amd64");
        assert_eq!(go_architecture("riscv64"), "riscv64");
    }
}
