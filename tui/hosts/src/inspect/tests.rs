//! Reports of hosts, as `report.sh` prints them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::launch::ONE_OFF;

fn field(text: &str) -> String {
    format!(":{}", STANDARD.encode(text))
}

fn file(path: &str, text: &str) -> String {
    format!("file {} {}\n", field(path), field(text))
}

/// The beginning of a log of our node.
fn log_of(member: u8) -> String {
    format!("ETUI-WAL{}\x07{}{}{}", "\0".repeat(24), "\0".repeat(7), member as char, "\0".repeat(7))
}

/// `same` says whether it shares the host's network and its files.
fn process(pid: u32, same: &str, command: &str, variables: &str, member: u8) -> String {
    let (command, log) = (command.replace(' ', "\0"), log_of(member));
    let texts = ["Uid:\t5\t5", &command, variables, "/\n", "/bin/etcd (deleted)\n", "", &log];
    format!("process {pid} S 1 900 {same} {}\n", texts.map(field).join(" "))
}

fn host(lines: &[String]) -> Host {
    read(&Report::parse(lines.concat().as_bytes(), &[]), &ControlSettings::default(), None)
}

fn member(id: u64, url: &str) -> Member {
    Member { id, name: "a".into(), peer_urls: vec![url.into()], ..Member::default() }
}

#[test]
fn a_stopped_unit_is_read_from_its_files() {
    let shown = "MainPID=0\nExecStart={ path=/usr/bin/etcd ; argv[]=/usr/bin/etcd $ARGS ; pid=0 }\n\
        Environment=ETCD_NAME=old \"ETCD_DATA_DIR=/var/my etcd\"\n\
        EnvironmentFiles=/etc/default/etcd (ignore_errors=yes)\nUser=etcd\nId=etcd.service\nLoadState=loaded\n";
    let variables =
        file("/etc/default/etcd", "#ETCD_NAME=x\nETCD_NAME='a'\nARGS=\"--wal-dir /w\"\n");
    let found = host(&[format!("unit {}\n", field(shown)), variables]).candidates.remove(0);
    assert_eq!(found.runs, Runs::Systemd { unit: "etcd.service".into() });
    let launch = found.launch;
    assert_eq!([launch.name(), launch.user.clone()], ["a", "etcd"]);
    assert_eq!([launch.data_dir().unwrap(), launch.wal_dir().unwrap()], ["/var/my etcd", "/w"]);
}

#[test]
fn a_container_has_its_process_and_its_data_on_the_host() {
    let json = r#"[{"Name": "/db", "Path": "/entry.sh", "State": {"Pid": 7, "Paused": true},
        "Config": {"Image": "etcd"}, "HostConfig": {"NetworkMode": "host"},
        "Mounts": [{"Source": "/srv/db", "Destination": "/data"}]}]"#;
    let lines = [
        format!("container docker {}\n", field(json)),
        process(7, "n n", "etcd --data-dir /data/a", "", 1),
    ];
    let found = host(&lines).candidates.remove(0);
    assert_eq!(found.runs.to_string(), "docker container db");
    assert_eq!(found.launch.data_dir().unwrap(), "/srv/db/a");
    assert!(found.process.unwrap().is_paused);
}

fn site_of(lines: &[String]) -> Site {
    let (host, member) = (host(lines), member(1, "http://h:1"));
    let Candidate { runs, launch, process, .. } = host.find(&member, true).unwrap().clone();
    Site::new(member, runs, launch, process)
}

fn unit(name: &str, command: &str, more: &str) -> String {
    let shown = format!(
        "Id={name}\nLoadState=loaded\nActiveState=active\nMainPID=5\nExecStart=argv[]={command}\n{more}"
    );
    format!("unit {}\n", field(&shown))
}

/// A container of `--rm` and its process.
fn container(volume: &str) -> String {
    let json = serde_json::json!([{"Name": "/db", "Path": "etcd", "State": {"Pid": 7}, "Config": {"Image": "etcd"},
        "HostConfig": {"NetworkMode": "host", "AutoRemove": true}, "Mounts": [{"Source": volume, "Destination": "/data"}]}]);
    format!("container docker {}\n", field(&json.to_string()))
        + &process(7, "y n", "etcd --data-dir /data", "", 1)
}

#[test]
fn a_unit_owns_the_container_that_its_script_runs() {
    let script = file("/bin/etcd", "#!/bin/sh\ndocker run --rm --env-file /e --name db etcd");
    let backup = unit("etcd-backup.service", "/bin/docker exec db start", "");
    let site = site_of(&[backup, unit("kv.service", "/bin/etcd", ""), script, container("/srv")]);
    assert_eq!((site.unit().as_deref(), site.rebuild_refusal()), (Some("kv.service"), None));
    assert_eq!(site.launch.data_dir().unwrap(), "/srv");
    assert!(site.process.is_some() && site.upgrade_refusal().is_some());
}

