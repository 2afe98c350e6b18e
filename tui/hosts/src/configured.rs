//! The names that the user has configured for ssh and kubectl, as suggestions.
//!
//! Invariant: no host and no API server is contacted, and what cannot be read is left out.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

const KUBECTL_WITHIN: Duration = Duration::from_secs(2);

/// The aliases in `~/.ssh/config`, and in the files that it includes.
pub fn ssh_hosts() -> Vec<String> {
    std::env::home_dir().map(|home| ssh_hosts_in(&home)).unwrap_or_default()
}

fn ssh_hosts_in(home: &Path) -> Vec<String> {
    let mut hosts = BTreeSet::new();
    let mut read = BTreeSet::new();
    let mut files = vec![home.join(".ssh/config")];
    while let Some(file) = files.pop() {
        if !file.is_file() || !read.insert(file.clone()) {
            continue;
        }
        for line in String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).lines() {
            let words = line.split([' ', '\t', '=', '"']).filter(|word| !word.is_empty());
            let mut words = words.take_while(|word| !word.starts_with('#'));
            match words.next().unwrap_or_default().to_lowercase().as_str() {
                "host" => hosts.extend(
                    words.filter(|name| !name.contains(['*', '?', '!'])).map(str::to_owned),
                ),
                "include" => files.extend(words.flat_map(|pattern| included(home, pattern))),
                _ => {}
            }
        }
    }
    hosts.into_iter().collect()
}

/// Of the patterns that ssh knows, only a star in the name of the file is followed.
fn included(home: &Path, pattern: &str) -> Vec<PathBuf> {
    let path = pattern
        .strip_prefix("~/")
        .map_or_else(|| home.join(".ssh").join(pattern), |rest| home.join(rest));
    let name = pattern.rsplit('/').next().unwrap_or_default();
    let (Some(directory), Some((start, end))) = (path.parent(), name.split_once('*')) else {
        return vec![path];
    };
    let fits = |entry: &std::fs::DirEntry| {
        entry
            .file_name()
            .to_str()
            .is_some_and(|name| name.starts_with(start) && name.ends_with(end))
    };
    directory
        .read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .filter(fits)
        .map(|entry| entry.path())
        .collect()
}

pub async fn kube_contexts() -> Vec<String> {
    let mut kubectl = tokio::process::Command::new("kubectl");
    kubectl
        .args(["config", "get-contexts", "--output=name"])
        .stdin(Stdio::null())
        .kill_on_drop(true);
    match tokio::time::timeout(KUBECTL_WITHIN, kubectl.output()).await {
        Ok(Ok(output)) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_are_found_in_included_files_and_patterns_are_not() {
        let home = tempfile::tempdir().unwrap();
        let ssh = home.path().join(".ssh");
        std::fs::create_dir_all(ssh.join("more")).unwrap();
        std::fs::write(
            ssh.join("config"),
            "Include more/*.conf missing\r\nHost cp1 cp-* !x # old\n HostName a\n",
        )
        .unwrap();
        std::fs::write(ssh.join("more/a.conf"), "include ~/.ssh/config\nhost=\"cp2\"").unwrap();
        std::fs::write(ssh.join("more/a.old"), "Host gone").unwrap();
        assert_eq!(ssh_hosts_in(home.path()), ["cp1", "cp2"]);
    }
}
