//! Finds out why a node process ended, from its exit status and the end of its log.
//!
//! A message that [`etcd_facts`] knows becomes a sentence with the remedy. For any other exit the last error line
//! of the log is shown.

use etcd_facts::exit::{Sign, is_error, is_fatal};
use etcd_facts::log_line::LogLine;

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

/// `None` if the line of the log says it best.
fn meaning(sign: Sign, replace: &str) -> Option<String> {
    let renewal = format!("{replace} removes it and adds it again");
    Some(match sign {
        Sign::Removed => format!("this member was removed from the cluster: {replace} wipes it and adds it again"),
        Sign::AlreadyBootstrapped => format!("its data is gone, but the cluster still lists it as a member: {renewal}"),
        Sign::LogTooShort => format!("its data is gone, and the leader expects entries that it acknowledged: {renewal}"),
        Sign::OtherCluster => "its peers belong to another cluster: two clusters share these addresses".into(),
        Sign::WrongInitialCluster => format!("--initial-cluster does not match the members of the cluster: {replace} adds it correctly"),
        Sign::DamagedLog => format!("its log is damaged, and skipping the damage could lose acknowledged writes: {renewal}"),
        Sign::UnknownFlag => "this binary does not know one of its flags, which its log names: correct your own flag, or use another binary with --etcd-bin".into(),
        Sign::DiskFull => "the disk is full: free some space, then start it again".into(),
        Sign::PortInUse => "another process listens on its port: stop that process, then start it again".into(),
        Sign::FileTooLarge => "a write to its disk failed: free some space, then start it again".into(),
        Sign::Inconsistent | Sign::DamagedDatabase | Sign::NoAccess => return None,
    })
}

/// Explains an exit. `tail` is the end of the node's log, oldest line first. `on_request` says that
/// the supervisor killed the process. `replace` is the command that replaces the node.
pub fn explain(exit: Exit, tail: &[String], on_request: bool, replace: &str) -> ExitReason {
    if on_request {
        return ExitReason { removed: false, why: "killed on request".to_owned() };
    }
    // A member also mentions its log when nothing is wrong with that.
    let sign_of = |line: &String| {
        Sign::of(line).filter(|sign| *sign != Sign::DamagedLog || is_fatal(line) || is_error(line))
    };
    if let Some(sign) = tail.iter().filter_map(sign_of).min()
        && let Some(why) = meaning(sign, replace)
    {
        return ExitReason { removed: sign == Sign::Removed, why };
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
    let line = tail.iter().rfind(|line| is_fatal(line) || is_error(line)).or(tail.last())?;
    let Some(parsed) = LogLine::parse(line).filter(|parsed| !parsed.message.is_empty()) else {
        return Some(line.trim().to_owned());
    };
    Some(match parsed.field("error").or(parsed.field("err")) {
        Some(error) => format!("{}: {error}", parsed.message),
        None => parsed.message,
    })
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
