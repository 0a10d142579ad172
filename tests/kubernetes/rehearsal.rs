//! A cluster that is installed, grown, updated, damaged and shrunk, while an unmodified driver writes and reads at QUORUM.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::control_plane::ControlPlane;
use super::machines::Machines;
use super::pod::{Pod, shell, text};
use crate::harness::namespace;
use crate::harness::process::{self, Running};
use crate::harness::{installed, skip};

const ADDRESS: &str = "10.244.0.1";
const POD: &str = "/api/v1/namespaces/db/pods/starling";

/// Folder with the programs, and the Python that has the driver.
const PROGRAMS: &str = "TEST_KUBERNETES";
const DRIVER: &str = "TEST_CLIENTS_PYTHON";

const FIRST_ROW: &str = "CREATE KEYSPACE first WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}; \
                         CREATE TABLE first.t (k int PRIMARY KEY); INSERT INTO first.t (k) VALUES (1)";
/// Time after which a step counts as hung. Data moves slowly while clients are served, and other tests may run.
const HANG_GUARD: Duration = Duration::from_secs(600);
/// Number of lines of the driver's complaints that are shown.
const LINES_SHOWN: usize = 30;

/// What the manual says to run without Helm.
fn plain_commands() -> &'static str {
    let manual = include_str!("../../docs/manual/kubernetes.md");
    manual.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).expect("a block of commands")
}

#[test]
fn the_plain_manifests_make_a_cluster_that_goes_on() {
    let name = "kubernetes::rehearsal::the_plain_manifests_make_a_cluster_that_goes_on";
    rehearse(name, |rehearsal| {
        let files = rehearsal.folder.join("files");
        std::fs::create_dir(&files).unwrap();
        std::os::unix::fs::symlink(root().join("deploy"), files.join("deploy")).unwrap();
        rehearsal.plane.script(plain_commands(), &files);
        rehearsal.begin_load();
        rehearsal.replace(0);
        rehearsal.say("pod 0 has another address");
        rehearsal.lose_volume(2);
        rehearsal.say("a node whose volume was lost has its data again");
        rehearsal.plane.done("kubectl", &["scale", "statefulset", "starling", "--replicas=4"]);
        rehearsal.settled(4);
        rehearsal.say("there are 4 nodes");
        rehearsal.admin(&files.join("ca.crt"), &["scale-down", "starling", "3"]);
        rehearsal.plane.done("kubectl", &["scale", "statefulset", "starling", "--replicas=3"]);
        rehearsal.settled(3);
        rehearsal.say("there are 3 nodes");
        rehearsal.plane.done("kubectl", &["scale", "statefulset", "starling", "--replicas=4"]);
        rehearsal.settled(4);
        rehearsal.say("a node that had left is back");
    });
}

#[test]
fn a_release_of_the_chart_goes_on_whatever_happens_to_its_pods() {
    let name = "kubernetes::rehearsal::a_release_of_the_chart_goes_on_whatever_happens_to_its_pods";
    if std::env::var_os("STARLING_FULL_TESTS").is_none() {
        return skip(name, "it takes minutes: `make soak` runs it");
    }
    rehearse(name, |rehearsal| {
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
        rehearsal.helm("upgrade", &["image.tag=next", "settings.max_hint_window=4h"]);
        rehearsal.settled(3);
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
    });
}

/// Makes a control plane with three machines, has a cluster installed and treated there, and ends the load that began meanwhile.
fn rehearse(name: &str, treat: impl FnOnce(&mut Rehearsal)) {
    let (Some(programs), Some(python)) = (installed(name, PROGRAMS), installed(name, DRIVER)) else { return };
    namespace::within_network(name, || {
        let folder = tempfile::tempdir().unwrap();
        let mut rehearsal = Rehearsal::new(folder.path(), Path::new(&programs), PathBuf::from(&python));
        treat(&mut rehearsal);
        rehearsal.end_load();
    });
}

fn wait_until(what: &str, mut answer: impl FnMut() -> bool) {
    let began = Instant::now();
    while !answer() {
        assert!(began.elapsed() < HANG_GUARD, "hung waiting until {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn root() -> PathBuf {
    std::env::var_os("CARGO_MANIFEST_DIR").unwrap().into()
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
    fn new(folder: &Path, programs: &Path, python: PathBuf) -> Rehearsal {
        shell(&format!("ip link add hub type bridge; ip address add {ADDRESS}/16 dev hub; ip link set hub up"));
        let plane = ControlPlane::start(programs, folder, ADDRESS);
        let machines = Machines::start(plane.api, folder);
        let enforced = json!({ "pod-security.kubernetes.io/enforce": "restricted" });
        let namespace =
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "db", "labels": enforced } });
        plane.api.create("/api/v1/namespaces", &namespace);
        let client = machines.client();
        Rehearsal { plane, machines, client, began: Instant::now(), folder: folder.to_owned(), python, load: None }
    }

    fn say(&self, what: &str) {
        println!("{:>4} s: {what}", self.began.elapsed().as_secs());
    }

    /// Installs or upgrades the release. What was set before stays.
    fn helm(&self, command: &str, values: &[&str]) {
        let chart = root().join("deploy/kubernetes/starling").display().to_string();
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
            is_new && self.pod(count).is_none() && (0..count).all(|number| self.is_ready(number))
        });
    }

    /// Runs a command for clients, with the superuser's password.
    fn client(&self, program: &Path) -> Command {
        let secret = self.plane.api.get("/api/v1/namespaces/db/secrets/starling-auth").unwrap();
        let password = text(&secret["data"]["password"]).to_owned();
        let output = Command::new("sh").args(["-c", &format!("echo {password} | base64 -d")]).output().unwrap();
        let password = String::from_utf8(output.stdout).unwrap();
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

    /// Runs `starling admin` as from another pod.
    fn admin(&self, authority: &Path, arguments: &[&str]) {
        let mut command = self.client(&crate::harness::program());
        command.args(["admin", "--host", "starling", "-u", "cassandra", "--tls-name", "starling-node"]);
        let output = command.arg("--tls-authority").arg(authority).args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Writes the first row as soon as there are three nodes, and then has a driver write and read until the end.
    fn begin_load(&mut self) {
        self.settled(3);
        // The service's name is known a moment after its pods are ready.
        wait_until("a row is written", || {
            let mut shell = self.client(&crate::harness::program());
            let output = shell.args(["shell", "starling", "-u", "cassandra", "-e", FIRST_ROW]).output().unwrap();
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success() || said.contains("failed to lookup"), "{said}");
            output.status.success()
        });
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
    fn end_load(self) {
        std::fs::write(self.folder.join("stop"), "").unwrap();
        let ended = self.load.unwrap().end();
        let lines: Vec<&str> = ended.stdout.lines().collect();
        let shown = lines.iter().take(LINES_SHOWN).chain(lines.last()).copied().collect::<Vec<_>>().join("\n");
        println!("{shown}");
        assert!(ended.success, "{shown}\n{}", ended.stderr);
    }
}
