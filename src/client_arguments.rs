//! etcdctl's flags and `ETCDCTL_*` variables for connecting to a cluster, with etcdctl's rules.
//!
//! An endpoint without a scheme uses TLS if any TLS flag is set; `http://` never does, `https://`
//! always. An empty variable counts as not set.

use client::{ConnectOptions, Connector};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{ArgAction, Args};
use client::{Session, User};
use net::tls::{self, TlsOptions};
use playground::PlaygroundError;
use proxy::endpoints::{self, Discovery};

use crate::inherited;

const ENDPOINT: &str = "127.0.0.1:2379";

/// The arguments that are on the command line, and do not come from variables or defaults.
static TYPED: OnceLock<Vec<String>> = OnceLock::new();

/// Called once, when the command line is parsed.
pub fn set_typed(arguments: Vec<String>) {
    TYPED.get_or_init(|| arguments);
}

pub fn is_typed(argument: &str) -> bool {
    TYPED.get().is_some_and(|typed| typed.iter().any(|it| it == argument))
}

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = crate::help::CONNECTION_HEADING)]
pub struct ClientArguments {
    /// Client URLs of the members: host:port, http://, https://, unix:// or unixs://
    #[arg(long, env = "ETCDCTL_ENDPOINTS", value_name = "URL,URL…", value_delimiter = ',',
          value_parser = inherited::string())]
    pub endpoints: Vec<String>,
    /// CA certificates to verify the members with, in PEM [default: the system's]
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE", value_parser = path())]
    pub cacert: Option<PathBuf>,
    /// Client certificate, in PEM
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE", value_parser = path())]
    pub cert: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(long, env = "ETCDCTL_KEY", value_name = "FILE", value_parser = path())]
    pub key: Option<PathBuf>,
    /// Do not use TLS for endpoints without a scheme
    #[arg(long, env = "ETCDCTL_INSECURE_TRANSPORT", value_name = "BOOL", action = ArgAction::Set,
          num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = inherited::boolean(true))]
    pub insecure_transport: bool,
    /// Do not verify the members' certificates; only for tests
    #[arg(long, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", value_name = "BOOL",
          action = ArgAction::Set, num_args = 0..=1, require_equals = true,
          default_value = "false", default_missing_value = "true", value_parser = inherited::boolean(false))]
    pub insecure_skip_tls_verify: bool,
    /// User to log in as
    #[arg(long, env = "ETCDCTL_USER", hide_env_values = true, value_name = "NAME[:PASSWORD]",
          value_parser = inherited::string())]
    pub user: Option<String>,
    /// Password, if it is not in --user; other users can see flags, but not variables
    #[arg(long, env = "ETCDCTL_PASSWORD", hide_env_values = true, value_name = "PASSWORD",
          value_parser = inherited::string())]
    pub password: Option<String>,
    /// JWT to send instead of logging in; it overrides --user
    #[arg(long, env = "ETCDCTL_AUTH_JWT_TOKEN", hide_env_values = true, value_name = "TOKEN",
          value_parser = inherited::string())]
    pub auth_jwt_token: Option<String>,
    /// Domain whose DNS SRV records name the members
    #[arg(long, env = "ETCDCTL_DISCOVERY_SRV", value_name = "DOMAIN",
          value_parser = inherited::string())]
    pub discovery_srv: Option<String>,
    /// Suffix of the service names in DNS
    #[arg(long, env = "ETCDCTL_DISCOVERY_SRV_NAME", value_name = "SUFFIX",
          value_parser = inherited::string())]
    pub discovery_srv_name: Option<String>,
    /// Accept insecure SRV records; with =false, members need a certificate for the domain
    #[arg(long, env = "ETCDCTL_INSECURE_DISCOVERY", value_name = "BOOL", action = ArgAction::Set,
          num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = inherited::boolean(true))]
    pub insecure_discovery: bool,
    /// Timeout for opening a connection, like 2s
    #[arg(long, env = "ETCDCTL_DIAL_TIMEOUT", value_name = "DURATION",
          value_parser = inherited::duration())]
    pub dial_timeout: Option<String>,
    /// Timeout for a request, like 5s
    #[arg(long, env = "ETCDCTL_COMMAND_TIMEOUT", value_name = "DURATION",
          value_parser = inherited::duration())]
    pub command_timeout: Option<String>,
    /// Time between keepalive pings, at least 10s
    #[arg(long, env = "ETCDCTL_KEEPALIVE_TIME", value_name = "DURATION",
          value_parser = inherited::duration())]
    pub keepalive_time: Option<String>,
    /// Time without a response to a ping after which a connection is closed [default: 6s]
    #[arg(long, env = "ETCDCTL_KEEPALIVE_TIMEOUT", value_name = "DURATION",
          value_parser = inherited::duration())]
    pub keepalive_timeout: Option<String>,
    /// Accepted for compatibility, without effect: there is no limit to raise
    #[arg(long, hide = true)]
    pub max_request_bytes: Option<String>,
    /// Accepted for compatibility, without effect: there is no limit to raise
    #[arg(long, hide = true)]
    pub max_recv_bytes: Option<String>,
    /// The way to the members, and the TLS files that were read over it.
    #[arg(skip)]
    pub route: Option<Arc<dyn net::Route>>,
    #[arg(skip)]
    pub in_memory: tls::InMemory,
    #[arg(skip)]
    pub origins: client::Origins,
    /// Whether `user` is only a name, even if it has a colon.
    #[arg(skip)]
    pub user_is_name: bool,
    /// Whether this is for a second cluster, to which the flags of the command line do not apply.
    #[arg(skip)]
    pub is_second: bool,
}

