//! The fields of the form.
//!
//! Invariant: a field is shown only for the ways of reaching a cluster that use it.

use crate::messages::clusters::{ContextFields, ReachBy};

pub const WAYS: [ReachBy; 3] = [ReachBy::Urls, ReachBy::Ssh, ReachBy::Kubectl];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Name,
    /// A choice, whose text is not shown.
    Way,
    SshHosts,
    KubeContext,
    Urls,
    Pem,
    Store,
    YesOrNo,
    /// Only for a connection that is saved already.
    SameCluster,
    Text,
}

/// A line to type into.
pub struct Field {
    pub kind: Kind,
    /// The ways of reaching a cluster that have it.
    pub ways: &'static [ReachBy],
    pub label: &'static str,
    /// Shown in place of an empty text: what that means.
    pub empty: &'static str,
    pub help: &'static str,
    pub text: fn(&mut ContextFields) -> &mut String,
}

pub const FIELDS: [Field; 17] = [
    Field {
        label: "Name",
        empty: "your name for the cluster, like prod",
        help: "Letters, digits and -_.@",
        text: |fields| &mut fields.name,
        kind: Kind::Name,
        ways: &WAYS,
    },
    Field {
        label: "Reach by",
        empty: "",
        help: "Press right or left to choose. With ssh or kubectl, etcd-tui finds addresses and certificates itself, and can read logs and repair members.",
        text: |fields| &mut fields.origin,
        kind: Kind::Way,
        ways: &WAYS,
    },
    Field {
        label: "Hosts",
        empty: "cp1, or admin@cp1",
        help: "Hosts of the members, as your ssh knows them. One is enough.",
        text: |fields| &mut fields.ssh,
        kind: Kind::SshHosts,
        ways: &[ReachBy::Ssh],
    },
    Field {
        label: "Context",
        empty: "CONTEXT/NAMESPACE",
        help: "A context of your kubeconfig, and the namespace of the pods",
        text: |fields| &mut fields.kube,
        kind: Kind::KubeContext,
        ways: &[ReachBy::Kubectl],
    },
    Field {
        label: "Pods",
        empty: "all of etcd there",
        help: "LABEL=VALUE, if the namespace has several etcds",
        text: |fields| &mut fields.pods,
        kind: Kind::Text,
        ways: &[ReachBy::Kubectl],
    },
    Field {
        label: "May read key",
        empty: "no: you are asked each time",
        help: "yes lets etcd-tui read the client's private key or password from the host or the secret. It stays in memory.",
        text: |fields| &mut fields.read_key,
        kind: Kind::YesOrNo,
        ways: &[ReachBy::Ssh, ReachBy::Kubectl],
    },
    Field {
        label: "Addresses",
        empty: "https://10.0.0.1:2379",
        help: "Client URLs of the members, separated by commas. One is enough: it names the others.",
        text: |fields| &mut fields.endpoints,
        kind: Kind::Urls,
        ways: &WAYS,
    },
    Field {
        label: "CA certificate",
        empty: "the CAs that this machine trusts",
        help: "File with the CA certificate that signed the members' certificates (PEM)",
        text: |fields| &mut fields.cacert,
        kind: Kind::Pem,
        ways: &WAYS,
    },
    Field {
        label: "Certificate",
        empty: "none",
        help: "File with a client certificate, if the members require one (PEM)",
        text: |fields| &mut fields.cert,
        kind: Kind::Pem,
        ways: &WAYS,
    },
    Field {
        label: "Key",
        empty: "none",
        help: "File with the private key of the client certificate (PEM)",
        text: |fields| &mut fields.key,
        kind: Kind::Pem,
        ways: &WAYS,
    },
    Field {
        label: "User",
        empty: "none",
        help: "The etcd user to log in as, if authentication is on",
        text: |fields| &mut fields.user,
        kind: Kind::Text,
        ways: &WAYS,
    },
    Field {
        label: "Password from",
        empty: "prompt: you are prompted for it",
        help: "prompt, env:VARIABLE, file:PATH or command:COMMAND. The password is not saved.",
        text: |fields| &mut fields.password_from,
        kind: Kind::Text,
        ways: &WAYS,
    },
    Field {
        label: "Colour",
        empty: "none",
        help: "Colour of the name in the header: red, yellow, green, cyan, blue or magenta",
        text: |fields| &mut fields.color,
        kind: Kind::Text,
        ways: &WAYS,
    },
    Field {
        label: "May change it",
        empty: "no",
        help: "yes, or no for read-only sessions",
        text: |fields| &mut fields.write,
        kind: Kind::YesOrNo,
        ways: &WAYS,
    },
    Field {
        label: "Separator",
        empty: "/",
        help: "Character between the parts of a key, which makes directories of them",
        text: |fields| &mut fields.separator,
        kind: Kind::Text,
        ways: &WAYS,
    },
    Field {
        label: "Backup store",
        empty: "none",
        help: "Directory or s3://BUCKET/PREFIX, for the screen Backups and for advice",
        text: |fields| &mut fields.backup,
        kind: Kind::Store,
        ways: &WAYS,
    },
    Field {
        label: "Same cluster",
        empty: "no: only if an address is known",
        help: "yes if new addresses lead to the cluster that had this name, so that its hosts and plans stay known",
        text: |fields| &mut fields.same_cluster,
        kind: Kind::SameCluster,
        ways: &WAYS,
    },
];
