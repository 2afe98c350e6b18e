//! Tests an unattended backup with other S3 services, expiring credentials, failing snapshots and old stores.

use std::fs;
use std::io::Write as _;
use std::time::Duration;

use prost::encoding::{bytes, uint64};
use serde_json::{Value, json};

use super::mock_s3::{self, Bucket, Request, Rule, error};
use super::{Lab, SAVED, stop};
use crate::support::tools::Engine;
use crate::support::{self, eventually, http};

fn takes_over_on(rule: Rule, lacks_conditions: bool) {
    let Some(mut lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    mock_s3::serve(&mut lab, rule);
    let mut backup = lab.follow("");
    backup.until(SAVED);
    lab.says(1, "backup prod --to STORE", "another backup is writing");
    drop(backup);
    assert_eq!(
        lab.run(0, "backup prod --to STORE").contains("lacks conditional writes"),
        lacks_conditions
    );
}

#[test]
fn a_service_may_want_checksums_and_unquoted_etags() {
    takes_over_on(
        |request| match request.headers.get("if-match") {
            Some(etag) if etag.contains('"') => error(412, "PreconditionFailed"),
            _ if request.method == "PUT" && !request.headers.contains_key("content-md5") => {
                error(400, "InvalidRequest")
            }
            _ => None,
        },
        false,
    );
}

#[test]
fn a_service_may_refuse_conditions() {
    takes_over_on(
        |request| {
            request
                .headers
                .keys()
                .find(|name| name.starts_with("if-"))
                .and(error(501, "NotImplemented"))
        },
        true,
    );
}

#[test]
fn ignored_conditions_are_told_and_an_expired_variable_ends_the_backup() {
    let Some(mut lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    let bucket =
        mock_s3::serve(&mut lab, |request| request.headers.remove("if-none-match").and(None));
    lab.says(0, "backup prod --to STORE", "lacks conditional writes");
    let mut backup = lab.follow("");
    backup.until(SAVED);
    bucket.lock().rule = |_| error(400, "ExpiredToken");
    lab.ctl("put a 1");
    backup.until(r#"400 ExpiredToken ("so says the server")"#);
    assert_eq!(backup.wait(), 1);
}

/// The metadata service, the container's agent and STS give this key, and S3 takes no other.
fn issue(request: &Request, key: &str) -> Option<(u16, String)> {
    const LATER: &str = "2999-01-01T00:00:00Z";
    let body = match request.target.as_str() {
        target if target.contains(&format!("Credential={key}")) => return None,
        target if target.starts_with("/bucket") => return error(400, "ExpiredToken"),
        target if target.ends_with("/role") => json!({ "Code": "Success", "AccessKeyId": key, "SecretAccessKey": "s", "Token": "token", "Expiration": LATER }).to_string(),
        target if target.starts_with("/latest") => "role".to_owned(),
        _ => format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{key}</AccessKeyId>\
             <SecretAccessKey>s</SecretAccessKey><SessionToken>token</SessionToken><Expiration>{LATER}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        ),
    };
    Some((200, body))
}

#[test]
fn credentials_come_from_each_source_and_are_renewed() {
    let Some(mut lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    let bucket = mock_s3::serve(&mut lab, |_| None);
    let agent = bucket.lock().url.clone() + "/role";
    fs::create_dir(lab.path(".aws")).unwrap();
    fs::write(lab.path(".aws/config"), "[profile command]\ncredential_process = cat issued\n")
        .unwrap();
    let (credentials, issued) = (lab.path(".aws/credentials"), lab.path("issued"));
    let rotate = |key: &str, rule: Rule| {
        fs::write(
            &credentials,
            format!("[file]\naws_access_key_id = {key}\naws_secret_access_key = s\n"),
        )
        .unwrap();
        fs::write(
            &issued,
            json!({ "Version": 1, "AccessKeyId": key, "SecretAccessKey": "s" }).to_string(),
        )
        .unwrap();
        bucket.lock().rule = rule;
    };
    let role = ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backup");
    for source in [
        &[("AWS_PROFILE", "file")][..],
        &[("AWS_PROFILE", "command")],
        &[("AWS_WEB_IDENTITY_TOKEN_FILE", "issued"), role],
        &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &agent)],
        &[("AWS_EC2_METADATA_DISABLED", "false")],
    ] {
        // The first two lead every service to the mock.
        lab.variables.truncate(2);
        lab.variables.extend(source.iter().map(|(name, value)| (*name, value.to_string())));
        rotate("FIRST", |request| issue(request, "FIRST"));
        let mut backup = lab.follow("");
        backup.until("following");
        rotate("SECOND", |request| issue(request, "SECOND"));
        stop(backup);
        bucket.lock().objects.clear();
    }
    // The role of the instance does not hide a mistake.
    lab.variables.push(("AWS_PROFILE", "typo".into()));
    lab.says(1, "backup prod --to STORE", "typo");
    lab.variables.extend(
        [("AWS_PROFILE", ""), ("AWS_WEB_IDENTITY_TOKEN_FILE", "absent"), role]
            .map(|(name, value)| (name, value.into())),
    );
    lab.says(1, "backup prod --to STORE", "absent");
}

#[test]
fn check_and_the_metrics_tell_of_failing_snapshots() {
    let Some(mut lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    let bucket = mock_s3::serve(&mut lab, |_| None);
    let mut backup = lab.follow("--snapshot-every 1s --listen-metrics 0");
    let line = backup.until("serving metrics at http://127.0.0.1:");
    let port = line.rsplit(':').next().unwrap().trim_end_matches("/metrics").parse().unwrap();
    backup.until(SAVED);
    let refuses: Rule = |request| request.target.find(".db").and(error(403, "QuotaExceeded"));
    for (rule, code) in [(refuses, 1), (|_| None, 0)] {
        bucket.lock().rule = rule;
        support::within(Duration::from_secs(120), "the verdict", || {
            let check =
                lab.command("check prod --skip metrics,quota --backup STORE").output().unwrap();
            let (_, metrics) = http::request(port, "GET", "/metrics", "")?;
            let agree = check.status.code() == Some(code)
                && metrics.contains(&format!("\netcd_tui_backup_snapshot_failing {code}\n"));
            if agree { Ok(()) } else { Err(format!("{check:?} {metrics}")) }
        });
    }
    lab.ctl("put a 1");
    eventually("the revision", || {
        http::request(port, "GET", "/metrics", "")?
            .1
            .find("covered_revision 2\n")
            .ok_or(String::new())
    });
}

fn crc(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

/// Fills the bucket as release 0.3.0 would: a snapshot each six hours, and a file each ten minutes.
fn fill_30_days(bucket: &mut Bucket, probes_per_file: u64) {
    let began = jiff::Timestamp::now().as_millisecond() as u64 - 4321 * 600_000;
    let document =
        |value: &Value| format!("{value}\n{}\n", crc(value.to_string().as_bytes())).into_bytes();
    let objects = &mut bucket.objects;
    let mut snapshot: Value =
        serde_json::Deserializer::from_slice(&objects["snapshot-000001.json"])
            .into_iter()
            .next()
            .unwrap()
            .unwrap();
    for file in 1..=4320 {
        let (start, number, mut index) = (began + (file - 1) * 600_000, file / 36 + 1, Vec::new());
        if file % 36 == 1 {
            for (field, value) in [("number", number), ("unix_ms", start), ("first_changes", file)]
            {
                snapshot[field] = value.into();
            }
            objects.insert(format!("snapshot-{number:06}.json"), document(&snapshot));
            objects
                .insert(format!("snapshot-{number:06}.db"), objects["snapshot-000001.db"].clone());
        }
        let mut add = |tag, numbers: &[u64]| {
            let mut message = Vec::new();
            (1..)
                .zip(numbers)
                .for_each(|(field, number)| uint64::encode(field, number, &mut message));
            bytes::encode(tag, &message, &mut index);
        };
        add(1, &[1, 1, 1, 2, start + 600_000]);
        (1..=probes_per_file)
            .for_each(|probe| add(3, &[start + probe * 600_000 / probes_per_file, 1]));
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
        packed.write_all(&index).unwrap();
        let packed = packed.finish().unwrap();
        let contents = [
            b"etcdchg1",
            &(packed.len() as u32).to_be_bytes()[..],
            &crc(&packed).to_be_bytes(),
            &packed,
        ]
        .concat();
        objects.insert(format!("changes-{file:010}-{file:010}-t1-r1"), contents);
    }
    objects.insert("store.json".into(), document(&json!({ "format": 1, "first_snapshot": 1, "last_snapshot": 120, "last_changes": 4320 })));
}

/// The requests of `open`, and of a time that is refused.
fn requests_for_30_days(mut lab: Lab, probes_per_file: u64) -> [usize; 2] {
    let bucket = mock_s3::serve(&mut lab, |_| None);
    lab.run(0, "backup prod --to STORE");
    fill_30_days(&mut bucket.lock(), probes_per_file);
    [(0, "open STORE --at=-10d --frame 80x24 time"), (1, "get a --snapshot STORE --at=-1min")].map(
        |(code, line)| {
            bucket.lock().requests.clear();
            lab.run(code, line);
            bucket.lock().requests.len()
        },
    )
}

#[test]
fn an_old_store_is_opened_without_reading_every_file() {
    let Some(lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    let requests = requests_for_30_days(lab, 1);
    assert!(requests.iter().all(|count| *count < 300), "{requests:?}");
}

#[test(Measurement)]
fn costs_in_s3() {
    use nix::sys::resource::{UsageWho, getrusage};
    let mut lab = Lab::start(Engine::Etcd35, 1, &[]).unwrap();
    let bucket = mock_s3::serve(&mut lab, |_| None);
    let mut backup = lab.follow("");
    backup.until(SAVED);
    for (state, line) in [("idle", "get a"), ("busy", "put a 1")] {
        bucket.lock().requests.clear();
        let began = std::time::Instant::now();
        while began.elapsed().as_secs() < 200 {
            lab.ctl(line);
            std::thread::sleep(Duration::from_millis(500));
        }
        let [puts, gets] = ["PUT", "GET"].map(|method| {
            bucket.lock().requests.iter().filter(|line| line.starts_with(method)).count()
        });
        println!("{state} for 200 s: {puts} PUT, {gets} GET");
    }
    stop(backup);
    let [open, refusal] = requests_for_30_days(lab, 600);
    let memory = getrusage(UsageWho::RUSAGE_CHILDREN).unwrap().max_rss() >> 10;
    println!("30 days: {open} requests to open, {refusal} to refuse a time, at most {memory} MiB");
}
