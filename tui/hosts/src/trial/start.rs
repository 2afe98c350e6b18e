//! The script of a trial start, with the functions of `start.sh`. Pure.
//!
//! Invariant: all that it writes is in one scratch directory, inside the member's data directory.

use text::shell::{printf, quote};

use super::next::NextStart;
use super::verdict::NotPassed;
use super::{call, private, replaced};
use crate::launch::ONE_OFF;
use crate::lines::{WITH_VARIABLES, container_variables, use_variables, words};
use crate::managers::Launcher;
use crate::{Launch, Site, StartKind};

/// Ends the program even if its script is killed.
const LIMITED: &str = "timeout -s KILL $((2 * patience))";

pub struct Trial<'a> {
    site: &'a Site,
    next: &'a NextStart,
    kind: &'a StartKind,
    launch: Launch,
    /// The member's data directory on the host.
    data: String,
    /// The name of the scratch directory.
    scratch: String,
    /// The name of its unit or container. An inspection looks for names with `etcd`.
    name: String,
    /// The program that an upgrade will copy. The member's user need not reach it where it is.
    installed: Option<&'a str>,
}

impl<'a> Trial<'a> {
    pub fn new(
        site: &'a Site,
        next: &'a NextStart,
        kind: &'a StartKind,
        token: &str,
    ) -> Result<Self, NotPassed> {
        let real = &next.launch;
        let data =
            real.data_dir().ok_or_else(|| NotPassed::untested("its data is not on a volume"))?;
        let (scratch, name) = (format!("etcd-tui-trial-{token}"), format!("trial-start-{token}"));
        let inside = format!("{}/{scratch}", real.absolute(&real.own_data_dir()));
        let (mut launch, mut installed) = (private::launch(real, &inside)?, None);
        match (kind, &next.launcher) {
            (StartKind::Upgrade(program), Launcher::Detached) => launch.program.clone_from(program),
            (StartKind::Upgrade(program), Launcher::SameUser | Launcher::TransientUnit) => {
                (launch.program, installed) = (format!("{inside}/etcd"), Some(program.as_str()));
            }
            _ => {}
        }
        if next.launcher == Launcher::TransientUnit {
            let values = launch.variables.expose_mut();
            for text in values.chain(&mut launch.arguments).chain(&mut launch.config) {
                *text = text.replace(
                    &next.sandbox.credentials,
                    &format!("/run/credentials/{name}.service"),
                );
            }
        }
        if launch.mounts.is_some() {
            // These would act on the host's nsenter.
            launch.variables.retain(|name| !name.starts_with("LD_"));
        }
        Ok(Self { site, next, kind, launch, data, scratch, name, installed })
    }

    /// The texts by which a cause shows that the real start may not share it.
    pub fn own_signs(&self) -> Vec<String> {
        let mut signs = vec![
            format!("{}/data", self.scratch),
            format!("{}/etcd", self.scratch),
            format!("listen tcp {}", private::ADDRESS),
        ];
        if self.next.is_assumed {
            // Whoever has replaced the program may have changed its flags, too.
            signs.push("flag provided but not defined".to_owned());
        }
        signs
    }

    pub fn script(&self) -> Vec<String> {
        let NextStart { pid, launch: real, .. } = self.next;
        let mut lines =
            vec![format!("data={}; scratch=\"$data\"/{}", quote(&self.data), self.scratch)];
        lines.extend(self.input());
        let (launch, end) = self.launcher();
        lines.extend([
            format!("launch() {{ {launch} \"$@\"; }}"),
            format!("end_launch() {{ {end}; }}"),
            "begin_trial".to_owned(),
        ]);
        for directory in [real.data_dir(), real.wal_dir()].iter().flatten() {
            lines.push(call("is_not_full", &[directory, &real.user]));
        }
        lines.push(call("find_user", &[&pid.to_string(), &real.user]));
        lines.extend(self.next.caveats.clone());
        lines.extend(replaced::checks(self.site, self.next, self.kind));
        lines.extend(self.next.sandbox.guards.clone());
        if self.next.is_assumed {
            lines.push(call("note", &["the trial had the flags of the running process, because those of its start command cannot be read"]));
        }
        lines.extend(self.check_launcher());
        lines.extend(self.fill_scratch());
        lines.push(format!(
            "try_start {} {}",
            quote(&self.launch.program),
            words(&self.launch.arguments)
        ));
        lines
    }

