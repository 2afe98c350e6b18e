//! Finds what a client needs on a member's host or in its pod: URLs, certificates, and where the key is.
//!
//! The member's own flags name its authority. kubeadm, k3s and RKE2 keep a client certificate beside it.
//!
//! Invariant: a private key or a password is only located here. The caller asks before it reads one.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use text::shell::quote;

use crate::inspect::{Candidate, host_of, inspect};
use crate::shell::Shell;
use crate::ssh::{self, Destination};
use crate::{ControlSettings, Error, Launch, Member, Reach, Site};

/// Client certificates, from the directory of the authority: kubeadm's two, k3s' and RKE2's.
const CLIENTS: [&str; 4] =
    ["healthcheck-client", "../apiserver-etcd-client", "client", "server-client"];
const FILE_BYTES_MAX: usize = 1 << 20;

/// Where a file can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    File {
        host: Option<Destination>,
        path: String,
    },
    Secret {
        name: String,
        key: String,
    },
    ConfigMap {
        name: String,
        key: String,
    },
    /// The sources of a projected volume that may have it.
    FirstOf(Vec<Source>),
    InPod {
        pod: String,
        container: String,
        path: String,
    },
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::File { host: Some(host), path } => format!("{host}:{path}"),
            Self::File { path, .. } => path.clone(),
            Self::Secret { name, key } => format!("secret {name}:{key}"),
            Self::ConfigMap { name, key } => format!("configmap {name}:{key}"),
            Self::FirstOf(sources) => {
                Vec::from_iter(sources.iter().map(Self::to_string)).join(" or ")
            }
            Self::InPod { pod, path, .. } => format!("pod {pod}:{path}"),
        };
        f.write_str(&text::printable(&text))
    }
}

/// What was found.
#[derive(Clone, Debug, Default)]
pub struct Access {
    pub endpoints: Vec<String>,
    /// The members of `--initial-cluster`, for a cluster in which none answers.
    pub members: Vec<Member>,
    /// Whether the member that was found runs.
    pub runs: bool,
    /// Its id, if it has data.
    pub id: Option<u64>,
    pub authority: Option<(Source, Vec<u8>)>,
    /// A client certificate, and where its key is.
    pub certificate: Option<((Source, Vec<u8>), Source)>,
    pub root_password: Option<Source>,
}

pub fn initial_members(launch: &Launch) -> Vec<Member> {
    let mut members: Vec<Member> = Vec::new();
    for (name, url) in launch.urls("initial-cluster").iter().filter_map(|it| it.split_once('=')) {
        match members.iter_mut().find(|member| member.name == name) {
            Some(member) => member.peer_urls.push(url.to_owned()),
            None => members.push(Member {
                name: name.into(),
                peer_urls: vec![url.into()],
                ..Member::default()
            }),
        }
    }
    let peer_urls = launch.urls("initial-advertise-peer-urls");
    // After a change of addresses, `--initial-cluster` often keeps the old ones.
    if let Some(own) =
        members.iter_mut().find(|member| member.name == launch.name() && !peer_urls.is_empty())
    {
        own.peer_urls.clone_from(&peer_urls);
    }
    if members.is_empty() && !peer_urls.is_empty() {
        members.push(Member { name: launch.name(), peer_urls, ..Member::default() });
    }
    members
}

/// The likely client URLs of the other members that a member's flags name.
pub fn client_urls_of_peers(launch: &Launch) -> Vec<String> {
    let members = initial_members(launch);
    launch
        .urls("advertise-client-urls")
        .iter()
        .flat_map(|own| like(own, launch, &members))
        .collect()
}

/// The client URLs of the other members, if they are made like this one's: from the host of the peer URL.
fn like(own: &str, launch: &Launch, members: &[Member]) -> Vec<String> {
    let own_peers = launch.urls("initial-advertise-peer-urls");
    let host =
        host_of(own).filter(|host| own_peers.iter().any(|url| host_of(url).as_ref() == Some(host)));
    let Some(host) = host else { return Vec::new() };
    let hosts = members.iter().filter_map(|member| host_of(member.peer_urls.first()?));
    hosts.filter(|other| *other != host).map(|other| own.replacen(&host, &other, 1)).collect()
}

/// The certificates that may do for a client, each with its key, the most fitting first.
pub fn pairs(launch: &Launch) -> Vec<(String, String)> {
    let Some(authority) = launch.get("trusted-ca-file") else { return Vec::new() };
    let of_etcdctl = launch.variable("ETCDCTL_CERT").zip(launch.variable("ETCDCTL_KEY"));
    let directory = authority.rsplit_once('/').map_or(".", |(directory, _)| directory);
    let beside =
        CLIENTS.map(|it| (format!("{directory}/{it}.crt"), format!("{directory}/{it}.key")));
    let own = ["client-", "", "peer-"].into_iter().filter_map(|side| {
        launch.get(&format!("{side}cert-file")).zip(launch.get(&format!("{side}key-file")))
    });
    // These come last, because another certificate would make an existing context log in as another user.
    let in_pem = pem_names(launch)
        .into_iter()
        .map(|name| (format!("{directory}/{name}.pem"), format!("{directory}/{name}-key.pem")));
    of_etcdctl
        .map(|(cert, key)| (cert.into(), key.into()))
        .into_iter()
        .chain(beside)
        .chain(own)
        .chain(in_pem)
        .collect()
}

