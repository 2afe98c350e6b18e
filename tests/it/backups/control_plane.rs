//! Putting back under a real API server and controller manager. kubectl judges the result.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{Lab, SAVED};
use crate::support::etcdctl::Running;
use crate::support::tools::{self, Engine};
use crate::support::{ports, within};

const LONG: Duration = Duration::from_secs(300);

impl Lab {
    fn program(&self, name: &str, words: &str) -> Command {
        let mut command = Command::new(tools::kubernetes(name).unwrap());
        command
            .args(words.split_whitespace())
            .current_dir(self.path(""))
            .env_clear()
            .env("HOME", self.path(""));
        command
    }

    fn kubectl(&self, words: &str) -> String {
        within(LONG, words, || {
            let output = self
                .program("kubectl", &format!("--kubeconfig=config -n shop {words}"))
                .output()
                .unwrap();
            if output.status.success() {
                Ok(String::from_utf8(output.stdout).unwrap())
            } else {
                Err(format!("{output:?}"))
            }
        })
    }

    fn apply(&self, items: Vec<Value>) -> Vec<Value> {
        fs::write(
            self.path("list.json"),
            json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string(),
        )
        .unwrap();
        let applied: Value =
            serde_json::from_str(&self.kubectl("apply --server-side -f list.json -o json"))
                .unwrap();
        applied["items"].as_array().unwrap().clone()
    }

    fn start_control_plane(&self, port: u16) -> [Running; 2] {
        fs::write(self.path("tokens"), "token,admin,1,system:masters\n").unwrap();
        let key = rcgen::KeyPair::generate().unwrap();
        fs::write(self.path("key"), key.serialize_pem() + &key.public_key_pem()).unwrap();
        let cluster = json!({ "server": format!("https://127.0.0.1:{port}"), "insecure-skip-tls-verify": true });
        let config = json!({
            "current-context": "x", "users": [{ "name": "x", "user": { "token": "token" } }],
            "clusters": [{ "name": "x", "cluster": cluster }], "contexts": [{ "name": "x", "context": { "cluster": "x", "user": "x" } }],
        });
        fs::write(self.path("config"), config.to_string()).unwrap();
        let flags = format!(
            "--etcd-servers={} --secure-port={port} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --cert-dir=certs \
             --endpoint-reconciler-type=none --token-auth-file=tokens --service-account-issuer=x \
             --service-account-key-file=key --service-account-signing-key-file=key",
            self.cluster.endpoints()[0]
        );
        let server = Running::start(self.program("kube-apiserver", &flags));
        self.kubectl("get --raw /readyz");
        self.kubectl("create namespace shop");
        fs::write(self.path("shop.yaml"), include_str!("shop.yaml")).unwrap();
        self.kubectl("apply -f shop.yaml");
        self.kubectl("get orders");
        // Only now, so that the garbage collector knows the custom resource from its start.
        let flags = "--kubeconfig=config --secure-port=0 --leader-elect=false --kube-api-qps=200";
        [server, Running::start(self.program("kube-controller-manager", flags))]
    }

    fn objects(&self) -> String {
        self.kubectl("get deploy,rs,sts,job,svc,sa,cm,secret,pvc,orders -o custom-columns=:.kind,:.metadata.name,:.metadata.uid,:.metadata.deletionTimestamp,:.data.a,:.status.phase")
    }

    fn await_pods_and_volume(&self) {
        within(LONG, "the pods and the volume", || {
            let listed = self.kubectl("get pods,pv,pvc");
            if ["pod/", "Bound"].map(|word| listed.matches(word).count()) == [4, 2] {
                Ok(())
            } else {
                Err(listed)
            }
        });
    }

    fn assert_whole_for_a_minute(&self, objects: &str) {
        self.await_pods_and_volume();
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(60) {
            assert_eq!(self.objects(), objects);
        }
    }
}

fn dependents(kind: &str, owners: &[Value]) -> Vec<Value> {
    let dependent = |owner: &Value| {
        let name = &owner["metadata"]["name"];
        let reference = json!({ "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name, "uid": owner["metadata"]["uid"] });
        json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name, "ownerReferences": [reference] }, "data": { "a": "YQ==" } })
    };
    owners.iter().map(dependent).collect()
}

#[test(Kubernetes)]
fn a_deleted_namespace_and_deleted_owners_come_back_and_stay() {
    let (lab, port) = (Lab::start(Engine::Etcd37, 1, &[]).unwrap(), ports::reserve());
    let _servers = lab.start_control_plane(port.number);
    let mut backup = lab.follow("");
    backup.until(SAVED);
    // Three generations, in several transactions.
    let order = |number| json!({ "apiVersion": "shop.example/v1", "kind": "Order", "metadata": { "name": format!("o{number}") } });
    let secrets = lab.apply(dependents("Secret", &lab.apply((0..100).map(order).collect())));
    lab.apply(dependents("ConfigMap", &secrets));
    lab.await_pods_and_volume();
    let objects = lab.objects();

    lab.kubectl("delete namespace shop");
    lab.covered();
    println!("{}", lab.run(0, "put-back --namespace shop --snapshot STORE --cluster prod --write"));
    lab.assert_whole_for_a_minute(&objects);

    let before = lab.covered();
    lab.kubectl("delete orders,sts --all --wait=false");
    within(LONG, "the garbage collector", || match lab.kubectl("get secret,pvc,cm -o name") {
        left if left.lines().count() == 1 => Ok(()),
        left => Err(left),
    });
    println!(
        "{}",
        lab.run(
            0,
            &format!("put-back / --exact --snapshot STORE --at {before} --cluster prod --write")
        )
    );
    lab.assert_whole_for_a_minute(&objects);
}
