//! Authentication over gRPC: tokens in metadata, and requests that `etcdctl` cannot send.
//!
//! Some assertions are about security holes that were closed in later releases of etcd than the
//! tested ones. They run on our node only and name the CVE.

use std::time::Duration;

use proto::authpb::{Permission, permission::Type};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::health::HealthCheckRequest;
use proto::health::health_client::HealthClient;
use tokio_stream::StreamExt as _;
use tonic::{Code, Request};

use crate::compat::against_every_server;
use crate::support::client::{Client, Refusal};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::tools::Engine;

against_every_server!(
    tokens,
    a_password_change_ends_the_tokens,
    transactions,
    previous_values,
    empty_ranges,
    a_login_is_known_to_all_members,
    a_signed_token_of_a_later_revision_is_refused,
);

/// The behaviour of etcd 3.6; 3.5.1 and 3.4 have other ids and texts, and allow some of these
/// requests.
mod as_in_3_6 {
    #[test]
    fn watch_refusals() {
        crate::compat::run_on_wire(crate::compat::Engine::Ours, super::watch_refusals);
    }

    #[test]
    fn a_client_without_credentials_may_have_few_calls_open() {
        crate::compat::run_on_wire(
            crate::compat::Engine::Ours,
            super::few_calls_without_credentials,
        );
    }

    #[test]
    fn a_client_with_many_open_calls_logs_in_again() {
        crate::compat::run_on_wire(
            crate::compat::Engine::Ours,
            super::a_client_with_many_open_calls_logs_in_again,
        );
    }

    #[test]
    fn methods_without_keys() {
        crate::compat::run_on_wire(crate::compat::Engine::Ours, super::methods_without_keys);
    }
}

/// The behaviour of etcd 3.7.
mod as_in_3_7 {
    #[test]
    fn renewing_a_lease_needs_write_permission_on_its_keys() {
        crate::compat::run_on_wire(crate::compat::Engine::Ours, super::renewals);
    }

    #[test]
    fn chunks_of_a_range_need_read_permission() {
        crate::compat::run_on_wire(crate::compat::Engine::Ours, super::chunks);
    }
}

const DENIED: &str = "etcdserver: permission denied";
const INVALID: &str = "etcdserver: invalid auth token";
const NOBODY: &str = "etcdserver: user name is empty";

fn with<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !token.is_empty() {
        request.metadata_mut().insert("token", token.parse().unwrap());
    }
    request
}

#[track_caller]
fn refused<T: std::fmt::Debug>(outcome: Result<T, Refusal>, code: Code, text: &str) {
    let refusal = outcome.expect_err(text);
    assert_eq!((refusal.code, refusal.text.as_str()), (code, text));
}

fn log_in(client: &Client, name: &str, password: &str) -> Result<String, Refusal> {
    let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
    Ok(client.wait(AuthClient::new(client.channel()).authenticate(request))?.token)
}

fn range(client: &Client, token: &str, key: &'static str) -> Result<pb::RangeResponse, Refusal> {
    let request = pb::RangeRequest { key: key.into(), ..Default::default() };
    client.wait(KvClient::new(client.channel()).range(with(token, request)))
}

fn put(client: &Client, token: &str, request: pb::PutRequest) -> Result<pb::PutResponse, Refusal> {
    client.wait(KvClient::new(client.channel()).put(with(token, request)))
}

fn txn(client: &Client, token: &str, request: pb::TxnRequest) -> Result<pb::TxnResponse, Refusal> {
    client.wait(KvClient::new(client.channel()).txn(with(token, request)))
}

fn grant(client: &Client, token: &str, kind: Type, key: &'static str, end: &'static str) {
    let perm = Permission { perm_type: kind as i32, key: key.into(), range_end: end.into() };
    let request = pb::AuthRoleGrantPermissionRequest { name: "r".into(), perm: Some(perm) };
    let call = AuthClient::new(client.channel());
    client
        .block_on(async {
            let mut call = call;
            call.role_grant_permission(with(token, request)).await
        })
        .unwrap();
}

