//! The programs that a user has requested for a cluster: `--engine`, `--etcd-bin`, `--node-bin`.
//!
//! A new cluster runs the requested programs. An existing cluster keeps its engine, because the data
//! formats differ; the etcd programs of its nodes can be replaced while it is down, for upgrades.

use super::Version;
use std::path::{Path, PathBuf};

use super::{Binary, ClusterSpec, Engine};
use crate::PlaygroundError;

/// The requested programs.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct EngineChoice {
    /// The kind of node; `None` if not specified.
    pub engine: Option<Engine>,
    /// The program of all nodes.
    pub etcd_bin: Option<PathBuf>,
    /// The programs of single nodes, by name.
    pub node_bins: Vec<(String, PathBuf)>,
}

impl EngineChoice {
    /// The same programs as those of an existing cluster, for a new one of `nodes` nodes.
    pub fn like(spec: &ClusterSpec, nodes: usize) -> Self {
        let founders = ClusterSpec::new(&spec.name, nodes, spec.base_port, 0, true);
        let founds = |name: &str| founders.nodes.iter().any(|node| node.name == name);
        let path = |binary: &Binary| binary.path.clone();
        let own = spec.nodes.iter().filter(|node| founds(&node.name));
        let own = own.filter_map(|node| Some((node.name.clone(), path(node.binary.as_ref()?))));
        Self {
            engine: Some(spec.engine),
            etcd_bin: spec.binary.as_ref().map(path),
            node_bins: own.collect(),
        }
    }

    /// The same choice as command-line arguments.
    pub fn args(&self) -> Vec<String> {
        if self.engine.unwrap_or_default() == Engine::Builtin {
            return Vec::new();
        }
        let engine = ["--engine".to_owned(), Engine::Etcd.as_str().to_owned()];
        let of_all = self.etcd_bin.iter();
        let of_all = of_all.flat_map(|path| ["--etcd-bin".to_owned(), path.display().to_string()]);
        let own = self.node_bins.iter().flat_map(|(name, path)| {
            ["--node-bin".to_owned(), format!("{name}={}", path.display())]
        });
        engine.into_iter().chain(of_all).chain(own).collect()
    }

    /// Reads `n3=/opt/etcd`.
    pub fn node_bin(text: &str) -> Result<(String, PathBuf), PlaygroundError> {
        match text.split_once('=') {
            Some((node, path)) if !node.is_empty() && !path.is_empty() => {
                Ok((node.to_owned(), PathBuf::from(path)))
            }
            _ => Err(PlaygroundError::Usage(format!(
                "{text:?} is not NODE=PATH: use the form --node-bin n3=/opt/etcd-3.5/etcd"
            ))),
        }
    }

    /// Whether a program was specified.
    fn names_a_program(&self) -> bool {
        self.etcd_bin.is_some() || !self.node_bins.is_empty()
    }

    /// Completes the plan of a new cluster.
    pub fn plan(&self, spec: ClusterSpec) -> Result<ClusterSpec, PlaygroundError> {
        let engine = self.engine.unwrap_or(match self.names_a_program() {
            true => Engine::Etcd,
            false => Engine::Builtin,
        });
        match engine {
            Engine::Builtin if self.names_a_program() => Err(PlaygroundError::Usage(
                "--etcd-bin and --node-bin need --engine etcd: the builtin engine is part of \
                 etcd-tui"
                    .to_owned(),
            )),
            Engine::Builtin => Ok(spec),
            Engine::Etcd => {
                let binary = Binary::find(self.etcd_bin.as_deref())?;
                let mut spec = spec.run_by(Engine::Etcd, Some(binary));
                self.equip(&mut spec)?;
                Ok(spec)
            }
        }
    }

    /// Checks the programs of a stopped cluster and replaces those that were specified. Returns
    /// remarks about every difference, and whether the plan has changed.
    pub fn revise(&self, spec: &mut ClusterSpec) -> Result<(Vec<String>, bool), PlaygroundError> {
        let mut remarks: Vec<String> = self.mismatch(spec).into_iter().collect();
        if spec.engine == Engine::Builtin {
            return Ok((remarks, false));
        }
        let before = spec.clone();
        if let Some(path) = &self.etcd_bin {
            spec.binary = Some(Binary::examine(path)?);
            for node in &mut spec.nodes {
                node.binary = None;
            }
        } else if let Some(binary) = &spec.binary {
            spec.binary = Some(Binary::examine(&binary.path)?);
        }
        for node in &mut spec.nodes {
            if let Some(binary) = &node.binary {
                node.binary = Some(Binary::examine(&binary.path)?);
            }
        }
        self.equip(spec)?;
        for (old, new) in before.nodes.iter().zip(&spec.nodes) {
            if let (Some(was), Some(is)) = (before.binary_of(old), spec.binary_of(new))
                && was != is
            {
                remarks.push(format!(
                    "{} now runs etcd {} at {}, before it was {}",
                    new.name,
                    is.version,
                    is.path.display(),
                    if was.version == is.version {
                        "another build".into()
                    } else {
                        was.version.to_string()
                    },
                ));
            }
        }
        Ok((remarks, before != *spec))
    }

