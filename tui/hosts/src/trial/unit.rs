//! Reads the command, the variables and the sandbox of a systemd unit by systemd's own rules.
//!
//! Invariant: a trial gets no setting that runs a command or removes a directory.

use text::shell::quote;

use super::next::NextStart;
use super::verdict::NotPassed;
use super::{call, run};
use crate::environment::is_name;
use crate::launch::is_member;
use crate::managers::Launcher;
use crate::{Launch, Site};

/// The beginnings of the settings that a trial shares with the unit.
const SHARED: [&str; 26] = [
    "AmbientCapabilities",
    "AppArmorProfile",
    "BindPaths",
    "BindReadOnlyPaths",
    "CapabilityBoundingSet",
    "DynamicUser",
    "ExecPaths",
    "Group",
    "Inaccessible",
    "Limit",
    "LoadCredential",
    "LockPersonality",
    "Memory",
    "NoExecPaths",
    "NoNewPrivileges",
    "Private",
    "ProcSubset",
    "Protect",
    "ReadOnly",
    "ReadWrite",
    "Restrict",
    "SELinuxContext",
    "SupplementaryGroups",
    "SystemCall",
    "TemporaryFileSystem",
    "UMask",
];
/// The beginnings of the settings that may matter to a start, and that a trial lacks.
const LEFT_OUT: [&str; 8] = [
    "Root",
    "Extension",
    "MountImages",
    "PassEnvironment",
    "UnsetEnvironment",
    "SetCredential",
    "ImportCredential",
    "PAMName",
];
/// The directories that systemd makes for a unit, and where they are.
const DIRECTORIES: [(&str, &str); 3] =
    [("StateDirectory", "/var/lib"), ("LogsDirectory", "/var/log"), ("RuntimeDirectory", "/run")];
/// Programs of `ExecStartPre` that repair no configuration.
const HARMLESS: [&str; 6] = ["rm", "sleep", "test", "true", "docker", "podman"];

