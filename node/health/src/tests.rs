//! Each case must have a different sentence than similar ones.

use super::*;

const NOW: Option<Duration> = Some(Duration::ZERO);

/// Voters n1, n2, …: `+` serves, `-` is lost, `?` cannot be reached from here.
fn facts(voters: &str) -> Facts {
    let voter = |(index, mark)| Voter {
        name: format!("n{}", index + 1),
        seen: match mark {
            '+' => Seen::Serves,
            '-' => Seen::Lost,
            _ => Seen::Unseen("no such host".to_owned()),
        },
    };
    Facts { voters: voters.chars().enumerate().map(voter).collect(), led: true, ..Facts::default() }
}

fn alarm(kind: &str) -> Vec<Alarm> {
    vec![Alarm { kind: kind.to_owned(), member: "n1".to_owned() }]
}

#[test]
fn the_state_follows_the_quorum_arithmetic() {
    use State::*;
    let table = [
        ("+", Healthy),
        ("-", NoQuorum),
        ("++", AtRisk),
        ("+-", NoQuorum),
        ("+++", Healthy),
        ("++-", AtRisk),
        ("+--", NoQuorum),
        ("++++", Healthy),
        ("+++-", AtRisk),
        ("++--", NoQuorum),
        ("++++-", Degraded),
        ("+++--", AtRisk),
        ("++---", NoQuorum),
        ("+++++--", Degraded),
    ];
    for (voters, state) in table {
        assert_eq!(facts(voters).health().state, state, "{voters}");
    }
}

#[test]
fn two_of_two_voters_are_as_much_at_risk_as_two_of_three() {
    let (two, three) = (facts("++").health(), facts("++-").health());
    assert_eq!(two.state, three.state);
    assert!(two.reason.ends_with("one more loss stops writes"), "{}", two.reason);
}

#[test]
fn an_answered_read_proves_a_quorum_of_voters_that_cannot_be_seen() {
    let seen = facts("+??");
    assert_eq!(seen.health().state, State::Unknown, "one of three proves nothing");
    let proven = Facts { read: NOW, ..seen.clone() }.health();
    assert_eq!(proven.state, State::Working);
    assert_eq!(
        proven.reason,
        "a quorum responds; n2 and n3 cannot be seen from here (no such host), so how many \
         may fail is not known"
    );
    let old = Facts { read: Some(Duration::from_secs(60)), ..seen };
    assert_eq!(old.health().state, State::Unknown, "an old answer is no proof");
    // The network between this machine and two members is cut, not the one between the members.
    assert_eq!(Facts { read: NOW, ..facts("+--") }.health().state, State::Working);
}

#[test]
fn a_voter_that_refuses_its_status_is_not_lost() {
    assert_eq!(facts("???").health().state, State::Unknown);
    assert_eq!(facts("++?").health().state, State::Working);
    assert_eq!(facts("--?").health().state, State::NoQuorum, "too few are left in any case");
}

#[test]
fn a_user_without_permission_for_the_member_list_can_still_work() {
    assert_eq!(facts("").health().state, State::Unknown);
    assert_eq!(Facts { read: NOW, ..facts("") }.health().state, State::Working);
}

#[test]
fn alarms_refuse_writes_only_where_there_is_a_quorum() {
    let full = Facts { alarms: alarm("NOSPACE"), ..facts("+++") }.health();
    assert_eq!(full.state, State::WritesRefused);
    assert!(full.reason.contains("n1 is full") && full.reason.contains("compact"), "{full:?}");
    let corrupt = Facts { alarms: alarm("CORRUPT"), ..facts("++-") }.health();
    assert_eq!(corrupt.state, State::WritesRefused);
    assert!(corrupt.reason.contains("differs"), "{corrupt:?}");
    let gone = Facts { alarms: alarm("NOSPACE"), ..facts("+--") };
    assert_eq!(gone.health().state, State::NoQuorum);
}

#[test]
fn without_a_leader_all_that_answer_may_elect_one() {
    let leaderless = |voters| Facts { led: false, ..facts(voters) }.health().state;
    assert_eq!(leaderless("++-"), State::NoLeader);
    assert_eq!(leaderless("+--"), State::NoQuorum);
    assert_eq!(leaderless("+??"), State::NoLeader);
    let stale = Facts { led: false, read: NOW, ..facts("+??") };
    assert_eq!(stale.health().state, State::NoLeader, "the read was answered by the last leader");
}

#[test]
fn words_agree_with_the_serialised_form() {
    for state in State::ALL {
        assert_eq!(serde_json::to_value(state).unwrap(), state.as_str());
    }
}

#[test]
fn the_reason_states_how_many_more_members_may_fail() {
    let reason = |voters| facts(voters).health().reason;
    assert_eq!(reason("+++++"), "5 of 5 voters serve, quorum is 3: 2 more may fail");
    assert_eq!(reason("++-"), "2 of 3 voters serve, quorum is 2: one more loss stops writes");
    assert_eq!(reason("+"), "1 of 1 voters serves, quorum is 1: it has no redundancy");
    assert!(reason("+----").ends_with("fail until 2 more are back"));
}