/// Unlike clap's own parser, it accepts an empty variable.
fn path() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

fn duration(flag: &str, value: &Option<String>) -> Result<Option<Duration>, PlaygroundError> {
    let parse = |text: &str| {
        text::parse::duration(text)
            .map_err(|error| PlaygroundError::Usage(format!("--{flag}: {error}")))
    };
    text(value).map(parse).transpose()
}

fn file(path: &Option<PathBuf>) -> Option<PathBuf> {
    path.clone().filter(|path| !path.as_os_str().is_empty())
}

fn text(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|value| !value.is_empty())
}

impl ClientArguments {
    /// Whether the command line has this flag for this cluster.
    pub fn has_typed(&self, flag: &str) -> bool {
        !self.is_second && is_typed(flag)
    }

    /// Only endpoints: neither flags nor variables are set.
    pub fn of_endpoints(endpoints: Vec<String>) -> Self {
        Self { endpoints, insecure_transport: true, insecure_discovery: true, ..Self::default() }
    }

    /// Whether a flag or a variable names the members.
    pub fn names_members(&self) -> bool {
        self.endpoints.iter().any(|it| !it.trim().is_empty()) || text(&self.discovery_srv).is_some()
    }

    /// Removes the values that are empty.
    pub fn drop_empty(&mut self) {
        for path in [&mut self.cacert, &mut self.cert, &mut self.key] {
            *path = file(path);
        }
        for value in [&mut self.user, &mut self.password] {
            value.take_if(|it| it.is_empty());
        }
    }

    /// Drops the inherited TLS files if they cannot be used, and no endpoint needs them.
    pub fn drop_needless_files(&mut self) {
        let is_plain = !self.endpoints.is_empty()
            && self.endpoints.iter().all(|url| url.trim().starts_with("http://"))
            && text(&self.discovery_srv).is_none();
        if !is_plain || !self.wants_tls() || ["cacert", "cert", "key"].into_iter().any(is_typed) {
            return;
        }
        if self.clone().with_timeouts_of(&Self::default()).check().is_err() {
            self.cacert = None;
            self.cert = None;
            self.key = None;
        }
    }

    /// The same with the timeouts of `other`.
    pub fn with_timeouts_of(self, other: &Self) -> Self {
        let Self { dial_timeout, command_timeout, keepalive_time, keepalive_timeout, .. } =
            other.clone();
        Self { dial_timeout, command_timeout, keepalive_time, keepalive_timeout, ..self }
    }

