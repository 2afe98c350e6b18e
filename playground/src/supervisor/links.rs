//! Proxies and network faults of the supervised nodes.
//!
//! The faults of links survive a restart of a node, and end with the supervisor.

use std::time::Duration;

use link_proxies::LinkProxies;
use protocol::{Capability, ClusterView, LinkFault, NodeState, Refusal, Reply};

use super::{Supervisor, requests::refuse};
use crate::link_selector::LinkSelector;

/// Members that have served for this time have exchanged messages.
const CONNECTED_AFTER: Duration = Duration::from_secs(5);

impl Supervisor {
    /// Starts the proxies. If this fails, nodes run without network faults.
    pub(super) fn start_proxies() -> Option<LinkProxies> {
        LinkProxies::start()
            .inspect_err(|error| tracing::warn!(%error, "the proxies cannot be started"))
            .ok()
    }

    /// Opens the proxy of a node and returns its port. Without a proxy the node connects to its peers
    /// directly.
    pub(super) fn open_proxy(&mut self, node: &str) -> Option<u16> {
        let spec = self.spec.node(node).filter(|_| !self.spec.settings.direct_links)?;
        let (peer_port, proxy_port) = (spec.peer_port, spec.peer_proxy_port());
        match self.proxies.as_ref()?.open(node, peer_port, proxy_port) {
            Ok(()) => Some(proxy_port),
            Err(error) => {
                let text = format!(
                    "runs without a proxy, so its links cannot have faults: port {proxy_port}: {error}"
                );
                self.events.note(Some(node.to_owned()), text);
                None
            }
        }
    }

    pub(super) fn close_proxy(&self, node: &str) {
        if let Some(proxies) = &self.proxies {
            proxies.close(node);
        }
    }

    pub(super) fn link(
        &mut self,
        from: &str,
        to: &str,
        fault: LinkFault,
    ) -> Result<Reply, Refusal> {
        fault.check().map_err(Refusal::from)?;
        let view = self.view();
        let cut = LinkSelector::OneWay(from.to_owned(), to.to_owned());
        let pairs = cut.resolve(&view).map_err(Refusal::from)?;
        if let Some(why) = pairs.iter().find_map(|(from, to)| self.ineffective(&view, from, to)) {
            return Err(refuse(why));
        }
        let Some(proxies) = &self.proxies else {
            return Err(refuse(
                "network faults are not available: the proxies could not be started",
            ));
        };
        proxies.set(pairs.iter().map(|(from, to)| (&**from, &**to)), fault);
        let texts: Vec<String> =
            pairs.iter().map(|(from, to)| format!("link {from}>{to} {}", fault.state())).collect();
        for text in &texts {
            self.events.note(None, text.clone());
        }
        Ok(Reply::Done(texts))
    }

    pub(super) fn heal_links(&mut self) -> Reply {
        let healed = self.proxies.as_ref().map(LinkProxies::heal).unwrap_or_default();
        let links: Vec<String> = healed.iter().map(|(from, to)| format!("{from}>{to}")).collect();
        let calls = self.clients.as_ref().map_or(0, |clients| clients.heal());
        let mut texts = Vec::new();
        texts.extend((!links.is_empty()).then(|| format!("links healed: {}", links.join(", "))));
        texts.extend(
            (calls > 0).then(|| format!("removed {} of calls", text::count(calls, "fault"))),
        );
        for text in &texts {
            self.events.note(None, text.clone());
        }
        texts.extend(texts.is_empty().then(|| "no link has a fault".to_owned()));
        Reply::Done(texts)
    }

    /// Adds the links to a view, and whether they can have faults.
    pub(super) fn show_links(&self, view: &mut ClusterView) {
        let Some(proxies) = &self.proxies else { return };
        view.links = proxies.views();
        let missing = self.link_capability(view);
        for capability in &mut view.capabilities {
            if let Some(reason) = &missing
                && capability.available
                && is_about_links(capability)
            {
                capability.available = false;
                capability.reason.clone_from(reason);
            }
        }
    }

    fn link_capability(&self, view: &ClusterView) -> Option<String> {
        let names = || view.nodes.iter().map(|node| &node.name);
        let mut pairs = names().flat_map(|from| names().map(move |to| (from, to)));
        pairs.find_map(|(from, to)| (from != to).then(|| self.ineffective(view, from, to))?)
    }

    /// Why a fault of this link would have no effect: the traffic between the nodes does not use the
    /// proxies.
    fn ineffective(&self, view: &ClusterView, from: &str, to: &str) -> Option<String> {
        let proxies = self.proxies.as_ref()?;
        let started = |name: &str| view.node(name).is_some_and(|node| node.state.is_live());
        for node in [from, to] {
            if started(node) && proxies.proxy_port(node).is_none() {
                let port = self.spec.node(node)?.peer_proxy_port();
                return Some(format!(
                    "{node} runs without a proxy: make port {port} available, then {}",
                    advice::restart(node, &self.spec.name)
                ));
            }
        }
        let has_served = |name: &str| {
            let node = view.node(name);
            node.is_some_and(|node| {
                node.state == NodeState::Running
                    && node.uptime_seconds.is_some_and(|it| it >= CONNECTED_AFTER.as_secs())
            })
        };
        let silent = !proxies.has_seen(from, to) && !proxies.has_faults();
        (silent && has_served(from) && has_served(to)).then(|| {
            format!(
                "network faults would have no effect: {from} and {to} serve, but their traffic \
                 does not use the proxies"
            )
        })
    }
}

fn is_about_links(capability: &Capability) -> bool {
    capability.name == "link" || capability.name.starts_with("link.")
}
