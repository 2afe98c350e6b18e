//! The command line and the environment of a node.
//!
//! Both follow from the plan alone, so every restart uses the same. etcd has no flag to end with its
//! supervisor. So it is started through this program ([`GUARD`]), which asks the kernel for that and
//! then replaces itself with etcd.
//!
//! An etcd advertises 0.0.0.0 as its peer address. Go never uses a proxy for loopback addresses, and
//! 0.0.0.0 reaches this machine without counting as one. So traffic between members passes the
//! proxies of the links.

use etcd_facts::{Behaviour, Version};

use crate::{
    certificates::Certificates,
    dirs::ClusterDirs,
    spec::{ClusterSpec, Engine, Failover, NodeSpec},
};

/// The hidden subcommand of this program that replaces itself with another program.
pub const GUARD: &str = "__guard";

/// The hidden subcommand that runs a user's program, and ends the processes that it leaves behind.
pub const KEEPER: &str = "__keep";

/// How a node is started.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Command {
    /// The arguments for this program.
    pub argv: Vec<String>,
    /// The command line for users who want to start the node by hand.
    pub shown: Vec<String>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
}

/// The command that starts `node`. It ends with the process `supervisor`, and connects to its peers
/// through the proxy on port `proxy`.
pub fn command(
    spec: &ClusterSpec,
    node: &NodeSpec,
    dirs: &ClusterDirs,
    supervisor: u32,
    proxy: Option<u16>,
) -> Command {
    match (spec.engine, spec.binary_of(node)) {
        (Engine::Etcd, Some(binary)) => {
            let mut shown = vec![binary.path.display().to_string()];
            shown.extend(common_flags(spec, node, dirs));
            shown.extend(etcd_flags(spec, binary.version));
            let mut argv = vec![GUARD.to_owned(), supervisor.to_string()];
            argv.extend(shown.iter().cloned());
            let environment = proxy.map(proxy_environment).unwrap_or_default();
            Command { argv, shown, environment }
        }
        (Engine::Builtin | Engine::Etcd, _) => {
            let mut argv = vec!["node".to_owned()];
            argv.extend(common_flags(spec, node, dirs));
            argv.push("--log-format=json".to_owned());
            argv.extend(chosen_flags(spec));
            if spec.settings.failover == Some(Failover::Etcd) {
                argv.push("--fast-failover=false".to_owned());
            }
            let shown = argv.clone();
            argv.push(format!("--die-with-parent={supervisor}"));
            argv.push(format!("--fault-file={}", dirs.faults(&node.name).display()));
            argv.push(format!("--owner-token-file={}", dirs.owner_token().display()));
            if let Some(port) = proxy {
                argv.push(format!("--peer-proxy=http://127.0.0.1:{port}"));
            }
            Command { argv, shown, environment: Vec::new() }
        }
    }
}

/// Host names that nodes accept. This keeps web pages from using the cluster through a browser: by a
/// domain that resolves to this machine, or by posting a form. etcd prevents only the first.
const HOSTS: &str = "127.0.0.1,localhost";

fn common_flags(spec: &ClusterSpec, node: &NodeSpec, dirs: &ClusterDirs) -> Vec<String> {
    let state = node.initial_cluster_state.as_str();
    let token = node.token.as_ref().unwrap_or(&spec.token);
    let data_dir = dirs.data(&node.name).display().to_string();
    let own_pages = HOSTS.split(',').map(|host| format!("http://{host}:{}", node.client_port));
    let own_pages = own_pages.collect::<Vec<_>>().join(",");
    let mut listened = vec![node.client_url(), spec.access.url(node)];
    listened.dedup();
    listened.truncate(if spec.access.proxy { 1 } else { 2 });
    let hosts = [vec![HOSTS.to_owned()], spec.access.other_hosts()].concat().join(",");
    let flags: [(&str, &str); 11] = [
        ("name", &node.name),
        ("data-dir", &data_dir),
        ("listen-client-urls", &listened.join(",")),
        ("advertise-client-urls", &spec.access.url(node)),
        ("listen-peer-urls", &node.listen_peer_url()),
        ("initial-advertise-peer-urls", &node.peer_url()),
        ("initial-cluster", &node.initial_cluster),
        ("initial-cluster-token", token),
        ("initial-cluster-state", state),
        ("host-whitelist", &hosts),
        ("cors", &own_pages),
    ];
    let mut flags: Vec<_> = flags.iter().map(|(flag, value)| format!("--{flag}={value}")).collect();
    if spec.access.tls && !spec.access.proxy {
        let files = Certificates::of(dirs);
        flags.push(format!("--cert-file={}", files.node.display()));
        flags.push(format!("--key-file={}", files.node_key.display()));
        flags.push(format!("--trusted-ca-file={}", files.authority.display()));
        flags.push("--client-cert-auth=true".to_owned());
    }
    flags
}

