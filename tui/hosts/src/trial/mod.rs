//! Tries a member's next start, and its next connections with its peers, while it still runs.
//!
//! ```text
//! next     the configuration as it is now on disk (`unit` reads that of systemd)
//! private  the same with scratch data and private addresses
//! replaced the checks of the settings that this hides
//! start    the script that runs it
//! peers    the scripts that open new peer connections
//! verdict  what their output proves
//! ```
//!
//! Invariant: a trial changes nothing of the member, and its own limits never refuse a plan.

mod next;
mod peers;
mod private;
mod replaced;
mod start;
#[cfg(test)]
mod tests;
mod unit;
mod verdict;

use std::hash::{BuildHasher as _, RandomState};

use crate::shell::Shell;
use crate::{Error, Outcome, Site, StartKind};
use verdict::{NotPassed, Verdict};

const FUNCTIONS: &str =
    concat!(include_str!("verdict.sh"), include_str!("start.sh"), include_str!("peers.sh"));

/// Starts the member's program as a later task will.
pub async fn try_start(site: &Site, kind: &StartKind) -> Result<Outcome, Error> {
    verdict::outcome(start_verdict(site, kind).await)
}

async fn start_verdict(site: &Site, kind: &StartKind) -> Verdict {
    let next = next::read(site, kind).await?;
    let token = format!("{:016x}", RandomState::new().hash_one(&site.name));
    let trial = start::Trial::new(site, &next, kind, &token)?;
    let output = run(site, &trial.script()).await?;
    verdict::read(&verdict::without_secrets(&output, &next.launch.variables), &trial.own_signs())
}

/// Opens new connections between the member and the peers with these names, which are among `sites`.
pub async fn try_peers(site: &Site, names: &[String], sites: &[Site]) -> Result<Outcome, Error> {
    verdict::outcome(peers::verdict(site, names, sites).await)
}

/// Runs a script on the host of `site`. Its input stays open until this future is dropped.
async fn run(site: &Site, lines: &[String]) -> Result<String, NotPassed> {
    let shell = Shell::of(site)?;
    let script = format!(
        "{FUNCTIONS}\nprintf '\\0'\nexec 3<&0\n(\n{}\n) </dev/null\nexit",
        lines.join("\n")
    );
    let mut child = shell.spawn(&script).await?;
    let _input = child.stdin.take();
    let output = tokio::time::timeout(2 * crate::host_timeout(), shell.finish(child)).await;
    Ok(String::from_utf8_lossy(&output.map_err(|_| Error::Late)??).into_owned())
}

/// A call of a shell function with each argument as one word.
fn call(function: &str, arguments: &[&str]) -> String {
    arguments.iter().fold(function.to_owned(), |line, word| line + " " + &text::shell::quote(word))
}
