//! Finds out why a node process ended, from its exit status and the end of its log.
//!
//! Known log messages (our own node's and etcd's) become a sentence with the remedy. For any other
//! exit the last error line of the log is shown. Texts are compared here, because its log is all that an
//! ended process leaves.

/// How a process ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Exit {
    /// It exited with this status.
    Code(i32),
    /// It was terminated by this signal.
    Signal(i32),
}

/// Why a process ended.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ExitReason {
    /// Whether the node ended because its member was removed from the cluster.
    pub removed: bool,
    /// The reason and the remedy, in one sentence.
    pub why: String,
}

/// Placeholder for the command that replaces the node.
const REPLACE: &str = "{replace}";

const REMOVED: &str =
    "this member was removed from the cluster: {replace} wipes it and adds it again";

const DAMAGED: &str = "its log is damaged, and skipping the damage could lose acknowledged writes: \
     {replace} removes it and adds it again";

/// Log messages and their meaning. The first match counts, so specific ones come first.
const TEXTS: [(&str, &str); 14] = [
    ("must be removed", REMOVED),
    ("has been permanently removed", REMOVED),
    (
        "has already been bootstrapped",
        "its data is gone, but the cluster still lists it as a member: {replace} removes it and \
         adds it again",
    ),
    (
        "is out of range [lastIndex",
        "its data is gone, and the leader expects entries that it acknowledged: {replace} removes \
         it and adds it again",
    ),
    (
        "cluster ID mismatch",
        "its peers belong to another cluster: two clusters share these addresses",
    ),
    (
        "member count is unequal",
        "--initial-cluster does not match the members of the cluster: {replace} adds it correctly",
    ),
    (
        "unmatched member while checking PeerURLs",
        "--initial-cluster does not match the members of the cluster: {replace} adds it correctly",
    ),
    ("; the file was left as it is", DAMAGED),
    ("crc mismatch", DAMAGED),
    ("max entry size limit exceeded", DAMAGED),
    ("wal: unexpected EOF", DAMAGED),
    (
        "flag provided but not defined",
        "this binary does not know one of its flags, which its log names: correct your own flag, or use \
         another binary with --etcd-bin",
    ),
    ("no space left on device", "the disk is full: free some space, then start it again"),
    (
        "address already in use",
        "another process listens on its port: stop that process, then start it again",
    ),
];

/// Explains an exit. `tail` is the end of the node's log, oldest line first. `on_request` says that
/// the supervisor killed the process. `replace` is the command that replaces the node.
pub fn explain(exit: Exit, tail: &[String], on_request: bool, replace: &str) -> ExitReason {
    if on_request {
        return ExitReason { removed: false, why: "killed on request".to_owned() };
    }
    for (text, meaning) in TEXTS {
        if tail.iter().any(|line| line.contains(text)) {
            let why = meaning.replace(REPLACE, replace);
            return ExitReason { removed: meaning == REMOVED, why };
        }
    }
    if tail.iter().any(|line| line.contains("file too large")) {
        let why = "a write to its disk failed: free some space, then start it again".to_owned();
        return ExitReason { removed: false, why };
    }
    let ended = match exit {
        Exit::Code(code) => format!("exited with status {code}"),
        Exit::Signal(9) => "killed from outside (SIGKILL)".to_owned(),
        Exit::Signal(number) => format!("killed by signal {number}"),
    };
    // The log of a process that was killed from outside does not show the reason.
    let why = match last_message(tail) {
        Some(line) if !matches!(exit, Exit::Signal(9 | 15)) => format!("{ended}: {line}"),
        _ => ended,
    };
    ExitReason { removed: false, why }
}

/// The last log line that reports an error; without one, the last line.
pub fn last_message(tail: &[String]) -> Option<String> {
    let is_error = |line: &&String| {
        ["\"level\":\"error\"", "\"level\":\"fatal\"", "\"level\":\"panic\"", "panicked at"]
            .iter()
            .any(|mark| line.contains(mark))
            || line.starts_with("panic: ")
    };
    let line = tail.iter().rev().find(is_error).or_else(|| tail.last())?;
    Some(summary(line))
}

