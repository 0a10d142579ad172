//! One pod: a process in a network namespace, with the files and variables that its specification gives it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::api::Api;
use super::network::add_address;
use crate::harness::program;
use crate::harness::space::Space;

/// Longer than the chart's, because other tests may run.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// A pod with one container.
pub struct Pod {
    pub address: IpAddr,
    space: Space,
    folder: PathBuf,
    process: Option<Child>,
}

impl Drop for Pod {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill();
            let _ = process.wait();
        }
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Runs a script where no pod is.
pub fn shell(script: &str) {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

impl Pod {
    /// Plugs a new network namespace with this address into the bridge `hub`. `folder` is the pod's own.
    pub fn new(address: IpAddr, gateway: Option<IpAddr>, folder: PathBuf) -> Pod {
        let space = Space::make();
        let [enter, network] = space.launcher();
        let (path, port) = (network.trim_start_matches("--net="), address.to_string().replace(['.', ':'], ""));
        let route = gateway.map_or_else(String::new, |gateway| format!("ip route add default via {gateway}"));
        shell(&format!(
            "ip link add p{port} type veth peer name eth0 netns {path}; ip link set p{port} master hub up; \
             {enter} {network} sh -ec '{}; ip link set eth0 up; {route}'",
            add_address(address, "eth0")
        ));
        fs::create_dir_all(&folder).unwrap();
        Pod { address, space, folder, process: None }
    }

    /// Whether the container passes its readiness probe, at the port and path that its specification names.
    pub fn is_ready(&self, container: &Value) -> bool {
        let Some(probe) = container.get("readinessProbe") else { return true };
        let port = items(&container["ports"]).iter().find(|port| port["name"] == probe["httpGet"]["port"]).unwrap();
        let address = SocketAddr::new(self.address, port["containerPort"].as_u64().unwrap().try_into().unwrap());
        let ask = || {
            let mut stream = TcpStream::connect_timeout(&address, PROBE_TIMEOUT)?;
            stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
            write!(stream, "GET {} HTTP/1.0\r\n\r\n", text(&probe["httpGet"]["path"]))?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).map(|_| answer)
        };
        ask().is_ok_and(|answer| answer.split(' ').nth(1) == Some("200"))
    }

    /// A command in the pod's network, with these directories and files mounted, and names looked up in the file
    /// `hosts`.
    pub fn command(&self, mounts: &[(PathBuf, String)], hosts: &Path) -> Command {
        let mut script = format!(
            "mount -t tmpfs none /etc; mount -t tmpfs none /var/lib; ln -s {} /etc/hosts; \
             echo 'hosts: files' > /etc/nsswitch.conf; ",
            hosts.display()
        );
        for (source, target) in mounts {
            let make = if source.is_dir() { "mkdir -p" } else { "touch" };
            let parent = Path::new(target).parent().unwrap().display();
            script += &format!("mkdir -p {parent}; {make} {target}; mount --bind {} {target}; ", source.display());
        }
        // Only what is mounted can be written.
        script += "mount -o remount,bind,ro /; exec \"$@\"";
        let [enter, network] = self.space.launcher();
        let mut command = Command::new(enter);
        command.args([&network, "unshare", "--mount", "sh", "-ec", &script, "sh"]).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap());
        command
    }

    /// Starts the container of the specification `pod`, once all that it mounts is there.
    ///
    /// # Errors
    /// What is not there yet.
    pub fn start(&mut self, api: Api, pod: &Value, hosts: &Path, log: &Path) -> Result<(), String> {
        let container = &pod["spec"]["containers"][0];
        let mut mounts = Vec::new();
        for mount in items(&container["volumeMounts"]) {
            let volume = items(&pod["spec"]["volumes"]).iter().find(|volume| volume["name"] == mount["name"]).unwrap();
            let source = self.volume(api, text(&pod["metadata"]["namespace"]), volume)?;
            mounts.push((source.join(text(&mount["subPath"])), text(&mount["mountPath"]).to_owned()));
        }
        let mut command = self.command(&mounts, hosts);
        command.arg(program()).args(items(&container["args"]).iter().map(text)).envs(self.variables(api, pod)?);
        self.run(command, log);
        Ok(())
    }

    /// Runs a command as the container's process.
    pub fn run(&mut self, mut command: Command, log: &Path) {
        let log = File::options().append(true).create(true).open(log).unwrap();
        // Signals are meant for the process alone.
        self.process = Some(command.process_group(0).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    /// The directory with the contents of a volume.
    fn volume(&self, api: Api, namespace: &str, volume: &Value) -> Result<PathBuf, String> {
        let find = |kind: &str, name: &Value| {
            let path = format!("/api/v1/namespaces/{namespace}/{kind}/{}", text(name));
            api.get(&path).ok_or_else(|| format!("{path} is missing"))
        };
        if let Some(claim) = volume.get("persistentVolumeClaim") {
            let claim = find("persistentvolumeclaims", &claim["claimName"])?;
            if claim["status"]["phase"] != "Bound" {
                return Err(format!("{} is not bound", claim["metadata"]["name"]));
            }
            let bound = api.get(&format!("/api/v1/persistentvolumes/{}", text(&claim["spec"]["volumeName"])));
            return Ok(text(&bound.unwrap_or_default()["spec"]["hostPath"]["path"]).into());
        }
        let files: Vec<(String, Vec<u8>)> = if let Some(map) = volume.get("configMap") {
            let data = find("configmaps", &map["name"])?["data"].clone();
            let files = data.as_object().into_iter().flatten();
            files.map(|(name, content)| (name.clone(), text(content).as_bytes().to_vec())).collect()
        } else {
            let data = find("secrets", &volume["secret"]["secretName"])?["data"].clone();
            let files = data.as_object().into_iter().flatten();
            files.map(|(name, content)| (name.clone(), BASE64_STANDARD.decode(text(content)).unwrap())).collect()
        };
        let folder = self.folder.join(text(&volume["name"]));
        fs::create_dir_all(&folder).unwrap();
        files.into_iter().for_each(|(name, content)| fs::write(folder.join(name), content).unwrap());
        Ok(folder)
    }

    /// The container's variables, with references replaced.
    fn variables(&self, api: Api, pod: &Value) -> Result<BTreeMap<String, String>, String> {
        let container = &pod["spec"]["containers"][0];
        let mut variables = BTreeMap::new();
        for variable in items(&container["env"]) {
            let from = &variable["valueFrom"];
            let value = if let Some(field) = from.get("fieldRef") {
                match text(&field["fieldPath"]) {
                    "metadata.name" => text(&pod["metadata"]["name"]).to_owned(),
                    "status.podIP" => self.address.to_string(),
                    path => {
                        let label = path.strip_prefix("metadata.labels['").and_then(|rest| rest.strip_suffix("']"));
                        text(&pod["metadata"]["labels"][label.unwrap()]).to_owned()
                    }
                }
            } else if from.get("resourceFieldRef").is_some() {
                let limit = text(&container["resources"]["limits"]["memory"]);
                let gib = limit.strip_suffix("Gi").map(|gib| gib.parse::<u64>().unwrap() * 1_024);
                let mib = gib.or_else(|| limit.strip_suffix("Mi")?.parse().ok());
                mib.expect("a limit in Gi or Mi").to_string()
            } else if let Some(secret) = from.get("secretKeyRef") {
                let path = format!("/api/v1/namespaces/db/secrets/{}", text(&secret["name"]));
                let secret_data = api.get(&path).ok_or(path)?["data"].clone();
                let decoded = BASE64_STANDARD.decode(text(&secret_data[text(&secret["key"])])).unwrap();
                String::from_utf8(decoded).unwrap()
            } else {
                text(&variable["value"]).to_owned()
            };
            let value = variables
                .iter()
                .fold(value, |value, (name, known): (&String, &String)| value.replace(&format!("$({name})"), known));
            variables.insert(text(&variable["name"]).to_owned(), value);
        }
        Ok(variables)
    }

    /// Asks its process to end.
    pub fn terminate(&self) {
        if let Some(process) = &self.process {
            let _ = kill_process(Pid::from_child(process), Signal::TERM);
        }
    }

    /// Ends it without asking.
    pub fn kill(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill();
        }
    }

    /// How its process has ended, if it has.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.try_wait().unwrap()?;
        Some(status)
    }
}
