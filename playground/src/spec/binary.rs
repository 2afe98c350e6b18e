//! Finds an etcd program and its version.
//!
//! The program is run with `--version`, with limits on its time and output, because it may be any
//! program. Version and checksum become part of the plan: reports name what was run, and a replaced
//! program is noticed.

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, BufRead as _, BufReader, Read},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::mpsc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::Version;
use crate::{PlaygroundError, ownership};

/// How long a program may take to print its version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of its output that are read.
const OUTPUT_MAX: u64 = 16 << 10;

/// An etcd program.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Binary {
    /// Its path.
    pub path: PathBuf,
    /// The version that it prints.
    pub version: Version,
    /// Its checksum in hexadecimal.
    pub sha256: String,
}

impl Binary {
    /// The requested program, or else the one that `$ETCD_BIN` names, or else the first `etcd`
    /// in `$PATH`.
    pub fn find(asked: Option<&Path>) -> Result<Self, PlaygroundError> {
        let variable = std::env::var_os("ETCD_BIN").filter(|it| !it.is_empty());
        let path = std::env::var_os("PATH").unwrap_or_default();
        Self::examine(&choose(asked, variable.as_deref(), &path)?)
    }

    /// Checks a program: owner, version and checksum.
    pub fn examine(path: &Path) -> Result<Self, PlaygroundError> {
        let shown = path.display();
        let refused = |why: String| PlaygroundError::Refused(why);
        let path = path.canonicalize().map_err(|error| {
            refused(format!("there is no etcd at {shown} ({error}): choose one with --etcd-bin"))
        })?;
        if let Err(PlaygroundError::Unsafe { path: place, why }) = ownership::check(&path) {
            return Err(refused(format!(
                "{} {why}, who could replace the binary: choose an etcd that only you or root \
                 can change with --etcd-bin",
                place.display()
            )));
        }
        let said = ask_version(&path).map_err(|error| {
            refused(format!(
                "{shown} cannot be run as etcd ({error}): choose another with --etcd-bin"
            ))
        })?;
        if said.contains("etcd-tui") {
            return Err(refused(format!(
                "{shown} is the node of etcd-tui itself: leave --engine out to run it, or choose \
                 an etcd with --etcd-bin"
            )));
        }
        let version = Version::in_output(&said).ok_or_else(|| {
            let line = said.lines().next().unwrap_or("nothing").chars().take(80);
            let line: String = line.collect();
            refused(format!(
                "{shown} is not etcd, its --version prints {line:?}: choose another with --etcd-bin"
            ))
        })?;
        if version.is_too_old() {
            return Err(refused(format!(
                "{shown} is etcd {version}, and the oldest supported version is 3.4: choose \
                 another with --etcd-bin"
            )));
        }
        let sha256 = digest(&path).map_err(PlaygroundError::file("read", &path))?;
        Ok(Self { path, version, sha256 })
    }
}

fn choose(
    asked: Option<&Path>,
    variable: Option<&OsStr>,
    path: &OsStr,
) -> Result<PathBuf, PlaygroundError> {
    if let Some(asked) = asked {
        return Ok(asked.to_owned());
    }
    if let Some(variable) = variable {
        return Ok(PathBuf::from(variable));
    }
    let mut candidates = std::env::split_paths(path).map(|directory| directory.join("etcd"));
    candidates.find(|candidate| candidate.is_file()).ok_or_else(|| {
        PlaygroundError::Refused(
            "there is no etcd in $PATH: install one, or choose one with --etcd-bin or ETCD_BIN"
                .to_owned(),
        )
    })
}

/// The output of `--version`. The program is killed if it does not end by itself.
fn ask_version(program: &Path) -> io::Result<String> {
    let mut child = Command::new(program)
        .arg("--version")
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let output = child.stdout.take();
    let (told, heard) = mpsc::channel();
    std::thread::spawn(move || {
        let mut text = Vec::new();
        let read = output.map(|output| output.take(OUTPUT_MAX).read_to_end(&mut text));
        // The receiver is gone if this took too long.
        let _ = told.send(read.transpose().map(|_| text));
    });
    let said = heard.recv_timeout(VERSION_TIMEOUT);
    // Fails if it has ended already.
    let _ = child.kill();
    let _ = child.wait();
    let text = said.map_err(|_| io::Error::other("it does not print its version"))??;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn digest(path: &Path) -> io::Result<String> {
    let mut hasher = Sha256::new();
    let mut file = BufReader::new(File::open(path)?);
    while !file.fill_buf()?.is_empty() {
        hasher.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hasher.finalize().iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn script(dir: &Path, name: &str, text: &str) -> PathBuf {
        let path = dir.join(name);
        std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        path
    }

    #[test]
    fn a_program_is_identified_by_its_version_output() {
        let dir = tempfile::tempdir().unwrap();
        let path = script(dir.path(), "etcd", "echo 'etcd Version: 3.5.9'");
        let binary = Binary::examine(&path).unwrap();
        assert_eq!((binary.version.to_string().as_str(), binary.sha256.len()), ("3.5.9", 64));
        // Later versions must be accepted as well.
        let path = script(dir.path(), "next", "echo 'etcd Version: 3.9.0'");
        assert!(Binary::examine(&path).unwrap().version.is_untried());
    }

    #[test]
    fn every_wrong_program_has_its_sentence() {
        let dir = tempfile::tempdir().unwrap();
        let of = |name: &str, text: &str| {
            Binary::examine(&script(dir.path(), name, text)).unwrap_err().to_string()
        };
        for (said, expected) in [
            (of("old", "echo 'etcd Version: 3.3.27'"), "is etcd 3.3.27, and the oldest"),
            (of("ctl", "echo 'etcdctl version: 3.5.1'"), "is not etcd, its --version prints"),
            (of("mute", "exit 1"), "is not etcd"),
            (of("flood", "exec yes"), "is not etcd"),
            (of("own", "echo 'etcd Version: 3.6.0'; echo '(etcd-tui 1)'"), "leave --engine out"),
        ] {
            assert!(said.contains(expected) && said.contains("--etcd-bin"), "{said}");
        }
        let missing = Binary::examine(&dir.path().join("missing")).unwrap_err().to_string();
        assert!(missing.contains("there is no etcd at"), "{missing}");
        std::fs::write(dir.path().join("plain"), "x").unwrap();
        let plain = Binary::examine(&dir.path().join("plain")).unwrap_err().to_string();
        assert!(plain.contains("cannot be run as etcd"), "{plain}");
    }

    #[test]
    fn a_program_that_others_can_replace_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = script(dir.path(), "etcd", "echo 'etcd Version: 3.5.9'");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o777)).unwrap();
        let error = Binary::examine(&path).unwrap_err().to_string();
        assert!(error.contains("can be changed by other users") && error.contains("--etcd-bin"));
    }

    #[test]
    fn the_requested_program_comes_before_those_of_the_environment() {
        let dir = tempfile::tempdir().unwrap();
        script(dir.path(), "etcd", "true");
        let path = dir.path().as_os_str();
        let asked = choose(Some(Path::new("/a")), Some(OsStr::new("/b")), path).unwrap();
        assert_eq!(asked, Path::new("/a"));
        assert_eq!(choose(None, Some(OsStr::new("/b")), path).unwrap(), Path::new("/b"));
        assert_eq!(choose(None, None, path).unwrap(), dir.path().join("etcd"));
        let error = choose(None, None, OsStr::new("/nonexistent")).unwrap_err().to_string();
        assert!(error.contains("ETCD_BIN"), "{error}");
    }
}
