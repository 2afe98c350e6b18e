//! Reads what a member has stored on its host: its log and its database.
//!
//! Invariant: the member's files are not changed, and none of them is written to this machine's disk.

use std::io::Read as _;

use text::order::Order as _;
use text::shell::quote;

use crate::commands::checks;
use crate::shell::Shell;
use crate::{Error, LogEnd, Outcome, Site};

pub async fn examine(shell: &Shell, site: &Site) -> Result<Outcome, Error> {
    let output = shell.run(&checks::examine(site)).await?;
    let output = String::from_utf8_lossy(&output);
    if let Some(why) = output.strip_prefix("damaged ") {
        return Ok(Outcome::Damaged(text::printable(why.trim().trim_start_matches("Error: "))));
    }
    let status: serde_json::Value = serde_json::from_str(&output).unwrap_or_default();
    Ok(Outcome::Sound { revision: status["revision"].as_i64().unwrap_or(0) })
}

/// `doctor` cannot read the directory of a running node, which has verified its data at its start.
pub async fn examine_ours(shell: &Shell, site: &Site) -> Result<Outcome, Error> {
    if site.process.is_some() {
        return Ok(Outcome::Sound { revision: 0 });
    }
    let report = doctor(shell, site).await?;
    Ok(match report["problems"][0]["text"].as_str().filter(|_| report["starts"] == false) {
        Some(why) => Outcome::Damaged(text::printable(why)),
        None => Outcome::Sound { revision: report["revision"].as_i64().unwrap_or(0) },
    })
}

/// Reads the last two segments of etcd's log. They are never written to the disk of this machine.
pub async fn summary(
    shell: &Shell,
    before: &str,
    wal_dir: &str,
) -> Result<etcd_log::Summary, Error> {
    let names = shell.run(&format!("{before}\nls {wal_dir} 2>/dev/null || true")).await?;
    let names = String::from_utf8_lossy(&names).into_owned();
    let mut names: Vec<&str> =
        names.lines().filter(|it| etcd_log::SegmentName::parse(it).is_some()).collect();
    names.order();
    let mut reader = etcd_log::Reader::default();
    for name in &names[names.len().saturating_sub(2)..] {
        let packed = shell.run(&format!("{before}\ngzip -1c <{wal_dir}/{name}")).await?;
        let name = (*name).to_owned();
        let read = tokio::task::spawn_blocking(move || {
            // A segment has 64 MB, and one entry more.
            let segment = flate2::read::GzDecoder::new(&packed[..]).take(1 << 30);
            reader.read_segment(&name, segment, drop).map(|()| reader).map_err(|it| it.to_string())
        });
        reader = read.await.unwrap_or_else(|it| Err(it.to_string())).map_err(Error::Failed)?;
    }
    Ok(reader.finish())
}

pub async fn read_log(shell: &Shell, site: &Site) -> Result<Outcome, Error> {
    let log = summary(shell, "", &quote(&site.launch.wal_dir().unwrap_or_default())).await?;
    match (&log.damage, log.tip()) {
        (Some(damage), _) if !log.is_usable() => Err(Error::Failed(damage.to_string())),
        (_, Some(tip)) => Ok(Outcome::Log(LogEnd { tip, commit: log.hard_state.commit })),
        (_, None) => Err(Error::Failed("its log has no entry".to_owned())),
    }
}

async fn doctor(shell: &Shell, site: &Site) -> Result<serde_json::Value, Error> {
    let wal = site.launch.get("wal-dir").and(site.launch.wal_dir());
    let wal = wal.map(|it| quote(&format!("--wal-dir={it}"))).unwrap_or_default();
    let (program, directory) =
        (quote(&site.launch.program), quote(&site.launch.data_dir().unwrap_or_default()));
    // Its exit code tells of the directory, and the report has that, too.
    let output = shell
        .run(&format!("as_etcd_tui {program} doctor --json {wal} {directory} || true"))
        .await?;
    let report: serde_json::Value = serde_json::from_slice(&output).unwrap_or_default();
    Ok(report["directories"][0].clone())
}

pub async fn read_our_log(shell: &Shell, site: &Site) -> Result<Outcome, Error> {
    let report = doctor(shell, site).await?;
    match ["last_term", "last_index", "commit"].map(|field| report[field].as_u64()) {
        [Some(term), Some(index), Some(commit)] => {
            Ok(Outcome::Log(LogEnd { tip: etcd_log::Tip::new(term, index), commit }))
        }
        _ => Err(Error::Failed("its binary's `doctor` cannot read its log".to_owned())),
    }
}
