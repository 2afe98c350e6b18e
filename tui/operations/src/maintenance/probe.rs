//! Asks the members for [`Evidence`], all at the same time.
//!
//! Invariant: the read that proves a quorum needs no login. etcd confirms the quorum before it checks
//! permissions, so a wrong password hides nothing.

use std::time::{Duration, Instant};

use client::keys::{PROBE_KEY, kv};
use client::members::{self, MemberStatus, member_status};
use client::pool::Rank;
use client::{Connector, Credentials, Failure, FailureKind, Pool, Session, Wire, within};
use futures::future::{OptionFuture, join, join_all};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AuthenticateRequest, RangeRequest, StatusRequest};
use tonic::metadata::MetadataValue;

use super::member_list::ListSource;
use super::{Contact, Evidence, Witness};

const RESPONDS_WITHIN: Duration = Duration::from_secs(3);

/// A response that is older at the end of an inspection is requested again.
pub const FRESH_FOR: Duration = Duration::from_secs(2);

type Probed = (Contact, Option<MemberStatus>);

/// Completes evidence whose sites are fresh.
pub async fn gather(pool: &Pool, mut evidence: Evidence) -> Evidence {
    let began = Instant::now();
    let before = evidence.witnesses.clone();
    let addresses = before
        .iter()
        .map(|witness| join(is_unreachable(pool, witness), has_moved(pool, witness, &before)));
    let (_, found) = join(ask_each(pool, &mut evidence, |_| true), join_all(addresses)).await;
    for (witness, (is_unreachable, has_moved)) in evidence.witnesses.iter_mut().zip(found) {
        witness.is_unreachable = is_unreachable && !witness.responds();
        witness.has_moved = has_moved;
    }
    let cuts = join_all(evidence.witnesses.iter().map(|it| cut_from(pool, it, &evidence))).await;
    evidence.witnesses.iter_mut().zip(cuts).for_each(|(witness, cut)| witness.cut_from = cut);
    // After its linearizable read, a member's own list is current.
    let serving = evidence.voters().filter(|it| it.serves()).filter_map(|it| it.endpoint.clone());
    if let Some(url) = serving.min_by_key(|url| pool.rank(url)) {
        let (list, alarms) = join(members::member_list(pool, &url), members::alarms(pool)).await;
        (evidence.members, evidence.alarms) = (list.ok(), alarms.ok());
        if evidence.members.is_some() && !evidence.is_outdated() {
            evidence.source = ListSource::Member;
        }
    }
    if began.elapsed() > FRESH_FOR {
        ask_each(pool, &mut evidence, Witness::responds).await;
    }
    evidence
}

/// Where ssh reaches the hosts, the site tells that.
async fn is_unreachable(pool: &Pool, witness: &Witness) -> bool {
    match (&witness.site, &witness.endpoint) {
        (None, Some(url)) if pool.rank(url) > Rank::Follower => {
            pool.credentials().connector.is_unreachable(url).await
        }
        _ => false,
    }
}

async fn has_moved(pool: &Pool, witness: &Witness, all: &[Witness]) -> bool {
    let Some(site) =
        witness.host().filter(|site| site.process.is_some() && site.is_configured_elsewhere())
    else {
        return false;
    };
    let usual = &pool.credentials().connector;
    let connector = hosts::own_route(site).map_or_else(|| usual.clone(), |route| usual.by(route));
    for url in &witness.member.peer_urls {
        // A port-forward cannot show what the other pods reach on their own loopback, such as a proxy.
        if site.pod.is_some() && hosts::host_of(url).is_some_and(|host| hosts::is_loopback(&host)) {
            return false;
        }
        let mut others =
            all.iter().filter_map(Witness::host).filter(|other| other.name != site.name);
        // Hosts may have swapped their addresses.
        if others.any(|other| other.is_listed && other.configured_member().peer_urls.contains(url))
        {
            continue;
        }
        match connector.presented(url).await {
            Err(failure)
                if !matches!(
                    failure.kind,
                    FailureKind::Tls | FailureKind::LateHandshake | FailureKind::Route
                ) => {}
            _ => return false,
        }
    }
    true
}

async fn ask_each(pool: &Pool, evidence: &mut Evidence, is_asked: fn(&Witness) -> bool) {
    let asked: Vec<_> = evidence
        .witnesses
        .iter()
        .filter(|it| is_asked(it))
        .map(|it| ask(pool, it, evidence))
        .collect();
    let found = join_all(asked).await;
    for (witness, found) in evidence.witnesses.iter_mut().filter(|it| is_asked(it)).zip(found) {
        (witness.contact, witness.status) = found;
    }
}

