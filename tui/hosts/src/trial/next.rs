//! Reads the configuration that a member's next start will have. A site has that of its running process.
//!
//! Invariant: whatever may differ from the real start is stated as a caveat.

use super::verdict::NotPassed;
use super::{call, run, unit};
use crate::launch::{expand, is_etcd, yaml};
use crate::managers::{Definition, Launcher, TrialPlan};
use crate::{Launch, Site, StartKind};

pub struct NextStart {
    /// The running process.
    pub pid: u32,
    pub launch: Launch,
    pub launcher: Launcher,
    /// Whether the program and its flags are only assumed to be those of the running process.
    pub is_assumed: bool,
    /// Lines of shell that print how the configuration may differ from this one.
    pub caveats: Vec<String>,
    pub sandbox: unit::Sandbox,
}

pub async fn read(site: &Site, kind: &StartKind) -> Result<NextStart, NotPassed> {
    let manager = site.known().map_err(NotPassed::Untested)?.manager(&site.launch);
    let (definition, launcher) = match manager.trial(site, kind) {
        TrialPlan::Run(definition, launcher) => (definition, launcher),
        TrialPlan::Impossible(why) => return Err(NotPassed::untested(why)),
    };
    let pid = site.pid().ok_or_else(|| NotPassed::untested("its process was not found"))?;
    let mut next = NextStart {
        pid,
        launch: site.launch.clone(),
        launcher,
        is_assumed: false,
        caveats: Vec::new(),
        sandbox: unit::Sandbox::default(),
    };
    match definition {
        Definition::Process => {}
        Definition::Command(command) => {
            let paths = command.split(' ').filter(|word| word.starts_with('/'));
            next.assume(paths.take(1));
        }
        Definition::Unit(name) => unit::read(site, &name, &mut next).await?,
        Definition::Manifest(path) => {
            let text = run(site, &[call("cat", &[&path])]).await?;
            match from_manifest(&text, &next.launch) {
                Some(launch) => next.launch = launch,
                None => next.assume([path.as_str()]),
            }
        }
    }
    next.launch.config = read_config(site, &next).await?;
    Ok(next)
}

async fn read_config(site: &Site, next: &NextStart) -> Result<Option<String>, NotPassed> {
    let Some(path) = next.launch.config_file() else { return Ok(None) };
    let mut lines = next.caveats.clone();
    let gone = format!("its configuration file {path} is gone: restore it");
    lines.extend([
        format!("file={}", next.file(&path)),
        format!(
            r#"[ -e "$file" ] || [ ! -x /proc/{}/root/ ] || {}"#,
            next.pid,
            call("refute", &[&gone])
        ),
        r#"printf 'passed\n\0'; cat "$file""#.to_owned(),
    ]);
    let output = run(site, &lines).await?;
    let (said, text) = output.split_once('\0').unwrap_or((&output, ""));
    super::verdict::read(said, &[])?;
    Ok(Some(text.to_owned()))
}

impl NextStart {
    /// Keeps the flags of the running process, which these files have given to it.
    pub fn assume<'a>(&mut self, files: impl IntoIterator<Item = &'a str>) {
        self.is_assumed = true;
        for file in files {
            self.caveats.push(call("doubt_if_edited", &[&self.pid.to_string(), file]));
        }
    }

    pub fn doubt(&mut self, why: &str) {
        self.caveats.push(call("doubt", &[why]));
    }

    /// A word of shell for the file that the next start will find at `path`.
    pub fn file(&self, path: &str) -> String {
        file_word(&self.launch, self.pid, self.sandbox.credential_source(path).unwrap_or(path))
    }
}

/// A word of shell for a file of a member: on its host, or else in the sandbox of its process.
pub fn file_word(launch: &Launch, pid: u32, path: &str) -> String {
    let inside = format!("/proc/{pid}/root{}", launch.absolute(path));
    let on_host = launch.on_host(path).unwrap_or_else(|| inside.clone());
    format!("\"$({})\"", call("readable", &[&on_host, &inside, &on_host]))
}

/// `None` unless a container of the pod runs etcd directly.
fn from_manifest(text: &str, running: &Launch) -> Option<Launch> {
    let pod = yaml(text)?;
    let mut containers = pod["spec"]["containers"].as_vec()?.iter();
    let container =
        containers.find(|container| container["command"][0].as_str().is_some_and(is_etcd))?;
    let list = |key: &str| container[key].as_vec().into_iter().flatten();
    let mut launch = Launch { arguments: Vec::new(), ..running.clone() };
    // The kubelet expands only this form.
    let expanded = |text: &str, launch: &Launch| {
        if text.contains("$(") { expand(text, launch.variables.expose()) } else { text.to_owned() }
    };
    for variable in list("env") {
        if let (Some(name), Some(value)) = (variable["name"].as_str(), variable["value"].as_str()) {
            launch.set_variable(name, &expanded(value, &launch));
        }
    }
    for word in list("command").skip(1).chain(list("args")) {
        launch.arguments.push(expanded(word.as_str()?, &launch));
    }
    Some(launch)
}
