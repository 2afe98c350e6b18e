//! The conditions in etcd's upgrade guides.
//!
//! Invariant: an upgrade that a guide excludes is refused.

use etcd_facts::{Behaviour, Version};

/// Why a member of the version `old` cannot be upgraded to `new`.
pub fn upgrade_obstacle(old: Version, new: Version, has_authentication: bool) -> Option<String> {
    let next = Version { minor: old.minor.saturating_add(1), patch: None, ..old };
    if new.series() < old.series() || new.patch.is_some() && new < old {
        Some(format!("{new} is older, and downgrades are not supported"))
    } else if new.series() == old.series() {
        None
    } else if let Some(minimum) = old.minimum_for_upgrade().filter(|minimum| old < *minimum) {
        Some(format!(
            "upgrade to {minimum} or a later patch first, as etcd's guide for {next} requires"
        ))
    } else if new.series() > next.series() {
        Some(format!("upgrade to {next} first"))
    } else if has_authentication
        && !old.is_too_old()
        && !old.has(Behaviour::UpgradesWithAuthentication)
    {
        Some(format!(
            "etcd's guide excludes a rolling upgrade to {next} with authentication: restore a snapshot into a new cluster"
        ))
    } else {
        None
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
            let found = upgrade_obstacle(
                Version::parse(old).unwrap(),
                Version::parse(new).unwrap(),
                has_authentication,
            );
            assert_eq!(found.is_some(), obstacle.is_some(), "{old} {new}: {found:?}");
            assert!(
                found.unwrap_or_default().contains(obstacle.unwrap_or_default()),
                "{old} {new}"
            );
        }
    }
}