/// Enables authentication with root/pw, and alice/pw with write permission for `w…`, read
/// permission for `r…`, and both for `a…`.
pub fn set_up(client: &Client) {
    let mut auth = AuthClient::new(client.channel());
    for name in ["root", "alice"] {
        let request = pb::AuthUserAddRequest {
            name: name.into(),
            password: "pw".into(),
            ..Default::default()
        };
        client.wait(auth.user_add(request)).unwrap();
    }
    for name in ["root", "r"] {
        client.wait(auth.role_add(pb::AuthRoleAddRequest { name: name.into() })).unwrap();
    }
    grant(client, "", Type::Write, "w", "x");
    grant(client, "", Type::Read, "r", "s");
    grant(client, "", Type::Readwrite, "a", "b");
    for (user, role) in [("root", "root"), ("alice", "r")] {
        let request = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        client.wait(auth.user_grant_role(request)).unwrap();
    }
    client.wait(auth.auth_enable(pb::AuthEnableRequest {})).unwrap();
}

fn single(engine: Engine) -> (Cluster, Client) {
    let cluster = Cluster::start(engine, 1, &[]);
    let client = cluster.client(0);
    (cluster, client)
}

/// Only on our node: etcd has no such limit.
fn few_calls_without_credentials(engine: Engine) {
    let (cluster, client) = single(engine);
    set_up(&client);
    let crowd = cluster.client(0);
    let open = |token: &str| {
        let request = with(token, HealthCheckRequest::default());
        crowd.wait(HealthClient::new(crowd.channel()).watch(request))
    };
    let mut opened: Vec<_> = (0..100).map(|_| open("").unwrap()).collect();
    let why = "too many calls are open on this connection without authentication";
    refused(open("").map(drop), Code::ResourceExhausted, why);
    refused(open("nonsense.1").map(drop), Code::Unauthenticated, INVALID_TOKEN);
    let token = log_in(&crowd, "alice", "pw").expect("a login has room of its own");
    opened.push(open(&token).unwrap());
    range(&client, &token, "a").expect("other connections have room");
    drop(opened);
    eventually("room after the calls have ended", || open("").map(drop).map_err(String::from));
}

const INVALID_TOKEN: &str = "etcdserver: invalid auth token";

/// The calls began before authentication was on, or with a token that has ended since.
fn a_client_with_many_open_calls_logs_in_again(engine: Engine) {
    let (_cluster, client) = single(engine);
    let open = |token: &str| {
        let request = with(token, HealthCheckRequest::default());
        client.wait(HealthClient::new(client.channel()).watch(request)).unwrap()
    };
    let mut opened: Vec<_> = (0..110).map(|_| open("")).collect();
    set_up(&client);
    let token = log_in(&client, "alice", "pw").unwrap();
    opened.extend((0..110).map(|_| open(&token)));
    let change = pb::AuthUserChangePasswordRequest {
        name: "alice".into(),
        password: "new".into(),
        ..Default::default()
    };
    let change = with(&log_in(&client, "root", "pw").unwrap(), change);
    client.wait(AuthClient::new(client.channel()).user_change_password(change)).unwrap();
    refused(range(&client, &token, "a").map(drop), Code::Unauthenticated, INVALID_TOKEN);
    let token = log_in(&client, "alice", "new").unwrap();
    range(&client, &token, "a").unwrap();
}

