//! The dates of the certificates that a cluster depends on, and what they mean at a time.
//!
//! Invariant: a certificate that could not be read is listed with the reason, and is never good.

use crate::level::Level;
use client::certificates::{CertificateFile, Url, Validity};
use client::members::Member;
use client::{Failure, FailureKind, Pool};
use futures::future::join_all;
use jiff::Timestamp;
use serde::{Deserialize, Serialize, Serializer};
use std::net::IpAddr;
use text::order::Order as _;

const DAY_S: i64 = 24 * 60 * 60;
/// A certificate with this much time left, or less, is a warning.
pub const WARN_WITHIN_S: i64 = 30 * DAY_S;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CertificateRole {
    /// Presented at a client URL.
    Server,
    /// Presented at a peer URL.
    Peer,
    /// Our own.
    Client,
    /// Has issued one of the others.
    Authority,
}

impl CertificateRole {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Peer => "peer",
            Self::Client => "client",
            Self::Authority => "authority",
        }
    }
}

/// One certificate. It has either subject and dates, or the reason why it was not read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    pub role: CertificateRole,
    /// The URL or the file at which it was found.
    #[serde(rename = "where")]
    pub place: String,
    /// The member that advertises this URL.
    pub member: Option<String>,
    pub subject: Option<String>,
    /// Seconds since 1970; serialized as in RFC 3339.
    #[serde(serialize_with = "rfc_3339", deserialize_with = "from_rfc_3339")]
    pub not_before: Option<i64>,
    #[serde(serialize_with = "rfc_3339", deserialize_with = "from_rfc_3339")]
    pub not_after: Option<i64>,
    /// Why it could not be read.
    pub unread: Option<String>,
}

fn rfc_3339<S: Serializer>(seconds: &Option<i64>, to: S) -> Result<S::Ok, S::Error> {
    seconds.map(|seconds| timestamp(seconds).to_string()).serialize(to)
}

fn from_rfc_3339<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    let seconds =
        Option::<String>::deserialize(from)?.map(|text| text.parse().map(Timestamp::as_second));
    seconds.transpose().map_err(serde::de::Error::custom)
}

/// X.509 writes "never" as the last second of 9999, which is a day after jiff's last one.
fn timestamp(seconds: i64) -> Timestamp {
    let seconds = seconds.clamp(Timestamp::MIN.as_second(), Timestamp::MAX.as_second());
    Timestamp::from_second(seconds).unwrap_or_default()
}

/// Seconds since 1970 as `2026-01-02 03:04 UTC`.
pub fn date(seconds: i64) -> String {
    timestamp(seconds).strftime("%Y-%m-%d %H:%M UTC").to_string()
}

/// Seconds as `5 days`, to the nearest day, or as `3h05m` if they are less than two days.
pub fn days(seconds: i64) -> String {
    match seconds.abs() {
        short if short < 2 * DAY_S => text::duration(short as u64),
        long => format!("{} days", text::number(((long + DAY_S / 2) / DAY_S) as u64)),
    }
}

impl Certificate {
    /// Seconds until it expires; negative if it has.
    pub fn seconds_left(&self, unix_ms: u64) -> Option<i64> {
        Some(self.not_after? - (unix_ms / 1_000) as i64)
    }

    /// Its state at a time in a few words: `expires in 5 days`.
    pub fn state(&self, unix_ms: u64) -> (Level, String) {
        let early = self.not_before.is_some_and(|from| from > (unix_ms / 1_000) as i64);
        match self.seconds_left(unix_ms) {
            None => (Level::Dim, "could not be read".to_owned()),
            Some(left) if left < 0 => (Level::Bad, format!("expired {} ago", days(left))),
            Some(_) if early => (Level::Bad, "is not valid yet".to_owned()),
            Some(left) => {
                let level = if left <= WARN_WITHIN_S { Level::Warn } else { Level::Good };
                (level, format!("expires in {}", days(left)))
            }
        }
    }

