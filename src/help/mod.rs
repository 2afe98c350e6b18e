//! Help beyond the flags: examples, how a command differs from its siblings, and the errors for a
//! wrong guess.
//!
//! Invariant: a command that does not take a way of naming a cluster says why.

mod layout;
#[cfg(test)]
mod reference_tests;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Error};

pub use layout::{CONNECTION_HEADING, ROUTE_HEADING, with_details};

pub const NAMING_FLAGS: [&str; 5] = ["--cluster", "--context", "--endpoints", "--ssh", "--kube"];

pub const DRILLS_NEED_A_CONTEXT: &str =
    "drills break a cluster, so a remote one must be saved first, with `context add --write`";

/// The commands for local clusters only, with the reason.
const ONLY_LOCAL: &[(&[&str], &str)] = &[
    (&["up", "attach", "learn"], "`connect` opens any etcd"),
    (&["down"], "`stop all` stops the members of a remote cluster"),
    (&["env"], "etcdctl cannot use contexts and routes, but `get`, `put`, `del` and `watch` can"),
    (&["login"], "commands log in to a remote cluster with --user"),
    (&["wait"], "its conditions need the supervisor, but `check` tests any etcd"),
    (
        &["clients", "client"],
        "it needs the proxies of `up --proxy`, but `trace --to` shows the calls to any etcd",
    ),
    (
        &["partition", "isolate", "heal", "link", "bridge", "fault", "app run"],
        "only the launcher can inject faults into links, disks and clocks",
    ),
];

/// The other commands that lack some of the [`NAMING_FLAGS`], with the reason.
const UNNAMED: &[(&[&str], &str)] = &[
    (&["drill run"], DRILLS_NEED_A_CONTEXT),
    (&["run", "bench compare"], "it creates temporary clusters of its own"),
    (
        &["doctor", "snapshot status", "snapshot restore", "snapshot export", "drill compare"],
        "it reads files, and contacts no cluster",
    ),
    (&["context add", "context test", "context remove"], "its first argument names the context"),
    (&["ls", "context", "drill rollback"], "it covers all clusters of its kind"),
    (
        &["config", "completions", "man", "drill list", "drill show", "app list"],
        "it uses no cluster",
    ),
];

/// Words that users try, and the commands that they mean.
const GUESSES: &[(&[&str], &[&str])] = &[
    (&["status", "members", "member", "nodes", "leader", "endpoint", "info"], &["ps"]),
    (&["health"], &["check", "ps"]),
    (&["compact", "compaction", "defrag", "alarm"], &["free-space"]),
    (&["set", "write"], &["put"]),
    (&["read", "keys", "cat"], &["get"]),
    (&["delete", "rm", "remove"], &["del", "down"]),
    (&["list"], &["ls", "get"]),
    (&["ui", "tui"], &["connect", "attach"]),
];

/// The command of this process and its reason, if the table has it.
fn reason(table: &[(&[&'static str], &'static str)]) -> Option<(&'static str, &'static str)> {
    let is_typed = |path: &&&str| {
        (1..)
            .zip(path.split(' '))
            .all(|(at, word)| crate::command_line::words().nth(at).is_some_and(|it| it == word))
    };
    table.iter().find_map(|(paths, why)| Some((*paths.iter().find(is_typed)?, *why)))
}

/// Why the command of this process takes no remote cluster.
pub fn why_only_local() -> String {
    match reason(ONLY_LOCAL) {
        Some((command, why)) => format!("`{command}` is for local clusters only: {why}"),
        None => "a local cluster is expected: name a context with --context".to_owned(),
    }
}

pub fn refusal(text: String) -> Error {
    Error::raw(ErrorKind::UnknownArgument, text + "\n")
}

/// Refuses URLs in place of the name of a local cluster.
pub fn check_local_name(matches: &ArgMatches) -> Result<(), Error> {
    let is_url =
        |id| matches.try_get_one::<String>(id).ok().flatten().is_some_and(|it| it.contains(':'));
    match reason(ONLY_LOCAL).is_some() && ["cluster", "name", "by_option"].into_iter().any(is_url) {
        true => Err(refusal(why_only_local())),
        false => Ok(()),
    }
}

/// The error of clap, with what the user has probably meant.
pub fn improved(mut error: Error) -> Error {
    let word = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let (command, flag) = (word(ContextKind::InvalidSubcommand), word(ContextKind::InvalidArg));
    // These may be a password, or a value that lacks its quotes.
    if flag.starts_with("--password-from ") {
        error.insert(ContextKind::InvalidValue, ContextValue::String("…".to_owned()));
    }
    let is_put = crate::command_line::words().nth(1).is_some_and(|word| word == "put");
    let is_like_flag = flag.starts_with("--") && !flag.starts_with("---");
    if is_put && error.kind() == ErrorKind::UnknownArgument && !is_like_flag {
        return refusal("`put` takes a key and one value: quote a value with spaces, and write -- before one that begins with a hyphen".to_owned());
    }
    let is_first = crate::command_line::words().nth(1).is_some_and(|it| *it == *command);
    if let Some((_, meant)) =
        GUESSES.iter().find(|(words, _)| is_first && words.contains(&&*command))
    {
        let meant = meant.iter().map(ToString::to_string).collect();
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(meant));
    }
    // `fault` takes an unknown flag for its amount, which may begin with a hyphen.
    let is_remote = reason(ONLY_LOCAL).is_some()
        && crate::command_line::words().any(|word| NAMING_FLAGS[1..].iter().any(|it| word == *it));
    if is_first && ["lease", "user", "role", "auth", "move-leader"].contains(&&*command) {
        return refusal(format!(
            "there is no command `{command}`: use the terminal UI (`connect`, `attach`) or etcdctl"
        ));
    }
    if error.kind() != ErrorKind::UnknownArgument || !(is_remote || NAMING_FLAGS.contains(&&*flag))
    {
        return error;
    }
    refusal(match (reason(ONLY_LOCAL), reason(UNNAMED)) {
        (Some(_), _) => why_only_local(),
        (_, Some((command, why))) => format!("`{command}` takes no {flag}: {why}"),
        _ => format!("{flag} goes after the command and its subcommand"),
    })
}

#[cfg(test)]
mod tests {
    use super::layout::DETAILS;

    #[test]
    fn every_section_reaches_its_commands_and_every_example_parses() {
        let program = crate::cli::definition();
        for line in DETAILS.lines() {
            assert!(line.chars().count() <= 80, "{line}");
            for path in line.strip_prefix("# ").into_iter().flat_map(|it| it.split(", ")) {
                let command =
                    path.split(' ').try_fold(&program, |it, name| it.find_subcommand(name));
                assert!(
                    command.expect(path).get_long_about().unwrap().to_string().contains("Example"),
                    "{path}"
                );
            }
            if line.starts_with("  etcd-tui ") {
                crate::advice_tests::parse(line.split(" <").next().unwrap()).expect(line);
            }
        }
    }
}