#[test]
fn a_member_that_would_not_return_or_not_stay_down_is_not_stopped() {
    let below = |parent: &str| {
        format!("lineage 7 kv.service 7 : 5 {}\n", field(parent))
            + &process(7, "y y", "etcd", "", 1)
    };
    for (report, cause) in [
        (container("/srv"), "--rm"),
        (
            container(&format!("/volumes/{}/_data", "a".repeat(64)))
                + &unit("kv.service", "docker run --name=db etcd", ""),
            "no named volume",
        ),
        (below("runsv\0etcd") + &unit("kv.service", "runsv", ""), "runsv runs it"),
        (below("python3") + &unit("kv.service", "python3", ""), "unit kv.service runs it"),
        (below("sh\0-c\0while :; do etcd; done"), "a shell loop"),
        (
            process(5, "y y", "etcd", "", 1) + &unit("kv.service", "etcd", "Transient=yes"),
            "transient",
        ),
    ] {
        let site = site_of(&[report]);
        for refusal in [site.refusal(protocol::NodeAction::Restart), site.rebuild_refusal()] {
            assert!(refusal.as_ref().is_some_and(|it| it.contains(cause)), "{cause}: {refusal:?}");
        }
    }
}

#[test]
fn a_failure_of_what_may_own_the_member_makes_it_unknown() {
    let (engine, systemctl) = ("failed container docker :\n", "failed unit :\n");
    let was_container = site_of(&[container("/srv")]);
    for (lines, before, failed) in [
        (process(7, "y n", "etcd", "", 1) + engine, None, Some("docker")),
        (engine.into(), Some(&was_container), Some("docker")),
        (format!("init systemd\n{systemctl}"), None, Some("systemctl")),
        (process(7, "y y", "etcd", "", 1) + engine + systemctl, None, None),
    ] {
        let report = Report::parse(lines.as_bytes(), &[]);
        assert_eq!(unanswered(&report, &host(&[lines]), before), failed);
    }
}

#[test]
fn k3s_is_read_from_the_file_that_it_writes() {
    let config = "name: a\nclient-transport-security:\n  trusted-ca-file: /tls/server-ca.crt\n";
    let found =
        host(&[file(K3S_CONFIG, config), process(7, "y y", "/usr/local/bin/k3s server", "", 1)]);
    let found = found.find(&member(1, "https://x:2380"), false).unwrap();
    assert_eq!(
        (&found.runs, found.launch.get("trusted-ca-file").unwrap()),
        (&Runs::K3s, "/tls/server-ca.crt".into())
    );
}

#[test]
fn a_member_is_told_from_others_of_its_name_by_its_id() {
    let command =
        |port: u16| format!("etcd --name a --initial-advertise-peer-urls http://h:{port}");
    let found =
        host(&[process(7, "y y", &command(1), "", 1), process(8, "y y", &command(2), "", 2)]);
    let pid =
        |id, url, is_its_host| found.find(&member(id, url), is_its_host)?.process.as_ref()?.pid;
    assert_eq!(pid(2, "http://h:9", false), Some(8));
    assert_eq!((pid(3, "http://h:1", true), pid(3, "http://h:1", false)), (Some(7), None));
    assert_eq!(pid(3, "http://h:9", true), None);
}

#[test]
fn processes_of_other_hosts_and_of_one_step_are_no_members() {
    let one_off = format!("{ONE_OFF}=1");
    let found = host(&[process(7, "n y", "etcd", "", 1), process(8, "y y", "etcd", &one_off, 1)]);
    assert!(found.candidates.is_empty() && !found.has_hidden);
    assert!(
        host(&[process(7, "y n", "etcd", "", 1)]).has_hidden,
        "in a container of an unknown kind"
    );
}

#[test]
fn a_unit_whose_process_ends_during_the_report_is_no_plain_process() {
    let script = format!(
        r#"{}
        {}
        (ETCD_NAME=a exec -a etcd bash -s) <&0 >/dev/null 2>&1 &
        member=$!
        until read -r -d '' word <"/proc/$member/cmdline" && [ "$word" = etcd ]; do :; done
        etcd_pids() {{ echo "$member"; }}
        systemctl() {{
            [ "$1" = show ] || return
            kill -KILL "$member"
            while [ -n "$(started "$member")" ]; do :; done
            printf '%s\n' MainPID=0 Id=etcd.service LoadState=loaded 'ExecStart=argv[]=etcd --name=a'
        }}
        report"#,
        include_str!("../functions.sh"),
        include_str!("report.sh"),
    );
    let (input, _keeps_it_open) = std::io::pipe().unwrap();
    let mut shell = std::process::Command::new("bash");
    let output = shell.args(["-c", &script]).stdin(input).output().unwrap().stdout;
    let output = String::from_utf8(output).unwrap();
    assert!(output.contains("\nprocess "), "{output}");
    let found = host(&[output]);
    let found = found.find(&member(1, "http://h:1"), true).unwrap();
    assert_eq!(found.runs, Runs::Systemd { unit: "etcd.service".into() });
    assert!(found.process.is_none());
}

#[test]
fn a_report_that_is_cut_anywhere_is_read() {
    let whole = process(7, "y y", "etcd --name a", "A=1", 1)
        + &file(MANIFEST, "spec: {containers: [{command: [etcd]}]}");
    for end in 0..whole.len() {
        assert!(host(&[whole[..end].to_owned()]).candidates.len() <= 1);
    }
}

#[test]
fn a_container_that_is_removed_during_an_inspection_is_no_failure_of_its_engine() {
    for (left, is_listed) in [("other", true), ("c0ffee", false)] {
        let engine = format!(
            "timeout() {{ case $4 in -a) echo c0ffee etcd ;; -aq) echo {left} ;; *) return 1 ;; esac; }}"
        );
        let script = format!("{}\n{engine}\ncontainers docker", include_str!("report.sh"));
        let status = std::process::Command::new("sh").args(["-c", &script]).status().unwrap();
        assert_eq!(status.success(), is_listed);
    }
}
