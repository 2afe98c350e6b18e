//! Finds the URL and the region of a bucket as the aws command does: each setting on its own, and wherever the
//! credentials come from.
//!
//! Invariant: Amazon is never addressed in place of an endpoint that is configured and not understood.

use std::net::Ipv4Addr;

use rusty_s3::{Bucket, UrlStyle};
use ureq::http::Uri;

use super::http::variable;
use super::profiles::{self, Profiles, Section, of_service};
use crate::{Error, Result};

const ENDPOINT_VARIABLES: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
/// Amazon's partitions outside of `amazonaws.com`, by the beginning of their regions.
const DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
];

struct Endpoint {
    url: String,
    /// The setting, for messages. The URL may have a password.
    source: String,
}

fn is_true(value: Option<impl AsRef<str>>) -> bool {
    value.is_some_and(|value| value.as_ref().eq_ignore_ascii_case("true"))
}

fn s3_setting<'a>(profiles: &'a Profiles, key: &str) -> Option<&'a str> {
    of_service(profiles.current()?, "s3", key)
}

pub fn is_endpoint_in_variable() -> bool {
    variable(&ENDPOINT_VARIABLES).is_some()
}

/// By the prefixes that IAM and STS give to key ids. Private services are often set up with the example of Amazon's manual.
fn has_amazons_key_in_variable() -> bool {
    variable(&["AWS_ACCESS_KEY_ID"]).is_some_and(|id| {
        (id.starts_with("AKIA") || id.starts_with("ASIA")) && !id.ends_with("EXAMPLE")
    })
}

/// A script whose variables show which service it means does not depend on the state of the files.
pub fn read_profiles() -> Result<Profiles> {
    if is_endpoint_in_variable() || has_amazons_key_in_variable() {
        return Ok(Profiles::readable());
    }
    let profiles = Profiles::read()?;
    let name = profiles::name();
    if name != "default" && profiles.current().is_none() {
        return Err(Error::Refused(format!(
            "the AWS configuration has no [profile {name}]: add it, or correct AWS_PROFILE or AWS_DEFAULT_PROFILE"
        )));
    }
    Ok(profiles)
}

pub fn bucket(name: &str, profiles: &Profiles) -> Result<Bucket> {
    let mut region = profiles
        .setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region")
        .filter(|region| region != "aws-global")
        .unwrap_or_else(|| "us-east-1".to_owned());
    let own = own_endpoint(profiles)?;
    let is_amazon = own.is_none();
    let Endpoint { url, source } = match own {
        Some(endpoint) => endpoint,
        None => amazon(profiles, &mut region)?,
    };
    let wrong = || Error::Refused(format!("{source} must be a URL like https://HOST:PORT"));
    let uri: Uri = url.trim().parse().map_err(|_| wrong())?;
    let style = style(name, &uri, is_amazon, profiles)?;
    Bucket::new(url.parse().map_err(|_| wrong())?, style, name.to_owned(), region)
        .map_err(|_| wrong())
}

fn ignores_endpoints(profiles: &Profiles) -> bool {
    is_true(
        profiles
            .setting(&["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"], "ignore_configured_endpoint_urls"),
    )
}

/// Whether the aws command would assume a role at another service than Amazon's.
pub fn has_private_sts(profiles: &Profiles) -> bool {
    let services =
        profiles.get("services").and_then(|name| profiles.config.get(&format!("services {name}")));
    let in_services = services.and_then(|section| of_service(section, "sts", "endpoint_url"));
    let in_variable = variable(&["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"]);
    let url = in_variable.as_deref().or(in_services).or(profiles.get("endpoint_url"));
    url.is_some_and(is_private) && !ignores_endpoints(profiles)
}

fn own_endpoint(profiles: &Profiles) -> Result<Option<Endpoint>> {
    for name in ENDPOINT_VARIABLES {
        if let Some(url) = std::env::var_os(name).filter(|url| !url.is_empty()) {
            let url = url.into_string().unwrap_or_default();
            return Ok(Some(Endpoint { url, source: name.to_owned() }));
        }
    }
    // The aws command would ignore the variables too, which would move a working backup to Amazon.
    if ignores_endpoints(profiles) {
        return Ok(None);
    }
    let found = |url: &str, header: &str| Endpoint {
        url: url.to_owned(),
        source: format!("endpoint_url in [{header}]"),
    };
    let profile = format!("profile {}", profiles::name());
    // The second is a header that lacks the word `profile`.
    let mut headers = vec![profile.clone(), profiles::name()];
    if let Some(name) = profiles.current().and_then(|profile| profile.get("services")) {
        let name = name.lines().next().unwrap_or_default();
        let header = format!("services {name}");
        let Some(services) = profiles.config.get(&header).filter(|section| !section.is_empty())
        else {
            return Err(Error::Refused(format!(
                "[{profile}] refers to [{header}], which is missing or empty: add it to the AWS configuration"
            )));
        };
        if let Some(url) = of_service(services, "s3", "endpoint_url") {
            return Ok(Some(found(url, &header)));
        }
        headers.push(header);
    }
    if let Some(url) = profiles.get("endpoint_url") {
        return Ok(Some(found(url, &profile)));
    }
    refuse_stray_endpoints(profiles, &headers)?;
    Ok(None)
}