fn tokens(engine: Engine) {
    let (_cluster, client) = single(engine);
    refused(
        log_in(&client, "root", "pw"),
        Code::FailedPrecondition,
        "etcdserver: authentication is not enabled",
    );
    if engine == Engine::Ours {
        range(&client, "nonsense", "a").expect("without authentication a token is ignored");
    }
    set_up(&client);
    let token = log_in(&client, "alice", "pw").unwrap();
    let (secret, index) = token.split_once('.').unwrap();
    assert!(secret.len() >= 16 && index.parse::<u64>().is_ok(), "{token}");
    range(&client, &token, "a").unwrap();
    // Also with the metadata name that the JSON gateway uses.
    let mut request = Request::new(pb::RangeRequest { key: "a".into(), ..Default::default() });
    request.metadata_mut().insert("authorization", token.parse().unwrap());
    client.wait(KvClient::new(client.channel()).range(request)).unwrap();
    refused(range(&client, "", "a"), Code::InvalidArgument, NOBODY);
    for bad in [
        "nonsense".to_string(),
        format!("{secret}."),
        format!("{secret}.1"),
        format!("x{token}"),
        "..".to_string(),
    ] {
        refused(range(&client, &bad, "a"), Code::Unauthenticated, INVALID);
    }
    if engine == Engine::Ours {
        // etcd waits for this revision until the client's timeout.
        let far = format!("{secret}.18446744073709551615");
        refused(range(&client, &far, "a"), Code::Unauthenticated, INVALID);
    }
    let failed = "etcdserver: authentication failed, invalid user ID or password";
    refused(log_in(&client, "alice", "PW"), Code::InvalidArgument, failed);
    refused(log_in(&client, "eve", "pw"), Code::InvalidArgument, failed);
    refused(log_in(&client, "", ""), Code::InvalidArgument, failed);
}

fn a_password_change_ends_the_tokens(engine: Engine) {
    let (_cluster, client) = single(engine);
    set_up(&client);
    let root = log_in(&client, "root", "pw").unwrap();
    let alice = log_in(&client, "alice", "pw").unwrap();
    let mut auth = AuthClient::new(client.channel());
    let change = pb::AuthUserChangePasswordRequest {
        name: "alice".into(),
        password: "new".into(),
        ..Default::default()
    };
    client.wait(auth.user_change_password(with(&root, change))).unwrap();
    refused(range(&client, &alice, "a"), Code::Unauthenticated, INVALID);
    let alice = log_in(&client, "alice", "new").unwrap();
    range(&client, &alice, "a").unwrap();
    let delete = pb::AuthUserDeleteRequest { name: "alice".into() };
    client.wait(auth.user_delete(with(&root, delete))).unwrap();
    refused(range(&client, &alice, "a"), Code::Unauthenticated, INVALID);
    client.wait(auth.auth_disable(with(&root, pb::AuthDisableRequest {}))).unwrap();
    client.wait(auth.auth_enable(pb::AuthEnableRequest {})).unwrap();
    refused(range(&client, &root, "a"), Code::Unauthenticated, INVALID);
}

fn op(request: Op) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn get_op(key: &'static str) -> pb::RequestOp {
    op(Op::RequestRange(pb::RangeRequest { key: key.into(), ..Default::default() }))
}

fn put_op(key: &'static str) -> pb::RequestOp {
    op(Op::RequestPut(pb::PutRequest { key: key.into(), ..Default::default() }))
}

fn then(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest { success, ..Default::default() }
}