    /// Whether endpoints without a scheme use TLS.
    fn wants_tls(&self) -> bool {
        let files = [&self.cacert, &self.cert, &self.key];
        files.into_iter().any(|path| file(path).is_some())
            || !self.insecure_transport
            || self.insecure_skip_tls_verify
    }

    /// The endpoints as URLs.
    pub async fn urls(&self) -> Result<Vec<String>, PlaygroundError> {
        let Some(domain) = text(&self.discovery_srv) else {
            // etcdctl reads the list as CSV, so an endpoint may be quoted.
            let given = self.endpoints.iter().map(|text| text.trim());
            let given = given
                .map(|it| it.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(it));
            let mut given: Vec<&str> = given.filter(|text| !text.is_empty()).collect();
            if given.is_empty() {
                given.push(ENDPOINT);
            }
            return given.into_iter().map(|text| url(text, self.wants_tls())).collect();
        };
        let discovery = Discovery {
            domain: domain.to_owned(),
            service: self.discovery_srv_name.clone().unwrap_or_default(),
            insecure: self.insecure_discovery,
            trusted_ca_file: file(&self.cacert),
            name_server: None,
        };
        let found = endpoints::find(Some(&discovery), &[]).await;
        let found = found.map_err(|error| PlaygroundError::Usage(error.to_string()))?;
        Ok(found.into_iter().map(|endpoint| endpoint.url).collect())
    }

    fn tls_options(&self) -> TlsOptions {
        TlsOptions {
            trusted_ca_file: file(&self.cacert),
            client_cert_file: file(&self.cert),
            client_key_file: file(&self.key),
            self_signed: self.insecure_skip_tls_verify,
            in_memory: self.in_memory.clone(),
            ..TlsOptions::default()
        }
    }

    /// Checks that the TLS files can be used.
    pub fn check(&self) -> Result<(), PlaygroundError> {
        self.connector().map(drop)
    }

    /// The user whose password is missing.
    pub fn user_without_password(&self) -> Option<&str> {
        let has_secret = text(&self.password).is_some() || text(&self.auth_jwt_token).is_some();
        text(&self.user).filter(|user| !has_secret && (self.user_is_name || !user.contains(':')))
    }

    /// The user that requests act as: the token's, else `--user`, else the certificate's.
    pub fn session(&self) -> Result<Arc<Session>, PlaygroundError> {
        if let Some(token) = text(&self.auth_jwt_token) {
            let wrong = |_| PlaygroundError::Usage("--auth-jwt-token is not a JWT".to_owned());
            return Ok(Session::with_token(token.parse().map_err(wrong)?));
        }
        let user = text(&self.user).map(|name| user(name, text(&self.password))).transpose()?;
        let session = Session::new(user);
        session.set_origins(self.origins.clone());
        Ok(session)
    }

    /// The limit for a request, if one is set.
    pub fn command_timeout(&self) -> Result<Option<Duration>, PlaygroundError> {
        duration("command-timeout", &self.command_timeout)
    }

    /// Opens connections with these TLS files and timeouts.
    pub fn connector(&self) -> Result<Connector, PlaygroundError> {
        let options = ConnectOptions {
            tls: self.tls_options(),
            route: self.route.clone(),
            dial_timeout: duration("dial-timeout", &self.dial_timeout)?,
            keepalive_time: duration("keepalive-time", &self.keepalive_time)?,
            keepalive_timeout: duration("keepalive-timeout", &self.keepalive_timeout)?,
        };
        Connector::new(options, self.wants_tls()).map_err(wrong_file)
    }

    /// Connections and user for the terminal UI.
    pub fn trust(&self) -> Result<client::Credentials, PlaygroundError> {
        let token = text(&self.auth_jwt_token);
        let certificate = file(&self.cert).filter(|_| token.is_none());
        let certificate_user =
            certificate.and_then(|path| tls::common_name(&path, &self.in_memory).ok().flatten());
        Ok(client::Credentials {
            connector: self.connector()?,
            request_timeout: self.command_timeout()?,
            with_certificate: file(&self.cert).is_some(),
            unverified: self.insecure_skip_tls_verify,
            session: self.session()?,
            implied_user: token.and_then(client::user_of_token).or(certificate_user),
            ..client::Credentials::default()
        })
    }
}

