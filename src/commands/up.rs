//! `up`: creates a cluster, or starts the nodes of a stopped one, and opens the terminal UI on it.

use std::process::ExitCode;

use clap::Args;
use playground::{
    Engine, Home,
    launch::{self, UpOutcome, UpRequest},
    lifetime, membership,
    spec::ClusterSpec,
};
use protocol::{ClusterView, NodeAction};

use super::{
    arguments::{ClusterName, Frame, KeysUser},
    connect, home,
    interrupt::{Interrupted, or_interrupted},
    new_cluster::{NewCluster, Order},
    open, ps,
};
use crate::tui_bridge::{self, FirstScreen, UiExit};
use crate::{output, state_dir};

#[derive(Debug, Args)]
pub struct Up {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Return when every node is ready, without opening the terminal UI
    #[arg(short, long)]
    pub detach: bool,
    /// Delete the data when the cluster is stopped; without -d, it stops with the terminal UI
    #[arg(long)]
    pub ephemeral: bool,
    /// Restart nodes that crash or are killed, and replace those that cannot return
    #[arg(long)]
    pub autopilot: bool,
    /// Print the cluster as JSON; implies --detach
    #[arg(long, conflicts_with = "frame")]
    pub json: bool,
    #[command(flatten)]
    pub new: NewCluster,
    #[command(flatten)]
    pub keys: KeysUser,
    #[command(flatten)]
    pub frame: Frame,
}

pub async fn run(home: &Home, arguments: Up) -> anyhow::Result<ExitCode> {
    let frame = tui_bridge::Frame::parse(arguments.frame.frame.as_deref())?;
    let user = arguments.keys.user.as_deref().map(connect::user).transpose()?;
    let returns = arguments.detach || arguments.json || !tui_bridge::has_terminal();
    let mut order = arguments.new.order(arguments.cluster.name())?;
    order.request.ephemeral = arguments.ephemeral;
    order.request.tied = arguments.ephemeral && !returns && frame.is_none();
    let mut up = bring_up(home, &order).await?;
    start_if_all_are_down(&mut up).await?;
    if arguments.autopilot {
        up.client.perform(protocol::Request::Autopilot(true)).await?;
    }
    if let Some(frame) = frame {
        if up.outcome != UpOutcome::Attached {
            wait_ready(&up).await?;
        }
        return tui_bridge::print_frame(home, up.client, frame, None, user).await;
    }
    if returns {
        return report(home, &up, arguments.json).await;
    }
    wait_for_screen(&up).await?;
    home::follow(open::local_cluster(home, up.client, FirstScreen::Cluster, user).await?).await
}

/// Opens the terminal UI on a cluster, which is created or started if necessary.
pub async fn visit(home: &Home, name: &str, nodes: Option<usize>) -> anyhow::Result<UiExit> {
    let request = UpRequest { name: name.to_owned(), nodes, ..UpRequest::default() };
    visit_as(home, request, FirstScreen::Cluster).await
}

/// The same for the cluster that the Clients screen offers.
pub async fn visit_with_proxies(home: &Home) -> anyhow::Result<UiExit> {
    let mut request = UpRequest { name: "with-proxies".to_owned(), ..UpRequest::default() };
    request.access.proxy = true;
    visit_as(home, request, FirstScreen::Clients).await
}

async fn visit_as(home: &Home, request: UpRequest, screen: FirstScreen) -> anyhow::Result<UiExit> {
    let mut up = bring_up(home, &request.into()).await?;
    start_if_all_are_down(&mut up).await?;
    wait_for_screen(&up).await?;
    open::local_cluster(home, up.client, screen, None).await
}

/// Creates or starts a cluster, and prints where it differs from the request.
pub async fn bring_up(home: &Home, order: &Order) -> anyhow::Result<launch::Up> {
    let name = &order.request.name;
    let continues = || match home.cluster(name).is_locked() {
        true => continues_to_start(name),
        false => format!("cluster {name} is not started"),
    };
    or_interrupted(order.up(home), continues).await
}

