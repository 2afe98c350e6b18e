//! Opens the terminal UI, and connects it to the supervisor of a local cluster.
//!
//! The UI has two channels: commands that it sends, and updates that it receives. Both have the
//! types of the supervisor's own protocol, so this module only passes them on. Commands that take
//! long run in tasks of their own, so that updates continue meanwhile.

mod clients;
mod clusters;
mod drills;
mod load;
mod remote;

use crate::local_control;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::bail;
use client::{Session, User};
use playground::certificates::Certificates;
use playground::{Client, Home, PlaygroundError, launch, lifetime};
use protocol::{DrillSummary, Request};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tui::{OpenSnapshot, Place, SupervisorCommand, SupervisorPort, SupervisorUpdate, link};

use self::clients::ClientFeed;
use self::clusters::KnownClusters;
pub use self::clusters::answer;
use self::drills::DrillRunner;
use self::load::Load;
use crate::contexts::{self, Connection};
use crate::state_dir::{self, CourseProgress};
use crate::{download, output, settings};

/// Time between views of the cluster. Recent events are followed by a view at once.
const VIEW_INTERVAL: Duration = Duration::from_secs(1);

/// The age up to which an event is recent.
const RECENT: Duration = Duration::from_secs(3);

/// A frame to print instead of opening the terminal UI.
#[derive(Debug)]
pub struct Frame {
    width: u16,
    height: u16,
    screen: String,
}

impl Frame {
    /// Reads the two values of `--frame`.
    pub fn parse(words: Option<&[String]>) -> Result<Option<Self>, PlaygroundError> {
        let Some([size, screen]) = words else { return Ok(None) };
        let parsed = size.split_once('x').and_then(|(width, height)| {
            let (width, height) = (width.parse::<u16>().ok()?, height.parse::<u16>().ok()?);
            let fits = (1..=1000).contains(&width) && (1..=1000).contains(&height);
            fits.then(|| Self { width, height, screen: screen.clone() })
        });
        parsed.map(Some).ok_or_else(|| {
            PlaygroundError::Usage(format!(
                "--frame {size}: the size is columns x rows up to 1000x1000, like 120x36"
            ))
        })
    }
}

/// How the terminal UI was left.
#[derive(Debug)]
pub enum UiExit {
    /// For the shell, with this exit code.
    Shell(ExitCode),
    /// To look at this snapshot file, and to come back afterwards.
    OpenFile(PathBuf),
    /// To come back from a snapshot file to the cluster beside it.
    CloseFile,
    /// To look at another time of a backup store.
    ShowTime { at: String, next: tui::AfterRestore },
    /// For another cluster, or the list of all.
    Visit(Place),
}

/// Whether standard input and output are a terminal.
pub fn has_terminal() -> bool {
    std::io::stdin().is_terminal() && std::io::stdout().is_terminal()
}

/// What the terminal UI shows first of a local cluster.
#[derive(Clone)]
pub enum FirstScreen {
    Cluster,
    Clients,
    Course(CourseProgress),
}

/// Opens the terminal UI on a local cluster, and stops the cluster if the user chose that.
pub async fn open_local(
    home: &Home,
    client: Client,
    first: FirstScreen,
    user: Option<User>,
    open_snapshot: OpenSnapshot,
) -> anyhow::Result<UiExit> {
    if !has_terminal() {
        let ps = advice::ps(&client.cluster);
        bail!("the terminal UI needs a terminal; {ps} and --frame 120x36 cluster work without one");
    }
    let cluster = client.cluster.clone();
    let (first_screen, course) = match first {
        FirstScreen::Cluster => (None, None),
        FirstScreen::Clients => (Some("Clients"), None),
        FirstScreen::Course(progress) => (None, Some(progress)),
    };
    // Only `learn` opens the course again.
    let again = if course.is_some() { advice::learn } else { advice::attach };
    let (session, bridge) = local_session(home, client, course, user).await?;
    let session = tui::Session { open_snapshot: Some(open_snapshot), first_screen, ..session };
    let outcome = tui::run(session).await;
    // Waits for the rollback of a drill. Fails only after a panic, which has been reported.
    let _ = bridge.await;
    let dirs = home.cluster(&cluster);
    let is_tied = lifetime::ends_with_this_process(&dirs);
    let leave = match outcome? {
        tui::Outcome::Detached if is_tied => Some(true),
        tui::Outcome::LeftRunning if is_tied => lifetime::untie(&dirs).map(|()| None)?,
        tui::Outcome::Detached | tui::Outcome::LeftRunning => None,
        tui::Outcome::StopAll { purge } => Some(purge),
        tui::Outcome::OpenFile(file) => return Ok(UiExit::OpenFile(file)),
        tui::Outcome::CloseFile | tui::Outcome::ShowTime { .. } => return Ok(UiExit::CloseFile),
        tui::Outcome::Visit(place) => return Ok(UiExit::Visit(place)),
    };
    let said = match leave {
        None if !dirs.is_locked() => {
            vec![format!("cluster {cluster} has stopped: {} starts it again", advice::up(&cluster))]
        }
        None => vec![format!(
            "cluster {cluster} keeps running: {} shows it again, {} stops it",
            again(&cluster),
            advice::down(&cluster)
        )],
        Some(purge) => launch::down(home, &cluster, false, purge).await?,
    };
    output::print_lines(&said)?;
    Ok(UiExit::Shell(ExitCode::SUCCESS))
}

