//! Episodes in the logs that `tests/logs/record` has got from real etcd, and in lines that are written here.

use std::io::Read as _;
use std::path::Path;

use serde::Deserialize;

use super::*;

const VERSIONS: [&str; 6] = ["3.4", "3.4-zap", "3.5.1", "3.5", "3.6", "3.7"];
/// 2026-01-02 00:00:00 UTC.
const MIDNIGHT_MS: u64 = 1_767_312_000_000;
const NOON_MS: u64 = MIDNIGHT_MS + 12 * 3_600_000;

/// What the recorder has done.
#[derive(Debug, Deserialize)]
struct Scene {
    fault: String,
    member: String,
    from_ms: u64,
    to_ms: u64,
}

fn recorded(version: &str, name: &str) -> Vec<u8> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("recorded-logs");
    std::fs::read(directory.join(version).join(name)).unwrap()
}

fn recorded_log(version: &str, member: &str) -> String {
    let packed = recorded(version, &format!("{member}.log.gz"));
    let mut text = String::new();
    flate2::read::GzDecoder::new(&packed[..]).read_to_string(&mut text).unwrap();
    text
}

fn reader() -> Reader {
    Reader::new(0..=u64::MAX, TimeZone::UTC, NOON_MS)
}

fn log_of(member: &str, text: &str) -> MemberLog {
    let mut reader = reader();
    // Pieces end in the middle of lines.
    text.as_bytes().chunks(1_000).for_each(|piece| reader.push(piece));
    let mut log = MemberLog::named(member, None);
    log.absorb(reader.finish().0);
    log
}

fn line(second: u64, message: &str, fields: &str) -> String {
    let time = jiff::Timestamp::from_second((MIDNIGHT_MS / 1_000 + second) as i64).unwrap();
    format!(
        r#"{{"level":"warn","ts":"{time}","caller":"etcdserver/a.go:1","msg":"{message}"{fields}}}"#
    ) + "\n"
}

