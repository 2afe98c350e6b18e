//! Reads what stands between an owner and etcd: scripts, shells, `docker run`, and supervisors.
//!
//! Pure. It does not interpret shell; it recognises plain commands.
//!
//! Invariant: a wrapper that is not recognised passes nothing on.

use text::shell::quote;

use super::report::Lineage;
use crate::launch::is_etcd;
use crate::owner::Wrapper;
use crate::{Launch, Runs};

/// Programs that start a process again when it has ended.
const SUPERVISORS: [&str; 10] = [
    "runsv",
    "s6-supervise",
    "supervise",
    "supervise-daemon",
    "supervisord",
    "nomad",
    "PM2",
    "circusd",
    "daemon",
    "procd",
];

fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The words of each command of a script, without quotes and comments.
pub fn commands(script: &str) -> Vec<Vec<String>> {
    let script = script.replace("\\\n", " ").replace(['"', '\''], "").replace("&&", ";");
    let lines = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = |command: &str| command.split_whitespace().map(str::to_owned).collect();
    lines.flat_map(|line| line.split(';')).map(words).collect()
}

/// The values of an option, in both spellings.
fn values<'a>(words: &'a [String], option: &'a str) -> impl Iterator<Item = &'a str> {
    (0..words.len()).filter_map(move |at| match words[at].strip_prefix(option)? {
        "" => words.get(at + 1).map(String::as_str),
        rest => rest.strip_prefix('='),
    })
}

/// If a command starts containers: its words from `run`, `start` or `up` on.
pub fn engine_call(words: &[String]) -> Option<&[String]> {
    let is_engine = |word: &String| {
        ["docker", "podman"].contains(&base_name(word).trim_end_matches("-compose"))
    };
    let words = &words[words.iter().position(is_engine)?..];
    let at =
        words.iter().position(|word| ["run", "start", "up", "exec"].contains(&word.as_str()))?;
    Some(&words[at..]).filter(|call| call[0] != "exec")
}

/// Whether such a call starts the container with this name.
pub fn starts(call: &[String], name: &str) -> bool {
    match call[0].as_str() {
        "run" => values(call, "--name").next() == Some(name),
        "start" => call.iter().any(|word| word == name),
        _ => false,
    }
}

/// What a unit with this command passes on. `script` is the text of its program, if that is one.
pub fn wrapper(command: &str, script: Option<&str>) -> Wrapper {
    let all = commands(script.unwrap_or(command));
    let has_word = |is_it: &dyn Fn(&str) -> bool| all.iter().flatten().any(|word| is_it(word));
    let sets_variables = has_word(&|word| {
        let word =
            word.trim_start_matches("--env=").trim_start_matches("-e").trim_start_matches('=');
        let name = word.split('=').next().unwrap_or_default();
        ["ETCD_INITIAL_CLUSTER", "ETCD_INITIAL_CLUSTER_STATE"].contains(&name)
            || name.starts_with("ETCD_DISCOVERY")
    });
    let is_in_container = all.iter().any(|words| engine_call(words).is_some());
    let is_program = |word: &String| {
        is_etcd(word)
            && (!word.contains('/') || word.contains("bin/") || word.starts_with("/opt/"))
            && !word.contains('=')
    };
    let is_call = |words: &&Vec<String>| match is_in_container {
        true => engine_call(words).is_some_and(|call| call[0] == "run"),
        false => words.iter().any(is_program),
    };
    let [call] = all.iter().filter(is_call).collect::<Vec<_>>()[..] else {
        return Wrapper::default();
    };
    let has_shell = call.iter().any(|word| ["sh", "bash"].contains(&base_name(word)));
    let ends_with_arguments = call.last().is_some_and(|word| word == "$@" || word == "${@}")
        && !has_word(&|word| word == "shift" || word == "--" || word.ends_with("()"));
    let loads_variables = has_word(&|word| {
        [".", "source", "eval", "env", "su", "sudo", "runuser", "envdir", "chpst"]
            .contains(&base_name(word))
            || word.starts_with("$(")
    });
    let env_file = values(call, "--env-file")
        .last()
        .filter(|path| path.starts_with('/') && !path.contains('$'));
    // A script that names the file twice may write it.
    let is_only_read =
        |path: &&str| all.iter().flatten().filter(|word| word.contains(*path)).count() == 1;
    Wrapper {
        passes_flags: !has_shell && (script.is_none() || ends_with_arguments),
        passes_variables: !is_in_container && !sets_variables && !loads_variables,
        env_file: env_file.filter(is_only_read).filter(|_| !sets_variables).map(str::to_owned),
    }
}

