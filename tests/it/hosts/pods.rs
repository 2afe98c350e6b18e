//! The incidents of a StatefulSet on a real Kubernetes, under a writer: see `tests/hosts/kubernetes/lab`.
//!
//! etcd-tui has only the Roles of the manual. Results are read with kubectl and etcdctl.

use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use super::lab::{BOOT, Lab};
use crate::support::tools::Ctl;
use crate::support::within;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const WRITES_EVERY: Duration = Duration::from_secs(2);
/// Makes the stop of etcd-2 come after its start script has joined the cluster. With a password, the race stays open.
const LATE_KUBECTL: &str = r#"[ ! -s login ] || exit 0
real=$(command -v kubectl)
cat >bin/kubectl <<END
#!/bin/sh
case "\$*" in
*dry-run*) ;;
*"Stopped by"*) until $real logs etcd-2 2>&1 | grep -q 'ready to serve'; do sleep 1; done ;;
esac
exec $real "\$@"
END
chmod +x bin/kubectl"#;

/// kubectl and etcdctl in the lab.
#[derive(Clone)]
struct Tools {
    lab: PathBuf,
    has_tls: bool,
}

impl Tools {
    fn run(&self, script: &str) -> Result<String, String> {
        let output = Command::new(self.lab.join("laptop"))
            .args(["sh", "-ec", script])
            .current_dir(&self.lab)
            .output()
            .unwrap();
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            Err(format!("{script}: {output:?}"))
        }
    }

    fn kubectl(&self, words: &str) -> String {
        self.run(&format!("kubectl {words}")).unwrap()
    }

    /// Each installation has new secrets.
    fn install(&self) {
        let script =
            "password=$(openssl rand -hex 5); openssl genrsa -traditional -out jwt-token.pem 2048
            if grep -q 'name: password' chart.yaml; then echo --user=root:$password; fi >login
            kubectl create secret generic etcd --from-literal=etcd-root-password=$password
            kubectl create secret generic jwt --from-file=jwt-token.pem
            kubectl apply -f chart.yaml";
        self.run(script).unwrap();
    }

    fn etcdctl(&self, address: &str, words: &str) -> Result<String, String> {
        let tls =
            "--cert tls/tls.crt --key tls/tls.key --insecure-skip-tls-verify --endpoints https://";
        let (program, flags) =
            (Ctl::V35.program().unwrap(), if self.has_tls { tls } else { "--endpoints " });
        self.run(&format!(
            "{} $(cat login) --dial-timeout 10s --command-timeout 10s {flags}{address}:2379 {words}",
            program.display()
        ))
    }

    /// The pods behind the Service, each with its address.
    fn endpoints(&self) -> Result<Vec<(String, String)>, String> {
        let each = "{range .items[*].endpoints[?(@.conditions.ready==true)]}{.targetRef.name}={.addresses[0]} {end}";
        let ready = self.run(&format!(
            "kubectl get endpointslices -l kubernetes.io/service-name=clients -o 'jsonpath={each}'"
        ))?;
        let mut ready: Vec<_> = ready
            .split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(pod, ip)| (pod.to_owned(), ip.to_owned()))
            .collect();
        ready.sort();
        Ok(ready)
    }
}

/// What a client of the Service has seen.
#[derive(Default)]
struct Seen {
    /// Each key with the pod that has acknowledged it.
    acknowledged: Vec<(String, String)>,
    ready_counts: Vec<usize>,
}

fn write(tools: &Tools, seen: &Weak<Mutex<Seen>>) {
    for number in 0.. {
        std::thread::sleep(WRITES_EVERY);
        let Some(seen) = seen.upgrade() else { return };
        let Ok(ready) = tools.endpoints() else { continue };
        seen.lock().unwrap().ready_counts.push(ready.len());
        if let Some((pod, address)) = ready.first()
            && tools.etcdctl(address, &format!("put w{number} x")).is_ok()
        {
            seen.lock().unwrap().acknowledged.push((format!("w{number}"), pod.clone()));
        }
    }
}

