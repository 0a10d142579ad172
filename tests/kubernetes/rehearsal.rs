//! A cluster that is installed, grown, updated, damaged and shrunk, while an unmodified driver writes and reads at QUORUM.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::control_plane::ControlPlane;
use super::machines::{MACHINES, Machines};
use super::network::Network;
use super::pod::{Pod, items, text};
use super::{chart, root};
use crate::harness::namespace;
use crate::harness::process::{self, Running};
use crate::harness::{STREAMING_GUARD, installed, manual, skip, wait_at_most};

const POD: &str = "/api/v1/namespaces/db/pods/starling";

/// Directory with the programs, and the Python that has the driver.
const PROGRAMS: &str = "TEST_KUBERNETES";
const DRIVER: &str = "TEST_CLIENTS_PYTHON";

const FIRST_ROW: &str = "CREATE KEYSPACE first WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}; \
                         CREATE TABLE first.t (k int PRIMARY KEY); INSERT INTO first.t (k) VALUES (1)";
/// Time between two requests to the StatefulSet controller to retry an update.
const RETRY_INTERVAL_S: u64 = 3;
/// Number of lines of the driver's complaints that are shown.
const LINES_SHOWN: usize = 30;

/// What the manual says to run without Helm.
fn plain_commands() -> &'static str {
    let manual = manual::page("kubernetes.md");
    manual.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).expect("a block of commands")
}

#[test]
fn the_plain_manifests_make_a_cluster_that_goes_on() {
    let name = "kubernetes::rehearsal::the_plain_manifests_make_a_cluster_that_goes_on";
    rehearse(name, Network::Ipv4, |rehearsal| {
        let files = rehearsal.folder.join("files");
        std::fs::create_dir(&files).unwrap();
        std::os::unix::fs::symlink(root().join("deploy"), files.join("deploy")).unwrap();
        rehearsal.plane.script(plain_commands(), &files);
        rehearsal.begin_load();
        rehearsal.check_balancing();
        rehearsal.admin(&["repair", "first", "--verify"]);
        rehearsal.say("the service spreads connections over all nodes");
        rehearsal.update_while_a_pod_is_down(|| {
            rehearsal.plane.done("kubectl", &["rollout", "restart", "statefulset/starling"]);
        });
        rehearsal.say("an update waited for a pod that was down, and all pods have other addresses");
        rehearsal.lose_volume(2);
        rehearsal.say("a node whose volume was lost has its data again");
        rehearsal.plane.done("kubectl", &["scale", "statefulset", "starling", "--replicas=4"]);
        rehearsal.settled(4);
        rehearsal.say("there are 4 nodes");
        rehearsal.admin(&["scale-down", "starling", "3"]);
        rehearsal.plane.done("kubectl", &["scale", "statefulset", "starling", "--replicas=3"]);
        rehearsal.settled(3);
        rehearsal.say("there are 3 nodes");
        rehearsal.plane.done("kubectl", &["scale", "statefulset", "starling", "--replicas=4"]);
        rehearsal.settled(4);
        rehearsal.say("a node that had left is back");
        rehearsal.end_load();
    });
}

#[test]
fn a_rollback_decommissions_nodes_in_an_ipv6_cluster_with_other_ports() {
    let name = "kubernetes::rehearsal::a_rollback_decommissions_nodes_in_an_ipv6_cluster_with_other_ports";
    rehearse(name, Network::Ipv6, |rehearsal| {
        let image = format!("image.tag=next@sha256:{}", "0".repeat(64));
        let ports = "settings.native_transport_port=9043,settings.storage_port=7001,settings.admin_port=9181";
        rehearsal.helm("install", &["replicas=2", &image, ports, "settings.admin_trust_loopback=false"]);
        rehearsal.settled(2);
        rehearsal.helm("upgrade", &["replicas=3"]);
        rehearsal.settled(3);
        let members = || {
            let status = rehearsal.admin(&["--port=9181", "status", "--format=json"]);
            items(&serde_json::from_str::<Value>(&status).unwrap()["nodes"]).len()
        };
        assert_eq!(members(), 3);
        rehearsal.plane.done("helm", &["rollback", "starling", "1", "--timeout=10m"]);
        rehearsal.settled(2);
        assert_eq!(members(), 2);
        let peers = rehearsal.shell(&["starling:9043"], "SELECT peer FROM system.peers_v2");
        assert!(peers.contains("fd00:244::"), "{peers}");
        rehearsal.say("a rollback has decommissioned a node");

        rehearsal.helm("upgrade", &["settings.no_such_setting=1"]);
        (0..2).for_each(|number| rehearsal.plane.api.delete(&format!("{POD}-{number}"), None));
        wait_until("no node is left", || rehearsal.machines.balances_over(0));
        rehearsal.plane.done("helm", &["rollback", "starling", "--timeout=10m"]);
        rehearsal.say("a rollback that removes no pod needs no running node");
    });
}