    /// Its state at a time as a sentence that says which certificate it is.
    pub fn judge(&self, unix_ms: u64) -> (Level, String) {
        let (level, state) = self.state(unix_ms);
        let (role, place) = (self.role.as_str(), &self.place);
        let name = match (self.role, &self.member, &self.subject) {
            (CertificateRole::Authority, _, Some(subject)) => format!("{subject} ({place})"),
            (_, Some(member), _) => format!("of {member} ({place})"),
            (CertificateRole::Server | CertificateRole::Peer, ..) => format!("at {place}"),
            _ => place.clone(),
        };
        let detail = match (self.not_before, self.not_after) {
            (Some(from), Some(until)) if (from..=until).contains(&((unix_ms / 1_000) as i64)) => {
                format!(", on {}", date(until))
            }
            (_, Some(until)) if until < (unix_ms / 1_000) as i64 => format!(", on {}", date(until)),
            (Some(from), _) => format!(", only from {} on", date(from)),
            (None, _) => format!(": {}", self.unread.as_deref().unwrap_or("no reason is known")),
        };
        (level, text::printable(&format!("the {role} certificate {name} {state}{detail}")))
    }
}

/// The certificates that are bad or a warning at a time, the most urgent first.
pub fn urgent(certificates: &[Certificate], unix_ms: u64) -> Vec<&Certificate> {
    let level = |it: &Certificate| it.state(unix_ms).0;
    let mut found: Vec<_> =
        certificates.iter().filter(|it| matches!(level(it), Level::Warn | Level::Bad)).collect();
    found.order_by_key(|it| (level(it) != Level::Bad, it.not_after));
    found
}

/// Whether a URL is one with TLS.
pub fn is_secure(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.secure)
}

/// A port or a file to read.
struct Source {
    role: CertificateRole,
    place: String,
    member: Option<String>,
}

impl Source {
    fn certificate(&self, found: Result<&Validity, &Failure>) -> Certificate {
        let unread = found.err().map(|failure| match failure.kind {
            // The usual advice is about --endpoints.
            FailureKind::Refused => "the port cannot be reached from here".to_owned(),
            _ => failure.text.clone(),
        });
        Certificate {
            role: self.role,
            place: self.place.clone(),
            member: self.member.clone(),
            subject: found.ok().map(|it| it.subject.clone()),
            not_before: found.ok().map(|it| it.not_before),
            not_after: found.ok().map(|it| it.not_after),
            unread,
        }
    }

    fn of_file(role: CertificateRole, file: &CertificateFile) -> Self {
        let path = file.path.as_ref().map(|path| path.display().to_string());
        Self { role, place: path.unwrap_or_else(|| "trusted by the system".into()), member: None }
    }
}

/// Reads the certificates of the `endpoints` that the user gave, of the client and peer URLs of the
/// `members`, of the client, and of their authorities. URLs without TLS have none.
pub async fn read(pool: &Pool, endpoints: &[String], members: &[Member]) -> Vec<Certificate> {
    let connector = &pool.credentials().connector;
    let mut advertised = members.iter().flat_map(|member| &member.client_urls);
    let is_direct = advertised.any(|url| endpoints.iter().any(|given| is_same(given, url)));
    let reads = ports(endpoints, members).into_iter().map(|port| async move {
        // Through a tunnel, another etcd may listen at such an address on this machine.
        let chain = match !is_direct && !endpoints.contains(&port.place) && is_local(&port.place) {
            true => Err(Failure::local("its address is valid only on the member's own machine")),
            false => connector.presented(&port.place).await,
        };
        (port, chain)
    });
    let mut chains = join_all(reads).await;
    if chains.is_empty() {
        return Vec::new();
    }
    if let Some(file) = connector.own_certificates() {
        chains.push((Source::of_file(CertificateRole::Client, &file), file.content));
    }
    list(&chains, &connector.authorities())
}

