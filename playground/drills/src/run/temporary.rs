//! The temporary cluster of a drill, and what the command line adds to it.

use std::sync::Arc;

use futures::future::BoxFuture;
use playground::PlaygroundError;
use playground::launch::{self, UpRequest};
use playground::spec::{Access, NodeFlag};
use playground::users::{self, NewUser};
use protocol::ClusterView;

use super::RunOptions;
use crate::format::{Drill, action::Action};
use crate::program::ProgramOptions;

/// Puts the first keys into a cluster. The error is a sentence.
pub type Fill = Arc<dyn Fn(ClusterView) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// The user's program and check, and a cluster like the one in production. The default has none.
#[derive(Clone, Default)]
pub struct Extras {
    pub user_program: Option<ProgramOptions>,
    /// A line of `sh` that must succeed after the rollback.
    pub check: Option<String>,
    pub access: Access,
    pub flags: Vec<NodeFlag>,
    pub users: Vec<NewUser>,
    pub fill: Option<Fill>,
    /// The arguments that repeat all this.
    pub arguments: Vec<String>,
}

impl std::fmt::Debug for Extras {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.arguments.fmt(f)
    }
}

/// A unique name.
pub fn name(drill: &Drill) -> String {
    let short: String = drill.id.chars().take(20).collect();
    format!("drill-{}-{:08x}", short.trim_end_matches('-'), rand::random::<u32>())
}

pub async fn create(
    options: &RunOptions,
    drill: &Drill,
    name: &str,
) -> Result<(), PlaygroundError> {
    let Extras { user_program, access, flags, users, fill, .. } = options.extras.clone();
    let (mut users, settings) = (users, drill.cluster.settings);
    let words = user_program.iter().flat_map(|it| &it.command).filter_map(|word| word.to_str());
    let mut words =
        words.chain(user_program.iter().flat_map(|it| &it.template).map(|it| &*it.text));
    if users.is_empty() && (drill.cluster.login || words.any(|word| word.contains("{user}"))) {
        let password = format!("{:016x}", rand::random::<u64>());
        users.push(NewUser { name: "app".to_owned(), password, ..NewUser::default() });
    }
    let user = users.first().map(|user| format!("{}:{}", user.name, user.password));
    let has_client = user_program.is_some() || drill.application.or(options.application).is_some();
    // A busy disk would stall the nodes, and the program would lose its leases without any fault.
    let is_about_disks = drill.steps.iter().any(|step| matches!(step.action, Action::Fault { .. }));
    let no_sync =
        (drill.program && !is_about_disks).then(|| "unsafe-no-fsync=true".parse().ok()).flatten();
    let flags = no_sync.into_iter().chain(flags).collect();
    let request = UpRequest {
        name: name.to_owned(),
        nodes: Some(drill.cluster.nodes),
        ephemeral: true,
        tied: true,
        settings: if has_client { settings.for_applications() } else { settings },
        engine: options.engine.clone(),
        access: Access { proxy: access.proxy || user_program.is_some(), user, ..access },
        flags,
        base_port: None,
    };
    let up = launch::up(&options.home, &request, &options.program, None).await?;
    let view = launch::wait_ready(&up.client).await?;
    if let Some(fill) = fill {
        fill(view.clone()).await.map_err(PlaygroundError::Refused)?;
    }
    if users.is_empty() { Ok(()) } else { users::create(&up.client, &view, &users).await }
}