/// Each part ends with a zero.
const READ: &str = r#"shown=$(systemctl show "$unit" -p ExecStart,Environment,EnvironmentFiles,User,WorkingDirectory)
printf '%s\0' "$shown"; systemctl cat "$unit"; printf '\0'
if grep -qsx systemd /proc/1/comm; then systemctl show-environment; fi; printf '\0'
program=${shown#*ExecStart=*path=}; program=${program%% ;*}
[ "$(head -c 2 "$program" 2>/dev/null)" != '#!' ] || tr -d '\0' <"$program"; printf '\0'
[ -z "$env_file" ] || cat "$env_file"; printf '\0'
printf '%s\n' "$shown" | sed -n 's/^EnvironmentFiles*=\(.*\) (ignore_errors=.*/\1/p' | while IFS= read -r pattern; do
    IFS=; for file in $pattern; do [ ! -e "$file" ] || cat "$file"; printf '\0'; done
done"#;

/// What a transient unit needs to be like the member's.
#[derive(Default)]
pub struct Sandbox {
    pub properties: Vec<String>,
    /// Lines of shell that end the trial, or print its caveats.
    pub guards: Vec<String>,
    /// The directory of the unit's credentials.
    pub credentials: String,
}

impl Sandbox {
    /// The file that systemd will copy to `path`.
    pub fn credential_source(&self, path: &str) -> Option<&str> {
        let name = path.strip_prefix(&self.credentials)?.strip_prefix('/')?;
        let start = format!("LoadCredential={name}:");
        self.properties.iter().rev().find_map(|property| property.strip_prefix(&start))
    }

    fn of(unit: &str, settings: &[(&str, &str)]) -> Self {
        let mut sandbox =
            Self { credentials: format!("/run/credentials/{unit}"), ..Self::default() };
        let is_dynamic = values(settings, "DynamicUser")
            .last()
            .is_some_and(|value| ["yes", "true", "on", "1"].contains(value));
        for (key, value) in settings {
            let is_among = |starts: &[&str]| starts.iter().any(|start| key.starts_with(start));
            // Only systemd can lead a dynamic user to its directories.
            let is_shared =
                is_among(&SHARED) || is_dynamic && is_among(&["StateDirectory", "LogsDirectory"]);
            let base = DIRECTORIES.iter().find(|(name, _)| name == key).map(|(_, base)| base);
            if base.is_some() {
                sandbox.guards.push("keeps_user".to_owned());
            }
            let doubt = call("doubt", &[&format!("the trial lacks the setting {key} of {unit}")]);
            if is_among(&LEFT_OUT) || (is_shared || base.is_some()) && value.contains('%') {
                sandbox.guards.push(doubt);
            } else if is_shared {
                sandbox.properties.push(format!("{key}={value}"));
            } else if let Some(base) = base {
                for path in value.split_whitespace().map(|name| format!("{base}/{name}")) {
                    sandbox.guards.push(format!("[ -d {} ] || {doubt}", quote(&path)));
                    sandbox.properties.push(format!("ReadWritePaths=-{path}"));
                }
            }
        }
        if is_dynamic {
            sandbox.guards.push("keeps_dynamic_user".to_owned());
        }
        sandbox
    }
}

pub async fn read(site: &Site, unit: &str, next: &mut NextStart) -> Result<(), NotPassed> {
    let env_file =
        site.launch.owner.wrapper.as_ref().and_then(|wrapper| wrapper.env_file.as_deref());
    let names = format!("unit={} env_file={}", quote(unit), quote(env_file.unwrap_or_default()));
    let output = run(site, &[names, READ.to_owned()]).await?;
    apply(unit, &output, next)
        .ok_or_else(|| NotPassed::Untested(format!("the ExecStart of {unit} is not understood")))
}

/// Takes the output of [`READ`].
pub fn apply(unit: &str, output: &str, next: &mut NextStart) -> Option<()> {
    let parts: Vec<&str> = output.split('\0').collect();
    let [shown, written, inherited, script, env_file, files @ ..] = &parts[..] else { return None };
    let property = |key: &str| {
        shown.lines().find_map(|line| line.strip_prefix(key)).filter(|value| !value.is_empty())
    };
    let lines = written.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    let joined = (lines.collect::<Vec<_>>().join("\n") + "\n").replace("\\\n", " ");
    let settings: Vec<_> = joined
        .lines()
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.trim(), value.trim()))
        .collect();
    next.sandbox = Sandbox::of(unit, &settings);
    for command in values(&settings, "ExecStartPre") {
        doubt_preparation(unit, command, next);
    }
    if inherited.is_empty() && next.launcher == Launcher::TransientUnit {
        next.launcher = Launcher::SameUser;
        next.sandbox.guards.push(call(
            "note",
            &[&format!("the trial ran outside systemd, without the sandbox of {unit}")],
        ));
    }
    let mut variables = assignments(inherited.lines());
    variables.extend(assignments(
        split(property("Environment=").unwrap_or_default()).iter().map(String::as_str),
    ));
    variables.extend(files.iter().flat_map(|text| environment_file(text)));
    let (program, rest) =
        property("ExecStart=")?.split_once("path=")?.1.split_once(" ; argv[]=")?;
    let argv = rest.split(" ; ignore_errors=").next()?;
    let wrapper = next.launch.owner.wrapper.clone();
    if wrapper.is_some() || !script.is_empty() {
        next.assume(unit_files(written));
        if !script.is_empty() {
            next.assume([program]);
        }
        let (wrapper, text) = (wrapper.unwrap_or_default(), format!("{argv} {script}"));
        if wrapper.env_file.is_some() {
            pass_on(&mut next.launch, assignments(env_file.lines().map(str::trim_start)), &text);
        } else if wrapper.passes_variables {
            pass_on(&mut next.launch, variables, &text);
        }
        return Some(());
    }
    let command = *values(&settings, "ExecStart").last()?;
    if command.starts_with(['+', '!', ':']) {
        next.doubt(&format!("the trial ignores the prefix of the ExecStart of {unit}"));
    }
    let launch = &mut next.launch;
    // systemd sets these by itself.
    launch.variables.retain(|name| {
        ["HOME", "USER", "LOGNAME", "PATH"].contains(&name) || name.ends_with("_DIRECTORY")
    });
    variables.iter().for_each(|(name, value)| launch.set_variable(name, value));
    launch.arguments =
        regroup(argv, command)?.iter().skip(1).flat_map(|word| expand(word, launch)).collect();
    launch.program = program.to_owned();
    launch.user = property("User=").unwrap_or("0").to_owned();
    // `~` and an optional directory stay what they are for the running process.
    let directory = property("WorkingDirectory=").unwrap_or("/");
    if directory.starts_with('/') {
        launch.directory = directory.to_owned();
    }
    is_member(program, &launch.arguments).then_some(())
}

/// The files that `systemctl cat` has printed.
fn unit_files(written: &str) -> impl Iterator<Item = &str> {
    let comments = written.lines().filter_map(|line| line.strip_prefix("# "));
    comments.filter(|path| path.starts_with('/') && path.contains("/systemd/"))
}

/// A command before the start may repair what makes a trial fail.
fn doubt_preparation(unit: &str, command: &str, next: &mut NextStart) {
    let words = split(command.trim_start_matches(['-', '+', '!']));
    let name = words.first().and_then(|program| program.rsplit('/').next()).unwrap_or_default();
    let doubt = call("doubt", &[&format!("the trial does not run the ExecStartPre of {unit}")]);
    if name == "mkdir" {
        let paths = words[1..].iter().filter(|word| word.contains(['/', '$']));
        next.caveats.extend(paths.map(|path| format!("[ -d {} ] || {doubt}", quote(path))));
    } else if !HARMLESS.contains(&name) && !next.caveats.contains(&doubt) {
        next.caveats.push(doubt);
    }
}