fn transactions(engine: Engine) {
    let (_cluster, client) = single(engine);
    client.put("secret", "s").unwrap();
    set_up(&client);
    let alice = log_in(&client, "alice", "pw").unwrap();
    let compare = |key: &'static str| pb::TxnRequest {
        compare: vec![pb::Compare { key: key.into(), ..Default::default() }],
        success: vec![get_op("a")],
        ..Default::default()
    };
    txn(&client, &alice, compare("r1")).unwrap();
    refused(txn(&client, &alice, compare("secret")), Code::PermissionDenied, DENIED);
    txn(&client, &alice, then(vec![put_op("w1"), get_op("r1")])).unwrap();
    for ops in [vec![get_op("w1")], vec![put_op("r1")], vec![put_op("a1"), get_op("secret")]] {
        refused(txn(&client, &alice, then(ops.clone())), Code::PermissionDenied, DENIED);
        let otherwise = pb::TxnRequest { failure: ops, ..Default::default() };
        refused(txn(&client, &alice, otherwise), Code::PermissionDenied, DENIED);
    }
    if engine == Engine::Ours {
        // CVE-2026-33343: permissions inside nested transactions were not checked.
        for inner in [get_op("secret"), put_op("secret")] {
            let nested = then(vec![op(Op::RequestTxn(then(vec![inner])))]);
            refused(txn(&client, &alice, nested), Code::PermissionDenied, DENIED);
        }
        // CVE-2026-44283: permissions for the previous value and the lease of a put in a
        // transaction were not checked.
        let previous = pb::PutRequest { key: "w1".into(), prev_kv: true, ..Default::default() };
        let request = then(vec![op(Op::RequestPut(previous))]);
        refused(txn(&client, &alice, request), Code::PermissionDenied, DENIED);
        refused(txn(&client, "", pb::TxnRequest::default()), Code::InvalidArgument, NOBODY);
    }
    assert_eq!(
        range(&client, &log_in(&client, "root", "pw").unwrap(), "secret").unwrap().kvs.len(),
        1
    );
}

fn previous_values(engine: Engine) {
    let (_cluster, client) = single(engine);
    set_up(&client);
    let alice = log_in(&client, "alice", "pw").unwrap();
    let plain = pb::PutRequest { key: "w1".into(), value: "v".into(), ..Default::default() };
    put(&client, &alice, plain.clone()).unwrap();
    let previous = pb::PutRequest { prev_kv: true, ..plain };
    refused(put(&client, &alice, previous), Code::PermissionDenied, DENIED);
    let delete = |prev_kv| {
        let request = pb::DeleteRangeRequest { key: "w1".into(), prev_kv, ..Default::default() };
        client.wait(KvClient::new(client.channel()).delete_range(with(&alice, request)))
    };
    refused(delete(true), Code::PermissionDenied, DENIED);
    assert_eq!(delete(false).unwrap().deleted, 1);
}

fn empty_ranges(engine: Engine) {
    let (_cluster, client) = single(engine);
    set_up(&client);
    let root = log_in(&client, "root", "pw").unwrap();
    let alice = log_in(&client, "alice", "pw").unwrap();
    let read = |token: &str, key: &'static str, end: &'static str| {
        let request =
            pb::RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() };
        client.wait(KvClient::new(client.channel()).range(with(token, request)))
    };
    assert_eq!(read(&root, "b", "a").unwrap().kvs.len(), 0);
    refused(read(&alice, "s", "q"), Code::PermissionDenied, DENIED);
    if engine == Engine::Ours {
        // etcd 3.5.1 accepts a permission for an empty range (#15619).
        let perm = Permission { perm_type: 2, key: "b".into(), range_end: "a".into() };
        let request = pb::AuthRoleGrantPermissionRequest { name: "r".into(), perm: Some(perm) };
        let mut auth = AuthClient::new(client.channel());
        refused(
            client.wait(auth.role_grant_permission(with(&root, request))),
            Code::InvalidArgument,
            "etcdserver: invalid auth management",
        );
        let request = pb::AuthUserAddRequest { name: "eve".into(), ..Default::default() };
        refused(
            client.wait(auth.user_add(with(&root, request))),
            Code::InvalidArgument,
            "etcdserver: user password is empty",
        );
    }
}

