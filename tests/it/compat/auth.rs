//! Users, roles and permissions with `etcdctl`, on one node and on three.

use crate::compat::{Setup, against_every_engine};
use crate::support::cluster::Cluster;
use crate::support::etcdctl::{Etcdctl, Outcome};
use crate::support::eventually;
use crate::support::tools::Engine;

against_every_engine!(
    users_and_roles,
    refused_changes,
    enabling,
    keys_by_role,
    passwords,
    watches,
    leases,
    administration,
    on_every_member,
    after_a_restart,
);

const DENIED: &str = "etcdserver: permission denied";
const NOBODY: &str = "etcdserver: user name is empty";
const FAILED: &str = "etcdserver: authentication failed, invalid user ID or password";

/// Creates three users: root; alice, with read and write permission from `a` to `b` and read
/// permission for `shared/`; bob, without permissions.
pub fn set_up(ctl: &Etcdctl) {
    for words in [
        &["user", "add", "root:rootpw"][..],
        &["user", "add", "alice:alicepw"],
        &["user", "add", "bob:bobpw"],
        &["role", "add", "letters"],
        &["role", "grant-permission", "letters", "readwrite", "a", "b"],
        &["role", "grant-permission", "letters", "read", "shared/", "--prefix"],
        &["user", "grant-role", "alice", "letters"],
        &["role", "add", "root"],
        &["user", "grant-role", "root", "root"],
    ] {
        ctl.ok(words);
    }
    assert_eq!(ctl.ok(&["auth", "enable"]), "Authentication Enabled\n");
}

/// Runs a command as a user.
fn by(ctl: &Etcdctl, user: &str, words: &[&str]) -> Outcome {
    ctl.run(&[&["--user", user][..], words].concat())
}

fn root(ctl: &Etcdctl, words: &[&str]) -> String {
    by(ctl, "root:rootpw", words).ok()
}

fn alice(ctl: &Etcdctl, words: &[&str]) -> Outcome {
    by(ctl, "alice:alicepw", words)
}

fn users_and_roles(setup: Setup) {
    let (_cluster, ctl) = setup.single();
    assert_eq!(ctl.ok(&["user", "add", "bob:pw"]), "User bob created\n");
    assert_eq!(ctl.ok(&["user", "add", "alice:pw"]), "User alice created\n");
    assert_eq!(ctl.ok(&["role", "add", "r"]), "Role r created\n");
    let grants = [
        &["readwrite", "a", "c"][..],
        &["read", "k"],
        &["write", "p/", "--prefix"],
        &["read", "z", "--from-key"],
    ];
    for grant in grants {
        let words = [&["role", "grant-permission", "r"][..], grant].concat();
        assert_eq!(ctl.ok(&words), "Role r updated\n");
    }
    let shown = ctl.ok(&["role", "get", "r"]);
    let expected = "Role r\nKV Read:\n\t[a, c)\n\tk\n\t[z, <open ended>\nKV Write:\n\t[a, c)\n\t[p/, p0) (prefix p/)\n";
    assert_eq!(shown, expected);
    assert_eq!(ctl.ok(&["user", "grant-role", "alice", "r"]), "Role r is granted to user alice\n");
    assert_eq!(ctl.ok(&["user", "grant-role", "alice", "r"]), "Role r is granted to user alice\n");
    assert_eq!(ctl.ok(&["user", "get", "alice"]), "User: alice\nRoles: r\n");
    assert_eq!(ctl.ok(&["user", "list"]), "alice\nbob\n");
    ctl.ok(&["role", "add", "b"]);
    assert_eq!(ctl.ok(&["role", "list"]), "b\nr\n");
    let revoked = ctl.ok(&["role", "revoke-permission", "r", "k"]);
    assert_eq!(revoked, "Permission of key k is revoked from role r\n");
    assert!(!ctl.ok(&["role", "get", "r"]).contains("\tk\n"));
    assert_eq!(ctl.ok(&["role", "delete", "r"]), "Role r deleted\n");
    assert_eq!(ctl.ok(&["user", "get", "alice"]).trim_end(), "User: alice\nRoles:");
    assert_eq!(ctl.ok(&["user", "delete", "alice"]), "User alice deleted\n");
    assert_eq!(ctl.ok(&["user", "list"]), "bob\n");
}

