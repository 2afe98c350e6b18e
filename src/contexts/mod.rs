//! Contexts: remote clusters that are saved under a name.
//!
//! Each is a file, `contexts/NAME.toml` in the configuration directory. It never holds a password,
//! only [where it comes from](password::PasswordSource).
//!
//! A file without the key `format` has format 1. One of a later format is neither read, replaced nor
//! removed.

mod connection;
mod fields;
mod import;
mod members;
mod memory;
mod password;
mod route;

use std::fs;
use std::io::ErrorKind;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use client::User;
use playground::PlaygroundError;
use protocol::LaterFormat;
use serde::{Deserialize, Serialize};
use text::order::Order as _;
use tui::ContextColor;

pub use connection::{Connection, cluster_session};
pub use fields::is_yes;
pub use import::{Found, KUBERNETES_DIRECTORY, found};
pub use password::PasswordSource;
pub use route::{Opening, RouteArguments, RouteDown, is_allowed};

use crate::client_arguments::{ClientArguments, without_user};
use crate::{config_dir, settings};

const NAME_LENGTH_MAX: usize = 60;
const FORMAT: u32 = 1;

/// The field that a context of any format may have.
#[derive(Deserialize)]
struct ContextFormat {
    format: Option<NonZeroU32>,
}

/// Refuses a file of a later format. Any other mistake in it is for the reader to name.
fn check_format(file: &Path) -> Result<(), LaterFormat> {
    match config_dir::read(file) {
        Ok(Some(ContextFormat { format: Some(format) })) => {
            LaterFormat::check(file, format.get(), FORMAT)
        }
        _ => Ok(()),
    }
}

/// How a cluster is connected to. The fields are those of the file, with the names of etcdctl's flags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct SavedContext {
    /// Format 1 is written as a comment, because c834a619 refuses a key that it does not know.
    #[serde(skip_serializing)]
    pub format: Option<NonZeroU32>,
    pub endpoints: Vec<String>,
    pub cacert: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub insecure_skip_tls_verify: bool,
    pub user: Option<String>,
    /// Whether a colon in `user` is part of the name, and does not begin a password.
    #[serde(skip_serializing_if = "is_default")]
    pub user_is_name: bool,
    pub password_from: PasswordSource,
    /// The colour of its name in the header.
    pub color: Option<ContextColor>,
    /// Whether the session may change the cluster.
    pub write: bool,
    /// The character between the parts of its keys, if it is not that of the settings.
    pub separator: Option<char>,
    /// The route. These keys are written only if they are set, because c834a619 refuses them.
    #[serde(skip_serializing_if = "is_default")]
    pub ssh: Vec<String>,
    pub kube: Option<String>,
    /// The uid of the namespace `kube-system`, because the name of a context may be used again.
    pub kube_uid: Option<String>,
    pub pods: Option<String>,
    /// Whether the private key may be read over the route without a question.
    #[serde(skip_serializing_if = "is_default")]
    pub read_key: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub control: hosts::ControlSettings,
    /// Its backup store.
    pub backup: Option<PathBuf>,
    /// The hosts of a restore, which are the route if all others are gone.
    #[serde(skip)]
    pub new_hosts: Vec<String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl SavedContext {
    /// What was typed, without the password.
    ///
    /// # Errors
    /// If the endpoints or the TLS files cannot be used.
    pub async fn of_arguments(client: &ClientArguments) -> anyhow::Result<Self> {
        if client.auth_jwt_token.as_ref().is_some_and(|token| !token.is_empty()) {
            let text = "a token is a secret and is not saved: use --user instead of it";
            return Err(PlaygroundError::Usage(text.to_owned()).into());
        }
        if client.endpoints.iter().any(|endpoint| without_user(endpoint.trim()).is_some()) {
            let text = "a user or a password in a URL is not saved: use --user and --password-from";
            return Err(PlaygroundError::Usage(text.to_owned()).into());
        }
        client.check()?;
        let path = |file: &Option<PathBuf>| {
            let file = file.as_ref().filter(|file| !file.as_os_str().is_empty());
            // The context is used from any directory.
            file.map(std::path::absolute).transpose()
        };
        let user = client.user.as_ref().filter(|user| !user.is_empty());
        let name = |user: &String| match (client.password.as_deref(), user.split_once(':')) {
            (None | Some(""), Some((name, _))) if !client.user_is_name => name.to_owned(),
            _ => user.clone(),
        };
        Ok(Self {
            endpoints: client
                .urls()
                .await?
                .into_iter()
                .map(with_absolute_socket)
                .collect::<Result<_, _>>()?,
            cacert: path(&client.cacert)?,
            cert: path(&client.cert)?,
            key: path(&client.key)?,
            insecure_skip_tls_verify: client.insecure_skip_tls_verify,
            user: user.map(name),
            user_is_name: user.is_some_and(|it| name(it).contains(':')),
            ..Self::default()
        })
    }

    /// The same with the route and the control of `other`. `has_endpoints` if the user has named some.
    pub fn routed_like(self, other: Self, has_endpoints: bool) -> Self {
        let endpoints =
            if has_endpoints || other.way().is_none() { self.endpoints } else { Vec::new() };
        let Self { ssh, kube, kube_uid, pods, read_key, control, .. } = other;
        Self { endpoints, ssh, kube, kube_uid, pods, read_key, control, ..self }
    }

    pub fn backup_store(&self) -> Option<PathBuf> {
        self.backup
            .as_deref()
            .filter(|place| !place.as_os_str().is_empty())
            .map(config_dir::in_home)
    }

    /// Checks that the TLS files can be used.
    pub fn check(&self) -> Result<(), PlaygroundError> {
        self.arguments().check()
    }

    /// Its user, without the password that a file written by hand may have after a colon.
    pub fn user_name(&self) -> Option<String> {
        let user = self.user.as_deref()?;
        match user.split_once(':') {
            Some((name, _)) if !self.user_is_name => Some(name.to_owned()),
            _ => Some(user.to_owned()),
        }
    }

    /// The same as arguments of a command, without a password.
    pub fn arguments(&self) -> ClientArguments {
        ClientArguments {
            cacert: self.cacert.clone(),
            cert: self.cert.clone(),
            key: self.key.clone(),
            insecure_skip_tls_verify: self.insecure_skip_tls_verify,
            user: self.user.clone(),
            user_is_name: self.user_is_name,
            ..ClientArguments::of_endpoints(self.endpoints.clone())
        }
    }
}

