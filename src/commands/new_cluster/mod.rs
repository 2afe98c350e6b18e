//! The options of a new cluster, from the command line and from a file. `up` and `run` have the same.
//!
//! Invariant: a cluster that did not get all its keys and users does not stay.

pub mod drill_settings;
pub mod file;

use std::{net::IpAddr, path::PathBuf};

use clap::Args;
use playground::{
    Engine, Home, PlaygroundError,
    launch::{self, Up, UpOutcome, UpRequest},
    lifetime,
    spec::{Access, EngineChoice, NodeFlag},
    users::{self, NewUser},
};
use protocol::ClusterView;

use super::{
    edits,
    engine_arguments::{EngineArguments, SettingsArguments},
    snapshot,
};
use crate::{etcd_flags, output};
use file::ClusterFile;

#[derive(Debug, Default, Args)]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev").requires("from_snapshot")))]
pub struct NewCluster {
    /// Number of nodes of a new cluster, 1 to 9 [default: 3]
    #[arg(short, long, value_name = "N", allow_negative_numbers = true)]
    pub nodes: Option<usize>,
    /// First port of a new cluster [default: the first free block from 23790]
    #[arg(long, value_name = "P")]
    pub base_port: Option<u16>,
    /// Start a new cluster with the data of a snapshot file, data directory or backup store
    #[arg(long, value_name = "FILE")]
    pub from_snapshot: Option<PathBuf>,
    #[command(flatten)]
    pub moment: super::open::Moment,
    /// Start a new cluster with the keys of a file, in any format that import reads
    #[arg(long, value_name = "FILE")]
    pub seed: Option<PathBuf>,
    #[command(flatten)]
    pub like: LikeProduction,
    #[command(flatten)]
    pub engine: EngineArguments,
    #[command(flatten)]
    pub settings: SettingsArguments,
}

/// The options that drills have too.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct LikeProduction {
    /// Serve clients with TLS and require their certificates, from the cluster's own CA
    #[arg(long)]
    pub tls: bool,
    /// Put a proxy in front of each node, which shows the calls of clients and injects faults into them
    #[arg(long)]
    pub proxy: bool,
    /// Serve clients at this address of this machine, e.g. 172.17.0.1 for containers
    #[arg(long, value_name = "IP")]
    pub client_host: Option<IpAddr>,
    /// Enable authentication with this user; may be repeated, and `env` names the first
    #[arg(long, value_name = "NAME:PASSWORD")]
    pub add_user: Vec<String>,
    /// Limit a user to prefixes, e.g. app:read:/config/; may be repeated
    #[arg(long, value_name = "NAME:read|write|readwrite:PREFIX")]
    pub grant: Vec<String>,
    /// Another flag of etcd for all nodes, e.g. max-txn-ops=256; may be repeated
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true)]
    pub node_flag: Vec<NodeFlag>,
    /// File with these options [default: etcd-tui.toml, if the current directory has one]
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
}

/// A cluster that is asked for, and what it begins with.
#[derive(Debug, Default)]
pub struct Order {
    pub request: UpRequest,
    snapshot: Option<crate::snapshot_file::Source>,
    pub keys: Option<PathBuf>,
    pub users: Vec<NewUser>,
}

impl LikeProduction {
    /// The arguments that give these options.
    pub fn arguments(&self) -> Vec<String> {
        let switches = [("--tls", self.tls), ("--proxy", self.proxy)];
        let mut words: Vec<String> =
            switches.iter().filter(|it| it.1).map(|it| it.0.to_owned()).collect();
        words.extend(self.client_host.map(|host| format!("--client-host={host}")));
        words.extend(self.add_user.iter().map(|user| format!("--add-user={user}")));
        words.extend(self.grant.iter().map(|grant| format!("--grant={grant}")));
        words.extend(self.node_flag.iter().map(|flag| format!("--node-flag={flag}")));
        words.extend(self.file.as_ref().map(|file| format!("--file={}", file.display())));
        words
    }
}

impl NewCluster {
    /// The checked options. Those of the command line come before those of the file.
    pub fn order(&self, name: &str) -> Result<Order, PlaygroundError> {
        let file = ClusterFile::load(self.like.file.as_deref())?;
        if file.is_some() && self.like.file.is_none() {
            output::print_error(&format!("etcd-tui: with the options of {}", file::NAME));
        }
        let file = file.unwrap_or_default();
        let mut engine = self.engine.choice()?;
        if engine.engine != Some(Engine::Builtin) {
            let names_a_program = engine.etcd_bin.is_some() || !engine.node_bins.is_empty();
            engine.engine = engine.engine.or(file.engine.filter(|_| !names_a_program));
            engine.etcd_bin = engine.etcd_bin.or(file.etcd_bin);
        }
        let mut settings = self.settings.settings();
        settings.failover = settings.failover.or(file.failover);
        let users = self.users(file.users)?;
        let request = UpRequest {
            name: name.to_owned(),
            nodes: self.nodes.or(file.nodes),
            base_port: self.base_port,
            settings,
            engine,
            flags: [file.node_flags, self.like.node_flag.clone()].concat(),
            access: Access {
                tls: self.like.tls || file.tls,
                proxy: self.like.proxy || file.proxy,
                host: self.like.client_host.or(file.client_host),
                user: users.first().map(|user| format!("{}:{}", user.name, user.password)),
            },
            ..UpRequest::default()
        };
        check_flags(&request)?;
        let (snapshot, keys) = (
            self.from_snapshot.as_ref().map(|it| self.moment.source(it)),
            self.seed.clone().or(file.seed),
        );
        Ok(Order { request, snapshot, keys, users })
    }