fn stall(second: u64) -> String {
    line(second, "slow fdatasync", r#","took":"2s""#)
}

fn slow(second: u64, ms: u64) -> String {
    line(second, "apply request took too long", &format!(r#","took":"{ms}ms""#))
}

fn past_of(texts: &[&str]) -> Past {
    let logs = texts.iter().enumerate().map(|(at, text)| log_of(&format!("cp{}", at + 1), text));
    Past::of(&Vec::from_iter(logs), None)
}

fn sentences(past: &Past) -> Vec<&str> {
    past.episodes.iter().map(|episode| episode.text.as_str()).collect()
}

#[test]
fn each_recorded_fault_is_found_with_its_time_and_member_and_no_cause_is_invented() {
    for version in VERSIONS {
        let texts = ["cp1", "cp2", "cp3"].map(|member| recorded_log(version, member));
        let past = past_of(&texts.each_ref().map(String::as_str));
        let scenes: Vec<Scene> = serde_json::from_slice(&recorded(version, "scenes.json")).unwrap();
        for scene in scenes {
            let during = |it: &&Episode| {
                it.begins_unix_ms <= scene.to_ms + 2_000 && scene.from_ms <= it.ends_unix_ms + 1_000
            };
            let found = Vec::from_iter(past.episodes.iter().filter(during));
            let context = format!("{version}: {scene:?}: {found:#?}");
            let kind = match scene.fault.as_str() {
                "stalled_disk" => Kind::Disk,
                "frozen" => Kind::Unexplained,
                // That recording has only two warnings of it.
                "starved" if version != "3.4" => Kind::Unexplained,
                "transfer" => Kind::Transfer,
                "restart" => Kind::Restart,
                "crash" => Kind::Exit,
                "large_reads" => Kind::LargeReads,
                "defragmentation" => Kind::Defragmentation,
                // etcd logs it only if a connection to a peer fails.
                "no_files" if texts.iter().any(|it| it.contains("too many open files")) => {
                    Kind::OpenFiles
                }
                _ => {
                    assert!(found.iter().all(|it| it.kind == Kind::Unexplained), "{context}");
                    continue;
                }
            };
            let [episode] = found[..] else { panic!("{context}") };
            assert_eq!(episode.kind, kind, "{context}");
            match kind {
                Kind::Transfer => assert_eq!(episode.elections, 0, "{context}"),
                Kind::Unexplained => assert!(episode.members.contains(&scene.member), "{context}"),
                _ => assert_eq!(episode.members, [scene.member], "{context}"),
            }
        }
    }
}

fn every(seconds: std::ops::Range<u64>, step: usize, message: &str, fields: &str) -> String {
    seconds.step_by(step).map(|second| line(second, message, fields)).collect()
}

#[test]
fn an_outage_is_one_episode_for_as_long_as_it_lasts() {
    let probe = ("prober detected unhealthy status", r#","remote-peer-id":"b2""#);
    let refusal = ("failed to apply request", r#","error":"etcdserver: no space""#);
    for ((message, fields), said) in [
        (("a1 is starting a new election at term 5", ""), "cp1 had no leader, and stood for"),
        (probe, "cp1 could not reach member b2"),
        (refusal, "the alarm NOSPACE blocked 721 writes"),
    ] {
        let past = past_of(&[&every(0..3_601, 5, message, fields)]);
        let [episode] = &past.episodes[..] else { panic!("{past:?}") };
        assert!(episode.text.starts_with(said), "{episode:?}");
        assert_eq!(episode.ends_unix_ms - episode.begins_unix_ms, 3_600_000);
    }
    let stop = line(0, "received signal; shutting down", r#","local-member-id":"b2""#);
    let past = past_of(&[&every(5..3_600, 5, probe.0, probe.1), &stop]);
    assert_eq!(sentences(&past), ["cp2 stopped on a signal", "cp2 was down"]);
}

#[test]
fn a_crash_is_an_exit_and_a_shutdown_without_a_signal_is_none() {
    let first = line(0, "compact tree index", "");
    let panic = past_of(&[&format!("{first}panic: runtime error\n")]);
    assert_eq!(sentences(&panic), ["cp1 exited then or later with \"panic: runtime error\""]);
    let foreign = past_of(&[&format!("{first}Jan  2 01:00:00 h1 kubelet[7]: panic: its own\n")]);
    assert_eq!(foreign.episodes, []);
    let of_systemd = |said: &str| format!("Jan  2 00:08:20 h1 systemd[1]: k3s.service: {said}\n");
    for (end, kind) in [
        (line(500, "closing etcd server", ""), Kind::Restart),
        (of_systemd("Deactivated successfully."), Kind::Restart),
        (of_systemd(etcd_facts::event::KILLED_FOR_MEMORY), Kind::Exit),
    ] {
        let log = format!("{first}{end}{}", line(503, "starting an etcd server", ""));
        assert_eq!(past_of(&[&log]).episodes[0].kind, kind, "{end}");
    }
}

#[test]
fn a_kill_for_memory_is_found_whatever_the_unit_is_called() {
    let said = format!("store.service: {}", etcd_facts::event::KILLED_FOR_MEMORY);
    let mut reader = reader().of_unit(Some("store.service".to_owned()));
    reader.push(line(0, "compact tree index", "").as_bytes());
    reader.take_line(&format!("Jan  2 00:08:20 h1 systemd[1]: {said}"));
    let mut log = MemberLog::named("cp1", None);
    log.absorb(reader.finish().0);
    assert_eq!(sentences(&Past::of(&[log], None)), [format!("cp1 exited with \"{said}\"")]);
}

#[test]
fn work_that_only_coincides_with_an_election_is_not_its_cause() {
    let election = line(4, "raft.node: a1 lost leader b2 at term 5", "")
        + &line(6, "raft.node: a1 elected leader c3 at term 6", "");
    let read = r#","took":"3s","prefix":"read-only range ","request":"key:\"/a\"","response":"range_response_count:9 size:16000000""#;
    for work in [
        line(5, "finished defragmenting directory", r#","took":"30ms""#),
        line(6, "apply request took too long", read),
    ] {
        assert_eq!(past_of(&[&(election.clone() + &work)]).episodes[0].kind, Kind::Unexplained);
    }
}

#[test]
fn a_job_that_causes_two_episodes_has_its_period() {
    let stalls = (0..6).map(|hour| stall(hour * 3_600) + &stall(hour * 3_600 + 25));
    assert_eq!(past_of(&[&String::from_iter(stalls)]).recurrences[0].every_s, Some(3_600));
}

#[test]
fn each_recorded_log_tells_whose_it_is() {
    for version in VERSIONS {
        let (log, _) = {
            let mut reader = reader();
            reader.push(recorded_log(version, "cp1").as_bytes());
            reader.finish()
        };
        assert_eq!(log.id, Some(0x5783_384b_e9ee_ae8f), "{version}");
        assert_eq!(log.logged_name.as_deref(), Some("cp1"), "{version}");
        assert!(!log.has_several_members && log.coverage.unreadable_lines == 0, "{version}");
    }
}

#[test]
fn the_lines_of_two_members_in_one_file_are_noticed() {
    let mut reader = reader();
    reader.push((recorded_log("3.6", "cp1") + &recorded_log("3.6", "cp2")).as_bytes());
    assert!(reader.finish().0.has_several_members);
}

#[test]
fn warnings_all_night_do_not_hide_when_the_disk_stalled() {
    let noise = String::from_iter((0..2_000).map(|at| slow(at * 5, 150)));
    let past = past_of(&[&noise, &(stall(3_000) + &stall(7_000))]);
    let stalls = past.episodes.iter().filter(|it| it.kind == Kind::Disk);
    let spans = Vec::from_iter(stalls.map(|it| (it.begins_unix_ms - MIDNIGHT_MS, it.length())));
    assert_eq!(spans, [(2_998_000, "2 s".to_owned()), (6_998_000, "2 s".to_owned())]);
    assert_eq!(past.episodes.len(), 3);
}

#[test]
fn a_member_is_the_only_slow_one_only_if_the_other_logs_cover_that_time() {
    let slow = String::from_iter((100..105).map(|second| slow(second, 400)));
    let quiet = |second| line(second, "ready to serve client requests", "");
    assert_eq!(
        sentences(&past_of(&[&slow, &quiet(0)])),
        ["only cp1 was slow: requests took up to 400 ms; its log does not say why"]
    );
    assert_eq!(
        sentences(&past_of(&[&slow, &quiet(200)])),
        ["requests took up to 400 ms at cp1; the logs do not say why"]
    );
}

#[test]
fn a_late_heartbeat_and_a_large_read_that_has_waited_are_no_causes() {
    let message = "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk";
    let read = r#","took":"4s","prefix":"read-only range ","request":"key:\"/a\"","response":"range_response_count:9 size:2000000""#;
    let past = past_of(&[
        &line(10, message, r#","exceeded-duration":"4s""#),
        &line(10, "apply request took too long", read),
    ]);
    assert_eq!(
        sentences(&past),
        [
            "cp1 sent heartbeats up to 4.0 s late; a request took 4.0 s at cp2; the logs do not say why"
        ]
    );
}

#[test]
fn finding_the_same_leader_again_is_no_election() {
    let raft = |second, text: &str| line(second, &format!("raft.node: a {text} at term 7"), "");
    let log =
        [raft(0, "elected leader b"), raft(100, "lost leader b"), raft(105, "elected leader b")];
    assert_eq!(
        sentences(&past_of(&[&log.concat()])),
        ["cp1 lost the leader; its log does not say why"]
    );
}

#[test]
fn a_recurring_episode_gets_its_period_and_does_not_crowd_out_a_single_one() {
    let hourly = String::from_iter((0..30).map(|hour| stall(hour * 3_600 + 10 + hour % 7)));
    let text = past_of(&[&hourly, &slow(5_000, 3_000)]).lines(&TimeZone::UTC, NOON_MS).join("\n");
    assert!(
        text.contains("Stalls of the disk at cp1 recurred: 30 episodes, about every 1h00m."),
        "{text}"
    );
    assert!(text.contains("only cp2 was slow") && text.contains("among 31 episodes"), "{text}");
    let irregular = past_of(&[&[stall(10), stall(100), stall(900)].concat()]);
    assert_eq!(irregular.recurrences[0].every_s, None);
}

#[test]
fn parts_that_overlap_count_once_and_a_crash_between_them_is_seen() {
    let mut log = log_of("cp1", &(stall(10) + &stall(100)));
    log.absorb(log_of("cp1", &(stall(100) + &line(500, "starting an etcd server", ""))));
    let stalled = "the disk of cp1 stalled for 2.0 s";
    assert_eq!(
        sentences(&Past::of(&[log], None)),
        [stalled, stalled, "cp1 started again with no shutdown in the log"]
    );
}

#[test]
fn a_member_that_was_stopped_last_is_not_said_to_have_started_after_that() {
    let log =
        line(1, "starting an etcd server", "") + &line(3, "received signal; shutting down", "");
    assert_eq!(sentences(&past_of(&[&log])), ["cp1 started and then stopped on a signal"]);
}

#[test]
fn a_log_of_endless_warnings_keeps_their_number_in_limited_room() {
    let log = log_of("cp1", &String::from_iter((0..25_000).map(|second| slow(second + 1, 150))));
    assert!(log.slots.len() <= 15_000);
    assert_eq!(Past::of(&[log], None).episodes[0].evidence[0].tally.slow_requests.count, 25_000);
}

#[test]
fn a_log_with_too_many_events_says_that_episodes_may_be_joined() {
    let says_so = |seconds: std::ops::Range<u64>| {
        let mut part = MemberLog::default();
        seconds.for_each(|second| part.add(Tally::at(second * 1_000)));
        let mut log = MemberLog::named("cp1", None);
        log.absorb(part);
        Past::of(&[log], None).limits(&TimeZone::UTC, NOON_MS).concat().contains("less than 16s")
    };
    assert!(!says_so(0..100_000) && says_so(0..200_000));
}

#[test]
fn a_time_without_zone_or_year_is_completed_and_that_is_said() {
    let zone = TimeZone::fixed(jiff::tz::offset(2));
    let mut reader = Reader::new(0..=u64::MAX, zone.clone(), NOON_MS);
    reader.take_line("Dec 31 23:59:59 h1 etcd[7]: sync duration of 2s, expected less than 1s");
    reader.take_line("Jan  1 00:00:03 h1 etcd[7]: sync duration of 3s, expected less than 1s");
    let mut log = MemberLog::named("cp1", None);
    log.absorb(reader.finish().0);
    assert_eq!(
        Past::of(&[log], None).lines(&zone, NOON_MS),
        [
            "Episodes (UTC+02:00):",
            "  2025-12-31 23:59:57  6 s  the disk of cp1 stalled 2 times, for up to 3.0 s",
            "The log of cp1 begins at 2025-12-31 23:59:59.",
            "The times of cp1 have no zone, and were read as UTC+02:00.",
            "The times of cp1 have no year, so the latest was assumed.",
        ]
    );
}

#[test]
fn a_line_that_the_runtime_has_split_is_joined_and_one_that_is_cut_off_is_counted() {
    let whole = stall(10);
    let (head, rest) = whole.split_at(50);
    let time = "2026-01-02T00:00:10Z stderr";
    let log = log_of("cp1", &format!("{time} P {head}\n{time} F {rest}{head}>\n"));
    assert_eq!((log.coverage.etcd_lines, log.coverage.unreadable_lines), (1, 1));
}

#[test]
fn secrets_are_removed_from_sentences_and_from_kept_lines() {
    let secrets = serde_json::from_str(r#"[["ETCD_AUTH_TOKEN","planted-token"]]"#).unwrap();
    let mut reader = reader().hiding(secrets).keeping_lines();
    reader.push(line(1, "bad planted-token", "").replace("warn", "fatal").as_bytes());
    let (log, lines) = reader.finish();
    let said = format!("{:?} {lines:?}", Past::of(&[log], None));
    assert!(said.contains("bad (hidden)") && !said.contains("planted"), "{said}");
}

proptest::proptest! {
    #[test]
    fn a_damaged_line_never_panics(place in 0_usize..200, noise in "\\PC{0,4}|[0-9]{1,25}", form in 0_usize..4) {
        let mut text = match form {
            0 => stall(10),
            1 => "Jan  2 00:00:03 h1 etcd[7]: raft2026/01/02 00:00:03 INFO: raft.node: a lost leader b at term 7".to_owned(),
            2 => "1767312010.000000 h1 etcd[7]: failed to send out heartbeat on time (exceeded the 1s timeout for 1h, to b)".to_owned(),
            _ => "Fri 2026-01-02 00:00:03 UTC h1 etcd[7]: 2026-01-02 00:00:03.000000 W | wal: sync duration of 2s, ex".to_owned(),
        };
        text.insert_str(place % text.len(), &noise);
        proptest::prop_assert!(!past_of(&[&text]).lines(&TimeZone::UTC, NOON_MS).is_empty());
    }
}