/// A context is used from any directory. A socket that is not here may be behind a route.
fn with_absolute_socket(url: String) -> std::io::Result<String> {
    Ok(match url.split_once("://") {
        Some((scheme @ ("unix" | "unixs"), path)) if Path::new(path).exists() => {
            format!("{scheme}://{}", std::path::absolute(path)?.display())
        }
        _ => url,
    })
}

/// The place of a backup store as a context keeps it.
pub fn store_place(typed: &str) -> anyhow::Result<PathBuf> {
    match typed.split_once("://") {
        Some(("s3", rest))
            if !rest.is_empty() && crate::output::without_secrets(typed) == typed =>
        {
            Ok(typed.into())
        }
        Some(_) => Err(anyhow!("write a directory, or s3://BUCKET/PREFIX without a password")),
        None => Ok(std::path::absolute(config_dir::in_home(Path::new(typed)))?),
    }
}

/// Whether a word names a context. A URL has a port.
pub fn is_name(word: &str) -> bool {
    !word.contains([':', '/'])
}

/// The directory with all contexts.
#[derive(Clone, Debug)]
pub struct Contexts {
    directory: PathBuf,
}

impl Contexts {
    pub fn open() -> anyhow::Result<Self> {
        Ok(Self { directory: config_dir::path()?.join("contexts") })
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    fn file(&self, name: &str) -> anyhow::Result<PathBuf> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
        let starts_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
        if !starts_well || name.len() > NAME_LENGTH_MAX || !name.chars().all(allowed) {
            let text = format!(
                "{name:?} cannot name a context: use up to {NAME_LENGTH_MAX} letters, digits and -_.@"
            );
            return Err(PlaygroundError::Usage(text).into());
        }
        Ok(self.directory.join(format!("{name}.toml")))
    }

    pub fn check_name(&self, name: &str) -> anyhow::Result<()> {
        self.file(name).map(drop)
    }

