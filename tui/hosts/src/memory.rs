//! What is remembered of a cluster between sessions, as a JSON file that only this user can read.
//!
//! A member that is down cannot say how it ran, and a cluster without a quorum may not say who its
//! members are.
//!
//! Invariant: a file is replaced whole, and one of a later format is neither read nor replaced.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use protocol::LaterFormat;
use protocol::identity::ClusterIdentity;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Longer names are cut, and told apart by a hash.
const NAME_BYTES_MAX: usize = 80;

#[derive(Serialize, Deserialize)]
struct File<T> {
    format: u32,
    content: T,
}

/// Why a file that exists cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MemoryError {
    #[error("cannot read {}: {cause}", file.display())]
    Unreadable { file: PathBuf, cause: io::Error },
    #[error("{} is damaged: {cause}", file.display())]
    Damaged { file: PathBuf, cause: serde_json::Error },
    #[error(transparent)]
    LaterFormat(#[from] LaterFormat),
}

#[derive(Clone, Debug)]
pub struct Memory {
    file: PathBuf,
    format: u32,
}

impl Memory {
    /// The file for `what` is known of the cluster with this title. Creates nothing.
    pub fn new(state_directory: &Path, what: &str, title: &str) -> Self {
        let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
        let name: String = title.chars().map(plain).take(NAME_BYTES_MAX).collect();
        let mut hash = flate2::Crc::new();
        hash.update(title.as_bytes());
        Self {
            file: state_directory.join(what).join(format!("{name}-{:08x}.json", hash.sum())),
            format: 1,
        }
    }

    /// For a content that has changed: this format is written, and all up to it are read.
    pub fn with_format(self, format: u32) -> Self {
        Self { format, ..self }
    }

    pub fn exists(&self) -> bool {
        self.file.exists()
    }

    /// The default only if there is no file. For what cannot be found again, such as a plan's progress.
    pub fn read<T: DeserializeOwned + Default>(&self) -> Result<T, MemoryError> {
        let bytes = match fs::read(&self.file) {
            Ok(bytes) => bytes,
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(T::default()),
            Err(cause) => return Err(MemoryError::Unreadable { file: self.file.clone(), cause }),
        };
        let damaged = |cause| MemoryError::Damaged { file: self.file.clone(), cause };
        let File { format, content } = serde_json::from_slice(&bytes).map_err(damaged)?;
        LaterFormat::check(&self.file, format, self.format)?;
        serde_json::from_value(content).map_err(damaged)
    }

    /// The default also if the file is unreadable or damaged. For what can be found again.
    pub fn load<T: DeserializeOwned + Default>(&self) -> Result<T, LaterFormat> {
        match self.read() {
            Ok(content) => Ok(content),
            Err(MemoryError::LaterFormat(later)) => Err(later),
            Err(MemoryError::Unreadable { .. } | MemoryError::Damaged { .. }) => Ok(T::default()),
        }
    }

    pub fn remove(&self) -> io::Result<()> {
        fs::remove_file(&self.file)
    }

    pub fn save<T: Serialize>(&self, content: &T) -> io::Result<()> {
        self.draft(content)?.persist(&self.file)?;
        fs::File::open(self.directory())?.sync_all()
    }

    /// Fails where [`Self::save`] would, and does not replace the file.
    pub fn test_saving<T: Serialize>(&self, content: &T) -> io::Result<()> {
        self.draft(content)?.close()
    }

    fn directory(&self) -> &Path {
        self.file.parent().unwrap_or(Path::new("."))
    }

    fn draft<T: Serialize>(&self, content: &T) -> io::Result<tempfile::NamedTempFile> {
        self.load::<()>().map_err(io::Error::other)?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(self.directory())?;
        let mut draft = tempfile::NamedTempFile::new_in(self.directory())?;
        draft.write_all(&serde_json::to_vec_pretty(&File { format: self.format, content })?)?;
        draft.as_file().sync_all()?;
        Ok(draft)
    }
}

impl crate::Site {
    /// Adds the addresses at which this remembered member leads to its cluster.
    pub fn add_to(&self, identity: &mut ClusterIdentity) {
        identity.add_advertised(&self.member.client_urls);
        // An address behind a gateway may mean another machine from here.
        if let Some(host) = &self.ssh
            && host.via.is_none()
        {
            identity.add_ssh_host(&host.to_string());
        }
    }
}

impl crate::Reach {
    /// Where its pods were found, which a saved context remembers.
    pub fn kube_place(&self) -> Option<crate::KubePlace> {
        self.kube.as_ref().map(|kube| kube.place.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_of_saving_keeps_what_another_command_has_saved() {
        let directory = tempfile::tempdir().unwrap();
        let memory = Memory::new(directory.path(), "plans", "prod");
        memory.save(&2).unwrap();
        memory.test_saving(&1).unwrap();
        assert_eq!(memory.read::<u8>().unwrap(), 2);
        assert_eq!(memory.directory().read_dir().unwrap().count(), 1);
        assert!(Memory::new(&memory.file, "plans", "prod").test_saving(&1).is_err());
    }

    #[test]
    fn titles_that_look_alike_have_files_of_their_own() {
        let directory = tempfile::tempdir().unwrap();
        let memory = |title| Memory::new(directory.path(), "hosts", title);
        memory("ssh://a.b").save(&1).unwrap();
        assert_eq!((memory("ssh://a.b").load(), memory("ssh://a-b").load()), (Ok(1), Ok(0)));
    }

    #[test]
    fn only_a_missing_file_is_read_as_the_default() {
        let directory = tempfile::tempdir().unwrap();
        let memory = Memory::new(directory.path(), "plans", "prod");
        assert_eq!(memory.read::<u32>().unwrap(), 0);
        memory.save(&"no number").unwrap();
        assert!(matches!(memory.read::<u32>(), Err(MemoryError::Damaged { .. })));
        fs::write(&memory.file, "{").unwrap();
        assert!(matches!(memory.read::<u32>(), Err(MemoryError::Damaged { .. })));
        fs::remove_file(&memory.file).unwrap();
        fs::create_dir(&memory.file).unwrap();
        assert!(matches!(memory.read::<u32>(), Err(MemoryError::Unreadable { .. })));
    }

    #[test]
    fn a_later_format_is_left_untouched() {
        let directory = tempfile::tempdir().unwrap();
        let memory = Memory::new(directory.path(), "hosts", "prod");
        memory.save(&1).unwrap();
        let later = r#"{"format": 2, "content": 7}"#;
        fs::write(&memory.file, later).unwrap();
        assert!(memory.load::<u32>().is_err() && memory.save(&1).is_err());
        assert_eq!(fs::read_to_string(&memory.file).unwrap(), later);
    }
}
