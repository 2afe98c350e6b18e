//! A store in S3, with SeaweedFS on loopback.

use std::process::Command;
use std::time::Duration;

use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};

use super::{Lab, SAVED, stop};
use crate::support::etcdctl::Running;
use crate::support::tools::{self, Engine};
use crate::support::{self, ports};

const USERS: &str = r#"{"identities": [{"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": "id", "secretKey": "secret"}]}]}"#;

/// Starts the server with the bucket `backups`.
fn serve(lab: &mut Lab, ports: &[ports::Port; 8]) -> Running {
    std::fs::write(lab.path("users.json"), USERS).unwrap();
    let mut command = Command::new(tools::seaweedfs().unwrap());
    let flags = "-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -s3 -s3.config=users.json -s3.port.iceberg=0 \
        -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=64 -volume.max=30 -volume.minFreeSpace=0";
    command.current_dir(lab.path("")).args(flags.split(' ')).env("NO_PROXY", "*");
    for (part, ports) in ["s3", "master", "volume", "filer"].iter().zip(ports.chunks(2)) {
        command.args([
            format!("-{part}.port={}", ports[0].number),
            format!("-{part}.port.grpc={}", ports[1].number),
        ]);
    }
    let (server, url) = (Running::start(command), format!("http://127.0.0.1:{}", ports[0].number));
    let (bucket, user) = (
        Bucket::new(url.parse().unwrap(), UrlStyle::Path, "backups", "us-east-1").unwrap(),
        Credentials::new("id", "secret"),
    );
    let (agent, limit) = (
        ureq::Agent::from(ureq::Agent::config_builder().proxy(None).build()),
        Duration::from_secs(120),
    );
    support::within(limit, "the S3 server", || {
        let _ = agent.put(bucket.create_bucket(&user).sign(limit).as_str()).send_empty();
        agent
            .put(bucket.put_object(Some(&user), "other").sign(limit).as_str())
            .send("x")
            .map_err(|it| it.to_string())
    });
    let variables = [
        ("AWS_ENDPOINT_URL_S3", &*url),
        ("AWS_SESSION_TOKEN", ""),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
    ];
    lab.variables.extend(variables.map(|(name, value)| (name, value.to_owned())));
    server
}

#[test]
fn a_store_in_s3_has_one_writer_and_survives_its_kill() {
    let Some(mut lab) =
        Lab::start(Engine::Etcd35, 1, &[]).filter(|_| tools::are_there([tools::seaweedfs()]))
    else {
        return;
    };
    let ports = std::array::from_fn(|_| ports::reserve());
    let _server = serve(&mut lab, &ports);
    lab.store = "s3://backups/etcd/prod+1";
    // More than one part of an upload.
    for number in 0..9 {
        lab.cluster.client(0).put(&format!("big{number}"), &"x".repeat(1 << 20)).unwrap();
    }
    let mut backup = lab.follow("");
    backup.until(SAVED);
    lab.ctl("put a first");
    lab.says(1, "backup prod --to STORE", "another backup is writing");
    drop(backup);
    lab.ctl("put a second");
    let mut backup = lab.follow("--snapshot-every 10s");
    support::within(Duration::from_secs(120), "the takeover", || {
        backup.try_line().filter(|it| it.contains("equals the previous one")).ok_or(String::new())
    });
    stop(backup);
    lab.says(0, "get a --snapshot STORE --at 11", "first");
    eventually_pruned(&lab);
    lab.says(0, "get a --snapshot STORE", "second");
    lab.says(1, "backup prod --to s3://none", "the bucket does not exist");
    lab.variables.push(("AWS_SECRET_ACCESS_KEY", "wrong".into()));
    lab.says(1, "snapshot status STORE", "SignatureDoesNotMatch");
}

fn eventually_pruned(lab: &Lab) {
    support::eventually("pruning", || {
        Some(lab.run(0, "backup prod --to STORE --keep 1s"))
            .filter(|it| it.contains("pruned"))
            .ok_or(String::new())
    });
    assert_ne!(lab.status()["snapshots"][0]["number"], 1);
}
