//! `etcd-tui.toml`: the options of a new cluster, in the user's repository.
//!
//! Invariant: a file that was only found in the current directory names no program, no address to
//! listen on, and no path or address for a node. It may have come with a stranger's repository. Only `drill run`
//! reads the table `[drill]`, and checks that itself.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    path::{Path, PathBuf},
};

use playground::{
    Engine, PlaygroundError,
    spec::{Failover, NodeFlag},
    users::NewUser,
};
use serde::Deserialize;
use toml::Value;

pub const NAME: &str = "etcd-tui.toml";

/// The keys are those of `assets/etcd-tui.schema.json`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterFile {
    pub nodes: Option<usize>,
    pub engine: Option<Engine>,
    pub etcd_bin: Option<PathBuf>,
    pub failover: Option<Failover>,
    pub tls: bool,
    pub proxy: bool,
    pub client_host: Option<IpAddr>,
    pub seed: Option<PathBuf>,
    flags: BTreeMap<String, Value>,
    #[serde(rename = "user")]
    pub users: Vec<NewUser>,
    pub drill: super::drill_settings::DrillSettings,
    #[serde(skip)]
    pub node_flags: Vec<NodeFlag>,
}

impl ClusterFile {
    /// Reads the named file, or else that of the current directory, if there is one.
    pub fn load(named: Option<&Path>) -> Result<Option<Self>, PlaygroundError> {
        let path = named.unwrap_or(Path::new(NAME));
        if named.is_none() && !path.is_file() {
            return Ok(None);
        }
        let text = text::encoding::read_file(path).map_err(|error| error.to_string());
        let file = text.and_then(|text| Self::parse(&text, named.is_some()));
        let mut file =
            file.map_err(|why| PlaygroundError::Usage(format!("{}: {why}", path.display())))?;
        let directory = path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
        for path in
            [&mut file.seed, &mut file.etcd_bin, &mut file.drill.template].into_iter().flatten()
        {
            *path = directory.join(&path);
        }
        Ok(Some(file))
    }

    fn parse(text: &str, is_named: bool) -> Result<Self, String> {
        let mut file: Self = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            format!("line {}: {}", before.matches('\n').count() + 1, error.message())
        })?;
        let mut delicate = file.etcd_bin.as_ref().map(|_| "etcd_bin");
        delicate = delicate.or(file.client_host.map(|_| "client_host"));
        for (name, value) in &file.flags {
            let value = match value {
                Value::String(text) => text.clone(),
                Value::Integer(number) => number.to_string(),
                Value::Boolean(yes) => yes.to_string(),
                _ => {
                    return Err(format!(
                        "the flag {name} needs a string, an integer, true or false"
                    ));
                }
            };
            let flag = format!("{name}={value}");
            if flag.contains(['/', ':', '\\']) {
                delicate = Some(name);
            }
            file.node_flags.push(flag.parse()?);
        }
        match delicate.filter(|_| !is_named) {
            Some(key) => Err(format!(
                "{key} names a binary, a path or an address: if you trust the file, add --file {NAME}"
            )),
            None => Ok(file),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = r#"
        nodes = 1
        engine = "etcd"
        etcd_bin = "bin/etcd"
        failover = "etcd"
        tls = true
        proxy = true
        client_host = "127.0.0.2"
        seed = "keys.yaml"
        flags = { max-txn-ops = 256, auto-compaction-retention = "1h", pre-vote = false }
        user = [{ name = "a", password = "b", read = ["/"], write = [], readwrite = [] }]
        [drill]
        suite = "client-full"
        skip = []
        require = []
        command = ["x"]
        ready = "x"
        load = "x"
        check = "x"
        template = "x"
        instances = 2
        restart = true
        patience = "1m"
        jobs = 4"#;

    #[test]
    fn the_schema_has_the_keys_of_the_file() {
        let flags = ClusterFile::parse(WHOLE, true).unwrap().node_flags;
        let flags: Vec<String> = flags.iter().map(ToString::to_string).collect();
        assert_eq!(
            flags,
            ["--auto-compaction-retention=1h", "--max-txn-ops=256", "--pre-vote=false"]
        );
        let schema = include_str!("../../../assets/etcd-tui.schema.json");
        let schema: serde_json::Value = serde_json::from_str(schema).unwrap();
        let file: serde_json::Value = toml::from_str(WHOLE).unwrap();
        let keys = |of: &serde_json::Value| -> std::collections::BTreeSet<String> {
            of.as_object().unwrap().keys().cloned().collect()
        };
        assert_eq!(keys(&schema["properties"]), keys(&file));
        assert_eq!(keys(&schema["properties"]["drill"]["properties"]), keys(&file["drill"]));
        assert_eq!(
            keys(&schema["properties"]["user"]["items"]["properties"]),
            keys(&file["user"][0])
        );
    }

    #[test]
    fn a_file_that_was_only_found_names_no_program_path_or_address() {
        for text in ["etcd_bin = 'x'", "client_host = '127.0.0.2'", "flags.log-outputs = '../../x'"]
        {
            assert!(ClusterFile::parse(text, false).unwrap_err().contains("--file"), "{text}");
            assert!(ClusterFile::parse(text, true).is_ok(), "{text}");
        }
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, said) in [
            ("nodes = 3\nnode = 1", "line 2: unknown field `node`"),
            ("nodes = -1", "line 1"),
            ("drill.jobs = 0", "from 1 to 16"),
            ("drill.command = 'x y'", "as a list"),
            ("drill.patience = 30", "in quotes"),
            ("flags.data-dir = 'x'", "the launcher decides --data-dir"),
            ("flags.max_txn_ops = 1", "is not a flag of etcd"),
            ("flags.cors = []", "needs a string"),
        ] {
            let error = ClusterFile::parse(text, true).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }
}