fn watch_refusals(engine: Engine) {
    let (_cluster, client) = single(engine);
    set_up(&client);
    let alice = log_in(&client, "alice", "pw").unwrap();
    let root = log_in(&client, "root", "pw").unwrap();
    let create = |key: &'static str, end: &'static str| pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: key.into(),
            range_end: end.into(),
            ..Default::default()
        })),
    };
    let channel = client.channel();
    client.block_on(async {
        let requests =
            vec![create("secret", ""), create("a", "\0"), create("", "\0"), create("a", "b")];
        let (sender, stream) = tokio::sync::mpsc::channel(8);
        for request in requests {
            sender.send(request).await.unwrap();
        }
        let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
        let mut answers = WatchClient::new(channel.clone())
            .watch(with(&alice, stream))
            .await
            .unwrap()
            .into_inner();
        let denied = format!("rpc error: code = PermissionDenied desc = {DENIED}");
        // The third is that of CVE-2026-73499: everything from the smallest key on.
        for _ in 0..3 {
            let answer = answers.message().await.unwrap().unwrap();
            assert!(answer.created && answer.canceled, "{answer:?}");
            assert_eq!((answer.watch_id, answer.cancel_reason.as_str()), (-1, denied.as_str()));
        }
        let answer = answers.message().await.unwrap().unwrap();
        assert!(answer.created && !answer.canceled, "the stream stays open: {answer:?}");
        {
            let request = pb::AuthUserRevokeRoleRequest { name: "alice".into(), role: "r".into() };
            AuthClient::new(channel.clone()).user_revoke_role(with(&root, request)).await.unwrap();
            let key = pb::PutRequest { key: "a1".into(), ..Default::default() };
            KvClient::new(channel.clone()).put(with(&root, key)).await.unwrap();
            let end = answers.message().await.unwrap().unwrap();
            assert!(end.canceled && !end.created && end.events.is_empty(), "{end:?}");
            assert_eq!((end.watch_id, end.cancel_reason.as_str()), (answer.watch_id, &*denied));
        }
        for (token, reason) in [
            ("", format!("rpc error: code = InvalidArgument desc = {NOBODY}")),
            ("bad.1", format!("rpc error: code = Unauthenticated desc = {INVALID}")),
        ] {
            let (sender, stream) = tokio::sync::mpsc::channel(1);
            sender.send(create("a", "")).await.unwrap();
            let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
            let mut watch = WatchClient::new(channel.clone());
            let mut answers = watch.watch(with(token, stream)).await.unwrap().into_inner();
            let answer = answers.message().await.unwrap().unwrap();
            assert_eq!((answer.watch_id, answer.cancel_reason), (-1, reason));
        }
    });
}

/// Another cluster with the same signing key may have a later auth revision, for example the one
/// from which this cluster was restored.
fn a_signed_token_of_a_later_revision_is_refused(engine: Engine) {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(secret.path(), "a secret of two clusters").unwrap();
    let key = secret.path().display();
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={key},pub-key={key},ttl=10m");
    let clusters = [(); 2].map(|()| Cluster::start(engine, 1, &[&flag]));
    let [ahead, behind] = [0, 1].map(|index: usize| clusters[index].client(0));
    let role = pb::AuthRoleAddRequest { name: "more".into() };
    ahead.wait(AuthClient::new(ahead.channel()).role_add(role)).unwrap();
    set_up(&ahead);
    set_up(&behind);
    let token = log_in(&ahead, "alice", "pw").unwrap();
    range(&ahead, &token, "a").unwrap();
    let old = "etcdserver: revision of auth store is old";
    let (code, text) = match engine {
        // This version returns the internal error of its store.
        Engine::Etcd35 => (Code::Unknown, "auth: revision in header is old"),
        _ => (Code::InvalidArgument, old),
    };
    refused(range(&behind, &token, "a"), code, text);
    let write = pb::PutRequest { key: "a".into(), ..Default::default() };
    if engine == Engine::Ours {
        // etcd accepts the write.
        refused(put(&behind, &token, write.clone()), Code::InvalidArgument, old);
    }
    let token = log_in(&behind, "alice", "pw").unwrap();
    put(&behind, &token, write).unwrap();
}

/// Disables authentication, as root.
pub fn disable(client: &Client) {
    let root = log_in(client, "root", "pw").unwrap();
    let request = with(&root, pb::AuthDisableRequest {});
    client.wait(AuthClient::new(client.channel()).auth_disable(request)).unwrap();
}

