//! Which keys belong to Kubernetes, and to which resource and namespace. Pure.
//!
//! An API server stores `/registry/RESOURCE/…` or, for custom resources, `/registry/GROUP/RESOURCE/…`.
//! Only a group has a dot. `NAMESPACE/NAME` or `NAME` follows.
//!
//! Invariant: no other module knows the prefixes of Kubernetes.

mod metadata;

pub use metadata::{Metadata, Owner, encryption_key};

/// The default of `--etcd-prefix`, and OpenShift's.
pub const ROOTS: [&[u8]; 3] = [b"/registry/", b"/kubernetes.io/", b"/openshift.io/"];

/// Resources that are stored under another name than kubectl's.
const RENAMED: [(&str, &str); 5] = [
    ("minions", "nodes"),
    ("controllers", "replicationcontrollers"),
    ("ingress", "ingresses"),
    ("services/specs", "services"),
    ("services/endpoints", "endpoints"),
];

/// The prefix of the API server that stores this key.
fn root(key: &[u8]) -> Option<&'static [u8]> {
    ROOTS.into_iter().find(|root| key.starts_with(root))
}

/// The prefix of the namespaces of the cluster that this key belongs to.
pub fn core_root(key: &[u8]) -> &'static [u8] {
    if key.starts_with(ROOTS[0]) { ROOTS[0] } else { ROOTS[1] }
}

/// Whether a change of the key goes behind the back of an API server.
pub fn is_of_kubernetes(key: &[u8]) -> bool {
    root(key).is_some()
}

/// The parts of the key of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ObjectKey<'a> {
    /// As it is stored: `pods`, `services/specs`, `cert-manager.io/orders`.
    pub resource: &'a str,
    pub namespace: Option<&'a str>,
    pub name: &'a str,
}

impl<'a> ObjectKey<'a> {
    pub fn of(key: &'a [u8]) -> Option<Self> {
        let (prefix, rest) = key.split_at(prefix(key)?.len());
        let resource = str::from_utf8(&prefix[root(key)?.len()..prefix.len() - 1]).ok()?;
        let rest = str::from_utf8(rest).ok()?;
        Some(match rest.split_once('/') {
            Some((namespace, name)) => Self { resource, namespace: Some(namespace), name },
            None => Self { resource, namespace: None, name: rest },
        })
    }

    pub fn is_namespace(&self) -> bool {
        self.resource == "namespaces"
    }

    /// The namespace with which the object is deleted: its own, or itself.
    pub fn home(&self) -> Option<&'a str> {
        if self.is_namespace() { Some(self.name) } else { self.namespace }
    }
}

/// Whether this is the key of that namespace, or of an object in it.
pub fn is_in_namespace(key: &[u8], namespace: &str) -> bool {
    ObjectKey::of(key).is_some_and(|key| key.home() == Some(namespace))
}

/// The keys that an object may have, such as `namespaces/shop`.
pub fn under_roots(path: &str) -> [Vec<u8>; 3] {
    ROOTS.map(|root| [root, path.as_bytes()].concat())
}

/// The prefix of all objects of the key's resource.
pub fn prefix(key: &[u8]) -> Option<&[u8]> {
    let root = root(key)?.len();
    let end = |from: usize| Some(from + key[from..].iter().position(|byte| *byte == b'/')? + 1);
    let first = &key[root..end(root)?];
    let has_two = first.contains(&b'.') || first == b"services/";
    Some(&key[..if has_two { end(root + first.len())? } else { root + first.len() }])
}

/// The name of the resource with this prefix.
pub fn name(prefix: &[u8]) -> String {
    let stored = ROOTS.iter().find_map(|root| prefix.strip_prefix(*root)).unwrap_or(prefix);
    let stored = text::escape(stored.strip_suffix(b"/").unwrap_or(stored));
    match (RENAMED.iter().find(|(old, _)| *old == stored), stored.split_once('/')) {
        (Some((_, name)), _) => (*name).to_owned(),
        (None, Some((group, resource))) => format!("{resource}.{group}"),
        (None, None) => stored,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_is_a_whole_segment_after_the_resource() {
        for (key, is_inside) in [
            ("/registry/namespaces/shop", true),
            ("/registry/services/specs/shop/web", true),
            ("/openshift.io/routes/shop/web", true),
            ("/registry/a.io/orders/shop/a", true),
            ("/registry/a.io/shop/other/a", false),
            ("/registry/pods/shop2/web", false),
            ("/registry/clusterroles/shop", false),
            ("/app/pods/shop/web", false),
        ] {
            assert_eq!(is_in_namespace(key.as_bytes(), "shop"), is_inside, "{key}");
        }
    }

    #[test]
    fn resources_have_the_names_of_kubectl() {
        for (key, expected) in [
            ("/registry/pods/shop/web.1", Some("pods")),
            ("/registry/minions/node-1", Some("nodes")),
            ("/registry/services/specs/shop/web", Some("services")),
            ("/kubernetes.io/services/endpoints/shop/web", Some("endpoints")),
            ("/registry/cert-manager.io/orders/shop/a", Some("orders.cert-manager.io")),
            ("/registry/health", None),
            ("/registry/a.io/x", None),
            ("/app/pods/a", None),
        ] {
            assert_eq!(prefix(key.as_bytes()).map(name).as_deref(), expected, "{key}");
        }
    }
}
