//! What a new user is offered to try, and which of that was done.
//!
//! An offer that was done is an empty file in `tried/` of the state directory. So there is no format that
//! could be damaged, and sessions cannot overwrite each other. If no file can be made, the offer comes again.

use std::path::{Path, PathBuf};
use std::{fs, io};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offer {
    SampleKeys,
    Load,
    KillLeader,
    Start,
    Replace,
    LoseQuorum,
    RegainQuorum,
}

impl Offer {
    pub const ALL: [Self; 7] = [
        Self::SampleKeys,
        Self::Load,
        Self::KillLeader,
        Self::Start,
        Self::Replace,
        Self::LoseQuorum,
        Self::RegainQuorum,
    ];

    pub fn was_done(self, state_directory: &Path) -> bool {
        self.file(state_directory).exists()
    }

    pub fn remember(self, state_directory: &Path) -> io::Result<()> {
        let file = self.file(state_directory);
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(file, "")
    }

    fn file(self, state_directory: &Path) -> PathBuf {
        state_directory.join("tried").join(match self {
            Self::SampleKeys => "sample-keys",
            Self::Load => "load",
            Self::KillLeader => "kill-leader",
            Self::Start => "start",
            Self::Replace => "replace",
            Self::LoseQuorum => "lose-quorum",
            Self::RegainQuorum => "regain-quorum",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_is_remembered_alone_and_a_damaged_directory_remembers_nothing() {
        let [state, damaged] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        Offer::Load.remember(state.path()).expect("a file");
        assert_eq!(
            Offer::ALL.map(|offer| offer.was_done(state.path())),
            [false, true, false, false, false, false, false]
        );
        fs::write(damaged.path().join("tried"), "no directory").expect("a file");
        assert!(Offer::Load.remember(damaged.path()).is_err());
        assert!(!Offer::Load.was_done(damaged.path()));
    }
}
