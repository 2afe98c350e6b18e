//! Members on other hosts: the routes to them, their control, and the plans that use it.

mod here;
mod kube;
mod lab;
mod pods;
mod real;
mod renew;
mod secrets;
mod ssh;
mod trial;

use crate::support::staging::column;

/// The processes whose variables have this text.
fn processes_with(text: &str) -> Vec<String> {
    let all = std::fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
    let read = |path: std::path::PathBuf| {
        String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
    };
    all.filter(|it| read(it.join("environ")).contains(text))
        .map(|it| read(it.join("cmdline")))
        .collect()
}