fn refused_changes(setup: Setup) {
    let (_cluster, ctl) = setup.single();
    ctl.ok(&["user", "add", "alice:pw"]);
    ctl.ok(&["role", "add", "r"]);
    let refused = |words: &[&str], text: &str| {
        ctl.run(words).refused("FailedPrecondition", &format!("etcdserver: {text}"));
    };
    refused(&["user", "add", "alice:pw"], "user name already exists");
    refused(&["role", "add", "r"], "role name already exists");
    refused(&["user", "get", "bob"], "user name not found");
    refused(&["user", "delete", "bob"], "user name not found");
    refused(&["user", "grant-role", "bob", "r"], "user name not found");
    refused(&["user", "grant-role", "alice", "q"], "role name not found");
    refused(&["user", "revoke-role", "alice", "r"], "role is not granted to the user");
    refused(&["role", "get", "q"], "role name not found");
    refused(&["role", "delete", "q"], "role name not found");
    refused(&["role", "grant-permission", "q", "read", "a"], "role name not found");
    refused(&["role", "revoke-permission", "r", "a"], "permission is not granted to the role");
    refused(&["auth", "enable"], "root user does not exist");
    ctl.ok(&["user", "add", "root:pw"]);
    if setup.ctl == crate::support::tools::Ctl::V35 {
        // etcdctl grants root its role by itself. Without that role, the server refuses.
        ctl.run(&["user", "revoke-role", "root", "root"])
            .refused("FailedPrecondition", "etcdserver: role is not granted to the user");
    }
}

fn enabling(setup: Setup) {
    let (_cluster, ctl) = setup.single();
    ctl.ok(&["put", "a", "1"]);
    set_up(&ctl);
    ctl.run(&["get", "a"]).refused("InvalidArgument", NOBODY);
    ctl.run(&["put", "a", "2"]).refused("InvalidArgument", NOBODY);
    assert_eq!(root(&ctl, &["get", "a"]), "a\n1\n");
    let management = "etcdserver: invalid auth management";
    by(&ctl, "root:rootpw", &["user", "delete", "root"]).refused("InvalidArgument", management);
    by(&ctl, "root:rootpw", &["user", "revoke-role", "root", "root"])
        .refused("InvalidArgument", management);
    by(&ctl, "root:rootpw", &["role", "delete", "root"]).refused("InvalidArgument", management);
    alice(&ctl, &["auth", "disable"]).refused("PermissionDenied", DENIED);
    assert_eq!(root(&ctl, &["auth", "disable"]), "Authentication Disabled\n");
    assert_eq!(ctl.ok(&["get", "a"]), "a\n1\n");
    ctl.ok(&["user", "delete", "root"]);
}

fn keys_by_role(setup: Setup) {
    let (_cluster, ctl) = setup.single();
    for key in ["a1", "b1", "shared/1"] {
        ctl.ok(&["put", key, "old"]);
    }
    set_up(&ctl);
    let denied = |words: &[&str]| alice(&ctl, words).refused("PermissionDenied", DENIED);
    assert_eq!(alice(&ctl, &["put", "a1", "new"]).ok(), "OK\n");
    assert_eq!(alice(&ctl, &["put", "a1", "new", "--prev-kv"]).ok(), "OK\na1\nnew\n");
    denied(&["put", "b1", "new"]);
    denied(&["put", "shared/1", "new"]);
    assert_eq!(alice(&ctl, &["get", "a", "b"]).ok(), "a1\nnew\n");
    assert_eq!(alice(&ctl, &["get", "shared/", "--prefix"]).ok(), "shared/1\nold\n");
    assert_eq!(alice(&ctl, &["get", "a1", "--consistency=s"]).ok(), "a1\nnew\n");
    denied(&["get", "b1"]);
    denied(&["get", "b1", "--consistency=s"]);
    denied(&["get", "a", "c"]);
    denied(&["get", "a", "--from-key"]);
    denied(&["get", "", "--prefix"]);
    if setup.ctl == crate::support::tools::Ctl::V35 {
        denied(&["get", "a", "c", "--count-only"]);
    }
    denied(&["del", "a", "c"]);
    denied(&["del", "shared/1"]);
    assert_eq!(alice(&ctl, &["del", "a1", "--prev-kv"]).ok(), "1\na1\nnew\n");
    let txn = |text: &str| ctl.run_with(&["--user", "alice:alicepw", "txn"], text.as_bytes());
    assert_eq!(txn("mod(\"a1\") = \"0\"\n\nput a1 x\n\nget shared/1\n\n").ok(), "SUCCESS\n\nOK\n");
    for text in [
        "mod(\"b1\") = \"0\"\n\n\n\n\n",
        "\nput b1 x\n\n\n",
        "\nget b1\n\n\n",
        "\ndel a c\n\n\n",
        // The permissions for the branch that is not taken are required as well.
        "mod(\"a1\") > \"0\"\n\nput a1 y\n\nput b1 y\n\n",
    ] {
        txn(text).refused("PermissionDenied", DENIED);
    }
    assert_eq!(alice(&ctl, &["get", "a1"]).ok(), "a1\nx\n", "a refused one does nothing");
    by(&ctl, "bob:bobpw", &["get", "a1"]).refused("PermissionDenied", DENIED);
    root(&ctl, &["user", "grant-role", "bob", "letters"]);
    assert_eq!(by(&ctl, "bob:bobpw", &["get", "a1"]).ok(), "a1\nx\n");
    root(&ctl, &["role", "revoke-permission", "letters", "a", "b"]);
    by(&ctl, "bob:bobpw", &["get", "a1"]).refused("PermissionDenied", DENIED);
    root(&ctl, &["role", "delete", "letters"]);
    denied(&["get", "shared/1"]);
}

