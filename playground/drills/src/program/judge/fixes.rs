//! Chooses the fix for a bug. Pure.
//!
//! Invariant: it does not advise what the calls show the program to do already.

use protocol::call::{Call, KeyAction};

use super::traffic::tells_of_lost_lease;
use crate::report::program::Bug;

/// A program whose last attempt is older than this has stopped trying.
const RETRY_GAP_MAX_US: u64 = 5_000_000;

/// `about` are the calls that show the bug. `hangs` is whether connections pass nothing.
pub fn fix(
    bug: Bug,
    about: &[&Call],
    since_fault: &[Call],
    hangs: bool,
    now_us: u64,
) -> &'static str {
    let has_worked =
        |method: &str| since_fault.iter().any(|it| it.method == method && it.error.is_none());
    let watches = || about.iter().filter(|it| it.watch.is_some());
    let still_tries = matches!(about, [.., one, last]
        if one.error.is_some() && last.error.is_some() && now_us < last.unix_us + RETRY_GAP_MAX_US);
    match bug {
        Bug::GivesUp if still_tries => {
            "It does try again, but each attempt fails. After an error, use another member, and a new lease, token or revision if the error is about one."
        }
        Bug::WatchSilent if hangs || watches().next_back().is_some_and(|it| it.require_leader) => {
            "Only the client can notice a silent connection. Send HTTP/2 keepalive pings (in Go: DialKeepAliveTime and DialKeepAliveTimeout), or request progress and reconnect if none comes. If it has such a timeout, shorten that or raise --patience."
        }
        Bug::LeaseNotRenewed if hangs => Bug::CallHangs.fix(),
        Bug::LeaseNotReplaced if hangs && has_worked("LeaseGrant") => Bug::CallHangs.fix(),
        // A call on a silent connection never arrives, so the program may well have tried again.
        Bug::LeaseNotReplaced | Bug::WatchNotResumed if hangs => {
            "If it passes lease-lost and member-dies, its next attempt waits on the silent connection: close that with HTTP/2 keepalive pings (in Go: DialKeepAliveTime and DialKeepAliveTimeout), and give each call a deadline. Otherwise begin with those drills."
        }
        Bug::WatchNotResumed
            if about
                .iter()
                .skip(1)
                .any(|it| it.is_request() && (it.watch.is_some() || it.error.is_some())) =>
        {
            "It does try again, but not until that works. Retry without a limit, on another member, and with a current revision and token."
        }
        // While it still renews the lost lease, the new one is for other keys.
        Bug::LeaseNotReplaced
            if has_worked("LeaseGrant")
                && !about.last().is_some_and(|it| tells_of_lost_lease(it)) =>
        {
            "It does grant a new lease. Put each key again with a new lease, since keys are deleted with the old one."
        }
        Bug::LeaseNotRenewed if since_fault.iter().all(|it| it.ttl.is_none()) => {
            "When renewals end for any reason, grant a new lease and put the keys again. Retry that without a limit on the attempts."
        }
        Bug::NoNewLogin if has_worked("Authenticate") => {
            "It does log in again, but a stream keeps the token with which it was opened. Open a new stream after the login (in Go: a new Watcher)."
        }
        Bug::StaleLeader
            if about.iter().flat_map(|it| &it.keys).any(|it| it.action == KeyAction::Compare) =>
        {
            "The comparison in its transaction also holds under another leader. Compare the create revision of the leader's key with the one from the election."
        }
        bug => bug.fix(),
    }
}

#[cfg(test)]
mod tests {
    use protocol::call::{CallError, WatchNote, WatchStep};

    use super::*;

    #[test]
    fn retries_are_not_advised_while_they_go_on() {
        let error = Some(CallError { code: 14, text: "down".into() });
        let failed = Call { error, ..Call::default() };
        let fix = |now_us| fix(Bug::GivesUp, &[&failed, &failed], &[], false, now_us);
        assert!(fix(1_000_000).starts_with("It does try again"));
        assert_eq!(fix(20_000_000), Bug::GivesUp.fix());
    }

    #[test]
    fn an_attempt_that_cannot_be_seen_is_not_assumed_to_be_missing() {
        for bug in [Bug::LeaseNotReplaced, Bug::LeaseNotRenewed, Bug::WatchNotResumed] {
            assert!(fix(bug, &[], &[], true, 0).contains("keepalive pings"), "{bug:?}");
        }
    }

    #[test]
    fn a_lease_for_other_keys_does_not_replace_the_lost_one() {
        let grant = [Call { method: "LeaseGrant".into(), ..Call::default() }];
        let renewal = Call { ttl: Some(0), ..Call::default() };
        let fix = |about: &[&Call]| fix(Bug::LeaseNotReplaced, about, &grant, false, 0);
        assert!(fix(&[&renewal, &grant[0]]).starts_with("It does grant"));
        assert_eq!(fix(&[&grant[0], &renewal]), Bug::LeaseNotReplaced.fix());
    }

    #[test]
    fn a_leader_is_advised_only_where_it_is_missing_and_would_help() {
        for (require_leader, hangs, is_advised) in
            [(false, false, true), (true, false, false), (false, true, false)]
        {
            let watch =
                Some(WatchNote { number: 1, step: WatchStep::Created, without_puts: false });
            let fix = fix(
                Bug::WatchSilent,
                &[&Call { watch, require_leader, ..Call::default() }],
                &[],
                hangs,
                0,
            );
            assert_eq!(fix.contains("Require a leader"), is_advised);
        }
    }
}
