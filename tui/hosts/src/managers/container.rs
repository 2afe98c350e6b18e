//! A container of docker or podman that no unit runs.
//!
//! Invariant: the container is never recreated, so it keeps its image and its flags.

use protocol::NodeAction;
use text::shell::quote;

use super::{
    Definition, Identity, Launcher, Operation, Preflight, ServiceManager, Tail, TrialPlan, process,
};
use crate::launch::ONE_OFF;
use crate::lines::{Invocation, container_variables, words};
use crate::owner::FirstStart;
use crate::{Launch, Site, StartKind};

pub struct Container<'a> {
    pub engine: &'a str,
    pub name: &'a str,
    pub image: &'a str,
    pub network: &'a str,
}

impl Container<'_> {
    fn tell(&self, verb: &str) -> Vec<String> {
        vec![format!("{} {verb} {}", quote(self.engine), quote(self.name))]
    }

    /// The command that runs `launch` in a container like that of the member.
    fn sibling(&self, launch: &Launch) -> Invocation {
        let run = [
            self.engine,
            "run",
            "--rm",
            "--network=host",
            "--volumes-from",
            self.name,
            "--entrypoint",
            &launch.program,
        ];
        let run = words(&run.map(str::to_owned));
        let variables = container_variables(&launch.variables);
        let rest = words(launch.owner.run_options.iter().chain(&launch.arguments));
        Invocation { words: format!("{run} {} {rest}", variables.words), ..variables }
    }

    fn can_run_sibling(&self, launch: &Launch) -> Vec<String> {
        let mut arguments = vec![self.engine.to_owned(), self.name.to_owned()];
        arguments
            .extend(launch.tls_files().into_iter().filter(|path| launch.on_host(path).is_none()));
        let variables = vec![(ONE_OFF.into(), "1".into())].into();
        let probe = Launch { arguments: vec!["--version".into()], variables, ..launch.clone() };
        let version = self.sibling(&probe).words;
        vec![
            format!("has_programs setsid; are_shared_files {}", words(&arguments)),
            format!(
                r#"said=$(print_input | {version} 2>&1) || fail "no second container of its image starts: $(echo "$said" | head -n 1)""#
            ),
        ]
    }
}

impl ServiceManager for Container<'_> {
    fn identity(&self) -> Identity {
        Identity::Container { engine: self.engine.to_owned(), name: self.name.to_owned() }
    }

    fn refusal(&self, site: &Site, operation: Operation) -> Option<&str> {
        match operation {
            Operation::Rebuild
                if self.network != "host" && self.first_start(site, "").is_none() =>
            {
                Some("its container has a network of its own, in which no other can take its place")
            }
            Operation::Upgrade => Some("a container keeps its image: recreate it"),
            Operation::Act(_) | Operation::Rebuild => None,
        }
    }

    fn preflight(&self, site: &Site, preflight: Preflight) -> Vec<String> {
        match preflight {
            Preflight::FirstStart if self.first_start(site, "") == Some(FirstStart::OneOff) => {
                self.can_run_sibling(&site.launch)
            }
            Preflight::Control | Preflight::FirstStart | Preflight::Upgrade(_) => Vec::new(),
        }
    }

    fn trial(&self, _site: &Site, _kind: &StartKind) -> TrialPlan {
        TrialPlan::Run(Definition::Process, Launcher::SameContainer)
    }

    fn act(&self, site: &Site, action: NodeAction) -> Vec<String> {
        match action {
            NodeAction::Kill => self.tell("kill"),
            NodeAction::Pause => self.tell("pause"),
            NodeAction::Resume => self.tell("unpause"),
            _ => process::act(self, site, action, process::kill),
        }
    }

    fn hold(&self, _site: &Site) -> Vec<String> {
        self.tell("stop")
    }

    fn start(&self, _site: &Site) -> Vec<String> {
        self.tell("start")
    }

    fn first_start(&self, site: &Site, _initial_cluster: &str) -> Option<FirstStart> {
        if site.launch.config_file().is_some() {
            FirstStart::in_config_file(&site.launch)
        } else if self.network == "host" {
            Some(FirstStart::OneOff)
        } else {
            None
        }
    }

    fn upgrade(&self, _site: &Site, _program: &str) -> Vec<String> {
        Vec::new()
    }

    fn log(&self, _site: &Site, tail: Tail) -> Option<String> {
        let engine = quote(self.engine);
        let name = quote(self.name);
        Some(match tail {
            Tail::Last { lines, follows } => {
                format!("{engine} logs --tail {} {name}", super::last_arguments(lines, follows))
            }
            Tail::Since(seconds) => format!("container_since {seconds} {engine} {name}"),
        })
    }

    fn one_off(&self, launch: &Launch) -> Invocation {
        let sibling = self.sibling(launch);
        Invocation { words: format!("0 / {}", sibling.words), ..sibling }
    }

    fn image(&self) -> Option<&str> {
        Some(self.image)
    }
}