/// Message and error of a JSON log line; other lines are returned unchanged.
pub fn summary(line: &str) -> String {
    let Ok(serde_json::Value::Object(fields)) = serde_json::from_str(line) else {
        return line.trim().to_owned();
    };
    let text = |name: &str| fields.get(name).and_then(serde_json::Value::as_str);
    match (text("msg"), text("error").or(text("err"))) {
        (Some(message), Some(error)) => format!("{message}: {error}"),
        (Some(message), None) => message.to_owned(),
        _ => line.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn why(exit: Exit, lines: &[&str]) -> ExitReason {
        let tail: Vec<String> = lines.iter().map(|line| (*line).to_owned()).collect();
        explain(exit, &tail, false, "`replace it`")
    }

    #[test]
    fn a_removed_member_is_recognised_although_it_exits_with_zero() {
        let line = "{\"level\":\"warn\",\"msg\":\"data-dir used by this member must be removed\"}";
        let diagnosis = why(Exit::Code(0), &["x", line, "closed"]);
        assert!(diagnosis.removed);
        assert!(diagnosis.why.contains(": `replace it` wipes"), "{}", diagnosis.why);
    }

    #[test]
    fn lost_data_and_crashes_have_different_reasons() {
        for line in [
            "member 8e9e05c52164694d has already been bootstrapped",
            "tocommit(9) is out of range [lastIndex(0)]. Was the raft log corrupted?",
        ] {
            let diagnosis = why(Exit::Code(1), &[line]);
            assert!(diagnosis.why.starts_with("its data is gone"), "{diagnosis:?}");
            assert!(!diagnosis.removed);
        }
    }

    #[test]
    fn the_last_error_line_is_the_reason_when_nothing_is_known() {
        let diagnosis = why(
            Exit::Code(1),
            &[
                "{\"level\":\"fatal\",\"msg\":\"cannot open\",\"error\":\"permission denied\"}",
                "{\"level\":\"info\",\"msg\":\"bye\"}",
            ],
        );
        assert_eq!(diagnosis.why, "exited with status 1: cannot open: permission denied");
        assert_eq!(why(Exit::Code(3), &[]).why, "exited with status 3");
    }

    #[test]
    fn a_damaged_log_of_either_engine_is_recognised() {
        for line in [
            "{\"level\":\"fatal\",\"msg\":\"write-ahead log: 1.wal is corrupt at offset 528: the record does \
             not match its checksum and more follows it; the file was left as it is\"}",
            "{\"level\":\"fatal\",\"msg\":\"discovery failed\",\"error\":\"walpb: crc mismatch\"}",
            "{\"level\":\"fatal\",\"msg\":\"x\",\"error\":\"wal: max entry size limit exceeded\"}",
        ] {
            assert!(why(Exit::Code(1), &[line]).why.starts_with("its log is damaged"), "{line}");
        }
    }

    #[test]
    fn the_reason_of_a_panic_is_found_above_its_trace() {
        let mut lines = vec!["panic: failed to commit"];
        lines.extend(["goroutine 1 [running]:"; 50]);
        let diagnosis = why(Exit::Code(2), &lines);
        assert_eq!(diagnosis.why, "exited with status 2: panic: failed to commit");
    }

    #[test]
    fn a_kill_names_its_cause() {
        assert_eq!(why(Exit::Signal(9), &["whatever"]).why, "killed from outside (SIGKILL)");
        assert_eq!(explain(Exit::Signal(9), &[], true, "").why, "killed on request");
        assert_eq!(
            why(Exit::Signal(6), &["panicked at x"]).why,
            "killed by signal 6: panicked at x"
        );
    }
}
