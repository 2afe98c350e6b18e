//! The certificates of a cluster with TLS: an authority of its own, one for the nodes, one for clients.
//!
//! Invariants: the key of the authority is never stored. Neither of the others has a common name,
//! which etcd would take for a user, and with which its JSON gateway refuses a client.

use std::path::PathBuf;

use client::{ConnectOptions, Connector};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};

use crate::{
    PlaygroundError,
    dirs::{ClusterDirs, create_dir, write_atomically},
    spec::ClusterSpec,
};

/// The files, in PEM.
#[allow(missing_docs, reason = "the names say it")]
pub struct Certificates {
    pub authority: PathBuf,
    pub node: PathBuf,
    pub node_key: PathBuf,
    pub client: PathBuf,
    pub client_key: PathBuf,
}

impl Certificates {
    /// Their paths for a cluster.
    pub fn of(dirs: &ClusterDirs) -> Self {
        let file = |name: &str| dirs.tls().join(name);
        Self {
            authority: file("ca.crt"),
            node: file("node.crt"),
            node_key: file("node.key"),
            client: file("client.crt"),
            client_key: file("client.key"),
        }
    }

    /// A connector with these files, if the cluster has them. Without them, reading the nodes'
    /// certificates would leave rejected connections in their logs.
    pub fn connector(self) -> Connector {
        if !self.authority.exists() {
            return Connector::default();
        }
        let mut options = ConnectOptions::default();
        options.tls.trusted_ca_file = Some(self.authority);
        options.tls.client_cert_file = Some(self.client);
        options.tls.client_key_file = Some(self.client_key);
        // The plain ports work without these files.
        Connector::new(options, false).unwrap_or_default()
    }
}

/// Issues and stores the certificates of a new cluster.
pub(crate) fn create(spec: &ClusterSpec, dirs: &ClusterDirs) -> Result<(), PlaygroundError> {
    let files = issue(spec, Certificates::of(dirs)).map_err(|error| {
        PlaygroundError::Refused(format!("cannot issue the certificates of the cluster: {error}"))
    })?;
    create_dir(&dirs.tls())?;
    files.iter().try_for_each(|(path, text)| write_atomically(path, text.as_bytes()))
}

fn issue(spec: &ClusterSpec, paths: Certificates) -> Result<Vec<(PathBuf, String)>, rcgen::Error> {
    let of = |unit: &str, hosts: Vec<String>| {
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, spec.token.as_str());
        params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        Ok::<_, rcgen::Error>(params)
    };
    let (mut authority, key) = (of("authority", Vec::new())?, KeyPair::generate()?);
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let mut files = vec![(paths.authority, authority.self_signed(&key)?.pem())];
    let issuer = Issuer::new(authority, key);

    let mut hosts = spec.access.other_hosts();
    hosts.extend(["127.0.0.1", "localhost"].map(str::to_owned));
    let mut node = of("node", hosts)?;
    node.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    for (mut params, path, key_path) in [
        (node, paths.node, paths.node_key),
        (of("client", Vec::new())?, paths.client, paths.client_key),
    ] {
        // etcd's JSON gateway is a client of its own member.
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Python requires it.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        files.push((path, params.signed_by(&key, &issuer)?.pem()));
        files.push((key_path, key.serialize_pem()));
    }
    Ok(files)
}