fn passwords(setup: Setup) {
    let (_cluster, ctl) = setup.single();
    by(&ctl, "alice:alicepw", &["get", "a"]).ok();
    set_up(&ctl);
    by(&ctl, "alice:bad", &["get", "a"]).failed(2, FAILED);
    by(&ctl, "eve:alicepw", &["get", "a"]).failed(2, FAILED);
    alice(&ctl, &["get", "a"]).ok();
    ctl.run_with(
        &["--user", "root:rootpw", "user", "passwd", "alice", "--interactive=false"],
        b"other\n",
    )
    .ok();
    alice(&ctl, &["get", "a"]).failed(2, FAILED);
    by(&ctl, "alice:other", &["get", "a"]).ok();
}

fn watches(setup: Setup) {
    let (_cluster, ctl) = setup.single();
    set_up(&ctl);
    let mut watch = ctl.spawn(&["--user", "alice:alicepw", "watch", "a", "b"]);
    let put = || root(&ctl, &["put", "a5", "1"]);
    // The watch may not be registered yet when the first put arrives.
    eventually("an event", || {
        put();
        watch.try_line().ok_or("none".to_string())
    });
    watch.until("a5");
    let mut refused = vec![&["watch", "b1"][..], &["watch", "a", "c"]];
    if setup.engine == Engine::Ours {
        // A watch from the smallest key on; etcd 3.5.1 allows it (CVE-2026-73499).
        refused.push(&["watch", "", "--prefix"]);
    }
    for words in refused {
        let words = [&["--user", "alice:alicepw"][..], words].concat();
        let mut denied = ctl.spawn(&words);
        denied.until(&format!("rpc error: code = PermissionDenied desc = {DENIED}"));
        denied.wait();
    }
    if setup.engine == Engine::Ours {
        root(&ctl, &["role", "revoke-permission", "letters", "a", "b"]);
        watch.until("watch is canceled by the server");
        watch.wait();
    }
}

fn leases(setup: Setup) {
    let (_cluster, ctl) = setup.single();
    set_up(&ctl);
    let grant = |seconds: &str| {
        let out = root(&ctl, &["lease", "grant", seconds]);
        out.split(' ').nth(1).unwrap().to_string()
    };
    let (mine, others) = (grant("500"), grant("500"));
    root(&ctl, &["put", "a1", "v", "--lease", &mine]);
    root(&ctl, &["put", "b1", "v", "--lease", &others]);
    assert_eq!(alice(&ctl, &["put", "a2", "v", "--lease", &mine]).ok(), "OK\n");
    let denied = |words: &[&str]| alice(&ctl, words).refused("PermissionDenied", DENIED);
    // Attaching a key to a lease, or revoking the lease, affects the other keys of the lease.
    denied(&["put", "a3", "v", "--lease", &others]);
    denied(&["lease", "revoke", &others]);
    if setup.engine == Engine::Ours {
        // etcd 3.5.1 returns the keys to every user (etcd issue 15814).
        alice(&ctl, &["lease", "timetolive", &others, "--keys"]).failed(2, DENIED);
    }
    assert!(alice(&ctl, &["lease", "timetolive", &mine, "--keys"]).ok().contains("a2"));
    alice(&ctl, &["lease", "timetolive", &others]).ok();
    assert_eq!(alice(&ctl, &["lease", "revoke", &mine]).ok(), format!("lease {mine} revoked\n"));
    // A lease expires regardless of the permissions for its keys.
    let short = grant("6");
    root(&ctl, &["put", "z", "v", "--lease", &short]);
    eventually("the end of a lease", || match root(&ctl, &["get", "z"]).as_str() {
        "" => Ok(()),
        other => Err(other.to_string()),
    });
    if setup.engine == Engine::Ours {
        ctl.run(&["lease", "grant", "60"]).refused("InvalidArgument", NOBODY);
        alice(&ctl, &["lease", "list"]).failed(2, DENIED);
        ctl.run(&["lease", "keep-alive", &others, "--once"]).failed(2, NOBODY);
    }
    assert!(root(&ctl, &["lease", "list"]).contains(&others));
}