/// The client certificates that are `NAME.pem` with `NAME-key.pem`: the usual ones of cfssl, and those that
/// kubespray makes for the host of `member-HOST.pem`.
fn pem_names(launch: &Launch) -> Vec<String> {
    let own = launch.get("cert-file").unwrap_or_default();
    let file = own.rsplit('/').next().unwrap_or_default();
    let host = file.strip_prefix("member-").and_then(|rest| rest.strip_suffix(".pem"));
    let host = host.map_or_else(|| launch.name(), str::to_owned);
    vec![
        "client".to_owned(),
        "etcd-client".to_owned(),
        format!("admin-{host}"),
        format!("node-{host}"),
    ]
}

/// Drops the certificates that their host lacks. One script for all spares a slow host several.
async fn retain_existing(pairs: &mut Vec<(Source, Source)>) -> Result<(), Error> {
    let Some((Source::File { host, .. }, _)) = pairs.first() else { return Ok(()) };
    let test = |(source, _): &(Source, Source)| match source {
        Source::File { path, .. } => format!("[ -s {} ] && printf y || printf n\n", quote(path)),
        _ => "printf y\n".to_owned(),
    };
    let mut found = Shell::at(host.as_ref())?
        .run(&String::from_iter(pairs.iter().map(test)))
        .await?
        .into_iter();
    pairs.retain(|_| found.next() != Some(b'n'));
    Ok(())
}

impl Reach {
    /// The content of a file.
    pub async fn read(&self, source: &Source) -> Result<Vec<u8>, Error> {
        let no_pods = || Error::Refused("there is no Kubernetes".to_owned());
        let bytes = match source {
            Source::File { host, path } => {
                let script = format!("head -c {FILE_BYTES_MAX} {}", quote(path));
                Shell::at(host.as_ref())?.run(&script).await?
            }
            Source::Secret { name, key } => {
                let only = format!("--output=jsonpath={{.data.{}}}", key.replace('.', "\\."));
                let kube = self.kube.as_ref().ok_or_else(no_pods)?;
                let encoded = kube.kubectl.run(&["get", &format!("secret/{name}"), &only]).await?;
                STANDARD.decode(encoded.trim_ascii()).unwrap_or_default()
            }
            Source::ConfigMap { name, key } => {
                let map = self
                    .kube
                    .as_ref()
                    .ok_or_else(no_pods)?
                    .kubectl
                    .get(&["configmap", name])
                    .await?;
                map["data"][key].as_str().unwrap_or_default().into()
            }
            Source::FirstOf(sources) => {
                let mut read = Ok(Vec::new());
                for source in sources {
                    read = Box::pin(self.read(source)).await;
                    if read.is_ok() {
                        break;
                    }
                }
                read?
            }
            Source::InPod { pod, container, path } => {
                let (pod, container) = (format!("pod/{pod}"), format!("--container={container}"));
                let kube = self.kube.as_ref().ok_or_else(no_pods)?;
                kube.kubectl.run(&["exec", &pod, &container, "--", "cat", "--", path]).await?
            }
        };
        if bytes.is_empty() { Err(Error::Failed(format!("{source} is empty"))) } else { Ok(bytes) }
    }

    /// Looks for an etcd on the hosts that the user has named, then on those of `endpoints`, then on
    /// those of an earlier session. Certificates are read only `with_files`.
    pub async fn discover(
        &self,
        endpoints: &[String],
        known: &[Site],
        with_files: bool,
    ) -> Result<Access, Error> {
        if let Some(kube) = &self.kube {
            let pods = &kube.listing().await?.pods;
            let pod = pods.iter().find(|pod| pod.run().is_some()).or(pods.first());
            let pod = pod.ok_or_else(|| Error::Refused("its pods are gone".to_owned()))?;
            // A StatefulSet that creates its pods in order may not have come to the others yet.
            let mut members = initial_members(&pod.launch);
            members.retain(|member| {
                pod.is_sibling(&member.name) && !pods.iter().any(|pod| pod.is_place_of(member))
            });
            members.extend(pods.iter().map(|pod| pod.member()));
            let endpoints = pods.iter().map(|pod| pod.client_url()).collect();
            let access = Access {
                endpoints,
                members,
                runs: true,
                root_password: pod.root_password(),
                ..Access::default()
            };
            return self
                .with_certificates(access, &pod.launch, with_files, |path| Some(pod.source(path)))
                .await;
        }
        let hosts = self.hosts(endpoints, known).await;
        let all: Vec<Destination> = hosts.iter().filter_map(|(at, _)| at.clone()).collect();
        let (host, found) = ssh::with_fallbacks(&all, self.any_member(endpoints, hosts)).await?;
        let Candidate { launch, process, .. } = &found;
        let mut endpoints = launch.urls("advertise-client-urls");
        if endpoints.is_empty() {
            endpoints.push("http://localhost:2379".to_owned());
        }
        let (members, runs) = (initial_members(launch), process.is_some());
        if !runs {
            endpoints.extend(like(&endpoints[0], launch, &members));
        }
        let access = Access {
            endpoints,
            members,
            runs,
            id: found.ids().map(|ids| ids.member),
            ..Access::default()
        };
        let source = |path: &str| {
            let inside = || Some(format!("/proc/{}/root{path}", process.as_ref()?.pid?));
            Some(Source::File { host: host.clone(), path: launch.on_host(path).or_else(inside)? })
        };
        self.with_certificates(access, launch, with_files, source).await
    }

