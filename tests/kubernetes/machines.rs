//! The machines of a cluster, one in each zone: does for all of them what kubelets, kube-proxy, the DNS and a provisioner of volumes do.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::api::Api;
use super::balancer::{Balancer, belongs_to, cluster_ip, ready_endpoints};
use super::network::Network;
use super::now;
use super::pod::{Pod, text};

pub const MACHINES: [&str; 3] = ["machine-a", "machine-b", "machine-c"];
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const STORAGE_CLASS: &str = "folders";
/// Time between two looks at what has to be done.
const PAUSE: Duration = Duration::from_millis(100);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a container that has ended is started again.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// All machines. Dropping this ends their pods.
pub struct Machines {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    api: Api,
    folder: PathBuf,
    is_stopped: AtomicBool,
    /// Number of the machine that has lost its power; [`MACHINES`]`.len()` for none.
    gone: AtomicU32,
    network: Network,
    next_address: AtomicU16,
    balancer: Balancer,
}

/// How a pod is ended.
struct Ending {
    /// After the hook before the stop; `None` once it has been asked.
    asked_at: Option<Instant>,
    killed_at: Instant,
}

/// A pod that this process runs.
struct Running {
    pod: Pod,
    machine: usize,
    restarts: u32,
    /// When its process was started, or will be.
    started: Instant,
    probed: Instant,
    /// When it is asked to end, and killed, once it is to end.
    ending: Option<Ending>,
    told: Value,
}

impl Ending {
    fn of(pod: &Value) -> Ending {
        let (now, container) = (Instant::now(), &pod["spec"]["containers"][0]);
        let grace_s = pod["metadata"]["deletionGracePeriodSeconds"].as_u64().unwrap_or(30);
        let pause_s = container["lifecycle"]["preStop"]["sleep"]["seconds"].as_u64().unwrap_or(0);
        let after = |seconds: u64| now + Duration::from_secs(seconds);
        Ending { asked_at: Some(after(pause_s)), killed_at: after(grace_s) }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl Machines {
    /// Adds the machines to the cluster.
    pub fn start(api: Api, folder: &Path, network: Network) -> Machines {
        for name in MACHINES {
            let zone = name.replace("machine", "zone");
            let labels = json!({ "kubernetes.io/hostname": name, ZONE_LABEL: zone });
            let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name, "labels": labels } });
            api.create("/api/v1/nodes", &node);
            let room = json!({ "cpu": "8", "memory": "64Gi", "pods": "100" });
            let ready = json!([{ "type": "Ready", "status": "True", "reason": "Rehearsal" }]);
            let status = json!({ "capacity": room, "allocatable": room, "conditions": ready });
            api.patch(&format!("/api/v1/nodes/{name}/status"), &json!({ "status": status }));
            // A new one has the taint that it is not ready.
            api.patch(&format!("/api/v1/nodes/{name}"), &json!({ "spec": { "taints": [] } }));
        }
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "rehearsal/folders",
            "metadata": {
                "name": STORAGE_CLASS, "annotations": { "storageclass.kubernetes.io/is-default-class": "true" },
            },
            "volumeBindingMode": "WaitForFirstConsumer", "reclaimPolicy": "Retain", "allowVolumeExpansion": true,
        });
        api.create("/apis/storage.k8s.io/v1/storageclasses", &class);
        let shared = Arc::new(Shared {
            api,
            folder: folder.to_owned(),
            is_stopped: AtomicBool::new(false),
            gone: AtomicU32::new(MACHINES.len() as u32),
            network,
            next_address: AtomicU16::new(0x101),
            balancer: Balancer::new(),
        });
        fs::write(shared.hosts(), "").unwrap();
        let working = shared.clone();
        let thread = std::thread::spawn(move || {
            let mut pods = BTreeMap::new();
            while !working.is_stopped.load(Ordering::Relaxed) {
                working.turn(&mut pods);
                std::thread::sleep(PAUSE);
            }
        });
        Machines { shared, thread: Some(thread) }
    }

    /// A place for a client: as a pod, but not one of the cluster's.
    pub fn client(&self) -> Pod {
        self.shared.new_pod("client")
    }

    /// The file in which names are looked up.
    pub fn hosts(&self) -> PathBuf {
        self.shared.hosts()
    }

    /// Whether the service for clients spreads connections over this many pods.
    pub fn balances_over(&self, count: usize) -> bool {
        self.shared.balancer.has_backends(count)
    }

    /// Takes the power from a machine, with the zone that it is; or gives it back.
    pub fn set_gone(&self, machine: Option<usize>) {
        self.shared.gone.store(machine.unwrap_or(MACHINES.len()) as u32, Ordering::Relaxed);
    }
}

