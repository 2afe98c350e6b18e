//! Requests that are compressed with gzip. Only on our node: etcd 3.4 and 3.5 refuse them.

use tonic::Code;

use crate::support::cluster::Cluster;
use crate::support::gzip;
use crate::support::tools::Engine;

#[test]
fn calls_and_streams_may_be_compressed_up_to_the_size_limit() {
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    gzip::check_requests(&cluster.client(0), 2 << 20);
}

#[test]
fn the_size_limit_for_strangers_applies_to_the_decompressed_request() {
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    let client = cluster.client(0);
    crate::compat::auth_wire::set_up(&client);
    let login = "/etcdserverpb.Auth/Authenticate";
    let refusal = gzip::call(&client, login, &[gzip::put(&"x".repeat(100_000))]).unwrap_err();
    let expected = (Code::InvalidArgument, "etcdserver: user name is empty");
    assert_eq!((refusal.code, refusal.text.as_str()), expected);
}
