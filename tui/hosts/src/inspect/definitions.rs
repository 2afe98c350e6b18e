//! Reads how a member is to be started from its systemd unit, its manifest or its container.
//!
//! Pure. This is all that is known of a member that does not run.

use serde_json::Value;
use yaml_rust2::Yaml;

use super::report::Report;
use super::wrappers::{commands, engine_call, starts, wrapper};
use crate::launch::{ONE_OFF, expand, is_etcd, yaml};
use crate::{Launch, Owner, Runs};

#[derive(Clone, Debug)]
pub struct Definition {
    pub runs: Runs,
    /// Without a program if a script starts the member.
    pub launch: Launch,
    /// The process that it has started.
    pub pid: Option<u32>,
    pub is_paused: bool,
    /// Of a unit: whether it is started, and its commands that start containers.
    pub is_active: bool,
    pub engine_calls: Vec<Vec<String>>,
}

impl Definition {
    pub fn new(runs: Runs, launch: Launch) -> Self {
        Self {
            runs,
            launch,
            pid: None,
            is_paused: false,
            is_active: false,
            engine_calls: Vec::new(),
        }
    }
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
    let pid = one("MainPID=").and_then(|it| it.parse().ok()).filter(|pid| *pid > 0);
    let (id, is_loaded) = (one("Id=")?, one("LoadState=") == Some("loaded"));
    let is_trial = all("Environment=").any(|variables| variables.contains(ONE_OFF));
    if is_trial || !is_loaded && pid.is_none() {
        return None;
    }
    let own = all("Environment=").flat_map(quoted_words);
    let mut variables: Vec<(String, String)> = own.filter_map(|it| assignment(&it)).collect();
    for file in all("EnvironmentFiles=").filter_map(|it| it.split(" (ignore_errors").next()) {
        let text = report.file(file).unwrap_or_default().replace("\\\n", "");
        variables.extend(text.lines().filter_map(assignment));
    }
    let command = one("ExecStart=").and_then(|it| it.split_once("argv[]=")?.1.split(" ; ").next());
    let command = expand(command.unwrap_or_default(), &variables);
    let program =
        one("ExecStart=").and_then(|it| it.split_once("path=")).map_or(&*command, |it| it.1);
    let program = program.split(' ').next().unwrap_or_default();
    let script = report.script(program).map(|text| expand(&text, &variables));
    let clients = report
        .lineages
        .values()
        .filter(|it| it.unit == id && pid.is_some_and(|pid| it.is_run_by(pid)))
        .filter_map(|it| Some(it.chain.first()?.1.clone()));
    let calls = commands(script.as_ref().unwrap_or(&command)).into_iter().chain(clients);
    let engine_calls: Vec<_> = calls.filter_map(|it| Some(engine_call(&it)?.to_vec())).collect();
    let is_direct = script.is_none() && (is_etcd(program) || program.ends_with("etcd-tui"));
    let obstacle = [
        (!is_loaded, "is masked or has lost its file, so it could not start again"),
        (one("Transient=") == Some("yes"), "is transient, so a stop deletes it"),
        (
            one("RefuseManualStart=") == Some("yes") || one("RefuseManualStop=") == Some("yes"),
            "refuses a manual start or stop",
        ),
        (one("BoundBy=").is_some(), "has other units bound to it, which would stay stopped"),
    ];
    let owner = Owner {
        obstacle: obstacle.iter().find(|it| it.0).map(|(_, why)| format!("{id} {why}")),
        wrapper: (!is_direct).then(|| wrapper(&command, script.as_deref())),
        is_starting: one("Job=").is_some_and(|job| job != "0")
            || one("SubState=").is_some_and(|it| it == "running" || it.starts_with("start")),
        ..Owner::default()
    };
    let defined = match script.is_none() && engine_calls.is_empty() {
        true => launch_of(&command, variables),
        false => Launch { variables: variables.into(), ..Launch::default() },
    };
    let launch = Launch {
        owner,
        user: one("User=").unwrap_or("0").to_owned(),
        directory: one("WorkingDirectory=")
            .unwrap_or("/")
            .trim_start_matches(['!', '-'])
            .to_owned(),
        ..defined
    };
    let is_active = one("ActiveState=").is_some_and(|it| it != "inactive" && it != "failed");
    Some(Definition {
        pid,
        is_active,
        engine_calls,
        ..Definition::new(Runs::Systemd { unit: id.into() }, launch)
    })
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
    Some(Definition::new(runs, launch))
}