#[test]
fn a_release_of_the_chart_goes_on_whatever_happens_to_its_pods() {
    let name = "kubernetes::rehearsal::a_release_of_the_chart_goes_on_whatever_happens_to_its_pods";
    if std::env::var_os("STARLING_FULL_TESTS").is_none() {
        return skip(name, "it takes minutes: `make soak` runs it");
    }
    rehearse(name, Network::Ipv4, |rehearsal| {
        rehearsal.helm("install", &[]);
        rehearsal.begin_load();
        for number in 0..3 {
            rehearsal.replace(number);
            rehearsal.say(&format!("pod {number} has another address"));
        }
        rehearsal.helm("upgrade", &["replicas=5"]);
        rehearsal.settled(5);
        rehearsal.say("there are 5 nodes");
        rehearsal.helm("upgrade", &["replicas=3"]);
        rehearsal.settled(3);
        rehearsal.say("there are 3 nodes");
        rehearsal.update_while_a_pod_is_down(|| {
            rehearsal.helm("upgrade", &["image.tag=next", "settings.max_hint_window=4h"]);
        });
        rehearsal.say("all have another image and other settings");
        rehearsal.enlarge_volumes();
        rehearsal.say("the volumes are larger");
        rehearsal.lose_volume(2);
        rehearsal.say("a node whose volume was lost has its data again");
        rehearsal.machines.set_gone(Some(0));
        std::thread::sleep(Duration::from_secs(15));
        rehearsal.machines.set_gone(None);
        rehearsal.settled(3);
        rehearsal.say("a zone was gone, and is back");
        rehearsal.helm("upgrade", &["replicas=4"]);
        rehearsal.settled(4);
        rehearsal.say("a node that had left is back");
        rehearsal.end_load();
    });
}

/// Starts a control plane with three machines, where `treat` installs a cluster.
fn rehearse(name: &str, network: Network, treat: impl FnOnce(&mut Rehearsal)) {
    let (Some(programs), Some(python)) = (installed(name, PROGRAMS), installed(name, DRIVER)) else { return };
    namespace::within_network(name, || {
        let folder = tempfile::tempdir().unwrap();
        let mut rehearsal = Rehearsal::new(folder.path(), Path::new(&programs), PathBuf::from(&python), network);
        treat(&mut rehearsal);
        assert!(rehearsal.load.is_none(), "the load's result was not checked");
    });
}

fn wait_until(what: &str, mut answer: impl FnMut() -> bool) {
    wait_at_most(STREAMING_GUARD, what, || {
        // Each look is a request to the API server.
        std::thread::sleep(Duration::from_millis(80));
        answer()
    });
}

struct Rehearsal {
    plane: ControlPlane,
    machines: Machines,
    client: Pod,
    began: Instant,
    folder: PathBuf,
    python: PathBuf,
    load: Option<Running>,
}

impl Rehearsal {
    fn new(folder: &Path, programs: &Path, python: PathBuf, network: Network) -> Rehearsal {
        network.create();
        let plane = ControlPlane::start(programs, folder, network);
        let machines = Machines::start(plane.api, folder, network);
        let client = machines.client();
        Rehearsal { plane, machines, client, began: Instant::now(), folder: folder.to_owned(), python, load: None }
    }

    fn say(&self, what: &str) {
        println!("{:>4} s: {what}", self.began.elapsed().as_secs());
    }

