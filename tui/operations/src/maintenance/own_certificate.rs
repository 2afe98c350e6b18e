//! The file of this session's client certificate.
//!
//! Invariant: it is replaced whole, and its old content is kept beside it.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use client::Pool;
use client::certificates::Certificate;

/// `None` also if it was read from a member's host.
pub fn read(pool: &Pool) -> Option<(PathBuf, Certificate)> {
    let path = pool.credentials().connector.own_certificates()?.path?;
    let certificate = Certificate::all_in(&fs::read(&path).ok()?).into_iter().next()?;
    Some((path, certificate))
}

/// Replaces the first certificate of a file, which may also have a chain and a key.
pub fn install(path: &Path, pem: &str, work: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let (old, metadata) = (fs::read_to_string(&path)?, path.metadata()?);
    let parts = old
        .split_once("-----BEGIN CERTIFICATE-----")
        .zip(old.split_once("-----END CERTIFICATE-----"));
    let ((before, _), (_, after)) = parts.ok_or(io::ErrorKind::InvalidData)?;
    let kept = path.with_added_extension(format!("before-{work}"));
    if !kept.exists() {
        fs::copy(&path, kept)?;
    }
    let mut new = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    write!(new, "{}{}{after}", without_description(before), pem.trim_end())?;
    fchown(new.as_file(), Some(metadata.uid()), Some(metadata.gid()))?;
    new.as_file().set_permissions(metadata.permissions())?;
    new.as_file().sync_all()?;
    new.persist(&path)?;
    Ok(())
}

/// The text above a certificate without openssl's description of it, which easy-rsa puts there.
fn without_description(above: &str) -> String {
    let mut kept = String::new();
    let mut is_description = false;
    for line in above.split_inclusive('\n') {
        if line.trim_end() == "Certificate:" {
            is_description = true;
        } else if line.starts_with("-----BEGIN ") {
            is_description = false;
        }
        if !is_description {
            kept += line;
        }
    }
    kept
}
