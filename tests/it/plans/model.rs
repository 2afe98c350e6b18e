//! Real etcd answers the scenarios of the plans' simulation as its model does.

use client::FailureKind;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::tools::{self, Engine};
use crate::support::{eventually, ports};

pub fn set_corrupt(client: &Client, member_id: u64, is_raised: bool) {
    let action = if is_raised { AlarmAction::Activate } else { AlarmAction::Deactivate }.into();
    let request = AlarmRequest { action, member_id, alarm: AlarmType::Corrupt.into() };
    client.wait(MaintenanceClient::new(client.channel()).alarm(request)).unwrap();
}

fn play(scenario: &str) {
    let (head, requests) = scenario.split_once(": ").unwrap();
    let engine = if head.starts_with("3.5") { Engine::Etcd35 } else { Engine::Etcd37 };
    let mut cluster = Cluster::start(engine, head[4..].parse().unwrap(), &[]);
    let (client, mut unused) = (cluster.client(0), Vec::new());
    let id = |number: &str| {
        let name = if number == "0" { String::new() } else { format!("n{number}") };
        client.members().unwrap().iter().find(|it| it.name == name).map(|it| it.id)
    };
    let ids: Vec<u64> =
        (1..=cluster.nodes.len()).map(|number| id(&number.to_string()).unwrap()).collect();
    for words in requests.split(", ").map(|it| it.split(' ').collect::<Vec<_>>()) {
        let index = words[1].parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        let member = || index.map_or_else(|| id("0").unwrap(), |index| ids[index]);
        match words[0] {
            "kill" => {
                cluster.nodes[index.unwrap()].kill();
                let inactive = format!(
                    "etcd_network_active_peers{{Local=\"{:x}\",Remote=\"{:x}\"}} 0",
                    ids[0],
                    member()
                );
                eventually("n1 to notice", || {
                    cluster.nodes[0]
                        .http("/metrics")?
                        .1
                        .contains(&inactive)
                        .then_some(())
                        .ok_or(inactive.clone())
                });
            }
            "alarm" | "disarm" => set_corrupt(&client, member(), words[0] == "alarm"),
            // The model has no young connections and no election here, so refusals for those are awaited.
            verb => eventually(&format!("{words:?} in {scenario}"), || {
                unused.push(ports::reserve());
                let result = match verb {
                    "add" => client
                        .add_member(
                            &format!("http://127.0.0.1:{}", unused[unused.len() - 1].number),
                            true,
                        )
                        .map(drop),
                    "promote" => client.promote_member(member()),
                    "remove" => client.remove_member(member()),
                    _ => client.put("key", "").map(drop),
                };
                let kind = |it: crate::support::client::Refusal| {
                    client::Failure::from(tonic::Status::new(it.code, it.text)).kind
                };
                let (said, expected) = (
                    result
                        .map_err(kind)
                        .map_or_else(|it: FailureKind| format!("{it:?}"), |()| "ok".into()),
                    words[words.len() - 1],
                );
                assert!(said != "ok" || expected == "ok", "{words:?} in {scenario}");
                unused.truncate(unused.len() - usize::from(said != "ok"));
                (said == expected).then_some(()).ok_or(said)
            }),
        }
    }
}

#[test]
fn real_etcd_answers_the_scenarios_as_the_model_does() {
    if !tools::has_etcd37() || !tools::are_there([Engine::Etcd35.program()]) {
        return;
    }
    let scenarios = include_str!("../../../tui/operations/src/plans/simulation/scenarios.txt");
    scenarios.lines().filter(|it| !it.starts_with('#')).for_each(play);
}
