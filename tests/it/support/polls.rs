//! Fails a test in which one task of a node delayed all clients.
//!
//! Clients of a node share a thread. The node logs each task that occupied one for long, with
//! its processor time, which does not depend on the load of the machine.

/// Maximum processor time of one task, in milliseconds. Test builds are not optimised and ten times
/// slower.
const CPU_MS_MAX: u64 = 1000;
const MESSAGE: &str = "one task occupied a thread of the clients";
const FIELD: &str = "\"cpu-ms\":";

/// Fails if the log contains a task that took too long.
pub fn check(node: &str, log: &str) {
    if std::thread::panicking() {
        return;
    }
    let late = first_late(log);
    assert!(late.is_none(), "{node} kept all its clients waiting: {}", late.unwrap_or_default());
}

fn first_late(log: &str) -> Option<&str> {
    log.lines().find(|line| line.contains(MESSAGE) && cpu_ms(line) > CPU_MS_MAX)
}

fn cpu_ms(line: &str) -> u64 {
    let value = line.split_once(FIELD).map(|(_, rest)| rest);
    let digits = value.and_then(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
    digits.and_then(|digits| digits.parse().ok()).unwrap_or_else(|| panic!("no {FIELD} in {line}"))
}

#[test]
fn only_processor_time_counts() {
    let line = |took, cpu| {
        format!("{{\"msg\":\"{MESSAGE}\",\"took-ms\":{took},\"cpu-ms\":{cpu}}}\nother\n")
    };
    check("n1", &line(60_000, 3));
    assert!(first_late(&line(3000, 2900)).is_some());
}