/// Methods without a key require an authenticated user, or root.
fn methods_without_keys(engine: Engine) {
    let (_cluster, client) = single(engine);
    set_up(&client);
    let root = log_in(&client, "root", "pw").unwrap();
    let alice = log_in(&client, "alice", "pw").unwrap();
    let hash = |token: &str| {
        let request = with(token, pb::HashKvRequest { revision: 0 });
        client.wait(MaintenanceClient::new(client.channel()).hash_kv(request))
    };
    refused(hash(""), Code::InvalidArgument, NOBODY);
    refused(hash(&alice), Code::PermissionDenied, DENIED);
    hash(&root).unwrap();
    let leader = |token: &str| {
        let request = with(token, pb::MoveLeaderRequest { target_id: 1 });
        client.wait(MaintenanceClient::new(client.channel()).move_leader(request))
    };
    refused(leader(&alice), Code::PermissionDenied, DENIED);
    refused(leader(&root), Code::FailedPrecondition, "etcdserver: bad leader transferee");
    // CVE-2026-33413: these methods required no credentials.
    let grant = |token: &str| {
        let request = with(token, pb::LeaseGrantRequest { ttl: 60, id: 0 });
        client.wait(LeaseClient::new(client.channel()).lease_grant(request))
    };
    refused(grant(""), Code::InvalidArgument, NOBODY);
    grant(&alice).unwrap();
    let compact = |token: &str| {
        let request = with(token, pb::CompactionRequest { revision: 1, physical: false });
        client.wait(KvClient::new(client.channel()).compact(request))
    };
    refused(compact(""), Code::InvalidArgument, NOBODY);
    refused(compact(&alice), Code::PermissionDenied, DENIED);
    compact(&root).unwrap();
    let list = |token: &str| {
        let request = with(token, pb::MemberListRequest { linearizable: false });
        client.wait(ClusterClient::new(client.channel()).member_list(request))
    };
    refused(list(""), Code::InvalidArgument, NOBODY);
    list(&alice).unwrap();
    let alarm = |token: &str, action| {
        let request = pb::AlarmRequest { action, ..Default::default() };
        client.wait(MaintenanceClient::new(client.channel()).alarm(with(token, request)))
    };
    refused(alarm("", 0), Code::InvalidArgument, NOBODY);
    alarm(&alice, 0).unwrap();
    refused(alarm(&alice, 2), Code::PermissionDenied, DENIED);
    let status = |token: &str| {
        let request = with(token, pb::StatusRequest::default());
        client.wait(MaintenanceClient::new(client.channel()).status(request))
    };
    refused(status(""), Code::InvalidArgument, NOBODY);
    status(&alice).unwrap();
    let told = client.wait(AuthClient::new(client.channel()).auth_status(pb::AuthStatusRequest {}));
    assert!(told.unwrap().enabled);
}

fn renewals(engine: Engine) {
    let (_cluster, client) = single(engine);
    let lease = |id| pb::LeaseGrantRequest { id, ttl: 100 };
    let mut leases = LeaseClient::new(client.channel());
    for (id, key) in [(1, "a"), (2, "r")] {
        client.wait(leases.lease_grant(lease(id))).unwrap();
        put(&client, "", pb::PutRequest { key: key.into(), lease: id, ..Default::default() })
            .unwrap();
    }
    set_up(&client);
    let alice = log_in(&client, "alice", "pw").unwrap();
    let mut renew = |id| {
        let requests = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
        client.block_on(async {
            let mut answers = leases.lease_keep_alive(with(&alice, requests)).await?.into_inner();
            answers.message().await
        })
    };
    assert_eq!(renew(1).unwrap().unwrap().ttl, 100);
    refused(renew(2).map_err(Refusal::from), Code::PermissionDenied, DENIED);
}

fn chunks(engine: Engine) {
    let (_cluster, client) = single(engine);
    set_up(&client);
    let alice = log_in(&client, "alice", "pw").unwrap();
    let read = |token: &str, key: &'static str, end: &'static str| {
        let request =
            pb::RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() };
        client.wait(KvClient::new(client.channel()).range_stream(with(token, request)))
    };
    read(&alice, "r", "s").unwrap();
    refused(read(&alice, "r", "t").map(drop), Code::PermissionDenied, DENIED);
    refused(read("", "r", "s").map(drop), Code::InvalidArgument, NOBODY);
}