/// Prints one frame of the terminal UI on a local cluster.
pub async fn print_frame(
    home: &Home,
    client: Client,
    frame: Frame,
    course: Option<CourseProgress>,
    user: Option<User>,
) -> anyhow::Result<ExitCode> {
    let (session, _bridge) = local_session(home, client, course, user).await?;
    print(session, &frame).await
}

/// Prints a frame. It is an error if no member could be reached.
async fn print(session: tui::Session, frame: &Frame) -> anyhow::Result<ExitCode> {
    let picture = tui::snapshot(session, frame.width, frame.height, &frame.screen).await?;
    output::print(&picture.text)?;
    match picture.unreachable {
        None => Ok(ExitCode::SUCCESS),
        Some(why) => bail!("no member shows its state: {why}"),
    }
}

/// Begins to watch the hosts of a remote cluster for the terminal UI.
pub fn reach(connection: Connection) -> tui::Reached {
    let remote = connection.supervise(VIEW_INTERVAL);
    let supervisor = remote.clone().map(|remote| {
        let (supervisor, port) = link();
        tokio::spawn(remote::bridge(remote, port));
        supervisor
    });
    let Connection { endpoints, credentials, known_as, .. } = connection;
    tui::Reached { endpoints, credentials, known_as, supervisor, remote }
}

/// Completes a session with a cluster that runs anywhere, and opens it or prints one frame of it.
pub async fn open_remote(
    connection: Connection,
    frame: Option<&Frame>,
    session: tui::Session,
) -> anyhow::Result<UiExit> {
    let write = connection.write && connection.doubt.is_none();
    let session = tui::Session {
        // Only a saved cluster has a name. That it is read-only was a decision.
        guarded: !write && contexts::is_name(&connection.title),
        title: connection.title.clone(),
        notice: connection
            .doubt
            .as_ref()
            .map(|doubt| format!("{doubt}, so it is opened read-only"))
            .or(session.notice),
        read_only: !write,
        control: connection.fleet.clone().map(|fleet| fleet as _),
        color: connection.color,
        separator: connection.separator,
        state_directory: state_dir::open().ok().map(|home| home.path().to_owned()),
        ..session
    };
    let tui::Reached { endpoints, credentials, known_as, supervisor, remote } = reach(connection);
    if frame.is_some()
        && let Some(remote) = &remote
    {
        remote.survey().await;
    }
    open(tui::Session { endpoints, credentials, known_as, supervisor, remote, ..session }, frame)
        .await
}

/// Opens the terminal UI without a supervisor, or prints one frame of it.
pub async fn open(session: tui::Session, frame: Option<&Frame>) -> anyhow::Result<UiExit> {
    let save_snapshot = Some(download::for_terminal_ui());
    let unpack_backup = Some(crate::commands::restore::unpacker());
    let clusters = session.clusters.clone().or_else(|| Some(known_clusters(None)));
    let session =
        with_settings(tui::Session { save_snapshot, unpack_backup, clusters, ..session })?;
    match frame {
        Some(frame) => return print(session, frame).await.map(UiExit::Shell),
        None if !has_terminal() => {
            bail!("the terminal UI needs a terminal; --frame 120x36 cluster works without one");
        }
        None => Ok(match tui::run(session).await? {
            tui::Outcome::OpenFile(file) => UiExit::OpenFile(file),
            tui::Outcome::CloseFile => UiExit::CloseFile,
            tui::Outcome::ShowTime { at, next } => UiExit::ShowTime { at, next },
            tui::Outcome::Visit(place) => UiExit::Visit(place),
            // A remote cluster cannot be stopped from here.
            tui::Outcome::Detached | tui::Outcome::LeftRunning | tui::Outcome::StopAll { .. } => {
                UiExit::Shell(ExitCode::SUCCESS)
            }
        }),
    }
}

