//! `renew`: signs the members' certificates again.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use operations::plans::{PlanKind, RenewalOptions};

use super::plan::{self, PlanFlags};
use super::target::{Fallback, Target};

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Renew {
    /// Saved context, local cluster, or client URLs
    #[arg(value_name = "CLUSTER")]
    name: Option<String>,
    /// Private key of the CA, which stays on this machine; give it twice if peers have their own CA
    #[arg(long, value_name = "FILE")]
    ca_key: Vec<PathBuf>,
    /// Add this host name or IP address, to the certificates of all members or of one
    #[arg(long, value_name = "[MEMBER=]NAME,…", value_delimiter = ',', value_parser = alternative_name)]
    san: Vec<String>,
    /// Days of validity, limited by the CA's expiry [default: that of the old certificate, and at least 365]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    days: Option<u32>,
    #[command(flatten)]
    flags: PlanFlags,
    #[command(flatten)]
    target: Target,
}

fn alternative_name(text: &str) -> Result<String, &'static str> {
    let name = text.rsplit('=').next().unwrap_or(text);
    let is_label = |label: &str| {
        !label.is_empty()
            && label.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
    };
    if name.parse::<IpAddr>().is_ok()
        || name.strip_prefix("*.").unwrap_or(name).split('.').all(is_label)
    {
        return Ok(text.to_owned());
    }
    Err("write a host name or an IP address, without a scheme or a port")
}

pub async fn run(
    Renew { name, ca_key, san, days, flags, target }: Renew,
) -> anyhow::Result<ExitCode> {
    let found = target.open(target.resolve(name.as_deref(), Fallback::Local)?).await?;
    found.permits(flags.permission)?;
    let kind = PlanKind::Renew(RenewalOptions { key_files: ca_key, names: san, days });
    let interrupted = "each file has its old or its new certificate; the same command renews all";
    plan::run(plan::open(&found, &kind, None, false).await?, &found, flags, interrupted).await
}