struct StatefulSet {
    lab: Lab,
    /// The flag that names it. Without hosts, all contexts of one name share a lock on this machine.
    context: String,
    tools: Tools,
    seen: Arc<Mutex<Seen>>,
    /// The data directory inside a volume.
    data: &'static str,
    /// Whether a start script hides the errors of etcd.
    is_scripted: bool,
}

impl StatefulSet {
    /// `default` and `apisix` are the two sets of values of `scripted.yaml`.
    fn start(name: &str, data: &'static str) -> Self {
        let lab = Lab::kubernetes();
        let tools = Tools { lab: lab.directory.path().to_owned(), has_tls: name == "plain" };
        let charts = format!("{ROOT}/tests/hosts/kubernetes");
        let render = match name {
            "default" => format!(
                "kubectl label namespace default pod-security.kubernetes.io/enforce=restricted; cat {charts}/scripted.yaml"
            ),
            "apisix" => format!("grep -v '# default$' {charts}/scripted.yaml"),
            _ => format!("cat {charts}/{name}.yaml"),
        };
        tools.run(&format!("{render} >chart.yaml")).unwrap();
        tools.kubectl("create secret generic tls --from-file=tls");
        tools.install();
        tools.kubectl(&format!("apply -f {ROOT}/docs/how-to/kubernetes-roles.yaml"));
        tools.kubectl("create rolebinding read --role=etcd-tui-read --user=reader --user=repairer");
        tools.kubectl("create rolebinding repair --role=etcd-tui-repair --user=repairer");
        let directory = lab.directory.path().file_name().unwrap().to_str().unwrap();
        let context = format!("prod-{}", directory.trim_start_matches('.').to_lowercase());
        let set = Self {
            lab,
            context: format!("--context {context}"),
            tools: tools.clone(),
            seen: Arc::default(),
            data,
            is_scripted: matches!(name, "default" | "apisix"),
        };
        let seen = Arc::downgrade(&set.seen);
        std::thread::spawn(move || write(&tools, &seen));
        set.assert_whole();
        let route = "--kube repairer/default --read-key --utility-image localhost/busybox:1";
        set.lab.says(0, &format!("context add {context} {route}"), "saved prod");
        set
    }

    fn count(&self) -> usize {
        self.seen.lock().unwrap().acknowledged.len()
    }

    /// Three ready voters with every acknowledged write, in an unchanged StatefulSet, and nothing of ours.
    fn assert_whole(&self) -> Vec<(String, String)> {
        let before = self.count();
        let ready = within(BOOT, "three ready pods and a write", || {
            std::thread::sleep(WRITES_EVERY);
            let ready = self.tools.endpoints()?;
            if ready.len() == 3 && self.count() > before {
                Ok(ready)
            } else {
                Err(self.tools.kubectl("get pods"))
            }
        });
        let acknowledged = self.seen.lock().unwrap().acknowledged.clone();
        for (pod, address) in &ready {
            let keys = within(BOOT, "the keys", || {
                self.tools.etcdctl(address, "get --prefix w --keys-only")
            });
            assert_eq!(
                acknowledged.iter().find(|(key, _)| !keys.lines().any(|found| found == key)),
                None,
                "{pod}"
            );
        }
        let members =
            within(BOOT, "the members", || self.tools.etcdctl(&ready[0].1, "member list"));
        assert_eq!(
            Vec::from_iter(members.lines().map(|member| member.ends_with("false"))),
            [true; 3]
        );
        assert_eq!(
            self.tools.kubectl("get statefulset etcd -o jsonpath={.metadata.generation}"),
            "1"
        );
        self.tools.kubectl("wait --for=delete pods -l etcd-tui/utility-of --timeout=2m");
        let left = self.tools.kubectl("get pods,configmaps,pvc -o yaml");
        assert!(!left.to_lowercase().contains("etcd-tui"), "{left}");
        ready
    }

