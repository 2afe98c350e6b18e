//! `attach`: opens the terminal UI on a cluster that runs on this machine.

use std::process::ExitCode;

use clap::Args;
use playground::Home;

use super::{
    arguments::{ClusterName, Frame, KeysUser},
    connect, home, open, supervisor,
};
use crate::tui_bridge::{self, FirstScreen};

#[derive(Debug, Args)]
pub struct Attach {
    #[command(flatten)]
    pub cluster: ClusterName,
    #[command(flatten)]
    pub keys: KeysUser,
    #[command(flatten)]
    pub frame: Frame,
}

pub async fn run(home: &Home, arguments: Attach) -> anyhow::Result<ExitCode> {
    let frame = tui_bridge::Frame::parse(arguments.frame.frame.as_deref())?;
    let user = arguments.keys.user.as_deref().map(connect::user).transpose()?;
    let client = supervisor(home, arguments.cluster.name()).await?;
    match frame {
        Some(frame) => tui_bridge::print_frame(home, client, frame, None, user).await,
        None => {
            home::follow(open::local_cluster(home, client, FirstScreen::Cluster, user).await?).await
        }
    }
}
