//! Reads how a member is to be started from its systemd unit, its manifest or its container.
//!
//! Pure. This is all that is known of a member that does not run.

use serde_json::Value;
use yaml_rust2::Yaml;

use super::report::Report;
use crate::launch::{expand, yaml};
use crate::{Launch, Runs};

#[derive(Clone, Debug)]
pub struct Definition {
    pub runs: Runs,
    /// Without a program if a script starts the member.
    pub launch: Launch,
    /// The process that it has started.
    pub pid: Option<u32>,
    pub is_paused: bool,
}

fn unquoted(text: &str) -> String {
    let inner = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(text).to_owned()
}

fn assignment(text: &str) -> Option<(String, String)> {
    let (name, value) = text.trim().split_once('=').filter(|_| !text.starts_with(['#', ';']))?;
    Some((name.trim().to_owned(), unquoted(value.trim())))
}

/// Splits at blanks outside double quotes.
fn quoted_words(text: &str) -> Vec<String> {
    let mut is_quoted = false;
    let words = text.split(|c: char| {
        is_quoted ^= c == '"';
        c == ' ' && !is_quoted
    });
    words.map(unquoted).collect()
}

fn launch_of(command: &str, variables: Vec<(String, String)>) -> Launch {
    let words: Vec<String> =
        expand(command, &variables).split_whitespace().map(Into::into).collect();
    Launch::of_words(&words, variables).unwrap_or_default()
}

/// From the output of `systemctl show`.
pub fn unit(shown: &str, report: &Report) -> Option<Definition> {
    let all = |key: &'static str| shown.lines().filter_map(move |it| it.strip_prefix(key));
    let one = |key: &'static str| all(key).next().filter(|value| !value.is_empty());
    one("LoadState=").filter(|state| *state == "loaded")?;
    let own = all("Environment=").flat_map(quoted_words);
    let mut variables: Vec<(String, String)> = own.filter_map(|it| assignment(&it)).collect();
    for file in all("EnvironmentFiles=").filter_map(|it| it.split(" (ignore_errors").next()) {
        let text = report.file(file).unwrap_or_default().replace("\\\n", "");
        variables.extend(text.lines().filter_map(assignment));
    }
    let command = one("ExecStart=").and_then(|it| it.split_once("argv[]=")?.1.split(" ; ").next());
    let launch = Launch {
        user: one("User=").unwrap_or("0").to_owned(),
        directory: one("WorkingDirectory=")
            .unwrap_or("/")
            .trim_start_matches(['!', '-'])
            .to_owned(),
        ..launch_of(command.unwrap_or_default(), variables)
    };
    let pid = one("MainPID=").and_then(|it| it.parse().ok()).filter(|pid| *pid > 0);
    let runs = Runs::Systemd { unit: one("Id=")?.to_owned() };
    Some(Definition { runs, launch, pid, is_paused: false })
}

/// From the text of a static pod's manifest.
pub fn manifest(path: &str, text: &str) -> Option<Definition> {
    let pod = yaml(text)?;
    let list = |it: &Yaml| it.as_vec().cloned().unwrap_or_default();
    let string = |it: &Yaml| it.as_str().map(str::to_owned);
    let (container, launch) = list(&pod["spec"]["containers"]).into_iter().find_map(|it| {
        let words = [list(&it["command"]), list(&it["args"])].concat();
        let words: Vec<String> = words.iter().filter_map(string).collect();
        let variable = |it: &Yaml| string(&it["name"]).zip(string(&it["value"]));
        let launch =
            launch_of(&words.join(" "), list(&it["env"]).iter().filter_map(variable).collect());
        (!launch.program.is_empty()).then_some((it, launch))
    })?;
    let volumes = list(&pod["spec"]["volumes"]);
    let mount = |mount: &Yaml| {
        let volume = volumes.iter().find(|volume| volume["name"] == mount["name"])?;
        string(&mount["mountPath"]).zip(string(&volume["hostPath"]["path"]))
    };
    let mounts = Some(list(&container["volumeMounts"]).iter().filter_map(mount).collect());
    let is_editable = text.contains("- --name=") && launch.config_file().is_none();
    let runs = Runs::StaticPod {
        manifest: path.to_owned(),
        image: string(&container["image"])?,
        is_editable,
    };
    let launch = Launch { mounts, user: "0".to_owned(), ..launch };
    Some(Definition { runs, launch, pid: None, is_paused: false })
}

/// From the output of `docker inspect`.
pub fn container(engine: &str, json: &str) -> Option<Definition> {
    let all: Value = serde_json::from_str(json).ok()?;
    let it = &all[0];
    let string = |it: &Value| it.as_str().map(str::to_owned);
    let list = |it: &Value| it.as_array().cloned().unwrap_or_default();
    let words: Vec<String> =
        [vec![it["Path"].clone()], list(&it["Args"])].concat().iter().filter_map(string).collect();
    let variables = list(&it["Config"]["Env"]);
    let variables = variables.iter().filter_map(|it| assignment(it.as_str()?)).collect();
    let mount = |it: &Value| string(&it["Destination"]).zip(string(&it["Source"]));
    let launch = Launch {
        mounts: Some(list(&it["Mounts"]).iter().filter_map(mount).collect()),
        user: string(&it["Config"]["User"]).filter(|it| !it.is_empty()).unwrap_or("0".into()),
        directory: string(&it["Config"]["WorkingDir"]).unwrap_or_default(),
        ..launch_of(&words.join(" "), variables)
    };
    let runs = Runs::Container {
        engine: engine.to_owned(),
        name: string(&it["Name"])?.trim_start_matches('/').to_owned(),
        image: string(&it["Config"]["Image"])?,
        network: string(&it["HostConfig"]["NetworkMode"]).unwrap_or_default(),
    };
    let pid = it["State"]["Pid"].as_u64().and_then(|it| it.try_into().ok()).filter(|it| *it > 0);
    let is_paused = it["State"]["Paused"] == true;
    launch.variable(super::ONE_OFF).is_none().then_some(Definition { runs, launch, pid, is_paused })
}