impl Shared {
    fn hosts(&self) -> PathBuf {
        self.folder.join("hosts")
    }

    fn log(&self, pod: &str) -> PathBuf {
        self.folder.join(format!("{pod}.log"))
    }

    fn new_pod(&self, name: &str) -> Pod {
        // No address is given twice.
        let address = self.network.address(self.next_address.fetch_add(1, Ordering::Relaxed));
        let folder = self.folder.join("pods").join(format!("{name}-{address}"));
        Pod::new(address, Some(self.network.gateway()), folder)
    }

    fn turn(&self, running: &mut BTreeMap<String, Running>) {
        self.provide_volumes();
        let services = self.api.list("/api/v1/services");
        let slices = self.api.list("/apis/discovery.k8s.io/v1/endpointslices");
        self.balancer.update(&services, &slices);
        self.write_hosts(&services, &slices);
        let pods = self.api.list("/api/v1/pods");
        let there: BTreeSet<&str> = pods.iter().map(|pod| text(&pod["metadata"]["uid"])).collect();
        if !pods.is_empty() {
            running.retain(|uid, _| there.contains(uid.as_str()));
        }
        let gone = self.gone.load(Ordering::Relaxed) as usize;
        for pod in &pods {
            let machine = MACHINES.iter().position(|name| pod["spec"]["nodeName"] == *name);
            if let Some(machine) = machine {
                self.look_after(pod, machine, machine == gone, running);
            } else if pod["metadata"]["deletionTimestamp"].is_string() {
                self.forget(pod);
            }
        }
    }

    fn path(pod: &Value) -> String {
        let (namespace, name) = (text(&pod["metadata"]["namespace"]), text(&pod["metadata"]["name"]));
        format!("/api/v1/namespaces/{namespace}/pods/{name}")
    }

    fn forget(&self, pod: &Value) {
        self.api.delete(&Self::path(pod), Some(0));
    }

    fn look_after(&self, pod: &Value, machine: usize, is_gone: bool, pods: &mut BTreeMap<String, Running>) {
        let (uid, name) = (text(&pod["metadata"]["uid"]), text(&pod["metadata"]["name"]));
        let is_leaving = pod["metadata"]["deletionTimestamp"].is_string();
        if is_gone {
            if pods.remove(uid).is_some() {
                // What the controller of the machines would say after a while.
                self.tell(pod, None, &json!({ "phase": "Running", "ready": false }), 0);
            }
            return;
        }
        let has_ended = matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed");
        if !pods.contains_key(uid) {
            if is_leaving {
                return self.forget(pod);
            }
            if has_ended {
                return;
            }
            let mut new = self.new_pod(name);
            if new.start(self.api, pod, &self.hosts(), &self.log(name)).is_err() {
                return;
            }
            let now = Instant::now();
            let new =
                Running { pod: new, machine, restarts: 0, started: now, probed: now, ending: None, told: Value::Null };
            pods.insert(uid.to_owned(), new);
        }
        let Some(running) = pods.get_mut(uid) else { return };
        debug_assert_eq!(running.machine, machine);
        if is_leaving {
            let ending = running.ending.get_or_insert_with(|| Ending::of(pod));
            if ending.asked_at.take_if(|at| *at <= Instant::now()).is_some() {
                running.pod.terminate();
            }
            if ending.killed_at <= Instant::now() {
                println!("{name} was killed: it did not end in time");
                running.pod.kill();
            }
        }
        let status = match running.pod.ended() {
            Some(_) if is_leaving => {
                pods.remove(uid);
                return self.forget(pod);
            }
            Some(status) if pod["spec"]["restartPolicy"] == "Never" => {
                let phase = if status.success() { "Succeeded" } else { "Failed" };
                json!({ "phase": phase, "ready": false })
            }
            Some(_) => {
                if running.started.elapsed() > RESTART_DELAY {
                    running.restarts += 1;
                    running.started = Instant::now();
                    // What it needs was there before.
                    let _ = running.pod.start(self.api, pod, &self.hosts(), &self.log(name));
                }
                json!({ "phase": "Running", "ready": false })
            }
            None if running.probed.elapsed() < PROBE_INTERVAL && !running.told.is_null() => return,
            None => {
                running.probed = Instant::now();
                json!({ "phase": "Running", "ready": running.pod.is_ready(&pod["spec"]["containers"][0]) })
            }
        };
        if running.told != status {
            self.tell(pod, Some(&running.pod.address.to_string()), &status, running.restarts);
            running.told = status;
        }
    }