fn a_login_is_known_to_all_members(engine: Engine) {
    let cluster = Cluster::start(engine, 3, &[]);
    let clients: Vec<Client> = (0..3).map(|index| cluster.client(index)).collect();
    set_up(&clients[0]);
    // A member that lags may not have enabled authentication yet, and reports that.
    let login = |client| eventually("a login", || Ok::<_, String>(log_in(client, "alice", "pw")?));
    if engine != Engine::Ours {
        // A member of etcd that lacks the set-up may answer "revision of auth store is old".
        clients.iter().for_each(|client| drop(login(client)));
    }
    for (number, client) in clients.iter().enumerate() {
        let token = login(client);
        for other in &clients {
            // Also a member that has not applied the login yet: it waits until it has.
            let key = pb::PutRequest { key: format!("a{number}").into(), ..Default::default() };
            put(other, &token, key).unwrap();
            refused(range(other, &token, "secret"), Code::PermissionDenied, DENIED);
        }
    }
}

/// A member that was paused applies many entries together.
#[test]
fn a_watcher_on_a_lagging_member_ends_exactly_where_its_permission_was_revoked() {
    let cluster = Cluster::start(Engine::Ours, 3, &[]);
    let (leader, lagging) = (cluster.client(cluster.leader()), cluster.follower());
    set_up(&leader);
    let [root, alice] = ["root", "alice"].map(|name| log_in(&leader, name, "pw").unwrap());
    let client = cluster.client(lagging);
    range(&client, &alice, "a").unwrap();
    let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = with(&alice, tokio_stream::once(request).chain(tokio_stream::pending()));
    let mut answers = client.wait(WatchClient::new(client.channel()).watch(requests)).unwrap();
    let mut next = || client.block_on(answers.message()).unwrap().unwrap();
    assert!(next().created);

    cluster.nodes[lagging].pause();
    let write = || put(&leader, &root, pb::PutRequest { key: "a".into(), ..Default::default() });
    let mut auth = AuthClient::new(leader.channel());
    write().unwrap();
    let revoke = pb::AuthUserRevokeRoleRequest { name: "alice".into(), role: "r".into() };
    leader.wait(auth.user_revoke_role(with(&root, revoke))).unwrap();
    write().unwrap();
    let grant = pb::AuthUserGrantRoleRequest { user: "alice".into(), role: "r".into() };
    leader.wait(auth.user_grant_role(with(&root, grant))).unwrap();
    write().unwrap();
    cluster.nodes[lagging].resume();
    assert_eq!(next().events.len(), 1);
    assert!(next().canceled);
}

#[test]
fn a_login_is_valid_where_it_replaces_an_uncommitted_entry() {
    let mut cluster = Cluster::start(Engine::Ours, 3, &[]);
    let old = cluster.leader();
    let others = [(old + 1) % 3, (old + 2) % 3];
    others.iter().for_each(|other| cluster.nodes[*other].kill());
    let hasty = Client::with_timeout(&cluster.nodes[old].client_url(), Duration::from_millis(500));
    hasty.block_on(async {
        let mut puts = tokio::task::JoinSet::new();
        for _ in 0..100 {
            let mut keys = KvClient::new(hasty.channel());
            puts.spawn(async move {
                keys.put(pb::PutRequest { key: "a".into(), ..Default::default() }).await
            });
        }
        assert!(puts.join_all().await.iter().all(Result::is_err));
    });
    cluster.nodes[old].kill();
    others.iter().for_each(|other| cluster.spawn(*other));
    cluster.catch_up();
    cluster.restart(old);
    let client = cluster.client(old);
    set_up(&client);
    range(&client, &log_in(&client, "alice", "pw").unwrap(), "a").unwrap();
}