    /// Installs or upgrades the release. What was set before stays.
    fn helm(&self, command: &str, values: &[&str]) {
        let chart = chart();
        let mut arguments = vec![command, "starling", &chart, "--timeout=5m"];
        arguments.extend((command == "upgrade").then_some("--reset-then-reuse-values"));
        // Small enough for three nodes here.
        for value in ["resources.limits.memory=600Mi", "resources.requests.memory=600Mi"].iter().chain(values) {
            arguments.extend(["--set", value]);
        }
        self.plane.done("helm", &arguments);
    }

    fn pod(&self, number: usize) -> Option<Value> {
        self.plane.api.get(&format!("{POD}-{number}"))
    }

    fn is_ready(&self, number: usize) -> bool {
        let conditions = self.pod(number).unwrap_or_default()["status"]["conditions"].clone();
        conditions.as_array().into_iter().flatten().any(|one| one["type"] == "Ready" && one["status"] == "True")
    }

    /// Waits until exactly these pods are there, ready, and of the newest specification.
    fn settled(&self, count: usize) {
        wait_until(&format!("{count} pods are ready"), || {
            let set = self.plane.api.get("/apis/apps/v1/namespaces/db/statefulsets/starling").unwrap_or_default();
            let (metadata, status) = (&set["metadata"], &set["status"]);
            let is_new = status["observedGeneration"] == metadata["generation"]
                && status["currentRevision"] == status["updateRevision"];
            let is_complete = self.pod(count).is_none() && (0..count).all(|number| self.is_ready(number));
            is_new && is_complete && self.machines.balances_over(count)
        });
    }

    fn secret(&self, name: &str, key: &str) -> String {
        let secret = self.plane.api.get(&format!("/api/v1/namespaces/db/secrets/{name}")).unwrap();
        String::from_utf8(BASE64_STANDARD.decode(text(&secret["data"][key])).unwrap()).unwrap()
    }

    /// Runs a command for clients, with the superuser's password.
    fn client(&self, program: &Path) -> Command {
        let password = self.secret("starling-auth", "password");
        let mut command = self.client.command(&[], &self.machines.hosts());
        command.arg(program).env("STARLING_PASSWORD", &password).env("TEST_PASSWORD", password);
        command
    }

    /// Deletes a pod; the next one of its name has another address.
    fn replace(&self, number: usize) {
        let before = self.pod(number).unwrap()["metadata"]["uid"].clone();
        self.plane.api.delete(&format!("{POD}-{number}"), None);
        wait_until("another pod has the name", || {
            self.pod(number).is_some_and(|pod| pod["metadata"]["uid"] != before) && self.is_ready(number)
        });
    }

    /// Deletes a pod with its claim and all data.
    fn lose_volume(&self, number: usize) {
        let claim = format!("/api/v1/namespaces/db/persistentvolumeclaims/data-starling-{number}");
        let before = self.plane.api.get(&claim).unwrap()["metadata"]["uid"].clone();
        self.plane.api.delete(&claim, None);
        self.replace(number);
        assert_ne!(self.plane.api.get(&claim).unwrap()["metadata"]["uid"], before, "it has another volume");
    }

    /// Asks for larger volumes as the manual says, whereupon no pod is restarted.
    fn enlarge_volumes(&self) {
        let uids = || [0, 1, 2].map(|number| self.pod(number).unwrap()["metadata"]["uid"].clone());
        let before = uids();
        let larger = json!({ "spec": { "resources": { "requests": { "storage": "40Gi" } } } }).to_string();
        for number in 0..3 {
            self.plane.done("kubectl", &["patch", "pvc", &format!("data-starling-{number}"), "-p", &larger]);
        }
        self.plane.done("kubectl", &["delete", "statefulset", "starling", "--cascade=orphan"]);
        self.helm("upgrade", &["storage.size=40Gi"]);
        self.settled(3);
        assert_eq!(uids(), before);
    }

