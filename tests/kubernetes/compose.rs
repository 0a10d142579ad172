//! The compose file: its three services run as processes with what it gives them, each in a network of its own.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::pod::{Pod, items, shell, text};
use crate::harness::namespace;
use crate::harness::{installed, program, wait_until};

const READ_YAML: &str = "import json, sys, yaml; print(json.dumps(yaml.safe_load(open(sys.argv[1]))))";
/// As the image has it.
const HOME: &str = "/home/starling";
/// In its place here: the machine's own `/home` may have the program.
const HOME_HERE: &str = "/var/lib/home";
const DATA: &str = "/var/lib/starling";

#[test]
fn the_compose_file_makes_a_cluster() {
    let name = "kubernetes::compose::the_compose_file_makes_a_cluster";
    let Some(tools) = installed(name, "TEST_MANIFESTS") else { return };
    namespace::within_network(name, || start(&Path::new(&tools).join("python")));
}

fn start(python: &Path) {
    let file = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("deploy/compose.yaml");
    let read = Command::new(python).args(["-c", READ_YAML]).arg(file).output().unwrap();
    let file: Value = serde_json::from_slice(&read.stdout).unwrap_or_else(|_| panic!("{read:?}"));
    // Docker refuses several builds of one tag, and must not look for that tag in a registry.
    let (built, others): (Vec<_>, Vec<_>) =
        file["services"].as_object().unwrap().values().partition(|service| service.get("build").is_some());
    assert_eq!(built.len(), 1);
    assert!(others.iter().all(|other| other["image"] == built[0]["image"] && other["pull_policy"] == "never"));
    let folder = tempfile::tempdir().unwrap();
    let hosts = folder.path().join("hosts");
    std::fs::write(&hosts, "127.0.0.1 localhost\n").unwrap();
    shell("ip link add hub type bridge; ip link set hub up");

    let mut containers = Vec::new();
    for (name, service) in file["services"].as_object().unwrap() {
        let address = text(&service["networks"]["nodes"]["ipv4_address"]);
        let mut container = Pod::new(address.parse().unwrap(), None, folder.path().join(name));
        let mounts: Vec<(PathBuf, String)> = items(&service["volumes"])
            .iter()
            .map(|volume| {
                let (volume, target) = text(volume).split_once(':').unwrap();
                assert!(file["volumes"].as_object().unwrap().contains_key(volume), "{volume}");
                let source = folder.path().join("volumes").join(volume);
                std::fs::create_dir_all(&source).unwrap();
                (source, target.replace(HOME, HOME_HERE))
            })
            .collect();
        let mut command = container.command(&mounts, &hosts);
        command.arg(program()).arg("node").env("HOME", HOME_HERE).env("STARLING_DATA_FILE_DIRECTORIES", DATA);
        for (variable, value) in service["environment"].as_object().unwrap() {
            command.env(variable, value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        }
        container.run(command, &folder.path().join(format!("{name}.log")));
        containers.push((container, service.clone()));
    }
    for (container, service) in &containers {
        let check = &items(&service["healthcheck"]["test"])[2..];
        wait_until("it is healthy", || {
            let mut command = container.command(&[], &hosts);
            command.arg(program()).args(check.iter().map(text)).output().unwrap().status.success()
        });
    }
    // Programs on this machine find the others where their ports are published.
    let peers = "SELECT native_address, native_port FROM system.peers_v2";
    let asked = containers[0].0.command(&[], &hosts).arg(program()).args(["shell", "-e", peers]).output().unwrap();
    let said = String::from_utf8_lossy(&asked.stdout);
    for (_, service) in &containers[1..] {
        let (address, port) = text(&items(&service["ports"])[0]).rsplit_once(':').unwrap();
        let (address, published) = address.split_once(':').unwrap();
        assert_eq!(published, port);
        let is_told = said.lines().any(|line| line.contains(address) && line.contains(port));
        assert!(is_told, "{port}: {said}{}", String::from_utf8_lossy(&asked.stderr));
    }
}