    fn says(&self, status: i32, words: &str, text: &str) {
        let began = Instant::now();
        let said = self.lab.says(status, &format!("{words} {} --write", self.context), text);
        println!("$ {words}  # {} s\n{said}", began.elapsed().as_secs());
    }

    /// Waits until `check` names this cause, and returns the command that it advises.
    fn advice(&self, cluster: &str, cause: &str) -> String {
        within(BOOT, cause, || {
            std::thread::sleep(WRITES_EVERY);
            let output = self.lab.command(&format!("check {cluster}")).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout).into_owned();
            let first = said
                .split("Cause: ")
                .nth(1)
                .filter(|first| first.contains(cause))
                .ok_or(said.clone())?;
            let (_, command) = first.split_once("  etcd-tui ").ok_or(said.clone())?;
            println!("{said}");
            Ok(command.split(" --").next().unwrap().to_owned())
        })
    }

    fn on_volume(&self, pod: &str, script: &str) -> String {
        let volume =
            self.tools.kubectl(&format!("get pvc data-{pod} -o jsonpath={{.spec.volumeName}}"));
        self.lab.output("laptop", &["ssh", "node", &format!("cd /volumes/{volume} && {script}")])
    }

    /// Ends etcd as a crash does, without the hook.
    fn crash(&self, pod: &str, damage: &str) {
        let find = format!(
            "pid=$(grep -lzx HOSTNAME={pod} $(pgrep -x etcd | sed 's,.*,/proc/&/environ,') | cut -d/ -f3)"
        );
        self.on_volume(pod, &format!("{find} && kill -STOP $pid && {damage}; kill -KILL $pid"));
    }

    fn rolling_restart(&self, flags: &str) {
        let uids = || self.tools.kubectl("get pods -o jsonpath={..metadata.uid}");
        let before = uids();
        self.seen.lock().unwrap().ready_counts.clear();
        self.says(0, &format!("rolling-restart{flags}"), "writes work");
        assert_eq!(self.seen.lock().unwrap().ready_counts.iter().min(), Some(&2));
        assert!(uids().split(' ').all(|uid| !before.contains(uid)));
        self.assert_whole();
    }

    fn damaged_volume(&self) {
        self.crash("etcd-1", &format!("yes damaged | dd of={}/member/snap/db bs=4096 count=4 conv=notrunc iflag=fullblock", self.data));
        let reader = "--kube reader/default --read-key";
        let (cause, line) = if self.is_scripted {
            ("its start script does not bring etcd up", "chart trying whether")
        } else {
            ("the data of etcd-1 is damaged", "invalid database")
        };
        let command = self.advice(reader, cause);
        self.lab.says(0, &format!("logs etcd-1 {reader}"), line);
        self.lab.says(1, &format!("{command} {reader} --write"), "etcd-tui-repair");
        self.says(0, &command, "writes work");
        self.assert_whole();
        assert_eq!(
            self.on_volume("etcd-1", "head -c 8 $(ls -d etcd-tui-* | tail -n 1)/member/snap/db"),
            "damaged\n"
        );
    }

    /// The plan is killed once.
    fn deleted_claim(&self) {
        self.tools.kubectl("delete pvc data-etcd-2 --wait=false");
        self.says(1, "restart etcd-2", "is being deleted");
        let command = self.advice(&self.context, "data-etcd-2 is being deleted");
        if self.is_scripted {
            self.tools.run(LATE_KUBECTL).unwrap();
        }
        self.lab.crash(&format!("{command} {} --write --force", self.context), "as a learner");
        self.tools.run("rm -f bin/kubectl").unwrap();
        assert_eq!(self.advice(&self.context, "has not finished"), command);
        let said = self.lab.says(0, &format!("{command} {} --write", self.context), "writes work");
        assert!(!said.contains("its old data is in"), "{said}");
        self.assert_whole();
    }

    /// The plan is killed once.
    fn backup(&self) {
        let (file, saved) = (self.tools.lab.join("backup.db"), self.count());
        self.lab.says(0, &format!("snapshot save {} {}", file.display(), self.context), "");
        self.says(0, "put later x", "OK");
        let command = format!("restore {} --force", file.display());
        self.lab.crash(&format!("{command} {} --write", self.context), "make a new cluster");
        self.seen.lock().unwrap().acknowledged.truncate(saved);
        self.says(0, &command, "writes work");
        assert_eq!(self.tools.etcdctl(&self.assert_whole()[0].1, "get later").unwrap(), "");
    }

    /// After a restore, pods without data bootstrap a second cluster.
    fn lost_quorum(&self) {
        let before = self.count();
        for pod in ["etcd-1", "etcd-2"] {
            self.crash(pod, "rm -r ./*");
        }
        // The writer has reached both, so the choice is the operator's.
        within(BOOT, "two clusters", || {
            let output = self.lab.command(&format!("check {}", self.context)).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout).into_owned();
            if said.contains("two clusters") && said.contains("etcd-1 and etcd-2 have") {
                Ok(())
            } else {
                Err(said)
            }
        });
        self.says(1, "restart etcd-0 --force", "two clusters");
        self.says(0, "wipe etcd-1,etcd-2 --force", "etcd-2 is stopped");
        let mut since = self.seen.lock().unwrap().acknowledged.split_off(before);
        since.retain(|(_, pod)| pod == "etcd-0");
        self.seen.lock().unwrap().acknowledged.extend(since);
        let command = self.advice(&self.context, "there is no quorum");
        self.says(0, &format!("{command} --force"), "etcd-0 has the newest data");
        self.assert_whole();
    }

    /// The scripts of the two new pods run, and bring no etcd up.
    fn deleted_majority(&self) {
        self.tools
            .kubectl("delete pvc/data-etcd-1 pvc/data-etcd-2 pod/etcd-1 pod/etcd-2 --wait=false");
        self.tools.kubectl("wait pod/etcd-0 --for=condition=Ready=false --timeout=9m");
        let command =
            self.advice(&self.context, "the data of etcd-1 is gone; the data of etcd-2 is gone");
        assert_eq!(command, "recover");
        self.says(0, "recover --force", "etcd-0 has the newest data");
        self.assert_whole();
    }

    /// After a restore, two new pods bootstrap a second cluster. The last copy accepts no login without a quorum.
    fn deleted_majority_after_restore(&self) {
        let kept = self.seen.lock().unwrap().acknowledged.clone();
        self.tools
            .kubectl("delete pvc/data-etcd-0 pvc/data-etcd-1 pod/etcd-0 pod/etcd-1 --wait=false");
        within(BOOT, "two clusters", || {
            let output = self.lab.command(&format!("check {}", self.context)).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout).into_owned();
            println!("{said}");
            assert!(!said.contains("etcd-tui restart etcd-2"), "{said}");
            if said.contains("two clusters") { Ok(()) } else { Err(said) }
        });
        self.says(0, "wipe etcd-0,etcd-1 --force", "etcd-1 is stopped");
        self.seen.lock().unwrap().acknowledged = kept;
        let command = self.advice(&self.context, "there is no quorum");
        self.says(0, &format!("{command} --force"), "etcd-2 has the newest data");
        self.assert_whole();
    }

    /// `announced` is part of the question.
    fn restore_after_fresh_install(&self, announced: &str) {
        let kept = self.seen.lock().unwrap().acknowledged.clone();
        let file = self.tools.lab.join("backup.db").display().to_string();
        self.lab.says(0, &format!("snapshot save {file} {}", self.context), "");
        self.tools.kubectl("delete -f chart.yaml --cascade=foreground");
        self.tools.kubectl("delete pvc,secrets --all");
        self.seen.lock().unwrap().acknowledged.clear();
        self.tools.install();
        self.assert_whole();
        self.lab.says(2, &format!("check {}", self.context), "`restore` a backup");
        self.says(1, &format!("restore {file}"), announced);
        for pod in ["etcd-0", "etcd-1", "etcd-2"] {
            assert_eq!(self.on_volume(pod, "find . -name 'etcd-tui*'"), "");
        }
        self.says(0, &format!("restore {file} --force"), "writes work");
        self.seen.lock().unwrap().acknowledged = kept;
        assert_eq!(self.tools.endpoints().unwrap().len(), 3);
        self.assert_whole();
    }

    /// The start script must accept each member as it is.
    fn delete_each_pod(&self) {
        let members = || {
            let address = self.assert_whole().remove(0).1;
            within(BOOT, "the members", || self.tools.etcdctl(&address, "member list"))
        };
        let before = members();
        for pod in ["etcd-0", "etcd-1", "etcd-2"] {
            self.tools.kubectl(&format!("delete pod {pod}"));
            assert_eq!(members(), before);
        }
        self.lab.says(0, &format!("check {} --skip metrics", self.context), "3 of 3 voters serve");
    }

    /// The annotation of a stopped pod has a command that starts it.
    fn stop_and_start(&self) {
        self.says(0, "stop etcd-1", "etcd-1 is stopped");
        let note = self
            .tools
            .kubectl("get pod etcd-1 -o jsonpath={.metadata.annotations.etcd-tui/stopped}");
        assert!(note.starts_with("Stopped by root@"), "{note}");
        self.tools.run(note.split_once("alone: ").unwrap().1.split(". ").next().unwrap()).unwrap();
        self.tools.kubectl("wait pod/etcd-1 --for=condition=Ready --timeout=5m");
        self.says(0, "stop etcd-1", "etcd-1 is stopped");
        self.says(0, &self.advice(&self.context, "etcd-1 is stopped"), "etcd-1 is ready");
        self.assert_whole();
    }
}