    fn fill_scratch(&self) -> Vec<String> {
        let mut lines = match self.installed.map(quote) {
            Some(program) => vec![
                format!(r#"make_scratch "$data" "$(size_of {program})""#),
                format!("copy_program {program}"),
            ],
            None => vec![r#"make_scratch "$data" 0"#.to_owned()],
        };
        if let Some(config) = &self.launch.config {
            lines.push(format!(r#"{} >"$scratch/config""#, printf(config.as_bytes())));
        }
        if self.next.launcher == Launcher::TransientUnit {
            // Every user could read them as a property.
            let line = |(name, value): &(String, String)| {
                format!("{name}={}\n", crate::lines::systemd_quoted(value))
            };
            let text: String = self.launch.variables.expose().iter().map(line).collect();
            lines.push(format!(r#"{} >"$scratch/variables""#, printf(text.as_bytes())));
        }
        lines.push("give_scratch".to_owned());
        lines
    }

    /// The line that hands the variables to the launcher.
    fn input(&self) -> Option<String> {
        let variables = &self.launch.variables;
        match self.next.launcher {
            Launcher::Detached | Launcher::SameUser | Launcher::SameContainer => {
                Some(use_variables(variables))
            }
            Launcher::Image(_) => Some(container_variables(variables).input),
            Launcher::TransientUnit => None,
        }
    }

    /// The words before the program, and the command that ends what a signal to those does not.
    fn launcher(&self) -> (String, String) {
        let Launch { user, directory, variables, mounts, .. } = &self.launch;
        let clean = format!("{LIMITED} {WITH_VARIABLES}");
        let name = &self.name;
        let direct = |command: String| (command, ":".to_owned());
        match &self.next.launcher {
            Launcher::Detached => direct(format!("become {} {clean}", words([user, directory]))),
            Launcher::SameUser => direct(format!("as_found_user {} {clean}", quote(directory))),
            Launcher::SameContainer => direct(format!(
                r#"become 0 / {clean} "$(command -v nsenter)" -t {} -m -p -r -w -S "$uid" -G "$gid" --"#,
                self.next.pid
            )),
            Launcher::TransientUnit => {
                let mut properties = self.next.sandbox.properties.clone();
                properties.extend([
                    format!("User={user}"),
                    format!("WorkingDirectory={directory}"),
                    format!("Environment={ONE_OFF}=1"),
                    format!("EnvironmentFile=-{}/{}/variables", self.data, self.scratch),
                ]);
                let options: Vec<String> =
                    properties.iter().map(|property| format!("--property={property}")).collect();
                (
                    format!("in_transient_unit --unit={name} {} --", words(&options)),
                    format!("systemctl stop {name}.service"),
                )
            }
            Launcher::Image(image) => {
                let mount = |(inner, outer): &(String, String)| {
                    format!("--mount=type=bind,src={outer},dst={inner},options=rbind:rw")
                };
                let mut options: Vec<String> = mounts.iter().flatten().map(mount).collect();
                options.extend([format!("--cwd={directory}"), image.clone()]);
                let ctr = "ctr -n k8s.io";
                (
                    format!(
                        "become 0 / timeout $((2 * patience)) {ctr} run --rm {} {} {name}",
                        container_variables(variables).words,
                        words(&options)
                    ),
                    format!("{ctr} tasks delete --force {name}; {ctr} containers delete {name}"),
                )
            }
        }
    }

    /// These need no space, so they also run where the trial itself cannot.
    fn check_launcher(&self) -> Vec<String> {
        let probe = |verdict: &str| format!("probe_launcher {verdict} {}", self.probed_paths());
        match &self.next.launcher {
            Launcher::Detached => {
                let log = self.launch.log.iter().map(|log| call("can_append", &[log]));
                log.chain([probe("refute")]).collect()
            }
            Launcher::SameUser | Launcher::TransientUnit => {
                let mut lines = vec![probe("untested")];
                if self.next.is_assumed && self.installed.is_none() {
                    let why = format!(
                        "{} is gone, and its start command may name another program",
                        self.launch.program
                    );
                    lines.push(format!(
                        "[ -e {} ] || {}",
                        quote(&self.launch.program),
                        call("untested", &[&why])
                    ));
                }
                lines
            }
            Launcher::SameContainer => vec!["can_enter".to_owned()],
            Launcher::Image(_) => vec!["needs_programs ctr".to_owned()],
        }
    }

    /// The file that the real start reads and those that it writes, none of which the trial opens.
    fn probed_paths(&self) -> String {
        let real = &self.next.launch;
        let config = real.config_file().filter(|path| !path.starts_with("/run/credentials/"));
        let mut paths = vec![quote(&config.unwrap_or("/".to_owned()))];
        // With rotation, etcd ignores a log that it cannot write.
        if !real.is_set("enable-log-rotation") {
            let files = real
                .log_files()
                .into_iter()
                .filter(|file| !file.contains(':') && !file.starts_with("/dev/"));
            paths.extend(files.map(|file| quote(&real.absolute(&file))));
        }
        if *self.kind != StartKind::Join && self.site.data.is_some() {
            paths.push(r#""$data" "$data/member""#.to_owned());
            if !crate::commands::is_ours(self.site) {
                paths.push(r#""$data/member/snap/db""#.to_owned());
            }
            paths.extend(real.wal_dir().as_ref().map(quote));
        }
        paths.join(" ")
    }
}
