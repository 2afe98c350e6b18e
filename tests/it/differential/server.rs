//! One of the two servers, and the requests to it.

use std::collections::BTreeMap;
use std::fmt::Debug;

use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use tonic::Code;

use crate::differential::normalize::{Names, header};
use crate::differential::step::Step;
use crate::differential::watching::Watching;
use crate::differential::wire::{Way, Wire};
use crate::support::client::Refusal;
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::tools::Engine;

/// Peer URLs of a learner, before and after its update; no process listens there.
const LEARNER_URL: &str = "http://127.0.0.1:9";
pub const OTHER_URL: &str = "http://127.0.0.1:7";

/// A running server and its state as the run knows it.
pub struct Server {
    engine: Engine,
    pub names: Names,
    pub wire: Wire,
    /// The latest token of each user.
    pub tokens: BTreeMap<String, String>,
    watching: Option<Watching>,
    revision: i64,
    compacted: i64,
    _cluster: Cluster,
}

impl Server {
    pub fn start(engine: Engine, way: Way) -> Server {
        let cluster = Cluster::start(engine, 1, &["--bcrypt-cost=4"]);
        cluster.wait_for_version();
        let node = &cluster.nodes[0];
        let names = Names::new(vec![
            (node.client_url(), "the node's client URL"),
            (node.peer_url(), "the node's peer URL"),
        ]);
        // The gateway cannot add requests to an open watch stream.
        let is_stream = matches!(way, Way::Grpc);
        let wire = Wire::new(&node.client_url(), way);
        let watching = is_stream.then(|| Watching::open(&wire.client));
        Server {
            engine,
            names,
            wire,
            tokens: BTreeMap::new(),
            watching,
            revision: 1,
            compacted: 0,
            _cluster: cluster,
        }
    }

    /// The latest revision in a response.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The compact revision.
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Carries out a step and returns its responses as text.
    pub fn answer(&mut self, step: &Step) -> String {
        match step {
            Step::Range(request) => self.range(request),
            Step::Put(request) => self.put(request),
            Step::Delete(request) => self.delete(request),
            Step::Txn(request) => self.txn(request),
            Step::Compact(request) => self.compact(request),
            Step::Grant(request) => self.grant(request).0,
            Step::GrantAndRevoke(request) => {
                let (granted, id) = self.grant(request);
                let revoked = self.revoke(id.unwrap_or(request.id));
                format!("{granted}\n{revoked}")
            }
            Step::Revoke(id) => self.revoke(*id),
            Step::TimeToLive(request) => self.time_to_live(request),
            Step::Leases => self.leases(),
            Step::KeepAlive(ids) => self.keep_alive(ids),
            Step::MemberList
            | Step::MemberAdd(_)
            | Step::MemberRemove(_)
            | Step::MemberUpdate(_)
            | Step::MemberPromote(_)
            | Step::Learner => self.cluster(step),
            Step::MoveLeader(target_id) => {
                let request = pb::MoveLeaderRequest { target_id: *target_id };
                self.step::<_, pb::MoveLeaderResponse>(
                    "etcdserverpb.Maintenance/MoveLeader",
                    request,
                )
            }
            Step::HashKv(revision) => self.hash_kv(*revision),
            Step::Hash => self.hash(),
            Step::Snapshot => self.snapshot(),
            Step::Downgrade(action, target) => self.downgrade(*action, *target),
            Step::Downgrades => self.downgrades(),
            Step::Alarms => self.alarm(pb::alarm_request::AlarmAction::Get),
            Step::NoSpace(asks) => self.no_space(asks),
            Step::Status => self.status(),
            Step::Defragment => {
                let request = pb::DefragmentRequest::default();
                self.step::<_, pb::DefragmentResponse>(
                    "etcdserverpb.Maintenance/Defragment",
                    request,
                )
            }
            Step::Watch(_) | Step::CancelWatch(_) | Step::CatchUp | Step::Progress => {
                self.watch(step)
            }
            Step::WatchOnce(request) => self.watch_once(request),
            Step::Lock(name, lease) => self.lock(name, *lease),
            Step::Elect(name, lease) => self.elect(name, *lease),
            Step::Malformed(request) => request.answer(&self.wire, &self.names),
            Step::Users(users) => self.users(users),
            Step::As(who, step) => self.answer_as(who, step),
        }
    }

