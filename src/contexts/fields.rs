//! A context as the fields of the terminal UI's form.
//!
//! Invariant: what has no field stays as it was, while the cluster is reached in the same way.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use tui::{ContextFields, ReachBy};

use super::{PasswordSource, SavedContext, store_place};
use crate::client_arguments::ClientArguments;
use crate::{config_dir, settings};

impl SavedContext {
    /// What was typed into the fields of the terminal UI. `before` is the context that it replaces.
    pub async fn of_fields(fields: &ContextFields, before: Option<Self>) -> anyhow::Result<Self> {
        let wrong = |field: &str, problem: String| anyhow!("{field}: {problem}");
        let text = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let path = |path: &String| text(path).map(|path| config_dir::in_home(Path::new(&path)));
        let write = is_yes("May change it", &fields.write)?;
        let backup = text(&fields.backup)
            .map(|place| store_place(&place))
            .transpose()
            .map_err(|error| wrong("Backup store", error.to_string()))?;
        let color = text(&fields.color).map(|color| color.parse()).transpose();
        let source = text(&fields.password_from).map(|source| source.parse()).transpose();
        let client = ClientArguments {
            cacert: path(&fields.cacert),
            cert: path(&fields.cert),
            key: path(&fields.key),
            user: text(&fields.user),
            user_is_name: before
                .as_ref()
                .is_some_and(|it| it.user_is_name && it.user == text(&fields.user)),
            insecure_skip_tls_verify: before
                .as_ref()
                .is_some_and(|before| before.insecure_skip_tls_verify),
            ..ClientArguments::of_endpoints(
                fields.endpoints.split_terminator(',').map(str::to_owned).collect(),
            )
        };
        Ok(Self {
            password_from: source.map_err(|it| wrong("Password from", it))?.unwrap_or_default(),
            color: color.map_err(|it| wrong("Colour", it))?,
            write,
            backup,
            separator: text(&fields.separator)
                .map(|it| settings::separator(&it))
                .transpose()
                .map_err(|it| wrong("Separator", it))?,
            ..Self::of_arguments(&client).await?.routed_like(
                before.unwrap_or_default().with_route_of(fields)?,
                client.names_members(),
            )
        })
    }

    /// The same as texts for the fields of the terminal UI.
    pub fn fields(&self, name: &str) -> ContextFields {
        let path = |path: &Option<PathBuf>| {
            path.as_ref().map(|path| path.display().to_string()).unwrap_or_default()
        };
        let has_source = self.password_from != PasswordSource::Prompt;
        ContextFields {
            name: name.to_owned(),
            endpoints: self.endpoints.join(","),
            cacert: path(&self.cacert),
            cert: path(&self.cert),
            key: path(&self.key),
            user: self.user.clone().unwrap_or_default(),
            password_from: if has_source { self.password_from.to_string() } else { String::new() },
            color: self.color.map(|color| color.to_string()).unwrap_or_default(),
            write: if self.write { "yes" } else { "no" }.to_owned(),
            separator: self.separator.map(String::from).unwrap_or_default(),
            reach_by: self.reached_by(),
            ssh: self.ssh.join(","),
            kube: self.kube.clone().unwrap_or_default(),
            pods: self.pods.clone().unwrap_or_default(),
            read_key: if self.read_key { "yes" } else { "" }.to_owned(),
            backup: path(&self.backup),
            ..ContextFields::default()
        }
    }

    fn reached_by(&self) -> ReachBy {
        match (&self.kube, &self.ssh[..]) {
            (Some(_), _) => ReachBy::Kubectl,
            (None, []) => ReachBy::Urls,
            (None, _) => ReachBy::Ssh,
        }
    }

    fn with_route_of(self, fields: &ContextFields) -> anyhow::Result<Self> {
        let mut route = if self.reached_by() == fields.reach_by { self } else { Self::default() };
        match fields.reach_by {
            ReachBy::Urls => return Ok(route),
            ReachBy::Ssh => {
                route.ssh = operations::request::list(&fields.ssh);
                anyhow::ensure!(!route.ssh.is_empty(), "Hosts: write at least one");
            }
            ReachBy::Kubectl => {
                if route.kube.replace(fields.kube.clone()).as_ref() != Some(&fields.kube) {
                    route.kube_uid = None;
                }
                route.pods = Some(fields.pods.clone()).filter(|labels| !labels.is_empty());
            }
        }
        route.read_key = is_yes("May read key", &fields.read_key)?;
        Ok(route)
    }
}

pub fn is_yes(field: &str, text: &str) -> anyhow::Result<bool> {
    match text {
        "" | "no" => Ok(false),
        "yes" => Ok(true),
        _ => Err(anyhow!("{field}: write yes or no")),
    }
}
