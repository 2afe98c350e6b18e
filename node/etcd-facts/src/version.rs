//! The version of an etcd, as members, programs, images and users write it.
//!
//! Invariant: versions are compared as numbers, never as text.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Without a suffix such as `-rc.0`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Version {
    pub major: u32,
    pub minor: u32,
    /// A user may leave it out. Such a version comes before all of its patch releases.
    pub patch: Option<u32>,
}

#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a version of etcd")]
pub struct NoVersion(String);

impl Version {
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text
            .trim_start_matches('v')
            .split(['.', '-', '+', '~', '_'])
            .map(|part| part.parse().ok());
        Some(Self {
            major: numbers.next()??,
            minor: numbers.next()??,
            patch: numbers.next().flatten(),
        })
    }

    fn with_patch(text: &str) -> Option<Self> {
        Self::parse(text).filter(|version| version.patch.is_some())
    }

    /// Finds the line `etcd Version: 3.5.1` in the output of `etcd --version`.
    pub fn in_output(text: &str) -> Option<Self> {
        text.lines().find_map(|line| Self::with_patch(line.strip_prefix("etcd Version: ")?.trim()))
    }

    /// The version in the tag of an image.
    pub fn of_image(image: &str) -> Option<Self> {
        let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
        Self::with_patch(tag.split('-').next()?)
    }

    /// Its major and minor number.
    pub fn series(self) -> (u32, u32) {
        (self.major, self.minor)
    }

    /// Whether it is older than the supported versions.
    pub fn is_too_old(self) -> bool {
        self.series() < (3, 4)
    }

    /// Whether it is later than the tested versions.
    pub fn is_untried(self) -> bool {
        self.series() > (3, 7)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)?;
        self.patch.map_or(Ok(()), |patch| write!(f, ".{patch}"))
    }
}

impl FromStr for Version {
    type Err = NoVersion;

    fn from_str(text: &str) -> Result<Self, NoVersion> {
        Self::parse(text).ok_or_else(|| NoVersion(text.to_owned()))
    }
}

impl TryFrom<String> for Version {
    type Error = NoVersion;

    fn try_from(text: String) -> Result<Self, NoVersion> {
        text.parse()
    }
}

impl From<Version> for String {
    fn from(version: Version) -> Self {
        version.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_parsed_from_the_output_of_etcd() {
        let text = "etcd Version: 3.5.1\nGit SHA: e8732fb5f\nGo Version: go1.16.3\n";
        assert_eq!(Version::in_output(text).unwrap().to_string(), "3.5.1");
        assert_eq!(Version::in_output("etcd Version: 3.6.0-rc.2\n").unwrap().minor, 6);
        for text in ["", "etcdctl version: 3.5.1", "etcd Version: three", "etcd Version: 3.5"] {
            assert_eq!(Version::in_output(text), None, "{text:?}");
        }
    }

    #[test]
    fn untested_and_unsupported_versions_are_distinguished() {
        let of = |text: &str| {
            let version: Version = text.parse().unwrap();
            (version.is_too_old(), version.is_untried())
        };
        for tried in ["3.4.0", "3.5.21", "3.6.6", "3.7.4"] {
            assert_eq!(of(tried), (false, false), "{tried}");
        }
        assert_eq!((of("3.3.27"), of("2.7.6")), ((true, false), (true, false)));
        assert_eq!((of("3.8.0"), of("4.0.0")), ((false, true), (false, true)));
    }
}