fn administration(setup: Setup) {
    let (_cluster, ctl) = setup.single();
    set_up(&ctl);
    for words in [
        &["user", "list"][..],
        &["role", "list"],
        &["user", "get", "root"],
        &["role", "get", "root"],
        &["user", "add", "eve:pw"],
        &["user", "delete", "alice"],
        &["user", "grant-role", "alice", "root"],
        &["role", "add", "q"],
        &["role", "grant-permission", "letters", "readwrite", "z"],
        &["member", "remove", "1"],
        &["member", "add", "n9", "--peer-urls=http://127.0.0.1:1"],
        &["auth", "disable"],
    ] {
        alice(&ctl, words).refused("PermissionDenied", DENIED);
        ctl.run(words).refused("InvalidArgument", NOBODY);
    }
    assert_eq!(alice(&ctl, &["user", "get", "alice"]).ok(), "User: alice\nRoles: letters\n");
    assert!(alice(&ctl, &["role", "get", "letters"]).ok().contains("[a, b)"));
    if setup.engine == Engine::Ours {
        assert!(root(&ctl, &["role", "get", "root"]).contains("<open ended>"));
        alice(&ctl, &["compaction", "1"]).refused("PermissionDenied", DENIED);
        ctl.run(&["alarm", "list"]).refused("InvalidArgument", NOBODY);
        ctl.run(&["member", "list"]).refused("InvalidArgument", NOBODY);
    }
    alice(&ctl, &["alarm", "list"]).ok();
    alice(&ctl, &["member", "list"]).ok();
    alice(&ctl, &["defrag"]).failed(1, "permission denied");
}

/// One client for each of three members.
fn each(setup: Setup, cluster: &Cluster) -> Vec<Etcdctl> {
    (0..cluster.nodes.len()).map(|index| setup.client_of(cluster, index)).collect()
}

fn on_every_member(setup: Setup) {
    let (cluster, ctl) = setup.start(3, &[]);
    set_up(&ctl);
    for (number, one) in each(setup, &cluster).iter().enumerate() {
        let key = format!("a{number}");
        eventually("the member to know the users", || match alice(one, &["put", &key, "v"]) {
            done if done.code == 0 => Ok(()),
            refused => Err(refused.err),
        });
        alice(one, &["put", "b", "v"]).refused("PermissionDenied", DENIED);
        one.run(&["get", "a"]).refused("InvalidArgument", NOBODY);
    }
    assert_eq!(root(&ctl, &["get", "a", "b", "--keys-only"]), "a0\n\na1\n\na2\n\n");
}

fn after_a_restart(setup: Setup) {
    let (mut cluster, ctl) = setup.single();
    set_up(&ctl);
    alice(&ctl, &["put", "a", "1"]).ok();
    cluster.nodes[0].kill();
    // With authentication on, etcd 3.4 reports itself unhealthy to a request without credentials,
    // so the test reads a key instead.
    cluster.spawn(0);
    let found = eventually("the node to answer", || match alice(&ctl, &["get", "a"]) {
        done if done.code == 0 => Ok(done.out),
        refused => Err(refused.err),
    });
    assert_eq!(found, "a\n1\n");
    ctl.run(&["get", "a"]).refused("InvalidArgument", NOBODY);
    alice(&ctl, &["put", "b", "1"]).refused("PermissionDenied", DENIED);
    if setup.engine == Engine::Ours {
        // The applied state is a cache: without it everything is read from the log again.
        cluster.nodes[0].kill();
        std::fs::remove_dir_all(cluster.nodes[0].directory.join("member/state")).unwrap();
        cluster.restart(0);
        ctl.run(&["get", "a"]).refused("InvalidArgument", NOBODY);
        assert_eq!(alice(&ctl, &["get", "a"]).ok(), "a\n1\n");
    }
}