    fn watch(&mut self, step: &Step) -> String {
        let Some(watching) = &mut self.watching else { return "there is no stream".into() };
        let client = &self.wire.client;
        match step {
            Step::Watch(request) => watching.create(client, request),
            Step::CancelWatch(id) => watching.cancel(client, *id),
            Step::CatchUp => watching.catch_up(client, &self.names, self.compacted),
            _ => watching.progress(client, &self.names, (self.revision, self.compacted)),
        }
    }

    /// Sends a request whose response needs no replacements.
    fn step<Q, A>(&mut self, method: &'static str, request: Q) -> String
    where
        Q: prost::Message + 'static,
        A: prost::Message + Default + Debug + 'static,
    {
        response_text(self.wire.call::<Q, A>(method, request))
    }

    pub fn saw(&mut self, header: &Option<pb::ResponseHeader>) {
        if let Some(header) = header {
            self.revision = self.revision.max(header.revision);
        }
    }

    fn range(&mut self, request: &pb::RangeRequest) -> String {
        let mut answer: Result<pb::RangeResponse, _> =
            self.wire.call("etcdserverpb.KV/Range", request.clone());
        if let Ok(answer) = &mut answer {
            self.saw(&answer.header);
            self.names.range(request, answer);
        }
        response_text(answer)
    }

    fn put(&mut self, request: &pb::PutRequest) -> String {
        let mut request = request.clone();
        request.lease = self.names.real_lease(request.lease);
        let mut answer: Result<pb::PutResponse, _> = self.wire.call("etcdserverpb.KV/Put", request);
        if let Ok(answer) = &mut answer {
            self.saw(&answer.header);
            self.names.put(answer);
        }
        response_text(answer)
    }

    fn delete(&mut self, request: &pb::DeleteRangeRequest) -> String {
        let mut answer: Result<pb::DeleteRangeResponse, _> =
            self.wire.call("etcdserverpb.KV/DeleteRange", request.clone());
        if let Ok(answer) = &mut answer {
            self.saw(&answer.header);
            self.names.delete(answer);
        }
        response_text(answer)
    }

    fn txn(&mut self, request: &pb::TxnRequest) -> String {
        let mut request = request.clone();
        self.real_leases(&mut request);
        let mut answer: Result<pb::TxnResponse, _> =
            self.wire.call("etcdserverpb.KV/Txn", request.clone());
        if let Ok(answer) = &mut answer {
            self.saw(&answer.header);
            self.names.txn(&request, answer);
        }
        response_text(answer)
    }

    fn real_leases(&self, request: &mut pb::TxnRequest) {
        for op in request.success.iter_mut().chain(&mut request.failure) {
            match &mut op.request {
                Some(Request::RequestPut(put)) => put.lease = self.names.real_lease(put.lease),
                Some(Request::RequestTxn(txn)) => self.real_leases(txn),
                _ => {}
            }
        }
    }

    fn compact(&mut self, request: &pb::CompactionRequest) -> String {
        let mut answer: Result<pb::CompactionResponse, _> =
            self.wire.call("etcdserverpb.KV/Compact", *request);
        if let Ok(answer) = &mut answer {
            self.saw(&answer.header);
            self.compacted = self.compacted.max(request.revision);
            header(&mut answer.header);
        }
        response_text(answer)
    }

    fn grant(&mut self, request: &pb::LeaseGrantRequest) -> (String, Option<i64>) {
        let mut answer: Result<pb::LeaseGrantResponse, _> =
            self.wire.call("etcdserverpb.Lease/LeaseGrant", *request);
        let mut id = None;
        if let Ok(answer) = &mut answer {
            header(&mut answer.header);
            if request.id == 0 {
                assert!(answer.id > 0, "{}: picked {}", self.engine, answer.id);
                self.names.pick(answer.id);
            }
            answer.id = self.names.lease(answer.id);
            id = Some(answer.id);
        }
        (response_text(answer), id)
    }

    fn revoke(&mut self, id: i64) -> String {
        let request = pb::LeaseRevokeRequest { id: self.names.real_lease(id) };
        let mut answer: Result<pb::LeaseRevokeResponse, _> =
            self.wire.call("etcdserverpb.Lease/LeaseRevoke", request);
        if let Ok(answer) = &mut answer {
            self.saw(&answer.header);
            header(&mut answer.header);
        }
        response_text(answer)
    }

    fn time_to_live(&mut self, request: &pb::LeaseTimeToLiveRequest) -> String {
        let id = self.names.real_lease(request.id);
        let request = pb::LeaseTimeToLiveRequest { id, ..*request };
        let mut answer: Result<pb::LeaseTimeToLiveResponse, _> =
            self.wire.call("etcdserverpb.Lease/LeaseTimeToLive", request);
        if let Ok(answer) = &mut answer {
            self.names.time_to_live(answer);
        }
        response_text(answer)
    }

    fn leases(&mut self) -> String {
        let request = pb::LeaseLeasesRequest::default();
        let mut answer: Result<pb::LeaseLeasesResponse, _> =
            self.wire.call("etcdserverpb.Lease/LeaseLeases", request);
        if let Ok(answer) = &mut answer {
            header(&mut answer.header);
            for lease in &mut answer.leases {
                lease.id = self.names.lease(lease.id);
            }
            // They arrive until the end of the election, within milliseconds.
            answer.leases.sort_by_key(|lease| lease.id);
        }
        response_text(answer)
    }

    fn keep_alive(&mut self, ids: &[i64]) -> String {
        let real: Vec<pb::LeaseKeepAliveRequest> = ids
            .iter()
            .map(|id| pb::LeaseKeepAliveRequest { id: self.names.real_lease(*id) })
            .collect();
        let mut left = real.len();
        let answers: Result<Vec<pb::LeaseKeepAliveResponse>, _> =
            self.wire.stream("etcdserverpb.Lease/LeaseKeepAlive", real, |_| {
                left -= 1;
                left == 0
            });
        response_text(answers.map(|mut answers| {
            for answer in &mut answers {
                header(&mut answer.header);
                answer.id = self.names.lease(answer.id);
            }
            answers
        }))
    }

    /// A write that changes nothing. Without one, etcd 3.5.1 may drop a membership change that
    /// follows another one, and never answer it.
    fn pass(&mut self) {
        let delete = pb::DeleteRangeRequest { key: "nothing".into(), ..Default::default() };
        // Without write permission, the membership change is refused as well.
        let _ = self.wire.call::<_, pb::DeleteRangeResponse>("etcdserverpb.KV/DeleteRange", delete);
    }

    fn cluster(&mut self, step: &Step) -> String {
        self.pass();
        let answer = match step {
            Step::MemberList => {
                let request = pb::MemberListRequest { linearizable: true };
                let answer = self.wire.call("etcdserverpb.Cluster/MemberList", request);
                answer.map(|answer: pb::MemberListResponse| (answer.header, answer.members))
            }
            Step::MemberAdd(request) => {
                let answer = self.wire.call("etcdserverpb.Cluster/MemberAdd", request.clone());
                answer.map(|answer: pb::MemberAddResponse| (answer.header, answer.members))
            }
            Step::MemberRemove(id) => {
                let request = pb::MemberRemoveRequest { id: *id };
                let answer = self.wire.call("etcdserverpb.Cluster/MemberRemove", request);
                answer.map(|answer: pb::MemberRemoveResponse| (answer.header, answer.members))
            }
            Step::MemberUpdate(request) => {
                let answer = self.wire.call("etcdserverpb.Cluster/MemberUpdate", request.clone());
                answer.map(|answer: pb::MemberUpdateResponse| (answer.header, answer.members))
            }
            Step::MemberPromote(id) => {
                let request = pb::MemberPromoteRequest { id: *id };
                let answer = self.wire.call("etcdserverpb.Cluster/MemberPromote", request);
                answer.map(|answer: pb::MemberPromoteResponse| (answer.header, answer.members))
            }
            _ => return self.learner(),
        };
        response_text(answer.map(|(mut head, mut members)| {
            header(&mut head);
            self.names.members(&mut members);
            (head, members)
        }))
    }

    fn learner(&mut self) -> String {
        let peer_ur_ls = vec![LEARNER_URL.to_string()];
        let request = pb::MemberAddRequest { peer_ur_ls, is_learner: true };
        // A member that is added again within a second gets the id of the removed one from etcd,
        // which then refuses it.
        let added = eventually("a second in which no learner came", || {
            match self.wire.call("etcdserverpb.Cluster/MemberAdd", request.clone()) {
                Err(refusal) if refusal.code == Code::NotFound => Err(refusal.text),
                other => Ok(other),
            }
        });
        let added: pb::MemberAddResponse = match added {
            Ok(added) => added,
            Err(refusal) => return response_text::<()>(Err(refusal)),
        };
        let member = added.member.unwrap_or_default();
        let mut lines = vec![format!("{} {:?}", member.is_learner, member.name)];
        let own = self.own_id();
        let second = Step::MemberAdd(pb::MemberAddRequest {
            peer_ur_ls: vec![OTHER_URL.to_string()],
            is_learner: true,
        });
        let update = |id, url: &str| {
            Step::MemberUpdate(pb::MemberUpdateRequest { id, peer_ur_ls: vec![url.to_string()] })
        };
        for step in [
            Step::MemberPromote(member.id),
            Step::MemberList,
            // All of these requests are refused.
            second,
            update(own, LEARNER_URL),
            Step::MemberPromote(own),
            update(member.id, OTHER_URL),
            Step::MemberList,
            Step::MemberRemove(member.id),
            Step::MemberRemove(member.id),
            Step::MemberPromote(member.id),
            update(member.id, LEARNER_URL),
        ] {
            lines.push(self.cluster(&step));
        }
        for target in [member.id, own] {
            lines.push(self.answer(&Step::MoveLeader(target)));
        }
        lines.join("\n")
    }

    /// The server's id of the lease, if the user may know it.
    fn own_id(&mut self) -> u64 {
        let request = pb::StatusRequest::default();
        let status: Result<pb::StatusResponse, _> =
            self.wire.call("etcdserverpb.Maintenance/Status", request);
        status.ok().and_then(|status| status.header).map_or(0, |header| header.member_id)
    }

    fn alarm(&mut self, action: pb::alarm_request::AlarmAction) -> String {
        let request = pb::AlarmRequest {
            action: action as i32,
            member_id: 0,
            alarm: pb::AlarmType::Nospace as i32,
        };
        let mut answer: Result<pb::AlarmResponse, _> =
            self.wire.call("etcdserverpb.Maintenance/Alarm", request);
        if let Ok(answer) = &mut answer {
            header(&mut answer.header);
            for alarm in &mut answer.alarms {
                alarm.member_id = alarm.member_id.min(1);
            }
        }
        response_text(answer)
    }

    fn no_space(&mut self, asks: &[Step]) -> String {
        let mut lines = vec![self.alarm(pb::alarm_request::AlarmAction::Activate)];
        for step in asks {
            lines.push(self.answer(step));
        }
        lines.push(self.alarm(pb::alarm_request::AlarmAction::Get));
        lines.push(self.alarm(pb::alarm_request::AlarmAction::Deactivate));
        lines.join("\n")
    }

    fn status(&mut self) -> String {
        let request = pb::StatusRequest::default();
        let status = self.wire.call("etcdserverpb.Maintenance/Status", request);
        response_text(status.map(|mut status: pb::StatusResponse| {
            let own = status.header.as_ref().is_some_and(|h| h.member_id == status.leader);
            header(&mut status.header);
            let sizes = (status.db_size > 0, status.db_size >= status.db_size_in_use);
            let indexes = (status.raft_index > 0, status.raft_term > 0);
            (status.header, own, sizes, indexes, status.errors, status.is_learner)
        }))
    }
}

/// A response as text; an error as its code and text.
pub fn response_text<T: Debug>(answer: Result<T, Refusal>) -> String {
    match answer {
        Ok(answer) => format!("{answer:?}"),
        Err(refusal) => format!("refused {:?} {:?}", refusal.code, refusal.text),
    }
}