/// The values of a setting after the last empty one, which clears it.
fn values<'a>(settings: &[(&str, &'a str)], key: &str) -> Vec<&'a str> {
    let all: Vec<&str> =
        settings.iter().filter(|(name, _)| *name == key).map(|(_, value)| *value).collect();
    all.rsplit(|value| value.is_empty()).next().unwrap_or_default().to_vec()
}

/// Replaces etcd's variables, except those that the wrapper with this text may set by itself.
fn pass_on(launch: &mut Launch, variables: Vec<(String, String)>, wrapper: &str) {
    let is_passed = |name: &str| name.starts_with("ETCD_") && !wrapper.contains(name);
    // An image may set further ones.
    if launch.mounts.is_none() {
        launch.variables.retain(|name| !is_passed(name));
    }
    for (name, value) in variables.iter().filter(|(name, _)| is_passed(name)) {
        launch.set_variable(name, value);
    }
}

fn assignments<'a>(words: impl Iterator<Item = &'a str>) -> Vec<(String, String)> {
    let pairs = words.filter_map(|word| word.split_once('=')).filter(|(name, _)| is_name(name));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Splits at blanks outside quotes, and removes the quotes.
fn split(text: &str) -> Vec<String> {
    let (mut words, mut word, mut open) = (Vec::new(), None::<String>, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => word.get_or_insert_default().extend(chars.next()),
            _ if open == Some(c) => open = None,
            '"' | '\'' if open.is_none() => {
                word.get_or_insert_default();
                open = Some(c);
            }
            _ if c.is_whitespace() && open.is_none() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

/// `shown` has the specifiers resolved, but only `written` tells where each word ends.
fn regroup(shown: &str, written: &str) -> Option<Vec<String>> {
    let pieces: Vec<&str> = shown.split(' ').collect();
    let (mut rest, mut words) = (&pieces[..], Vec::new());
    for word in split(written) {
        let (own, later) = rest.split_at_checked(word.split(' ').count())?;
        words.push(own.join(" "));
        rest = later;
    }
    rest.is_empty().then_some(words)
}

/// `$NAME` as a whole word is split, and `${NAME}` is not. An unset variable is empty.
fn expand(word: &str, launch: &Launch) -> Vec<String> {
    let value = |name: &str| launch.variable(name).unwrap_or_default();
    if let Some(name) = word.strip_prefix('$')
        && !name.starts_with(['{', '$'])
    {
        return split(value(name));
    }
    let (mut expanded, mut rest) = (String::new(), word);
    while let Some((before, after)) = rest.split_once('$') {
        let (text, later) = match after.strip_prefix('{').and_then(|inner| inner.split_once('}')) {
            Some((name, later)) => (value(name), later),
            None => ("$", after.strip_prefix('$').unwrap_or(after)),
        };
        expanded.extend([before, text]);
        rest = later;
    }
    vec![expanded + rest]
}

/// The variables of an `EnvironmentFile`. A quoted value may have several lines.
fn environment_file(text: &str) -> Vec<(String, String)> {
    let (mut variables, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (line, mut later) = rest.split_once('\n').unwrap_or((rest, ""));
        if let Some((name, _)) = line.split_once('=')
            && !line.starts_with(['#', ';'])
        {
            let mut chars = rest[name.len() + 1..].chars();
            let value = file_value(&mut chars);
            if is_name(name.trim()) {
                variables.push((name.trim().to_owned(), value));
            }
            later = chars.as_str();
        }
        rest = later.trim_start();
    }
    variables
}

/// Quotes count only until the first character outside them.
fn file_value(chars: &mut std::str::Chars) -> String {
    let (mut quoted, mut bare, mut open) = (String::new(), String::new(), None);
    while let Some(c) = chars.next() {
        match (open, c) {
            (Some(quote), _) if quote == c => open = None,
            (Some('"'), '\\') => match chars.next() {
                Some('\n') | None => {}
                Some(escaped @ ('"' | '\\' | '`' | '$')) => quoted.push(escaped),
                Some(other) => quoted.extend(['\\', other]),
            },
            (Some(_), _) => quoted.push(c),
            (None, '\n' | '\r') => break,
            (None, '\\') => bare.extend(chars.next().filter(|escaped| *escaped != '\n')),
            (None, '"' | '\'') if bare.is_empty() => open = Some(c),
            (None, ' ' | '\t') if bare.is_empty() => {}
            (None, _) => bare.push(c),
        }
    }
    quoted + bare.trim_end()
}