/// The URLs for clients of a cluster on this machine. We call its plain ports, and these may be others.
pub fn client_urls(members: &[Member]) -> Vec<String> {
    members.iter().flat_map(|member| member.client_urls.clone()).collect()
}

/// The URLs with TLS, each once.
fn ports(endpoints: &[String], members: &[Member]) -> Vec<Source> {
    let mut ports: Vec<Source> = Vec::new();
    let mut add = |role, url: &String, member: Option<&Member>| {
        let name = |member: &Member| match member.name.is_empty() {
            true => text::member_id(member.id),
            false => member.name.clone(),
        };
        match ports.iter_mut().find(|known| is_same(&known.place, url)) {
            Some(known) => known.member = known.member.take().or(member.map(name)),
            None if is_secure(url) => {
                ports.push(Source { role, place: url.clone(), member: member.map(name) });
            }
            None => {}
        }
    };
    endpoints.iter().for_each(|url| add(CertificateRole::Server, url, None));
    for member in members {
        member.client_urls.iter().for_each(|url| add(CertificateRole::Server, url, Some(member)));
        member.peer_urls.iter().for_each(|url| add(CertificateRole::Peer, url, Some(member)));
    }
    ports.order_by_key(|port| port.role);
    ports
}

/// Whether a URL means the machine on which it is used.
fn is_local(url: &str) -> bool {
    let is_own = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified();
    url.starts_with("unix")
        || Url::parse(url)
            .is_ok_and(|it| it.host() == "localhost" || it.host().parse().is_ok_and(is_own))
}

/// Whether two URLs are the same port. `localhost` stands for any address of this machine.
fn is_same(a: &str, b: &str) -> bool {
    let port = |url: &str| url.trim_end_matches('/').rsplit(':').next().map(str::to_owned);
    let is_named =
        [a, b].iter().any(|url| url.contains("//localhost:") || url.contains("//0.0.0.0:"));
    Url::parse(a).ok() == Url::parse(b).ok()
        || is_named && is_local(a) && is_local(b) && port(a) == port(b)
}