fn wrong_file(error: tls::TlsError) -> PlaygroundError {
    PlaygroundError::Usage(error.to_string())
}

/// The user of `--user`: `NAME:PASSWORD`, or a name with a separate password.
pub fn user(text: &str, password: Option<&str>) -> Result<User, PlaygroundError> {
    let (name, password) = match (password, text.split_once(':')) {
        // As in etcdctl, the name may contain a colon if the password is separate.
        (Some(password), _) => (text, password),
        (None, Some(both)) => both,
        (None, None) => (text, ""),
    };
    if name.is_empty() || password.is_empty() {
        return Err(PlaygroundError::Usage(format!(
            "--user {name:?} has no password: write NAME:PASSWORD, or set ETCDCTL_PASSWORD"
        )));
    }
    Ok(User { name: name.to_owned(), password: password.to_owned() })
}

/// An endpoint in etcdctl's syntax as a URL with a scheme.
fn url(text: &str, secure: bool) -> Result<String, PlaygroundError> {
    // etcdctl ignores a user in a URL. Its password must not get into a title or a message.
    let text = &without_user(text).unwrap_or_else(|| text.to_owned())[..];
    let wrong = |why: &str| {
        PlaygroundError::Usage(format!(
            "--endpoints {text:?}: {why}; a client URL looks like http://127.0.0.1:2379"
        ))
    };
    let plain = |scheme: &'static str| if secure { "https" } else { scheme };
    let (scheme, rest) = match text.split_once("://") {
        // etcdctl accepts `unix:path` and `unix://path`.
        None => match text.split_once(':') {
            Some((scheme @ ("unix" | "unixs"), path)) => (scheme, path),
            _ => (plain("http"), text),
        },
        Some(parts) => parts,
    };
    let scheme = &scheme.to_ascii_lowercase()[..];
    match scheme {
        "http" | "https" => {}
        "unix" if secure => return Ok(format!("unixs://{rest}")),
        "unix" | "unixs" if !rest.is_empty() => return Ok(format!("{scheme}://{rest}")),
        _ => return Err(wrong("only http, https, unix and unixs are supported")),
    }
    // As in etcdctl, a path is ignored, and a port alone is one of this machine.
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let (host, port) = authority.rsplit_once(':').ok_or_else(|| wrong("the port is missing"))?;
    let host = if host.is_empty() { "127.0.0.1" } else { net::plain_host(host) };
    let (name, is_ipv6) = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => (address, true),
        None => (host, false),
    };
    let is_allowed =
        |c: char| c.is_alphanumeric() || "-._".contains(c) || is_ipv6 && ":%".contains(c);
    if !name.chars().all(is_allowed) {
        return Err(wrong(
            "this is not one host; separate endpoints with commas, and put an IPv6 address in []",
        ));
    }
    match port.parse::<u16>() {
        Ok(port) if port != 0 => Ok(format!("{scheme}://{host}:{port}")),
        _ => Err(wrong("the port is not a number from 1 to 65535")),
    }
}