/// From the output of `docker inspect`.
pub fn container(engine: &str, it: &Value, report: &Report) -> Option<Definition> {
    let string = |it: &Value| it.as_str().map(str::to_owned);
    let list = |it: &Value| it.as_array().cloned().unwrap_or_default();
    let words: Vec<String> =
        [vec![it["Path"].clone()], list(&it["Args"])].concat().iter().filter_map(string).collect();
    let variables = list(&it["Config"]["Env"]);
    let variables = variables.iter().filter_map(|it| assignment(it.as_str()?)).collect();
    let mount = |it: &Value| string(&it["Destination"]).zip(string(&it["Source"]));
    let name = string(&it["Name"])?.trim_start_matches('/').to_owned();
    let owner = Owner {
        obstacle: container_obstacle(it, &name, report),
        run_options: run_options(it),
        ..Owner::default()
    };
    let launch = Launch {
        owner,
        mounts: Some(list(&it["Mounts"]).iter().filter_map(mount).collect()),
        user: string(&it["Config"]["User"]).filter(|it| !it.is_empty()).unwrap_or("0".into()),
        directory: string(&it["Config"]["WorkingDir"]).unwrap_or_default(),
        ..launch_of(&words.join(" "), variables)
    };
    let runs = Runs::Container {
        engine: engine.to_owned(),
        name,
        image: string(&it["Config"]["Image"])?,
        network: string(&it["HostConfig"]["NetworkMode"]).unwrap_or_default(),
    };
    let pid = it["State"]["Pid"].as_u64().and_then(|it| it.try_into().ok()).filter(|it| *it > 0);
    let is_paused = it["State"]["Paused"] == true;
    launch.variable(ONE_OFF).is_none().then_some(Definition {
        pid,
        is_paused,
        ..Definition::new(runs, launch)
    })
}

/// Why a container that no unit owns must not be stopped.
fn container_obstacle(it: &Value, name: &str, report: &Report) -> Option<String> {
    let labels = &it["Config"]["Labels"];
    let by_label =
        [("com.docker.swarm.task.id", "Docker Swarm"), ("com.hashicorp.nomad.alloc_id", "Nomad")];
    let by_label =
        by_label.iter().find(|(label, _)| labels[label].is_string()).map(|it| it.1.to_owned());
    let by_client = report.lineages.values().find_map(|client| {
        let call = engine_call(&client.chain.first()?.1)?;
        let is_composed = call[0] == "up" && labels["com.docker.compose.project"].is_string();
        let is_unnamed =
            call[0] == "run" && call.iter().any(|word| it["Config"]["Image"] == **word);
        let unit = (!["-", "ssh.service", "sshd.service"].contains(&&*client.unit))
            .then(|| client.unit.clone());
        client.supervisor().or(unit).filter(|_| is_composed || is_unnamed || starts(call, name))
    });
    let is_deleted = it["HostConfig"]["AutoRemove"] == true;
    (by_label.or(by_client).map(|owner| format!("{owner} runs the container {name}"))).or_else(
        || {
            is_deleted.then(|| {
                format!("the container {name} was started with --rm, so a stop deletes it")
            })
        },
    )
}

/// What decides a container's access to its files and peers, and its image. The tag may have moved.
fn run_options(it: &Value) -> Vec<String> {
    let (config, host) = (&it["Config"], &it["HostConfig"]);
    let options = [
        ("user", &config["User"]),
        ("workdir", &config["WorkingDir"]),
        ("group-add", &host["GroupAdd"]),
        ("security-opt", &host["SecurityOpt"]),
        ("userns", &host["UsernsMode"]),
        ("add-host", &host["ExtraHosts"]),
        ("dns", &host["Dns"]),
        ("dns-search", &host["DnsSearch"]),
    ];
    let mut words = Vec::new();
    for (option, value) in options {
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        words.extend(
            values
                .iter()
                .filter_map(Value::as_str)
                .filter(|it| !it.is_empty())
                .map(|it| format!("--{option}={it}")),
        );
    }
    words.extend(it["Image"].as_str().or(config["Image"].as_str()).map(str::to_owned));
    words
}

impl Definition {
    /// Makes this unit the owner of a container, if it starts that.
    pub fn adopt(&mut self, container: &Definition, before: Option<&crate::Site>) -> bool {
        let Runs::Container { engine, name, .. } = &container.runs else { return false };
        let identity = Some((engine.clone(), name.clone()));
        let ran_as = |runs: &Runs| before.filter(|site| site.runs.as_ref() == Some(runs));
        let is_named = self.engine_calls.iter().any(|call| starts(call, name));
        let was_its_own =
            ran_as(&self.runs).is_some_and(|site| site.launch.owner.container == identity);
        let runs_without_it =
            !self.is_active && (container.pid.is_some() || ran_as(&container.runs).is_some());
        if !was_its_own && (!is_named || runs_without_it) {
            return false;
        }
        let mut owner = Owner { container: identity, ..self.launch.owner.clone() };
        if container.launch.program.is_empty() {
            // The image's entry point may set anything.
            owner.wrapper = Some(Default::default());
        }
        self.launch = Launch { owner, ..container.launch.clone() };
        (self.pid, self.is_paused) = (container.pid, container.is_paused);
        true
    }
}
