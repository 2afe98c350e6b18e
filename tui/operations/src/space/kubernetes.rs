//! The resource of Kubernetes that a key belongs to. Pure.
//!
//! An API server stores `/registry/RESOURCE/…` or, for custom resources, `/registry/GROUP/RESOURCE/…`.
//! Only a group has a dot.

/// The default of `--etcd-prefix`, and OpenShift's.
const ROOTS: [&[u8]; 3] = [b"/registry/", b"/kubernetes.io/", b"/openshift.io/"];

/// Resources that are stored under another name than kubectl's.
const RENAMED: [(&str, &str); 5] = [
    ("minions", "nodes"),
    ("controllers", "replicationcontrollers"),
    ("ingress", "ingresses"),
    ("services/specs", "services"),
    ("services/endpoints", "endpoints"),
];

/// The prefix of all objects of the key's resource.
pub fn prefix(key: &[u8]) -> Option<&[u8]> {
    let root = ROOTS.iter().find(|root| key.starts_with(root))?.len();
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
