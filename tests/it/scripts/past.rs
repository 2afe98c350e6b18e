//! `check --logs` on recorded logs in the forms in which people save them, and `check --since` on local clusters.

use std::io::{Read as _, Write as _};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde_json::{Value, json};

use crate::support::eventually;
use crate::support::machine::Machine;

fn recorded(member: &str) -> String {
    let root = env!("CARGO_MANIFEST_DIR");
    let path = format!("{root}/tui/operations/recorded-logs/3.6/{member}.log.gz");
    let mut text = String::new();
    GzDecoder::new(std::fs::File::open(path).unwrap()).read_to_string(&mut text).unwrap();
    text
}

fn save(machine: &Machine, name: &str, bytes: impl AsRef<[u8]>) -> String {
    let path = machine.home.path().join(name);
    std::fs::write(&path, bytes).unwrap();
    path.display().to_string()
}

fn episodes(machine: &Machine, files: &[&str]) -> Value {
    let said = machine.ok(&[&["check", "--json", "--logs"], files].concat());
    serde_json::from_str::<Value>(&said).unwrap()["past"]["episodes"].take()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
    packer.write_all(bytes).unwrap();
    packer.finish().unwrap()
}

#[test]
fn a_saved_log_gives_the_same_episodes_in_each_form() {
    let machine = Machine::new();
    let text = recorded("cp1");
    let expected = episodes(&machine, &[&save(&machine, "plain", &text)]);
    assert!(expected.to_string().contains("the disk of cp1 stalled"), "{expected}");
    let wrapped = |wrap: fn(&str) -> String| String::from_iter(text.lines().map(wrap)).into_bytes();
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in [("README", "no log"), ("pods/current.log", &text)] {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, content.as_bytes()).unwrap();
    }
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for (form, bytes) in [
        ("gzip", gzip(text.as_bytes())),
        ("zstd", compress_to_vec(text.as_bytes(), CompressionLevel::Fastest)),
        ("tar", gzip(&archive.into_inner().unwrap())),
        ("utf-16", windows.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("windows", windows.into_bytes()),
        (
            "k3s",
            wrapped(|it| {
                format!("Jan 03 07:40:00 h k3s[7]: {it}\nJan 03 07:40:00 h k3s[7]: I0103 ok\n")
            }),
        ),
        (
            "docker",
            wrapped(|it| {
                format!("{}\n", json!({"log": format!("{it}\n"), "time": "2027-01-03T07:40:00Z"}))
            }),
        ),
        ("noise", [&b"\xff\0\x1b[2J\n"[..], &vec![b'x'; 9 << 20], b"\n", text.as_bytes()].concat()),
    ] {
        assert_eq!(episodes(&machine, &[&save(&machine, form, bytes)]), expected, "{form}");
    }
    let (older, newer) = text.split_at(text[..text.len() / 2].rfind('\n').unwrap());
    let parts =
        [save(&machine, "a", newer), save(&machine, "b", older), save(&machine, "c", &text)];
    assert_eq!(episodes(&machine, &parts.each_ref().map(String::as_str)), expected);
}

#[test]
fn a_file_that_is_not_one_members_log_is_refused_with_the_reason() {
    let machine = Machine::new();
    let both = recorded("cp1") + &recorded("cp2");
    for (content, reason) in [
        (&b""[..], "no lines of etcd"),
        (b"Jan 03 07:40:00 h kubelet[7]: etcd is slow\n", "no lines of etcd"),
        (b"sync duration of 2s, expected less than 1s\n", "have no time"),
        (b"\xfd7zXZ\0", "xz -d"),
        (both.as_bytes(), "several members"),
    ] {
        let said = machine.fails(3, &["check", "--logs", &save(&machine, "saved.log", content)]);
        assert!(said.contains("saved.log") && said.contains(reason), "{said}");
    }
    assert!(machine.fails(3, &["check", "--logs", "/dev/zero"]).contains("device"));
    let packed = gzip(recorded("cp1").as_bytes());
    let truncated = save(&machine, "cp1.log.gz", &packed[..packed.len() * 3 / 4]);
    assert!(machine.ok(&["check", "--logs", &truncated]).contains("The log of cp1 is incomplete"));
}

#[test]
fn a_stall_of_a_local_disk_is_found_after_rotation_and_changes_no_exit_code() {
    let machine = Machine::new();
    machine.ok(&["up", "lab", "-d", "-n", "1"]);
    machine.ok(&["fault", "n1", "fsync-delay", "1100", "--cluster", "lab"]);
    machine.ok(&["put", "key", "value", "--cluster", "lab"]);
    machine.ok(&["fault", "n1", "none", "--cluster", "lab"]);
    let node = machine.node("lab", "n1");
    let log = machine.directory("lab").join("nodes/n1/node.log");
    assert!(playground::logs::rotate(&log, 0).unwrap());
    let said = eventually("a healthy present", || {
        match machine.run(&["check", "lab", "--since", "1h", "--skip", "metrics"]) {
            (0, said) => Ok(said),
            (_, said) => Err(said),
        }
    });
    assert!(said.starts_with("OK lab") && said.contains("the disk of n1 stalled"), "{said}");
    assert!(said.contains("The log of n1 begins at"), "{said}");
    let (_, said) = machine.run(&["check", node["client_url"].as_str().unwrap(), "--since", "1h"]);
    assert!(said.contains("The past is unknown: logs cannot be read"), "{said}");
    machine.ok(&["down", "lab"]);
    assert!(machine.run(&["check", "lab", "--since", "1h"]).1.contains("the disk of n1 stalled"));
}
