//! The commands that messages recommend, each complete: it names its cluster, so that it works when
//! it is pasted, whatever other clusters there are.
//!
//! Messages of the supervisor, the command line and the terminal UI take their commands from here and
//! nowhere else. Tests of the binary read every one of them with the command line's own definition.

use text::shell::quote;

/// Defines a function for each command, and [`all`] of them for tests.
macro_rules! commands {
    ($($(#[$about:meta])* $name:ident($($part:ident),*) => $text:literal;)*) => {
        $(
            $(#[$about])*
            pub fn $name($($part: &str),*) -> String {
                $(let $part = quote($part);)*
                format!($text, $($part = $part),*)
            }
        )*

        /// Every command with example values, as its text stands in messages.
        pub fn all() -> Vec<String> {
            vec![$($name($(example(stringify!($part))),*)),*]
        }
    };
}

/// The command of a request, whose words are quoted already, for a local cluster or a saved context.
pub fn request(words: &str, cluster: &str, is_local: bool) -> String {
    let flag = if is_local { "--cluster" } else { "--context" };
    format!("`etcd-tui {words} {flag} {} --write`", quote(cluster))
}

commands! {
    /// Creates the first cluster.
    first_up() => "`etcd-tui up`";
    up(cluster) => "`etcd-tui up {cluster}`";
    /// Runs another program as one node of a stopped cluster.
    up_with(cluster, node, path) => "`etcd-tui up {cluster} --node-bin {node}={path}`";
    up_with_proxy() => "`etcd-tui up --proxy`";
    down(cluster) => "`etcd-tui down {cluster}`";
    down_now(cluster) => "`etcd-tui down {cluster} --now`";
    purge(cluster) => "`etcd-tui down {cluster} --purge`";
    ls() => "`etcd-tui ls`";
    ps(cluster) => "`etcd-tui ps {cluster}`";
    logs(cluster) => "`etcd-tui logs {cluster}`";
    attach(cluster) => "`etcd-tui attach {cluster}`";
    /// Opens the course, on its default cluster.
    first_learn() => "`etcd-tui learn`";
    learn(cluster) => "`etcd-tui learn {cluster}`";
    /// Gives the supervisor a user, where authentication is on.
    login(cluster) => "`etcd-tui login {cluster} --user root:PASSWORD`";
    start(nodes, cluster) => "`etcd-tui start {nodes} --cluster {cluster}`";
    stop(nodes, cluster) => "`etcd-tui stop {nodes} --cluster {cluster}`";
    restart(nodes, cluster) => "`etcd-tui restart {nodes} --cluster {cluster}`";
    resume(nodes, cluster) => "`etcd-tui resume {nodes} --cluster {cluster}`";
    wipe(nodes, cluster) => "`etcd-tui wipe {nodes} --cluster {cluster}`";
    replace(nodes, cluster) => "`etcd-tui replace {nodes} --cluster {cluster}`";
    replace_remote(nodes, context) => "`etcd-tui replace {nodes} --context {context} --write`";
    fault_none(nodes, cluster) => "`etcd-tui fault {nodes} none --cluster {cluster}`";
    heal(cluster) => "`etcd-tui heal {cluster}`";
    grow(cluster) => "`etcd-tui grow {cluster}`";
    grow_to(count, cluster) => "`etcd-tui grow {cluster} --nodes {count}`";
    shrink_to(count, cluster) => "`etcd-tui shrink {cluster} --nodes {count}`";
    free_space(cluster) => "`etcd-tui free-space {cluster}`";
    backup(cluster) => "`etcd-tui backup {cluster}`";
    /// Makes a snapshot file of a damaged data directory.
    salvage(path) => "`etcd-tui snapshot export salvaged.db --data-dir {path} --salvage`";
    salvage_with_log(path, log) => "`etcd-tui snapshot export salvaged.db --data-dir {path} --wal-dir {log} --salvage`";
    restore(cluster) => "`etcd-tui restore --cluster {cluster}`";
    drill_list() => "`etcd-tui drill list`";
    /// Shows a drill that is right.
    drill_example() => "`etcd-tui drill show kill-leader --toml`";
    check(context) => "`etcd-tui check {context}`";
    /// Opens a saved context.
    connect(context) => "`etcd-tui connect {context}`";
    /// Saves a remote cluster under a name.
    context_add(context) => "`etcd-tui context add {context} https://HOST:2379`";
    context_remove(context) => "`etcd-tui context remove {context}`";
    drill_rollback() => "`etcd-tui drill rollback`";
}

/// A value for a part of a command.
fn example(part: &str) -> &'static str {
    match part {
        "cluster" => "other",
        "node" => "n2",
        "nodes" => "n1,n3",
        "count" => "5",
        "context" => "prod",
        "path" => "/opt/etcd/etcd",
        "log" => "/mnt/wal",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_for_a_shell() {
        assert_eq!(up_with("a", "n1", "/x y/e"), "`etcd-tui up a --node-bin n1='/x y/e'`");
    }

    #[test]
    fn every_part_has_an_example() {
        assert!(all().iter().all(|command| !command.contains("''")), "{:?}", all());
    }
}