/// Asks through the member's own host, and on the route of the session: its sshd may forbid tunnels.
async fn ask(pool: &Pool, witness: &Witness, all: &Evidence) -> Probed {
    let process = witness.host().and_then(|site| site.process.as_ref());
    if process.map_or(!witness.is_listed, |it| it.is_paused) {
        return Probed::default();
    }
    let (connector, limit) = (&pool.credentials().connector, pool.limit(RESPONDS_WITHIN));
    // A URL that others advertise too leads to any of them.
    let is_shared =
        |url: &&String| all.listed().filter(|it| it.member.client_urls.contains(url)).count() > 1;
    let urls = match &witness.site {
        Some(site) => site.configured_member().client_urls,
        None => witness.member.client_urls.clone(),
    };
    let own_url = urls.iter().min_by_key(is_shared);
    let own_route = witness.host().and_then(hosts::own_route).map(|route| connector.by(route));
    let own = own_route.as_ref().zip(own_url).map(|(by, url)| probe(by, url, limit));
    let usual = witness.endpoint.as_ref().or(own_url.filter(|url| !is_shared(url)));
    let usual = usual.map(|url| probe(connector, url, limit));
    let (contact, status) = match join(OptionFuture::from(own), OptionFuture::from(usual)).await {
        (Some(own), usual)
            if own.0 >= Contact::Leaderless || usual.as_ref().is_none_or(|it| it.0 <= own.0) =>
        {
            own
        }
        (_, usual) => usual.unwrap_or_default(),
    };
    match (&witness.endpoint, status) {
        // Status needs a login in recent versions of etcd, and a login needs a quorum.
        (Some(url), None) if contact >= Contact::Learner => {
            (contact, members::status(pool, url).await.1.ok())
        }
        (_, status) => (contact, status),
    }
}

/// A member that follows a leader reaches its peers. The host of any other one is asked to connect.
async fn cut_from(pool: &Pool, witness: &Witness, all: &Evidence) -> Vec<String> {
    let is_led =
        witness.serves() || witness.status.as_ref().is_some_and(|it| it.learner && it.leader != 0);
    let Some(route) = witness.host().filter(|_| !is_led).and_then(hosts::own_route) else {
        return Vec::new();
    };
    let connector = pool.credentials().connector.by(route);
    let is_closed = async |url: &String| {
        connector.presented(url).await.is_err_and(|it| it.kind == FailureKind::Refused)
    };
    let is_cut = async |peer: &Witness| {
        let closed = join_all(peer.member.peer_urls.iter().map(&is_closed)).await;
        (!closed.contains(&false)).then(|| peer.name.clone())
    };
    let peers: Vec<&Witness> = all
        .listed()
        .filter(|it| it.responds() && !it.has_moved && it.name != witness.name)
        .collect();
    join_all(peers.into_iter().map(&is_cut)).await.into_iter().flatten().collect()
}

/// Asks whichever member is at this URL.
pub async fn probe(connector: &Connector, url: &str, limit: Duration) -> Probed {
    let Ok(channel) = connector.channel(url) else { return Probed::default() };
    let wire = Wire::new(channel, Session::new(None));
    let read = RangeRequest { key: PROBE_KEY.into(), count_only: true, ..Default::default() };
    let mut read = tonic::Request::new(read);
    read.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    let (mut keys, mut maintenance) = (kv(wire.clone()), MaintenanceClient::new(wire));
    let status = within(limit, maintenance.status(StatusRequest {}));
    let (read, status) = join(within(limit, keys.range(read)), status).await;
    let contact = read.err().map_or(Contact::Serves, |failure| match failure.kind {
        kind if kind.proves_quorum() => Contact::Serves,
        FailureKind::Corrupt => Contact::Serves,
        FailureKind::Learner => Contact::Learner,
        FailureKind::NoLeader | FailureKind::LeaderChanged => Contact::Leaderless,
        FailureKind::Timeout => Contact::Silent,
        FailureKind::Address | FailureKind::Route | FailureKind::Refused | FailureKind::Broken => {
            Contact::Closed
        }
        // Also after a late handshake: no read was tried, so the member may be part of a quorum.
        _ => Contact::Rejected(failure.text),
    });
    (contact, status.and_then(member_status).ok())
}

/// The member list of whichever member serves at this URL. It may belong to another cluster, so it gets
/// no password.
pub async fn served_list(pool: &Pool, url: &str) -> Option<Vec<members::Member>> {
    let connector = &pool.credentials().connector;
    if probe(connector, url, pool.limit(RESPONDS_WITHIN)).await.0 != Contact::Serves {
        return None;
    }
    let anonymous = Pool::new(Credentials { connector: connector.clone(), ..Default::default() });
    anonymous.set_endpoints(&[url.to_owned()]);
    members::member_list(&anonymous, url).await.ok()
}

/// etcd 3.4 has no AuthStatus, but its refusal of a login shows the same.
pub async fn has_authentication(pool: &Pool) -> Result<bool, Failure> {
    let mut client = AuthClient::new(pool.any()?.within(Session::new(None)));
    match pool.within(RESPONDS_WITHIN, client.authenticate(AuthenticateRequest::default())).await {
        Err(failure) if failure.kind == FailureKind::AuthenticationOff => Ok(false),
        Err(failure) if !failure.kind.is_about_rights() => Err(failure),
        _ => Ok(true),
    }
}