/// The aws command passes over these, and addresses Amazon.
fn refuse_stray_endpoints(profiles: &Profiles, headers: &[String]) -> Result<()> {
    for (header, section) in &profiles.config {
        if headers.iter().any(|ours| ours.eq_ignore_ascii_case(header))
            && has_stray_endpoint(section)
        {
            return Err(Error::Refused(format!(
                "[{header}] in the AWS configuration has an endpoint that is not understood: \
                 write endpoint_url = URL directly below [profile {}], or set AWS_ENDPOINT_URL",
                profiles::name()
            )));
        }
    }
    for name in ["AWS_S3_ENDPOINT", "AWS_S3_ENDPOINT_URL"] {
        if variable(&[name]).is_some_and(|url| is_private(&url)) {
            return Err(Error::Refused(format!(
                "{name} is not a setting of the aws command: put the URL into AWS_ENDPOINT_URL, or unset it to use Amazon"
            )));
        }
    }
    Ok(())
}

fn is_private(url: &str) -> bool {
    !url.trim().is_empty() && !url.contains(".amazonaws.")
}

/// Whether an endpoint for S3 is misspelt, wrongly indented, or in the form of a plugin.
fn has_stray_endpoint(section: &Section) -> bool {
    let is_endpoint = |(key, value): (&str, &str)| {
        let letters = key.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "");
        let core = letters.replace("aws", "").replace("s3", "").replace("url", "");
        // Without `=`, the key ends at the colon of the URL.
        matches!(core.as_str(), "endpoint" | "endpointhttp" | "endpointhttps") && is_private(value)
    };
    section.iter().any(|(key, value)| {
        let is_of_s3 = key == "s3" || key == "s3api";
        let is_of_other_service = value.starts_with('\n') && !is_of_s3;
        let mut inner = value.lines().filter_map(|line| line.split_once(['=', ':']));
        is_endpoint((key, value))
            || is_of_s3 && value.contains("://") && is_private(value)
            || !is_of_other_service && inner.any(is_endpoint)
    })
}

/// Takes `fips` out of a region like `fips-us-gov-west-1`.
fn amazon(profiles: &Profiles, region: &mut String) -> Result<Endpoint> {
    if !region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return Err(Error::Refused(
            "the region is not a name like eu-west-1: correct AWS_REGION, AWS_DEFAULT_REGION or the profile".to_owned(),
        ));
    }
    let is_fips = region.contains("fips")
        || is_true(profiles.setting(&["AWS_USE_FIPS_ENDPOINT"], "use_fips_endpoint"));
    *region = region.replace("fips-", "").replace("-fips", "");
    let is_dual = is_true(s3_setting(profiles, "use_dualstack_endpoint"))
        || is_true(profiles.setting(&["AWS_USE_DUALSTACK_ENDPOINT"], "use_dualstack_endpoint"));
    let stack = if is_dual { ".dualstack" } else { "" };
    let partition = DOMAINS.iter().find(|(start, _)| region.starts_with(start));
    let domain = partition.map_or("amazonaws.com", |(_, domain)| domain);
    let url = match (is_fips, is_accelerated(profiles)) {
        (false, false) => format!("https://s3{stack}.{region}.{domain}"),
        (true, false) => format!("https://s3-fips{stack}.{region}.{domain}"),
        (false, true) => format!("https://s3-accelerate{stack}.{domain}"),
        (true, true) => {
            return Err(Error::Refused(
                "S3 has no accelerated endpoint with FIPS: remove use_accelerate_endpoint from the profile".to_owned(),
            ));
        }
    };
    Ok(Endpoint { url, source: "the endpoint of the region".to_owned() })
}

fn is_accelerated(profiles: &Profiles) -> bool {
    is_true(s3_setting(profiles, "use_accelerate_endpoint"))
}

fn style(bucket: &str, endpoint: &Uri, is_amazon: bool, profiles: &Profiles) -> Result<UrlStyle> {
    match variable(&["AWS_S3_FORCE_PATH_STYLE"]).as_deref() {
        Some("false") => return Ok(UrlStyle::VirtualHost),
        Some(_) => return Ok(UrlStyle::Path),
        None if is_endpoint_in_variable() => return Ok(UrlStyle::Path),
        None => {}
    }
    let wants_host = match s3_setting(profiles, "addressing_style") {
        None | Some("auto") => is_amazon,
        Some("virtual") => true,
        Some("path") => is_amazon && is_accelerated(profiles),
        Some(_) => {
            return Err(Error::Refused(format!(
                "addressing_style in [profile {}] must be auto, path or virtual",
                profiles::name()
            )));
        }
    };
    let host = endpoint.host().unwrap_or_default();
    let is_address = host.starts_with('[') || host.parse::<Ipv4Addr>().is_ok();
    // A certificate's wildcard covers no dot.
    let allows_dots = endpoint.scheme_str() == Some("http");
    let fits_host =
        bucket.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-') || c == '.' && allows_dots);
    Ok(if wants_host && fits_host && !is_address { UrlStyle::VirtualHost } else { UrlStyle::Path })
}