    /// Remarks about requests that a running cluster cannot fulfil.
    pub fn remarks(&self, spec: &ClusterSpec) -> Vec<String> {
        let mut remarks: Vec<String> = self.mismatch(spec).into_iter().collect();
        if remarks.is_empty() && self.names_a_program() {
            remarks.push(format!(
                "cluster {} is running and keeps its binaries: run {} first",
                spec.name,
                advice::down(&spec.name)
            ));
        }
        remarks
    }

    fn mismatch(&self, spec: &ClusterSpec) -> Option<String> {
        let asked = match self.engine {
            None if self.names_a_program() => Engine::Etcd,
            asked => asked?,
        };
        (asked != spec.engine).then(|| {
            format!(
                "cluster {} keeps its engine, {}: another engine cannot read its data",
                spec.name,
                spec.engine.as_str()
            )
        })
    }

    fn equip(&self, spec: &mut ClusterSpec) -> Result<(), PlaygroundError> {
        for (name, path) in &self.node_bins {
            let binary = Binary::examine(path)?;
            let Some(node) = spec.nodes.iter_mut().find(|node| node.name == *name) else {
                let known: Vec<&str> = spec.nodes.iter().map(|node| node.name.as_str()).collect();
                return Err(PlaygroundError::Usage(format!(
                    "there is no node {name} for --node-bin: the nodes are {}",
                    known.join(", ")
                )));
            };
            node.binary = Some(binary);
        }
        Ok(())
    }
}

impl ClusterSpec {
    /// Gives a node another etcd. When all nodes have it, it is that of new nodes, too.
    pub fn set_program(&mut self, name: &str, path: &Path) -> Result<Version, PlaygroundError> {
        let refused = |text: String| Err(PlaygroundError::Refused(text));
        if self.engine == Engine::Builtin {
            return refused(format!("cluster {} runs the builtin engine, and no etcd", self.name));
        }
        let binary = Binary::examine(path)?;
        match self.nodes.iter_mut().find(|node| node.name == name) {
            Some(node) => node.binary = Some(binary.clone()),
            None => return refused(format!("cluster {} has no node {name}", self.name)),
        }
        if self.nodes.iter().all(|node| node.binary.as_ref() == Some(&binary)) {
            self.nodes.iter_mut().for_each(|node| node.binary = None);
            self.binary = Some(binary.clone());
        }
        Ok(binary.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> ClusterSpec {
        ClusterSpec::new("a", 3, 23790, 1, false)
    }

    #[test]
    fn the_default_engine_is_our_own_node() {
        let planned = EngineChoice::default().plan(spec()).unwrap();
        assert_eq!((planned.engine, planned.binary), (Engine::Builtin, None));
    }

    #[test]
    fn a_program_for_our_own_engine_is_a_contradiction() {
        let choice = EngineChoice {
            engine: Some(Engine::Builtin),
            etcd_bin: Some("/x".into()),
            ..EngineChoice::default()
        };
        assert!(choice.plan(spec()).unwrap_err().is_usage());
    }

    #[test]
    fn a_cluster_keeps_its_engine_with_a_remark() {
        let choice = EngineChoice { engine: Some(Engine::Etcd), ..EngineChoice::default() };
        let mut planned = spec();
        let (remarks, changed) = choice.revise(&mut planned).unwrap();
        assert!(remarks[0].contains("keeps its engine, builtin") && !changed);
        assert_eq!(planned, spec());
        assert!(EngineChoice::default().remarks(&spec()).is_empty());
    }

    #[test]
    fn another_cluster_runs_the_same_programs_as_far_as_it_has_the_nodes() {
        let binary = |path: &str| Binary {
            path: path.into(),
            version: "3.6.6".parse().unwrap(),
            sha256: String::new(),
        };
        let mut etcd =
            ClusterSpec::new("a", 5, 23790, 1, false).run_by(Engine::Etcd, Some(binary("/e36")));
        etcd.nodes[1].binary = Some(binary("/e35"));
        etcd.nodes[4].binary = Some(binary("/e34"));
        let three = EngineChoice::like(&etcd, 3);
        assert_eq!(three.engine, Some(Engine::Etcd));
        assert_eq!(three.node_bins, [("n2".to_owned(), "/e35".into())]);
        let said = three.args().join(" ");
        assert_eq!(said, "--engine etcd --etcd-bin /e36 --node-bin n2=/e35");
        assert_eq!(EngineChoice::like(&etcd, 5).node_bins.len(), 2);
        assert!(EngineChoice::like(&spec(), 5).args().is_empty());
    }

    #[test]
    fn node_bins_are_a_name_and_a_path() {
        assert_eq!(EngineChoice::node_bin("n3=/a=b").unwrap(), ("n3".to_owned(), "/a=b".into()));
        for text in ["", "n3", "=x", "n3="] {
            assert!(EngineChoice::node_bin(text).unwrap_err().is_usage(), "{text:?}");
        }
    }
}