    /// Reports how a pod is.
    fn tell(&self, pod: &Value, address: Option<&str>, status: &Value, restarts: u32) {
        let is = |yes: bool| if yes { "True" } else { "False" };
        let now = now("now");
        let is_ready = status["ready"] == true;
        let conditions =
            [("PodScheduled", true), ("Initialized", true), ("ContainersReady", is_ready), ("Ready", is_ready)];
        let container = &pod["spec"]["containers"][0];
        let mut told = json!({
            "phase": status["phase"],
            "conditions": conditions.map(|(kind, yes)| {
                json!({ "type": kind, "status": is(yes), "lastTransitionTime": now })
            }),
            "containerStatuses": [{
                "name": container["name"], "image": container["image"], "imageID": "", "ready": is_ready,
                "restartCount": restarts,
            }],
        });
        if let Some(address) = address {
            told["podIP"] = address.into();
            told["podIPs"] = json!([{ "ip": address }]);
        }
        self.api.patch(&format!("{}/status", Self::path(pod)), &json!({ "status": told }));
    }

    /// Makes a directory for each claim whose pod has a machine.
    fn provide_volumes(&self) {
        for claim in self.api.list("/api/v1/persistentvolumeclaims") {
            let metadata = &claim["metadata"];
            let machine = text(&metadata["annotations"]["volume.kubernetes.io/selected-node"]);
            if machine.is_empty() || claim["spec"]["volumeName"].is_string() {
                continue;
            }
            let name = format!("volume-{}", text(&metadata["uid"]));
            let folder = self.folder.join(&name);
            fs::create_dir_all(&folder).unwrap();
            let is_there = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [machine] });
            let volume = json!({
                "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name },
                "spec": {
                    "capacity": claim["spec"]["resources"]["requests"], "accessModes": claim["spec"]["accessModes"],
                    "storageClassName": STORAGE_CLASS, "persistentVolumeReclaimPolicy": "Retain",
                    "hostPath": { "path": folder },
                    "claimRef": {
                        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": metadata["namespace"],
                        "name": metadata["name"], "uid": metadata["uid"],
                    },
                    "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [is_there] }] } },
                },
            });
            self.api.create("/api/v1/persistentvolumes", &volume);
        }
    }

    /// Writes what the cluster's DNS answers. UDP is not balanced here, so the name of a seed's service stands for its pod.
    fn write_hosts(&self, services: &[Value], slices: &[Value]) {
        let mut hosts = String::from("127.0.0.1 localhost\n");
        for service in services {
            let (name, namespace) = (text(&service["metadata"]["name"]), text(&service["metadata"]["namespace"]));
            let mut add = |address: &str, name: &str| {
                let _ = writeln!(hosts, "{address} {name} {name}.{namespace} {name}.{namespace}.svc");
            };
            if let Some(address) = cluster_ip(service) {
                add(&address.to_string(), name);
                continue;
            }
            for endpoint in slices.iter().filter(|slice| belongs_to(slice, service)).flat_map(ready_endpoints) {
                let address = text(&endpoint["addresses"][0]);
                add(address, name);
                if let Some(host) = endpoint["hostname"].as_str() {
                    add(address, &format!("{host}.{name}"));
                }
            }
        }
        let new = self.folder.join("hosts.new");
        fs::write(&new, hosts).unwrap();
        fs::rename(new, self.hosts()).unwrap();
    }
}