fn etcd_flags(spec: &ClusterSpec, version: Version) -> Vec<String> {
    let mut flags = Vec::new();
    if !version.has(Behaviour::LogsJson) {
        flags.push("--logger=zap".to_owned());
    }
    if !version.has(Behaviour::PreVotes) && spec.settings.pre_vote.is_none() {
        flags.push("--pre-vote=true".to_owned());
    }
    flags.extend(chosen_flags(spec));
    flags
}

/// The flags that the user has chosen. The last of repeated flags counts.
fn chosen_flags(spec: &ClusterSpec) -> impl Iterator<Item = String> {
    spec.flags.iter().map(ToString::to_string).chain(spec.settings.flags())
}

/// Both cases, because the one that Go prefers depends on its version.
fn proxy_environment(port: u16) -> Vec<(String, String)> {
    let names = ["HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy"];
    names.map(|name| (name.to_owned(), format!("http://127.0.0.1:{port}"))).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        dirs::Home,
        spec::{Binary, Settings},
    };

    fn founders(engine: Engine, version: &str) -> ClusterSpec {
        let binary = Binary {
            path: "/opt/etcd".into(),
            version: version.parse().unwrap(),
            sha256: String::new(),
        };
        let binary = (engine == Engine::Etcd).then_some(binary);
        ClusterSpec::new("default", 3, 23790, 7, false).run_by(engine, binary)
    }

    fn of(spec: &ClusterSpec, proxy: Option<u16>) -> Command {
        command(spec, &spec.nodes[1], &Home::new("/state").cluster("default"), 42, proxy)
    }

    #[test]
    fn our_own_node_gets_a_complete_command_line() {
        let argv = of(&founders(Engine::Builtin, "3.5.1"), None).argv.join(" ");
        assert_eq!(
            argv,
            "node --name=n2 --data-dir=/state/clusters/default/nodes/n2/data \
             --listen-client-urls=http://127.0.0.1:23800 \
             --advertise-client-urls=http://127.0.0.1:23800 \
             --listen-peer-urls=http://127.0.0.1:23801 \
             --initial-advertise-peer-urls=http://127.0.0.1:23801 \
             --initial-cluster=n1=http://127.0.0.1:23791,n2=http://127.0.0.1:23801,\
             n3=http://127.0.0.1:23811 --initial-cluster-token=default-0000000000000007 \
             --initial-cluster-state=new --host-whitelist=127.0.0.1,localhost \
             --cors=http://127.0.0.1:23800,http://localhost:23800 --log-format=json --die-with-parent=42 \
             --fault-file=/state/clusters/default/nodes/n2/faults \
             --owner-token-file=/state/clusters/default/owner-token"
        );
    }

    #[test]
    fn an_etcd_is_guarded_and_gets_the_flags_of_its_version() {
        let mut spec = founders(Engine::Etcd, "3.4.23");
        let old = of(&spec, Some(23803));
        assert_eq!(old.argv[..3], ["__guard", "42", "/opt/etcd"]);
        assert_eq!(old.argv[2..], old.shown);
        let has = |command: &Command, flag: &str| command.shown.iter().any(|it| it == flag);
        assert!(has(&old, "--logger=zap") && has(&old, "--pre-vote=true"));
        assert!(has(&old, "--listen-peer-urls=http://127.0.0.1:23801"));
        assert!(has(&old, "--initial-advertise-peer-urls=http://0.0.0.0:23801"));
        assert_eq!(old.environment.len(), 4);
        assert!(old.environment.iter().all(|(_, value)| value == "http://127.0.0.1:23803"));
        spec.settings = Settings { pre_vote: Some(false), ..Settings::default() };
        assert!(has(&of(&spec, None), "--pre-vote=false"));
        assert!(!has(&of(&spec, None), "--pre-vote=true"));
        let new = of(&founders(Engine::Etcd, "3.5.1"), None);
        assert!(!has(&new, "--logger=zap") && new.environment.is_empty());
    }

    #[test]
    fn a_node_can_have_a_program_of_its_own() {
        let mut spec = founders(Engine::Etcd, "3.4.23");
        spec.nodes[1].binary = Some(Binary {
            path: "/opt/newer".into(),
            version: "3.5.1".parse().unwrap(),
            sha256: String::new(),
        });
        assert_eq!(of(&spec, None).shown[0], "/opt/newer");
        assert!(!of(&spec, None).shown.iter().any(|it| it == "--logger=zap"));
    }
}