#[test(Hosts)]
fn plain_one_member() {
    let set = StatefulSet::start("plain", ".");
    set.tools.kubectl("label namespace default pod-security.kubernetes.io/enforce=restricted");
    set.says(1, "restart etcd-1", "would refuse its new pod");
    set.tools.kubectl("label namespace default pod-security.kubernetes.io/enforce-");
    set.stop_and_start();
    set.rolling_restart("");
    set.damaged_volume();
    set.deleted_claim();
    set.lab.assert_past_has_start_of(&set.context, "etcd-2");
}

#[test(Hosts)]
fn hooked_one_member() {
    let set = StatefulSet::start("hooked", "data");
    set.damaged_volume();
    set.deleted_claim();
    set.says(1, "rolling-restart", "preStop hook");
    set.rolling_restart(" --force");
}

#[test(Hosts)]
fn plain_whole_cluster() {
    let set = StatefulSet::start("plain", ".");
    set.backup();
    set.lost_quorum();
}

#[test(Hosts)]
fn hooked_whole_cluster() {
    let set = StatefulSet::start("hooked", "data");
    set.backup();
    set.lost_quorum();
}

fn all_incidents_of_the_chart(values: &str, announced: &str) -> StatefulSet {
    let set = StatefulSet::start(values, "data");
    set.deleted_majority();
    set.damaged_volume();
    set.deleted_claim();
    set.delete_each_pod();
    set.restore_after_fresh_install(announced);
    set.delete_each_pod();
    set
}

#[test(Hosts)]
fn scripted_with_defaults() {
    let announced = "replaced by the one in secret etcd:etcd-root-password";
    all_incidents_of_the_chart("default", announced).deleted_majority_after_restore();
}

#[test(Hosts)]
fn scripted_with_the_values_of_apisix() {
    all_incidents_of_the_chart("apisix", "are discarded");
}