/// Opens the list of all clusters.
pub async fn open_home(
    notice: Option<String>,
    open_snapshot: OpenSnapshot,
) -> anyhow::Result<UiExit> {
    let open_snapshot = Some(open_snapshot);
    open(tui::Session { notice, open_snapshot, ..tui::Session::default() }, None).await
}

/// The session with the user's settings, where it has no values of its own.
fn with_settings(session: tui::Session) -> anyhow::Result<tui::Session> {
    let settings = settings::load()?;
    Ok(tui::Session {
        theme: Some(settings.theme),
        keymap: settings.keymap,
        separator: session.separator.or(Some(settings.separator)),
        refresh: Some(settings.refresh),
        ..session
    })
}

/// `beside` is the cluster into which the keys of a snapshot file can be put back.
pub fn known_clusters(beside: Option<Connection>) -> Arc<dyn tui::Clusters> {
    Arc::new(KnownClusters { beside })
}

async fn local_session(
    home: &Home,
    client: Client,
    course: Option<CourseProgress>,
    user: Option<User>,
) -> anyhow::Result<(tui::Session, JoinHandle<()>)> {
    let view = client.view().await?;
    let (supervisor, port) = link();
    let control = local_control::start(home, &view.cluster, Vec::new()).await?;
    let session = tui::Session {
        is_local: true,
        known_as: operations::session::KnownAs::local(&view),
        control: Some(control.clone()),
        endpoints: view.endpoints(),
        title: view.cluster.clone(),
        supervisor: Some(supervisor),
        course: course.as_ref().map(|progress| progress.read.clone()),
        read_only: false,
        state_directory: Some(home.path().to_owned()),
        clusters: Some(known_clusters(None)),
        save_snapshot: Some(download::for_terminal_ui()),
        unpack_backup: Some(crate::commands::restore::unpacker()),
        credentials: client::Credentials {
            session: Session::new(user),
            connector: Certificates::of(&home.cluster(&view.cluster)).connector(),
            ..client::Credentials::default()
        },
        ..tui::Session::default()
    };
    let session = with_settings(session)?;
    let mut drills = DrillRunner::new(home.clone(), view.cluster.clone());
    let bridge = tokio::spawn(async move {
        let mut load = Load::default();
        bridge(Arc::new(client), &*control, port, course, &mut drills, &mut load).await;
        drills.close().await;
        load.close().await;
    });
    Ok((session, bridge))
}

/// Passes commands and updates on until the UI or the supervisor has ended.
async fn bridge(
    client: Arc<Client>,
    control: &dyn hosts::Control,
    port: SupervisorPort,
    course: Option<CourseProgress>,
    drills: &mut DrillRunner,
    load: &mut Load,
) {
    let SupervisorPort { mut commands, updates } = port;
    // All events that the supervisor still has, so that the feed shows what happened before.
    let Ok(mut events) = client.subscribe(0).await else { return };
    // Without them the charts are empty at first.
    if let Ok(earlier) = client.measurements().await
        && updates.send(SupervisorUpdate::Measurements(earlier)).await.is_err()
    {
        return;
    }
    let mut catalogue = Vec::new();
    let mut clients = ClientFeed::default();
    let mut interval = tokio::time::interval(VIEW_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let sent = tokio::select! {
            command = commands.recv() => {
                let Some(command) = command else { return };
                match execute(command, &client, &course, drills, load, &mut clients, &updates) {
                    Ok(()) => Ok(()),
                    Err(text) => updates.send(SupervisorUpdate::CommandFailed(text)).await,
                }
            }
            event = events.recv() => {
                // The end of the channel tells the UI that the supervisor has ended.
                let Some(event) = event else { return };
                let unix_ms = event.unix_ms;
                match updates.send(SupervisorUpdate::Event(event)).await {
                    Ok(()) if is_recent(unix_ms) => {
                        send_view(&client, drills, &updates, &mut catalogue).await
                    }
                    sent => sent,
                }
            }
            _ = interval.tick() => {
                let sent = send_view(&client, drills, &updates, &mut catalogue).await;
                sent.and(updates.send(SupervisorUpdate::Sites(control.sites())).await)
            }
        };
        if sent.is_err() {
            return;
        }
    }
}

