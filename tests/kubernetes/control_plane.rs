//! etcd, kube-apiserver, kube-controller-manager and kube-scheduler as processes.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use serde_json::json;

use super::api::Api;
use super::network::Network;
use crate::harness::wait_until;

/// Who may do everything: this is a cluster of its own, in a network of its own.
const TOKEN: &str = "rehearsal";
/// The controllers have the user name that they have in real clusters; it is also their token.
const CONTROLLERS: &str = "system:kube-controller-manager";
const PROXY_PORT: u16 = 8001;
/// Number of lines that are shown of each log after a failure.
const LINES_SHOWN: usize = 30;

/// The control plane. Dropping it ends its processes.
pub struct ControlPlane {
    programs: PathBuf,
    folder: PathBuf,
    processes: Vec<Child>,
    pub api: Api,
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.show_logs();
        }
        for process in self.processes.iter_mut().rev() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Writes the API server's list of users, and a kubeconfig for each user.
fn write_credentials(folder: &Path) {
    let users = [(TOKEN, "config"), (CONTROLLERS, "controllers-config")];
    let tokens = users.map(|(user, _)| format!("{user},{user},{user},system:masters\n"));
    fs::write(folder.join("tokens.csv"), tokens.concat()).unwrap();
    for (user, file) in users {
        let cluster = json!({ "server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": true });
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "it",
            "clusters": [{ "name": "it", "cluster": cluster }],
            "users": [{ "name": "it", "user": { "token": user } }],
            "contexts": [{ "name": "it", "context": { "cluster": "it", "user": "it", "namespace": "db" } }],
        });
        fs::write(folder.join(file), config.to_string()).unwrap();
    }
}

impl ControlPlane {
    /// Starts it with the programs of a directory. It has the namespace `db`, which admits only restricted pods.
    pub fn start(programs: &Path, folder: &Path, network: Network) -> ControlPlane {
        let api = Api { port: PROXY_PORT };
        let mut plane =
            ControlPlane { programs: programs.to_owned(), folder: folder.to_owned(), processes: Vec::new(), api };
        let path = |name: &str| folder.join(name).display().to_string();
        let accounts = rcgen::KeyPair::generate().unwrap();
        fs::write(path("accounts.key"), accounts.serialize_pem()).unwrap();
        fs::write(path("accounts.pub"), accounts.public_key_pem()).unwrap();
        write_credentials(folder);
        let (accounts, config) = (path("accounts.key"), format!("--kubeconfig={}", path("config")));
        plane.run("etcd", &[&format!("--data-dir={}", path("etcd")), "--unsafe-no-fsync"]);
        plane.run(
            "kube-apiserver",
            &[
                "--etcd-servers=http://127.0.0.1:2379",
                &format!("--service-cluster-ip-range={}", network.service_range()),
                "--bind-address=127.0.0.1",
                &format!("--advertise-address={}", network.gateway()),
                &format!("--cert-dir={}", path("certificates")),
                &format!("--token-auth-file={}", path("tokens.csv")),
                "--authorization-mode=AlwaysAllow",
                "--service-account-issuer=https://rehearsal",
                &format!("--service-account-key-file={}", path("accounts.pub")),
                &format!("--service-account-signing-key-file={accounts}"),
                // Pods have the zone of their machine as a label: the default from 1.35 on.
                "--feature-gates=PodTopologyLabelsAdmission=true",
            ],
        );
        plane.run("kubectl", &["proxy", &config, &format!("--port={PROXY_PORT}"), "--reject-methods=^$"]);
        wait_until("the API server is ready", || api.request("GET", "/readyz", "", "").0 == 200);
        plane.run(
            "kube-controller-manager",
            &[
                &format!("--kubeconfig={}", path("controllers-config")),
                "--leader-elect=false",
                &format!("--service-account-private-key-file={accounts}"),
                // Nobody sends heartbeats for the machines.
                "--controllers=*,-node-lifecycle-controller,-node-ipam-controller",
            ],
        );
        plane.run("kube-scheduler", &[&config, "--leader-elect=false"]);
        let enforced = json!({ "pod-security.kubernetes.io/enforce": "restricted" });
        let metadata = json!({ "name": "db", "labels": enforced });
        api.create("/api/v1/namespaces", &json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata }));
        plane
    }

    fn run(&mut self, program: &str, arguments: &[&str]) {
        let log = File::create(self.folder.join(format!("{program}.log"))).unwrap();
        let mut command = Command::new(self.programs.join(program));
        command.args(arguments).current_dir(&self.folder).stdin(Stdio::null());
        self.processes.push(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    /// Shows the end of each log.
    fn show_logs(&self) {
        let files = fs::read_dir(&self.folder).unwrap().map(|entry| entry.unwrap().path());
        for path in files.filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
            let log = fs::read_to_string(&path).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            println!("{}:\n{}\n", path.display(), lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n"));
        }
    }

    /// Runs `helm` or `kubectl`, which has to succeed. Returns what it printed.
    pub fn done(&self, program: &str, arguments: &[&str]) -> String {
        self.succeed(Command::new(self.programs.join(program)).args(arguments))
    }

    /// Runs `helm` or `kubectl`, which may fail.
    pub fn output(&self, program: &str, arguments: &[&str]) -> Output {
        self.output_of(Command::new(self.programs.join(program)).args(arguments))
    }

    /// Runs a user's commands in a directory.
    pub fn script(&self, script: &str, folder: &Path) {
        let path = format!("{}:{}", self.programs.display(), std::env::var("PATH").unwrap());
        self.succeed(Command::new("sh").args(["-ec", script]).current_dir(folder).env("PATH", path));
    }

    fn output_of(&self, command: &mut Command) -> Output {
        command.env("KUBECONFIG", self.folder.join("config")).env("HOME", &self.folder).output().unwrap()
    }

    fn succeed(&self, command: &mut Command) -> String {
        let output = self.output_of(command);
        assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}