    /// The names, sorted.
    pub fn names(&self) -> anyhow::Result<Vec<String>> {
        let files = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            files => files.with_context(|| format!("cannot read {}", self.directory.display()))?,
        };
        let names = files.filter_map(|file| {
            let name = file.ok()?.file_name().into_string().ok()?;
            name.strip_suffix(".toml").map(str::to_owned)
        });
        let mut names: Vec<String> = names.collect();
        names.order();
        Ok(names)
    }

    pub fn load(&self, name: &str) -> anyhow::Result<SavedContext> {
        let file = self.file(name)?;
        check_format(&file)?;
        let context = match config_dir::read(&file)? {
            Some(context) => SavedContext { format: None, ..context },
            None => return Err(self.unknown(name).into()),
        };
        if !context.ssh.is_empty() && context.kube.is_some() {
            let text = format!("{}: both `ssh` and `kube` are set: remove one", file.display());
            return Err(PlaygroundError::Usage(text).into());
        }
        if context.endpoints.is_empty() && context.way().is_none() {
            let text = format!("{}: there are no endpoints", file.display());
            return Err(PlaygroundError::Usage(text).into());
        }
        if let Some(separator) = context.separator {
            settings::separator(&separator.to_string())
                .map_err(|problem| anyhow!("{}: separator: {problem}", file.display()))?;
        }
        Ok(context)
    }

    fn unknown(&self, name: &str) -> PlaygroundError {
        let known = self.names().unwrap_or_default();
        PlaygroundError::Usage(match known.as_slice() {
            [] => format!("no context is saved yet: {} saves one", advice::context_add(name)),
            _ => format!(
                "unknown context {name} (known: {}); a URL has a port, like http://{name}:2379",
                known.join(", ")
            ),
        })
    }

    /// Saves a context in place of the one with this name.
    pub fn save(&self, name: &str, context: &SavedContext) -> anyhow::Result<()> {
        let file = self.file(name)?;
        check_format(&file)?;
        config_dir::write(&file, &format!("# format = {FORMAT}\n{}", toml::to_string(context)?))
    }

    /// Remembers a user and its password for a context. The user is saved if the context has none.
    pub fn keep_login(&self, name: &str, user: &User) -> anyhow::Result<()> {
        if !is_name(name) || !self.names()?.iter().any(|known| known == name) {
            return Ok(());
        }
        password::remember(&user.name, name, &user.password);
        let context = self.load(name)?;
        match context.user {
            Some(_) => Ok(()),
            None => self.save(
                name,
                &SavedContext {
                    user: Some(user.name.clone()),
                    user_is_name: user.name.contains(':'),
                    ..context
                },
            ),
        }
    }

    fn remove(&self, name: &str) -> anyhow::Result<()> {
        let file = self.file(name)?;
        check_format(&file)?;
        match fs::remove_file(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Err(self.unknown(name).into()),
            removed => removed.with_context(|| format!("cannot remove {}", file.display())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tui::ContextFields;

    fn contexts() -> (tempfile::TempDir, Contexts) {
        let directory = tempfile::tempdir().unwrap();
        let contexts = Contexts { directory: directory.path().join("contexts") };
        (directory, contexts)
    }

    fn secured() -> ClientArguments {
        ClientArguments {
            user: Some("alice:secret".into()),
            ..ClientArguments::of_endpoints(vec!["10.0.0.1:2379".into()])
        }
    }

    #[tokio::test]
    async fn a_saved_context_is_read_again_and_has_no_password() {
        let (_directory, contexts) = contexts();
        let typed = SavedContext::of_arguments(&secured()).await.unwrap();
        let saved = SavedContext {
            password_from: "command:pass show etcd/prod".parse().unwrap(),
            color: Some(ContextColor::Red),
            cacert: Some("/etc/ca.crt".into()),
            write: true,
            ..typed
        };
        contexts.save("prod", &saved).unwrap();
        contexts.save("a.b@c", &SavedContext { user: None, ..saved.clone() }).unwrap();
        assert_eq!(contexts.names().unwrap(), ["a.b@c", "prod"]);
        assert_eq!(contexts.load("prod").unwrap(), saved);
        let text = fs::read_to_string(contexts.directory.join("prod.toml")).unwrap();
        assert!(text.contains("alice") && !text.contains("secret"), "{text}");
        contexts.remove("prod").unwrap();
        let error = contexts.load("prod").unwrap_err().to_string();
        assert!(error.contains("known: a.b@c"), "{error}");
        assert!(contexts.remove("prod").is_err());
    }

    #[tokio::test]
    async fn a_login_is_kept_for_a_saved_context_without_a_user() {
        let (_directory, contexts) = contexts();
        let typed = SavedContext::of_arguments(&secured()).await.unwrap();
        contexts.save("prod", &typed).unwrap();
        contexts.save("new", &SavedContext { user: None, ..typed }).unwrap();
        let root = User { name: "root".into(), password: "pa55".into() };
        for name in ["prod", "new", "unsaved", "http://127.0.0.1:2379"] {
            contexts.keep_login(name, &root).unwrap();
        }
        assert_eq!(contexts.load("prod").unwrap().user.as_deref(), Some("alice"));
        assert_eq!(contexts.load("new").unwrap().user.as_deref(), Some("root"));
        assert_eq!(password::known("root", "new").as_deref(), Some("pa55"));
        assert_eq!(contexts.names().unwrap(), ["new", "prod"]);
    }

    #[tokio::test]
    async fn fields_of_the_terminal_ui_are_the_same_context() {
        let saved = SavedContext {
            insecure_skip_tls_verify: true,
            password_from: "env:X".parse().unwrap(),
            color: Some(ContextColor::Cyan),
            write: true,
            separator: Some(':'),
            ..SavedContext::of_arguments(&secured()).await.unwrap()
        };
        let fields = saved.fields("prod");
        assert_eq!(SavedContext::of_fields(&fields, Some(saved.clone())).await.unwrap(), saved);
        for (wrong, part) in [
            (ContextFields { color: "pink".into(), ..fields.clone() }, "Colour: choose red"),
            (ContextFields { write: "maybe".into(), ..fields.clone() }, "yes or no"),
            (ContextFields { endpoints: "prod".into(), ..fields.clone() }, "port is missing"),
            (ContextFields { cacert: "/nowhere.crt".into(), ..fields.clone() }, "/nowhere.crt"),
        ] {
            let error = SavedContext::of_fields(&wrong, None).await.unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    #[tokio::test]
    async fn a_token_is_refused_instead_of_forgotten() {
        let client = ClientArguments { auth_jwt_token: Some("x".into()), ..secured() };
        assert!(SavedContext::of_arguments(&client).await.is_err());
    }

    #[test]
    fn contexts_of_every_release_are_read_whole_and_written_with_the_same_keys() {
        let (_directory, contexts) = contexts();
        let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/upgrades/releases");
        let mut compared = 0;
        for release in fs::read_dir(releases).unwrap() {
            let old = Contexts { directory: release.unwrap().path().join("contexts") };
            for name in old.names().unwrap() {
                contexts.save(&name, &old.load(&name).unwrap()).unwrap();
                let table = |of: &Contexts| {
                    config_dir::read::<toml::Table>(&of.file(&name).unwrap()).unwrap()
                };
                assert_eq!(table(&contexts), table(&old), "{name}");
                compared += 1;
            }
        }
        assert!(compared > 0);
    }

    #[test]
    fn format_1_may_be_named() {
        let (_directory, contexts) = contexts();
        let file = contexts.directory.join("prod.toml");
        config_dir::write(&file, "format = 1\nendpoints = ['a:1']").unwrap();
        assert_eq!(contexts.load("prod").unwrap().endpoints, ["a:1"]);
    }

    #[test]
    fn names_stay_in_the_directory() {
        let (_directory, contexts) = contexts();
        for name in ["", "../x", ".x", "a/b", "-x", "a b", "ä", &"x".repeat(61)] {
            assert!(contexts.load(name).unwrap_err().to_string().contains("cannot name"), "{name}");
        }
    }

    #[test]
    fn mistakes_in_a_file_are_named_with_their_line() {
        let (_directory, contexts) = contexts();
        let file = contexts.directory.join("prod.toml");
        for (text, part) in [
            ("endpoints = ['a:1']\ncolour = 'red'", "prod.toml:2: unknown field `colour`"),
            ("\ncolor = 'pink'", "prod.toml:2: "),
            ("password-from = 'secret'", "prod.toml:1: "),
            ("format = 0", "prod.toml:1: "),
            ("format = 'two'", "prod.toml:1: "),
            ("write = true", "there are no endpoints"),
        ] {
            config_dir::write(&file, text).unwrap();
            let error = contexts.load("prod").unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[tokio::test]
    async fn a_list_with_blanks_and_a_password_in_a_url_are_not_saved() {
        for (endpoint, fix) in [
            ("a:1 b:2", "commas"),
            ("http://a:1\nhttp://b:2", "looks like"),
            ("http://root:secret@a:1", "--user"),
        ] {
            let client = ClientArguments::of_endpoints(vec![endpoint.into()]);
            let error = SavedContext::of_arguments(&client).await.unwrap_err().to_string();
            assert!(error.contains(fix) && !error.contains("secret"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_saved_user_and_socket_mean_what_was_typed() {
        for (password, name) in [("secret", "system:etcd"), ("", "system")] {
            let mut client = ClientArguments::of_endpoints(vec!["unix://Cargo.toml".to_owned()]);
            (client.user, client.password) =
                (Some("system:etcd".to_owned()), Some(password.to_owned()));
            let file =
                toml::to_string(&SavedContext::of_arguments(&client).await.unwrap()).unwrap();
            let saved: SavedContext = toml::from_str(&file).unwrap();
            assert_eq!(saved.arguments().user_without_password(), Some(name));
            assert!(saved.endpoints[0].starts_with("unix:///"), "{file}");
        }
    }
}