/// The endpoint without `user:password@`, if it has that.
pub fn without_user(endpoint: &str) -> Option<String> {
    let (start, host) = endpoint
        .rsplit_once('@')
        .filter(|_| !endpoint.starts_with("unix:") && !endpoint.starts_with("unixs:"))?;
    Some(
        start
            .split_once("://")
            .map_or_else(|| host.to_owned(), |(scheme, _)| format!("{scheme}://{host}")),
    )
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, FromArgMatches as _, Parser};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        client: ClientArguments,
    }

    fn arguments(line: &str) -> ClientArguments {
        let words = std::iter::once("x").chain(line.split_whitespace());
        // The shell that runs the tests may have `ETCDCTL_*` variables.
        let command = Line::command().mut_args(|argument| argument.env(None));
        let matches = command.try_get_matches_from(words);
        let parsed = matches.and_then(|matches| Line::from_arg_matches(&matches));
        parsed.unwrap_or_else(|error| panic!("{line}: {error}")).client
    }

    #[tokio::test]
    async fn endpoints_are_encrypted_when_etcdctl_encrypts_them() {
        for (line, expected) in [
            ("", "http://127.0.0.1:2379"),
            ("--endpoints a:1", "http://a:1"),
            ("--endpoints a:1 --cacert ca.pem", "https://a:1"),
            ("--endpoints a:1 --insecure-transport=false", "https://a:1"),
            ("--endpoints a:1 --insecure-skip-tls-verify", "https://a:1"),
            ("--endpoints http://a:1 --cacert ca.pem", "http://a:1"),
            ("--endpoints https://[::1]:1/", "https://[::1]:1"),
            ("--endpoints http://root:se@cret@a:1", "http://a:1"),
            ("--endpoints unix:///run/etcd.sock", "unix:///run/etcd.sock"),
            ("--endpoints unix:etcd.sock", "unix://etcd.sock"),
            ("--endpoints unix:///run/etcd.sock --cacert ca.pem", "unixs:///run/etcd.sock"),
        ] {
            assert_eq!(arguments(line).urls().await.unwrap(), [expected], "{line}");
        }
        for wrong in ["x", "http://", "a:0", "a:99999", "ftp://a:1", "a:1;b:2", "\"a:1", "::1:2"] {
            let error = arguments(&format!("--endpoints {wrong}")).urls().await.unwrap_err();
            assert!(error.is_usage() && error.to_string().contains("looks like"), "{wrong}");
        }
    }

    #[test]
    fn timeouts_are_durations_and_pings_are_rare_enough_for_etcd() {
        let limit = |line: &str| arguments(line).command_timeout();
        assert_eq!(limit("").unwrap(), None);
        assert_eq!(limit("--command-timeout=").unwrap(), None, "an empty variable is not set");
        assert_eq!(limit("--command-timeout 1m").unwrap(), Some(Duration::from_secs(60)));
        assert!(limit("--command-timeout 5").unwrap_err().is_usage());
        for wrong in ["--dial-timeout soon", "--keepalive-time x", "--keepalive-timeout -1s"] {
            let line = wrong.replacen(' ', "=", 1);
            assert!(arguments(&line).connector().is_err(), "{line}");
        }
        assert!(arguments("--insecure-transport=").insecure_transport);
        arguments("--max-request-bytes 1 --max-recv-bytes 0");
    }

    #[test]
    fn a_user_has_a_password() {
        let both = |text, apart| user(text, apart).map(|it| (it.name, it.password)).unwrap();
        assert_eq!(both("root:a:b", None), ("root".into(), "a:b".into()));
        assert_eq!(both("a:b", Some("c")), ("a:b".into(), "c".into()));
        for wrong in [":x", "root:", "root"] {
            let error = user(wrong, None).unwrap_err();
            assert!(error.is_usage() && error.to_string().contains("NAME:PASSWORD"), "{wrong}");
        }
    }

    #[test]
    fn requests_act_as_the_tokens_user_or_the_one_named() {
        let name = |line: &str| arguments(line).session().unwrap().user_name();
        assert_eq!(name(""), None);
        assert_eq!(name("--user a:b"), Some("a".to_owned()));
        assert_eq!(name("--user a:b --auth-jwt-token x"), None);
        assert!(arguments("--user a:b --auth-jwt-token x").session().unwrap().has_login());
        assert!(arguments("--auth-jwt-token \u{7}").session().is_err(), "never without the token");
    }

    #[tokio::test]
    async fn every_spelling_that_etcdctl_takes_means_the_same_address() {
        for given in [
            ":1",
            "http://:1",
            "[127.0.0.1]:1",
            "HTTP://127.0.0.1:1",
            "http://127.0.0.1:1/v3?x",
            "\"127.0.0.1:1\"",
        ] {
            let urls = ClientArguments::of_endpoints(vec![given.to_owned()]).urls().await;
            assert_eq!(urls.unwrap(), ["http://127.0.0.1:1"], "{given}");
        }
        let advertised = |url| net::Url::parse(url).unwrap().address.to_string();
        assert_eq!(["http://[a]:1", "http://[::1]:1"].map(advertised), ["a:1", "[::1]:1"]);
    }
}
