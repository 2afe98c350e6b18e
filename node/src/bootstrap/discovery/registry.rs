//! The rules of a discovery registry: which of the registered members form the cluster. Pure.

use text::order::Order as _;

use super::DiscoveryError;

/// A registered member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The member id in hexadecimal, which is the last part of the key.
    pub id: String,
    /// `name=url,name=url`.
    pub entry: String,
    /// The create revision (v3) or index (v2) of its key.
    pub created: i64,
}

/// The value that a member registers: its name with each peer URL.
pub fn entry((name, urls): &(String, Vec<String>)) -> String {
    let mut urls = urls.clone();
    urls.order();
    urls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",")
}

/// Parses the cluster size.
pub fn size(text: &str) -> Result<usize, DiscoveryError> {
    match text.parse() {
        Ok(size) if size > 0 => Ok(size),
        _ => Err(DiscoveryError::BadSize),
    }
}

/// The members of the cluster: the first `size` registrations in order of creation. An error if the
/// cluster is full without the member `own`.
pub fn admitted(
    mut all: Vec<Registered>,
    size: usize,
    own: &str,
) -> Result<Vec<Registered>, DiscoveryError> {
    all.order_by_key(|one| one.created);
    all.truncate(size);
    if all.len() >= size && !all.iter().any(|one| one.id == own) {
        return Err(DiscoveryError::Full);
    }
    Ok(all)
}

/// The members in the format of `--initial-cluster`.
pub fn text(all: &[Registered]) -> String {
    all.iter().map(|one| one.entry.as_str()).collect::<Vec<_>>().join(",")
}

/// Parses a list in the format of `--initial-cluster` into names with their URLs. URLs must be
/// unique.
pub fn initial_members(text: &str) -> Result<Vec<(String, Vec<String>)>, DiscoveryError> {
    let mut initial_members: Vec<(String, Vec<String>)> = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    for part in text.split(',') {
        let (name, url) = part
            .split_once('=')
            .filter(|(name, url)| !name.is_empty() && is_peer_url(url))
            .ok_or_else(|| DiscoveryError::InvalidUrl(part.to_owned()))?;
        if !seen.insert(url) {
            return Err(DiscoveryError::DuplicateUrl(text.to_owned()));
        }
        match initial_members.iter_mut().find(|(known, _)| known == name) {
            Some((_, urls)) => urls.push(url.to_owned()),
            None => initial_members.push((name.to_owned(), vec![url.to_owned()])),
        }
    }
    Ok(initial_members)
}

/// Checks that no two registered members have the same name.
pub fn distinct_names(all: &[Registered]) -> Result<(), DiscoveryError> {
    let text = text(all);
    match initial_members(&text)?.len() == all.len() {
        true => Ok(()),
        false => Err(DiscoveryError::DuplicateName(text)),
    }
}

/// `scheme://host:port` without a path.
fn is_peer_url(url: &str) -> bool {
    let Ok(uri) = url.parse::<::http::Uri>() else { return false };
    let scheme = matches!(uri.scheme_str(), Some("http" | "https"));
    let path = uri.path_and_query().is_none_or(|path| path == "/") && !url.ends_with('/');
    scheme && uri.port_u16().is_some() && path
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn registered(id: u8, created: i64) -> Registered {
        let entry = format!("n{id}=http://127.0.0.1:{}", 1000 + u32::from(id));
        Registered { id: format!("{id:x}"), entry, created }
    }

    #[test]
    fn an_entry_lists_the_urls_in_order() {
        let own = ("a".to_owned(), vec!["http://h:2".to_owned(), "http://h:1".to_owned()]);
        assert_eq!(entry(&own), "a=http://h:1,a=http://h:2");
        let found = initial_members(&entry(&own)).unwrap();
        assert_eq!(found, [("a".to_owned(), vec!["http://h:1".into(), "http://h:2".into()])]);
    }

    #[test]
    fn a_size_is_a_positive_number() {
        assert_eq!(size("3").unwrap(), 3);
        for text in ["", "0", "-1", "three", "3 ", "1e3"] {
            assert!(matches!(size(text), Err(DiscoveryError::BadSize)), "{text:?}");
        }
    }

    #[test]
    fn invalid_registrations_are_refused() {
        for text in
            ["", "a", "a=", "=http://h:1", "a=http://h", "a=h:1", "a=http://h:1/p", "a=ftp://h:1"]
        {
            assert!(
                matches!(initial_members(text), Err(DiscoveryError::InvalidUrl(_))),
                "{text:?}"
            );
        }
        assert!(matches!(
            initial_members("a=http://h:1,b=http://h:1"),
            Err(DiscoveryError::DuplicateUrl(_))
        ));
        let mut twins = vec![registered(1, 1), registered(2, 2)];
        distinct_names(&twins).unwrap();
        twins[1].entry = "n1=http://127.0.0.1:9".into();
        assert!(matches!(distinct_names(&twins), Err(DiscoveryError::DuplicateName(_))));
    }

    proptest! {
        /// In any order of registration, all admitted members compute the same cluster.
        #[test]
        fn admitted_members_agree_on_the_cluster(
            created in prop::collection::btree_set(0i64..1000, 1..8),
            size in 1usize..8,
            shuffle in any::<u64>(),
        ) {
            let mut all: Vec<Registered> =
                created.iter().zip(0u8..).map(|(at, id)| registered(id, *at)).collect();
            let count = all.len();
            let turn = (shuffle as usize) % count;
            all.rotate_left(turn);
            let mut seen = std::collections::BTreeSet::new();
            let mut full = 0;
            for id in 0..count {
                match admitted(all.clone(), size, &format!("{id:x}")) {
                    Ok(members) => { seen.insert(text(&members)); }
                    Err(_) => full += 1,
                }
            }
            prop_assert_eq!(full, count.saturating_sub(size));
            prop_assert_eq!(seen.len(), 1);
        }
    }
}