    /// Where a member may be, with what is known of it there.
    async fn hosts<'a>(
        &self,
        endpoints: &[String],
        known: &'a [Site],
    ) -> Vec<(Option<Destination>, Option<&'a Site>)> {
        let mut hosts: Vec<_> = self
            .entries
            .iter()
            .map(|it| Some(Destination::named(it)))
            .map(|at| (at.clone(), known.iter().find(|site| site.ssh == at)))
            .collect();
        if hosts.is_empty() {
            hosts.push((None, None));
        }
        hosts.extend(
            known
                .iter()
                .filter(|it| it.is_listed && it.runs.is_some())
                .map(|it| (it.ssh.clone(), Some(it))),
        );
        for address in endpoints.iter().filter_map(|url| host_of(url)) {
            hosts.extend(
                ssh::ways_to(&address, &self.entries).await.into_iter().map(|it| (Some(it), None)),
            );
        }
        // The hosts that have answered come first, so that a dead one is not waited for.
        let is_up = |host: &Destination| ssh::Master::of(host).is_ok_and(|master| master.is_up());
        hosts.sort_by_cached_key(|(at, _)| !at.as_ref().is_none_or(is_up));
        hosts.extend(self.new_hosts.iter().map(|host| (Some(Destination::named(host)), None)));
        hosts
    }

    async fn any_member(
        &self,
        endpoints: &[String],
        hosts: Vec<(Option<Destination>, Option<&Site>)>,
    ) -> Result<(Option<Destination>, Candidate), Error> {
        let (mut failure, mut has_hidden, mut stopped) = (None, false, None);
        for (at, before) in hosts {
            let host = match inspect(
                at.as_ref(),
                &ControlSettings::default(),
                before,
                crate::inspect::Freshness::New,
            )
            .await
            {
                Ok(host) => host,
                Err(error) => {
                    failure.get_or_insert(error);
                    continue;
                }
            };
            has_hidden |= host.has_hidden;
            let serves = |it: &Candidate| {
                it.launch.urls("advertise-client-urls").iter().any(|url| endpoints.contains(url))
            };
            // A package's unit that has never run is no member.
            let is_member = |it: &Candidate| {
                it.process.is_some()
                    || it.data.is_some()
                    || it.launch.get("initial-cluster").is_some()
                    || it.launch.get("initial-advertise-peer-urls").is_some()
            };
            let found = host.candidates.into_iter().filter(is_member);
            if let Some(best) = found.min_by_key(|it| (!serves(it), it.process.is_none())) {
                // systemd provides credentials only while the unit runs.
                let is_credential = |path: String| path.starts_with("/run/credentials/");
                let has_files = !best.launch.get("key-file").is_some_and(is_credential);
                // A member without data cannot say who the others are.
                if best.process.is_some() || has_files && best.data.is_some() {
                    return Ok((at, best));
                }
                stopped.get_or_insert((at, best));
            }
        }
        let place = if self.entries.is_empty() {
            "this machine".to_owned()
        } else {
            self.entries.join(", ")
        };
        stopped.ok_or(failure.unwrap_or_else(|| {
            Error::Refused(match has_hidden {
                true => format!("the etcd on {place} cannot be inspected: that needs root, or sudo without a password"),
                false => format!("no etcd was found on {place}: if it is a bastion, name a member with --endpoints URL"),
            })
        }))
    }

    async fn with_certificates(
        &self,
        mut access: Access,
        launch: &Launch,
        with_files: bool,
        source: impl Fn(&str) -> Option<Source>,
    ) -> Result<Access, Error> {
        if !with_files || launch.get("cert-file").is_none() {
            return Ok(access);
        }
        let authority =
            launch.get("trusted-ca-file").or_else(|| launch.get("peer-trusted-ca-file"));
        if let Some(file) = authority.and_then(|path| source(&path)) {
            let advise = |why| {
                Error::Failed(format!(
                    "cannot read {file} ({why}): give the files with --cacert, --cert and --key"
                ))
            };
            access.authority = Some((file.clone(), self.read(&file).await.map_err(advise)?));
        }
        let mut pairs: Vec<_> =
            pairs(launch).iter().filter_map(|(cert, key)| source(cert).zip(source(key))).collect();
        retain_existing(&mut pairs).await?;
        for (certificate, key) in pairs {
            if let Some(pem) =
                self.read(&certificate).await.ok().filter(|pem| net::tls::is_for_clients(pem))
            {
                access.certificate = Some(((certificate, pem), key));
                break;
            }
        }
        Ok(access)
    }
}