/// Waits for the nodes of a cluster that was just started, before the terminal UI opens.
pub async fn wait_for_screen(up: &launch::Up) -> anyhow::Result<()> {
    if up.outcome == UpOutcome::Attached {
        return Ok(());
    }
    output::print_error(&format!("starting cluster {}…", up.client.cluster));
    match wait_ready(up).await {
        Err(error) if error.is::<Interrupted>() => Err(error),
        // The terminal UI shows why a node did not start.
        _ => Ok(()),
    }
}

async fn wait_ready(up: &launch::Up) -> anyhow::Result<ClusterView> {
    let continues = || continues_to_start(&up.client.cluster);
    or_interrupted(launch::wait_ready(&up.client), continues).await
}

fn continues_to_start(cluster: &str) -> String {
    if state_dir::open().is_ok_and(|home| lifetime::ends_with_this_process(&home.cluster(cluster)))
    {
        return format!("cluster {cluster} is deleted again");
    }
    let (ps, down) = (advice::ps(cluster), advice::down(cluster));
    format!("cluster {cluster} continues to start; {ps} shows its state, {down} stops it")
}

fn is_unchanged(up: &launch::Up) -> String {
    format!("cluster {} is unchanged", up.client.cluster)
}

/// Starts all nodes where the supervisor runs and none of them does.
async fn start_if_all_are_down(up: &mut launch::Up) -> anyhow::Result<()> {
    if up.outcome != UpOutcome::Attached {
        return Ok(());
    }
    let view = or_interrupted(up.client.view(), || is_unchanged(up)).await?;
    if view.nodes.iter().any(|node| node.state.is_live()) {
        return Ok(());
    }
    let started = up.client.act(NodeAction::Start, "all");
    or_interrupted(started, || continues_to_start(&view.cluster)).await?;
    up.outcome = UpOutcome::Restarted;
    Ok(())
}

/// Waits until every node is ready, and prints the cluster instead of the terminal UI.
async fn report(home: &Home, up: &launch::Up, as_json: bool) -> anyhow::Result<ExitCode> {
    let view = match up.outcome {
        // Nodes that were killed on purpose do not make `up` fail, as long as there is a quorum.
        UpOutcome::Attached => {
            or_interrupted(launch::wait_quorum(&up.client), || is_unchanged(up)).await?
        }
        UpOutcome::Created | UpOutcome::Restarted => wait_ready(up).await?,
    };
    let outcome = match up.outcome {
        UpOutcome::Created => "is up",
        UpOutcome::Restarted => "is up again",
        UpOutcome::Attached => "runs already",
    };
    let spec = ClusterSpec::load(&home.cluster(&view.cluster).spec())?;
    let mut document = ps::result(&view, &[format!("cluster {} {outcome}", view.cluster)]);
    document["endpoints"] = spec.endpoints().into();
    output::print_either(as_json, &document, &summary(&view, outcome))?;
    if !as_json && spec.endpoints() != view.endpoints() {
        output::print(&format!(
            "\nThe URLs above are the launcher's own. Applications use these:\n  {}\n",
            spec.endpoints().join(",")
        ))?;
    }
    let is_unasked = spec.engine == Engine::Builtin && spec.settings.failover.is_none();
    if up.outcome == UpOutcome::Created && is_unasked && spec.nodes.len() > 1 && !as_json {
        output::print(
            "\nThese nodes replace a dead leader faster than etcd. For etcd's timing, use --failover etcd.\n",
        )?;
    }
    if !view.has_quorum() {
        anyhow::bail!("cluster {} has no quorum: {}", view.cluster, membership::repair(&view));
    }
    Ok(ExitCode::SUCCESS)
}

fn summary(view: &ClusterView, outcome: &str) -> String {
    let name = if view.cluster == launch::default_name() {
        String::new()
    } else {
        format!(" {}", view.cluster)
    };
    let next_steps = [
        (format!("eval \"$(etcd-tui env{name})\""), "point etcdctl at it"),
        (format!("etcd-tui attach{name}"), "open the terminal UI"),
        (format!("etcd-tui down{name}"), "stop it"),
    ];
    let next_steps =
        next_steps.map(|(command, effect)| vec![format!("  {command}"), effect.into()]);
    format!(
        "cluster {} {outcome}: {} ({})\n{}\n{}",
        view.cluster,
        view.health.as_str(),
        view.reason,
        ps::nodes_table(view),
        text::table(&next_steps)
    )
}