/// The first certificate of each chain, and then the authorities that the chains depend on.
fn list(
    chains: &[(Source, Result<Vec<Validity>, Failure>)],
    trusted: &CertificateFile,
) -> Vec<Certificate> {
    let first = |(source, chain): &(Source, Result<Vec<Validity>, Failure>)| {
        Some(source.certificate(chain.as_ref().map(|chain| chain.first()).transpose()?))
    };
    let mut found: Vec<Certificate> = chains.iter().filter_map(first).collect();
    let file = Source::of_file(CertificateRole::Authority, trusted);
    found.extend(trusted.content.as_ref().err().map(|failure| file.certificate(Err(failure))));
    let mut candidates: Vec<(&str, &Validity)> = Vec::new();
    candidates.extend(trusted.content.iter().flatten().map(|it| (file.place.as_str(), it)));
    let mut needed: Vec<&Validity> = Vec::new();
    for (source, chain) in chains {
        let Some((own, issuers)) = chain.as_ref().ok().and_then(|it| it.split_first()) else {
            continue;
        };
        needed.push(own);
        candidates.extend(issuers.iter().map(|it| (source.place.as_str(), it)));
    }
    // A bundle may have authorities that nothing depends on, and an old one beside its renewal.
    let mut used: Vec<(&str, &Validity)> = Vec::new();
    while let Some(issued) = needed.pop() {
        let issuers = candidates.iter().rev().filter(|(_, it)| it.has_issued(issued));
        if let Some(issuer) = issuers.max_by_key(|(_, it)| it.not_after)
            && !used.contains(issuer)
        {
            used.push(*issuer);
            needed.push(issuer.1);
        }
    }
    if used.is_empty() && trusted.path.is_some() {
        used.extend(candidates.iter().filter(|(place, _)| *place == file.place));
    }
    found.extend(
        used.into_iter()
            .map(|(place, it)| Certificate { place: place.to_owned(), ..file.certificate(Ok(it)) }),
    );
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: i64 = 1_767_323_045;
    const NOW_MS: u64 = NOW_S as u64 * 1_000;

    fn validity(subject: &str, issuer: &str, days: i64) -> Validity {
        let (subject, issuer) = (subject.to_owned(), issuer.to_owned());
        Validity { subject, issuer, not_after: NOW_S + days * DAY_S, ..Validity::default() }
    }

    fn server() -> Source {
        let (place, member) = ("https://a:2379".to_owned(), Some("m1".to_owned()));
        Source { role: CertificateRole::Server, place, member }
    }

    #[test]
    fn a_certificate_is_a_warning_from_30_days_on_and_bad_outside_of_its_dates() {
        let of = |days| server().certificate(Ok(&validity("CN=a", "CN=ca", days)));
        let levels = [31, 30, 0, -1].map(|days| of(days).judge(NOW_MS).0);
        assert_eq!(levels, [Level::Good, Level::Warn, Level::Warn, Level::Bad]);
        assert_eq!(
            of(5).judge(NOW_MS + 9_000).1,
            "the server certificate of m1 (https://a:2379) expires in 5 days, on 2026-01-07 03:04 UTC"
        );
        let early = Certificate { not_before: Some(NOW_S + 60), ..of(90) };
        assert!(
            early.judge(NOW_MS).1.ends_with("not valid yet, only from 2026-01-02 03:05 UTC on")
        );
        let unread = server().certificate(Err(&Failure::local("why")));
        assert_eq!(unread.judge(NOW_MS).0, Level::Dim);
        let all = [of(90), of(20), unread, of(5), early];
        assert_eq!(urgent(&all, NOW_MS), [&all[4], &all[3], &all[1]]);
    }

    #[test]
    fn dates_are_serialized_as_text_and_never_is_a_date_too() {
        let never = Validity { not_after: 253_402_300_799, ..validity("CN=a", "CN=ca", 0) };
        let json = serde_json::to_value(server().certificate(Ok(&never))).expect("JSON");
        assert_eq!(json["not_before"], "1970-01-01T00:00:00Z");
        assert_eq!(json["not_after"], "9999-12-30T22:00:00Z");
        assert_eq!((&json["role"], &json["where"]), (&"server".into(), &"https://a:2379".into()));
    }

    #[test]
    fn only_the_authorities_that_a_certificate_depends_on_are_listed() {
        let bundle = vec![
            validity("CN=unused", "CN=unused", -100),
            validity("CN=root", "CN=root", -1),
            validity("CN=root", "CN=root", 900),
        ];
        let trusted = CertificateFile { path: Some("ca.pem".into()), content: Ok(bundle) };
        let chain = vec![validity("CN=a", "CN=middle", 90), validity("CN=middle", "CN=root", 5)];
        let found = list(&[(server(), Ok(chain))], &trusted);
        let days_left = |it: &Certificate| it.seconds_left(NOW_MS).map(|left| left / DAY_S);
        assert_eq!(found.iter().map(days_left).collect::<Vec<_>>(), [90, 5, 900].map(Some));
        let nothing_seen = list(&[(server(), Err(Failure::local("why")))], &trusted);
        assert_eq!(nothing_seen.len(), 4);
    }

    #[tokio::test]
    async fn loopback_addresses_of_a_distant_member_are_not_dialled_here() {
        let stranger = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        stranger.set_nonblocking(true).expect("a socket");
        let url = format!("https://{}", stranger.local_addr().expect("an address"));
        let member = Member { peer_urls: vec![url], ..Member::default() };
        let pool = Pool::new(client::Credentials::default());
        assert_eq!(read(&pool, &["http://127.0.0.1:1".to_owned()], &[]).await, []);
        let found = read(&pool, &["http://127.0.0.1:1".to_owned()], &[member]).await;
        assert!(found[0].unread.as_ref().is_some_and(|why| why.contains("own machine")));
        assert!(stranger.accept().is_err());
    }
}
