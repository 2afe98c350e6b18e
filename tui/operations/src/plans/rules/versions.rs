//! Versions of etcd, and the conditions in its upgrade guides.
//!
//! Invariant: an upgrade that a guide excludes is refused.

use std::fmt;

use crate::maintenance::Witness;

/// The patch release that all members of a minor version need before the next one.
const LAST_STOPS: [((u32, u32), u32); 2] = [((3, 5), 32), ((3, 6), 11)];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// With the major number.
    pub minor: (u32, u32),
    /// A user may leave it out.
    pub patch: Option<u32>,
}

impl Version {
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.trim_start_matches('v').split(['.', '-']).map(|it| it.parse().ok());
        Some(Self { minor: numbers.next()?.zip(numbers.next()?)?, patch: numbers.next().flatten() })
    }

    pub fn of(witness: &Witness) -> Option<Self> {
        Self::parse(&witness.status.as_ref()?.version)
    }

    /// Why a member of this version cannot be upgraded to `new`.
    pub fn obstacle(self, new: Self, has_authentication: bool) -> Option<String> {
        let next = Self { minor: (self.minor.0, self.minor.1 + 1), patch: None };
        let stop = LAST_STOPS.iter().find(|(minor, _)| *minor == self.minor);
        match stop.map(|(_, patch)| Self { patch: Some(*patch), ..self }) {
            _ if new.minor < self.minor || new.patch.is_some() && new < self => Some(format!("{new} is older, and downgrades are not supported")),
            _ if new.minor == self.minor => None,
            Some(stop) if self < stop => Some(format!("upgrade to {stop} or a later patch first, as etcd's guide for {next} requires")),
            _ if new.minor > next.minor => Some(format!("upgrade to {next} first")),
            _ if self.minor == (3, 4) && has_authentication => {
                Some("etcd's guide excludes a rolling upgrade to 3.5 with authentication: restore a snapshot into a new cluster".to_owned())
            }
            _ => None,
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.minor.0, self.minor.1)?;
        self.patch.map_or(Ok(()), |patch| write!(f, ".{patch}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_conditions_of_the_upgrade_guides_hold() {
        for (old, new, has_authentication, obstacle) in [
            ("3.4.23", "3.5.32", false, None),
            ("3.4.23", "3.5.32", true, Some("authentication")),
            ("3.4.23", "3.4.30", true, None),
            ("3.4.23", "3.4.0", false, Some("older")),
            ("3.4.23", "3.4", false, None),
            ("3.4.23", "3.7.4", false, Some("to 3.5 first")),
            ("3.5.31", "v3.6.11", false, Some("3.5.32")),
            ("3.5.32", "3.6.0-rc.1", true, None),
            ("3.6.10", "3.7", false, Some("3.6.11")),
            ("3.6.11", "3.7.4", false, None),
            ("3.7.4", "3.6", false, Some("older")),
        ] {
            let found = Version::parse(old)
                .unwrap()
                .obstacle(Version::parse(new).unwrap(), has_authentication);
            assert_eq!(found.is_some(), obstacle.is_some(), "{old} {new}: {found:?}");
            assert!(
                found.unwrap_or_default().contains(obstacle.unwrap_or_default()),
                "{old} {new}"
            );
        }
    }
}
