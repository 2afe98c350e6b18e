//! `learn`: opens the guided course on a cluster of its own.

use std::process::ExitCode;

use clap::Args;
use playground::{
    Home,
    launch::{Up, UpRequest},
};

use super::{arguments::Frame, home, open, up};
use crate::state_dir::CourseProgress;
use crate::tui_bridge::{self, FirstScreen, UiExit};

pub use tui::course::CLUSTER;

/// Size of a new cluster for the course.
const NODES: usize = 3;

#[derive(Debug, Args)]
pub struct Learn {
    /// Name of the cluster to practise on; it is created if it does not exist
    #[arg(default_value = CLUSTER)]
    pub name: String,
    /// The same as the argument NAME
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    pub cluster: Option<String>,
    #[command(flatten)]
    pub frame: Frame,
}

pub async fn run(home: &Home, arguments: Learn) -> anyhow::Result<ExitCode> {
    let name = arguments.cluster.as_ref().unwrap_or(&arguments.name);
    let frame = tui_bridge::Frame::parse(arguments.frame.frame.as_deref())?;
    if frame.is_none() && !tui_bridge::has_terminal() {
        anyhow::bail!("the course needs a terminal; --frame 120x36 learn prints one frame");
    }
    let Some(frame) = frame else {
        return home::follow(visit(home, name).await?).await;
    };
    let up = start(home, name).await?;
    let progress = CourseProgress::load(home);
    tui_bridge::print_frame(home, up.client, frame, Some(progress), None).await
}

/// Opens the course.
pub async fn visit(home: &Home, cluster: &str) -> anyhow::Result<UiExit> {
    let up = start(home, cluster).await?;
    open::local_cluster(home, up.client, FirstScreen::Course(CourseProgress::load(home)), None)
        .await
}

/// Starts the cluster for the course.
async fn start(home: &Home, cluster: &str) -> anyhow::Result<Up> {
    let request = UpRequest { name: cluster.to_owned(), ..UpRequest::default() };
    let request = match home.cluster(&request.name).exists() {
        true => request,
        false => UpRequest {
            nodes: Some(NODES),
            settings: request.settings.for_applications(),
            ..request
        },
    };
    let up = up::bring_up(home, &request.into()).await?;
    up::wait_for_screen(&up).await?;
    Ok(up)
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_drill_of_the_course_exists() {
        for page in tui::course::builtin() {
            let runs = page.steps.iter().flat_map(|step| &step.actions).filter_map(|it| match it {
                tui::course::CourseAction::Drill(id) => Some(id),
                _ => None,
            });
            for id in page.drill.iter().chain(runs) {
                let text = drills::catalogue::text(id);
                assert!(text.is_some(), "page {}: there is no drill {id}", page.id);
            }
        }
    }
}
