//! Simulates a full disk for an etcd, by a limit on the size of its files (`RLIMIT_FSIZE`).
//!
//! The limit can be changed while the process runs. Go programs get an error from the write ("file too
//! large"). Our own node would be killed by a signal, so it uses the fault file instead.

/// Small enough for the next commit to fail (etcd's database is always larger), and large enough for
/// the last lines in an empty log file.
const BYTES: u64 = 8 << 10;

/// Sets or removes the limit.
pub fn limit_files(pid: u32, limited: bool) -> Result<(), String> {
    os::process::limit_file_size(pid, limited.then_some(BYTES))
        .map_err(|error| format!("cannot limit the size of its files: {error}"))
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_limit_is_set_and_removed() {
        let mut child = Command::new("/bin/sleep").arg("600").stdin(Stdio::null()).spawn().unwrap();
        let limits = || {
            let path = format!("/proc/{}/limits", child.id());
            let text = std::fs::read_to_string(path).unwrap();
            let line = text.lines().find(|line| line.starts_with("Max file size")).unwrap();
            line.split_whitespace().nth(3).unwrap().to_owned()
        };
        let before = limits();
        limit_files(child.id(), true).unwrap();
        assert_eq!(limits(), BYTES.to_string());
        limit_files(child.id(), false).unwrap();
        assert_eq!(limits(), before);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(limit_files(0, true).is_err());
    }
}