    fn users(&self, of_file: Vec<NewUser>) -> Result<Vec<NewUser>, PlaygroundError> {
        let typed = |text: &String| {
            let (name, password) = text.split_once(':').unwrap_or((text, ""));
            NewUser { name: name.to_owned(), password: password.to_owned(), ..NewUser::default() }
        };
        let mut users = match self.like.add_user.is_empty() {
            true => of_file,
            false => self.like.add_user.iter().map(typed).collect(),
        };
        for grant in &self.like.grant {
            let wrong = |why: &str| PlaygroundError::Usage(format!("--grant {grant:?}: {why}"));
            let [name, right, prefix] = grant.splitn(3, ':').collect::<Vec<_>>()[..] else {
                return Err(wrong("write it as in app:read:/config/"));
            };
            let user = users.iter_mut().find(|user| user.name == name);
            let user = user.ok_or_else(|| wrong("there is no such user; --add-user adds one"))?;
            match right {
                "read" => user.read.push(prefix.to_owned()),
                "write" => user.write.push(prefix.to_owned()),
                "readwrite" => user.readwrite.push(prefix.to_owned()),
                _ => return Err(wrong("a permission is read, write or readwrite")),
            }
        }
        users::check(&users).map(|()| users)
    }
}

/// Refuses the flags with which our own node would not start. Each etcd has other flags, so for one
/// there is only a warning.
fn check_flags(request: &UpRequest) -> Result<(), PlaygroundError> {
    let is_builtin =
        request.engine.engine == Some(Engine::Builtin) || request.engine == EngineChoice::default();
    if request.flags.is_empty() {
        return Ok(());
    }
    let words = request.flags.iter().map(ToString::to_string).chain(request.settings.flags());
    let no_file = |_: &str| Err(std::io::ErrorKind::NotFound.into());
    let why = match etcd_flags::parse(&words.collect::<Vec<_>>(), [], no_file) {
        Ok(etcd_flags::Request::Run(_)) => return Ok(()),
        Ok(_) => "it asks for the help text; leave it out".to_owned(),
        Err(etcd_flags::FlagError::Unknown { flag }) => {
            format!(
                "etcd 3.4 to 3.7 have no --{flag}; the help of the command node lists their flags"
            )
        }
        Err(error) => error.to_string(),
    };
    if is_builtin {
        return Err(PlaygroundError::Usage(format!("a flag for the nodes is wrong: {why}")));
    }
    output::print_error(&format!("etcd-tui: a flag for the nodes may be wrong: {why}"));
    Ok(())
}

impl From<UpRequest> for Order {
    fn from(request: UpRequest) -> Self {
        Self { request, ..Self::default() }
    }
}

impl Order {
    /// Creates or starts the cluster, and prints where it differs from the request.
    pub async fn up(&self, home: &Home) -> anyhow::Result<Up> {
        let has_contents = self.keys.is_some() || !self.users.is_empty();
        // Until it has its contents, the cluster ends with this process.
        let request = UpRequest { tied: self.request.tied || has_contents, ..self.request.clone() };
        let seed = self.snapshot.as_ref().map(snapshot::seed);
        let seed = seed.as_ref().map(|seed| seed as launch::Seed);
        let up = launch::up(home, &request, &std::env::current_exe()?, seed).await?;
        for remark in &up.remarks {
            output::print_error(&format!("etcd-tui: {remark}"));
        }
        let name = &request.name;
        if has_contents && up.outcome != UpOutcome::Created {
            output::print_error(&format!("etcd-tui: cluster {name} keeps its keys and users"));
        } else if has_contents {
            if let Err(error) = self.fill(home, &up).await {
                // If this fails, the supervisor deletes it a moment later.
                let _ = launch::down(home, name, true, true).await;
                return Err(error.context(format!("cluster {name} is not created")));
            }
            if !self.request.tied {
                lifetime::untie(&home.cluster(name))?;
            }
        }
        Ok(up)
    }

    async fn fill(&self, home: &Home, up: &Up) -> anyhow::Result<()> {
        let view = wait_ready(up).await?;
        if let Some(file) = &self.keys {
            edits::seed(home, &view, file).await?;
        }
        if !self.users.is_empty() {
            users::create(&up.client, &view, &self.users).await?;
        }
        Ok(())
    }
}

/// Waits for the nodes of a cluster that is deleted if they do not start. So the error recommends no
/// command for it.
pub async fn wait_ready(up: &Up) -> anyhow::Result<ClusterView> {
    let error = match launch::wait_ready(&up.client).await {
        Ok(view) => return Ok(view),
        Err(error) => error,
    };
    let view = up.client.view().await?;
    match view.nodes.iter().find_map(|node| Some((&node.name, node.why.as_ref()?))) {
        Some((node, why)) => anyhow::bail!("{node} did not start: {why}"),
        None => Err(error.into()),
    }
}