impl Lineage {
    /// Whether `pid` is this process or a shell that wraps it.
    pub fn is_run_by(&self, pid: u32) -> bool {
        self.chain.iter().rev().skip(1).any(|it| it.0 == pid)
    }

    /// What would start the process again, other than the system's systemd.
    pub fn supervisor(&self) -> Option<String> {
        let ancestors = || self.chain.iter().skip(1).map(|it| it.1.join(" "));
        let named = |command: String| {
            let mut names = command.split([' ', ':']).take(2).map(base_name);
            names.find(|name| SUPERVISORS.contains(name)).map(str::to_owned)
        };
        let is_loop = |command: String| {
            let mut bodies = command
                .split("done")
                .filter_map(|it| Some(it.split_once("while ").or(it.split_once("until "))?.1));
            bodies.any(|body| body.split([' ', ';']).any(is_etcd))
        };
        let is_users = ancestors().next_back().is_some_and(|it| it.contains("systemd --user"));
        let unit = self.unit.strip_prefix("user:").filter(|_| is_users);
        (ancestors().find_map(named))
            .or_else(|| unit.map(|unit| format!("the user's unit {unit}")))
            .or_else(|| ancestors().any(is_loop).then(|| "a shell loop".to_owned()))
    }

    /// The commands of supervisord, which tells its children their names and its socket.
    pub fn supervisord(&self, launch: &Launch) -> Option<Runs> {
        self.supervisor().filter(|name| name == "supervisord")?;
        let [url, group, name] = ["SERVER_URL", "GROUP_NAME", "PROCESS_NAME"]
            .map(|it| launch.variable(&format!("SUPERVISOR_{it}")));
        let daemon = &self.chain.last()?.1;
        let file = values(daemon, "-c")
            .chain(values(daemon, "--configuration"))
            .find(|it| it.starts_with('/'));
        let file = file.map(|it| format!(" -c {}", quote(it))).unwrap_or_default();
        let (url, name) = (quote(url?), quote(&format!("{}:{}", group?, name?)));
        let command = |verb| Some(format!("supervisorctl{file} -s {url} {verb} {name}"));
        Some(Runs::Commands { start: command("start"), stop: command("stop") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_wrapper_plainly_passes_on_counts() {
        for (text, flags, variables, env_file) in [
            (
                "#!/bin/sh\nmkdir -p /var/lib/etcd\nexec /usr/bin/etcd --name a \\\n \"$@\"",
                true,
                true,
                false,
            ),
            ("#!/bin/sh\n. /etc/e\nexec etcd \"$@\" --name a", false, false, false),
            ("#!/bin/sh\nETCD_INITIAL_CLUSTER_STATE=new etcd", false, false, false),
            ("#!/bin/sh\nexec /srv/start \"$@\"", false, false, false),
            ("#!/bin/sh\ndocker run --env-file=/e --name=a image etcd \"$@\"", true, false, true),
            ("#!/bin/sh\nrender >/e\ndocker run --env-file /e image", false, false, false),
            ("/bin/bash -c GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\"a\"", false, true, false),
            (
                "/usr/bin/docker run --env-file /e -e ETCD_INITIAL_CLUSTER=a image",
                true,
                false,
                false,
            ),
            ("/usr/bin/docker start -a etcd", false, false, false),
        ] {
            let it = wrapper(text, text.starts_with('#').then_some(text));
            assert_eq!(
                (it.passes_flags, it.passes_variables, it.env_file.is_some()),
                (flags, variables, env_file),
                "{text}"
            );
        }
    }
}
