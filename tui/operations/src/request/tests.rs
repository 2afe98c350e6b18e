//! Tests of the words of requests.

use super::*;

#[test]
fn each_request_is_written_as_it_was_read() {
    for line in [
        "start a,b",
        "replace a",
        "replace a,b --on root@h4,h5",
        "grow --on h4",
        "grow --promote a",
        "shrink --remove a,1f",
        "recover",
        "recover --from a --snapshot store --at 7 --identity key --anew",
        "restore 'my backups' --at '10 min ago' --on h1,h2 --anew",
        "free-space --keep 'from 7' --force",
        "renew --ca-key one --ca-key two --crl list --san a,b=10.0.0.1 --days 30",
        "rolling-restart --anew",
        "upgrade --to /opt/etcd",
    ] {
        let request = PlanRequest::parse(line).unwrap();
        assert_eq!((request.words(), request.missing()), (shell_words::split(line).unwrap(), None));
        assert_eq!(PlanRequest::parse(&request.to_string()), Ok(request));
    }
}

#[test]
fn a_wrong_argument_is_named_in_one_line() {
    for (line, part) in [
        ("renew --san 'a --days 30'", "write a host name"),
        ("renew --days 0", "--days"),
        ("recover --at 7", "--snapshot"),
        ("restore a --help", "--help"),
        ("restore 'a", "quotation mark"),
    ] {
        let text = PlanRequest::parse(line).unwrap_err().to_string();
        assert!(text.contains(part) && !text.contains('\n'), "{text}");
    }
}

#[test]
fn missing_arguments_are_filled_in_turn() {
    let mut request = PlanRequest::Restore(Restoration { needs_hosts: true, ..Default::default() });
    for (missing, text) in
        [(Missing::Backup, "a b"), (Missing::Hosts, ","), (Missing::Hosts, "h1, h2")]
    {
        assert_eq!(request.missing(), Some(missing));
        request.fill(text);
    }
    assert_eq!(PlanRequest::parse("restore 'a b' --on h1,h2"), Ok(request));
}