    /// Starts an update while pod 0 is down. No other pod may stop before pod 0 is back.
    fn update_while_a_pod_is_down(&self, update: impl FnOnce()) {
        let metadata = |number| self.pod(number).unwrap_or_default()["metadata"].clone();
        let before = [0, 1, 2].map(|number| metadata(number)["uid"].clone());
        let machine = self.pod(0).unwrap()["spec"]["nodeName"].clone();
        self.machines.set_gone(MACHINES.iter().position(|name| machine == *name));
        wait_until("Kubernetes knows that pod 0 is down", || {
            let set = self.plane.api.get("/apis/apps/v1/namespaces/db/statefulsets/starling").unwrap_or_default();
            self.machines.balances_over(2) && set["status"]["readyReplicas"] == 2
        });
        let log = self.folder.join("kube-controller-manager.log");
        let refusals = || std::fs::read_to_string(&log).unwrap().matches("The update waits").count();
        let earlier_refusals = refusals();
        update();
        wait_until("the controller has tried several times to restart a pod", || {
            for number in [1, 2] {
                let pod = metadata(number);
                let is_running = pod["uid"] == before[number] && pod["deletionTimestamp"].is_null();
                assert!(is_running, "pod {number} was stopped while pod 0 was down");
            }
            refusals() >= earlier_refusals + 3
        });
        self.machines.set_gone(None);
        // Each refusal has doubled the controller's pause. A change to the StatefulSet ends the pause, as the manual says.
        wait_until("the update continues", || {
            if self.is_ready(0) {
                let retry = (self.began.elapsed().as_secs() / RETRY_INTERVAL_S).to_string();
                let annotations = json!({ "metadata": { "annotations": { "retry": retry } } });
                self.plane.api.patch("/apis/apps/v1/namespaces/db/statefulsets/starling", &annotations);
            }
            metadata(2)["uid"] != before[2]
        });
        for number in [1, 0] {
            wait_until("the next pod is updated", || metadata(number)["uid"] != before[number]);
            self.say(&format!("pod {number} has stopped for the update"));
        }
        self.settled(3);
    }

    /// Checks that successive connections to the service reach different nodes.
    fn check_balancing(&self) {
        let fetch = "import urllib.request as r; print(r.urlopen('http://starling:9180/metrics').read().decode())";
        let mut reached = BTreeSet::new();
        wait_until("each node has answered", || {
            let output = self.client(&self.python).args(["-c", fetch]).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            // Each node has a different pair of peers.
            let page = String::from_utf8(output.stdout).unwrap();
            let links =
                page.lines().filter_map(|line| line.strip_prefix("starling_internode_links{")?.split('}').next());
            let peers: BTreeSet<String> = links.map(str::to_owned).collect();
            reached.extend((peers.len() == 2).then_some(peers));
            reached.len() == 3
        });
    }

    /// Runs a subcommand of `starling` over TLS as the superuser, as from another pod. Returns what it printed.
    fn starling(&self, subcommand: &str, arguments: &[&str]) -> String {
        let authority = self.folder.join("ca.crt");
        std::fs::write(&authority, self.secret("starling-tls", "ca.crt")).unwrap();
        let mut command = self.client(&crate::harness::program());
        command.args([subcommand, "-u", "cassandra"]);
        let output = command.arg("--tls-authority").arg(authority).args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs `starling admin` through the service.
    fn admin(&self, arguments: &[&str]) -> String {
        self.starling("admin", &[&["--host", "starling"], arguments].concat())
    }

    fn shell(&self, arguments: &[&str], statements: &str) -> String {
        self.starling("shell", &[arguments, &["-e", statements]].concat())
    }

    /// Writes the first row as soon as there are three nodes, and then has a driver write and read until the end.
    fn begin_load(&mut self) {
        self.settled(3);
        self.shell(&["starling"], FIRST_ROW);
        self.say("the first row is written");
        let mut load = self.client(&self.python);
        load.args(["-B", "-W", "ignore"]).arg(root().join("tests/clients/python/load.py"));
        load.env("TEST_CONTACT_POINTS", "starling").env("TEST_USERNAME", "cassandra");
        load.env("TEST_STOP", self.folder.join("stop"));
        let mut load = process::start(load, &self.folder, "load");
        load.wait_until_printed("loading");
        self.load = Some(load);
    }

    /// Ends the load, whose every request must have succeeded, and every row be there.
    fn end_load(&mut self) {
        std::fs::write(self.folder.join("stop"), "").unwrap();
        let ended = self.load.take().unwrap().end();
        let lines: Vec<&str> = ended.stdout.lines().collect();
        let shown = lines.iter().take(LINES_SHOWN).chain(lines.last()).copied().collect::<Vec<_>>().join("\n");
        println!("{shown}");
        assert!(ended.success, "{shown}\n{}", ended.stderr);
    }
}