fn is_recent(unix_ms: u64) -> bool {
    let happened = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms);
    // After the clock was set back, an event can be in the future.
    happened.elapsed().map_or(true, |age| age <= RECENT)
}

/// Executes a command, or starts a task that does.
fn execute(
    command: SupervisorCommand,
    client: &Arc<Client>,
    course: &Option<CourseProgress>,
    drills: &mut DrillRunner,
    load: &mut Load,
    clients: &mut ClientFeed,
    updates: &mpsc::Sender<SupervisorUpdate>,
) -> Result<(), String> {
    match command {
        SupervisorCommand::Perform(requests) => {
            tokio::spawn(perform(Arc::clone(client), requests, updates.clone()));
            Ok(())
        }
        SupervisorCommand::StartDrill { id, application, own_cluster } => {
            let started = drills.start(&id, application, own_cluster, updates.clone());
            started.map_err(|error| error.to_string())
        }
        // Local nodes are there to be taken down.
        SupervisorCommand::AcceptOutage(_) => Ok(()),
        SupervisorCommand::StopDrill => {
            drills.stop();
            Ok(())
        }
        SupervisorCommand::StartLoad => {
            load.start(Arc::clone(client), updates.clone());
            Ok(())
        }
        SupervisorCommand::StopLoad => {
            load.stop();
            Ok(())
        }
        SupervisorCommand::FollowClients(follows) => {
            *clients = match follows {
                true => ClientFeed::start(Arc::clone(client), updates.clone()),
                false => ClientFeed::default(),
            };
            Ok(())
        }
        SupervisorCommand::SaveCourse(pages) => match course {
            Some(progress) => progress.save(pages),
            None => Ok(()),
        },
    }
}

/// Sends requests to the supervisor one after the other. The first that is refused ends them.
async fn perform(
    client: Arc<Client>,
    requests: Vec<Request>,
    updates: mpsc::Sender<SupervisorUpdate>,
) {
    for request in requests {
        if let Err(error) = client.perform(request).await {
            // Fails only when the UI has ended.
            let _ = updates.send(SupervisorUpdate::CommandFailed(error.to_string())).await;
            return;
        }
    }
}

/// Sends the view of the cluster, and the catalogue of drills if it has changed.
async fn send_view(
    client: &Client,
    drills: &DrillRunner,
    updates: &mpsc::Sender<SupervisorUpdate>,
    catalogue: &mut Vec<DrillSummary>,
) -> Result<(), mpsc::error::SendError<SupervisorUpdate>> {
    let view = tokio::select! {
        view = client.view() => view,
        // A frozen supervisor must not keep the program after the user has left.
        () = updates.closed() => return Ok(()),
    };
    let view = match view {
        Ok(view) => view,
        Err(error) => {
            return updates.send(SupervisorUpdate::CommandFailed(error.to_string())).await;
        }
    };
    let summaries = drills.catalogue(&view);
    updates.send(SupervisorUpdate::View(Box::new(view))).await?;
    if *catalogue != summaries {
        catalogue.clone_from(&summaries);
        updates.send(SupervisorUpdate::Drills(summaries)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_palette_has_all_commands_that_act_on_a_cluster() {
        let program = crate::cli::Cli::command();
        let has = |verb: &clap::Command, id: &str| verb.get_arguments().any(|it| it.get_id() == id);
        // The commands for any etcd are keys and pages in the UI.
        let acts = |verb: &&clap::Command| {
            has(verb, "selector") || has(verb, "cluster") && !has(verb, "context")
        };
        let verbs: Vec<&str> =
            program.get_subcommands().filter(acts).map(clap::Command::get_name).collect();
        assert!(verbs.contains(&"kill"), "{verbs:?}");
        // These change nothing.
        for verb in verbs.into_iter().filter(|verb| !["wait", "learn"].contains(verb)) {
            assert!(tui::CLUSTER_COMMANDS.contains(&verb), "{verb}");
        }
    }

    #[test]
    fn a_frame_is_columns_by_rows() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let frame = Frame::parse(Some(&words("120x36 cluster"))).unwrap().unwrap();
        assert_eq!((frame.width, frame.height, frame.screen.as_str()), (120, 36, "cluster"));
        assert!(Frame::parse(None).unwrap().is_none());
        for wrong in ["120 cluster", "0x10 cluster", "ax10 cluster", "99999x10 cluster"] {
            assert!(Frame::parse(Some(&words(wrong))).unwrap_err().is_usage());
        }
    }
}
