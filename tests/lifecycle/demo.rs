//! `starling demo`.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use crate::harness::{Cluster, program, wait_until};

/// A demo with addresses, a directory for temporary files and a certificate authority of its own.
pub struct Demo {
    pub child: Child,
    output: PathBuf,
}

impl Demo {
    pub fn start(cluster: &Cluster, temporary: &Path, arguments: &[&str]) -> Demo {
        let path = cluster.folder().join("demo.out");
        let first = cluster.prepare(&[]).address;
        let output = fs::File::create(&path).unwrap();
        let child = Command::new(program())
            .args(["demo", "--nodes", "2", "--listen", &first.to_string()])
            .args(arguments)
            .env("TMPDIR", temporary)
            .env("STARLING_DEV_CA", cluster.folder().join("dev-ca"))
            .stdin(Stdio::null())
            .stderr(output.try_clone().unwrap())
            .stdout(output)
            .spawn()
            .unwrap();
        Demo { child, output: path }
    }

    pub fn wait_until_ready(&mut self) {
        wait_until("both nodes are ready", || {
            assert!(self.child.try_wait().unwrap().is_none(), "the demo has ended");
            fs::read_to_string(&self.output).unwrap().matches("ready host_id=").count() == 2
        });
    }

    /// The ids of the nodes' processes.
    pub fn node_processes(&self) -> Vec<u32> {
        let child_of_demo = |name: &str| {
            let status = fs::read_to_string(format!("/proc/{name}/status")).ok()?;
            name.parse().ok().filter(|_| status.contains(&format!("\nPPid:\t{}\n", self.child.id())))
        };
        fs::read_dir("/proc")
            .unwrap()
            .flatten()
            .filter_map(|entry| child_of_demo(entry.file_name().to_str()?))
            .collect()
    }

    /// Waits for the end of the demo, and returns its exit code and all that it has printed.
    fn finish(mut self) -> (Option<i32>, String) {
        (self.wait().code(), fs::read_to_string(&self.output).unwrap())
    }

    fn terminate(&mut self) -> ExitStatus {
        let kill = format!("kill -TERM {}", self.child.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
        self.wait()
    }

    fn wait(&mut self) -> ExitStatus {
        let mut ended = None;
        wait_until("the demo has ended", || {
            ended = self.child.try_wait().unwrap();
            ended.is_some()
        });
        ended.unwrap()
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn shell(cluster: &Cluster, statements: &str) -> (Option<i32>, String) {
    let first = cluster.prepare(&[]).address.to_string();
    let output = Command::new(program()).args(["shell", &first, "-e", statements]).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn without_a_folder_nothing_is_left_behind() {
    let cluster = Cluster::new("demo");
    let temporary = cluster.folder().join("tmp");
    fs::create_dir(&temporary).unwrap();
    let mut demo = Demo::start(&cluster, &temporary, &[]);
    demo.wait_until_ready();
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 1);
    wait_until("who has no terminal is told how to connect", || {
        fs::read_to_string(&demo.output).unwrap().contains("`starling shell ")
    });
    let (code, printed) = shell(&cluster, "SELECT cluster_name FROM system.local");
    assert_eq!(code, Some(0));
    assert!(printed.contains("Starling demo"), "{printed}");
    assert!(demo.terminate().success());
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0);
    assert_eq!(shell(&cluster, "SELECT cluster_name FROM system.local").0, Some(2), "nobody is there");

    // A signal in the middle of the start leaves nothing behind either.
    let mut demo = Demo::start(&cluster, &temporary, &[]);
    wait_until("it has begun", || fs::read_dir(&temporary).unwrap().count() == 1);
    assert!(demo.terminate().success());
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0);
}

#[test]
fn with_a_folder_the_data_is_kept() {
    let cluster = Cluster::new("demo-kept");
    let kept = cluster.folder().join("kept");
    let arguments = ["--data-dir", kept.to_str().unwrap()];
    let mut demo = Demo::start(&cluster, cluster.folder(), &arguments);
    demo.wait_until_ready();
    let (code, _) = shell(
        &cluster,
        "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}; \
         CREATE TABLE k.t (a int PRIMARY KEY, b text); INSERT INTO k.t (a, b) VALUES (1, 'kept')",
    );
    assert_eq!(code, Some(0));
    assert_eq!(shell(&cluster, "SELECT nonsense FROM k.t").0, Some(1), "a statement that fails");
    assert!(demo.terminate().success());
    let mut demo = Demo::start(&cluster, cluster.folder(), &arguments);
    demo.wait_until_ready();
    let (code, printed) = shell(&cluster, "SELECT b FROM k.t WHERE a = 1");
    assert_eq!(code, Some(0));
    assert!(printed.contains("kept"), "{printed}");
    assert!(demo.terminate().success());
}

#[test]
fn the_nodes_end_with_a_demo_that_is_killed() {
    let cluster = Cluster::new("demo-killed");
    let mut demo = Demo::start(&cluster, cluster.folder(), &[]);
    demo.wait_until_ready();
    let nodes = demo.node_processes();
    assert_eq!(nodes.len(), 2);
    demo.child.kill().unwrap();
    // A process that has ended stays a zombie if nobody adopts it.
    let runs = |id: &u32| fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    wait_until("the nodes have ended", || !nodes.iter().any(runs));
    wait_until("their ports are closed", || TcpStream::connect((cluster.address(0), 9042)).is_err());
}

#[test]
fn a_busy_port_is_named_with_the_remedy() {
    let cluster = Cluster::new("demo-busy");
    let temporary = cluster.folder().join("tmp");
    fs::create_dir(&temporary).unwrap();
    let busy = TcpListener::bind((cluster.address(1), 9042)).unwrap();
    let (code, printed) = Demo::start(&cluster, &temporary, &[]).finish();
    assert_eq!(code, Some(1));
    assert!(printed.contains(&format!("{} is in use", busy.local_addr().unwrap())), "{printed}");
    assert!(printed.contains("starling demo --listen 127."), "{printed}");
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0);
}

#[test]
fn the_next_demo_has_the_added_node_and_the_same_password() {
    let cluster = Cluster::new("demo-script");
    let kept = cluster.folder().join("kept");
    let run = |script: &str| {
        let arguments = ["--login", "--data-dir", kept.to_str().unwrap(), "-e", script];
        Demo::start(&cluster, cluster.folder(), &arguments).finish()
    };
    let (code, printed) = run("ADD NODE; CREATE ROLE ada; KILL NODE 1; LIST ROLES; ADD NODE");
    assert_eq!(code, Some(1), "{printed}");
    for expected in ["Node 3 has joined", "now talks to node 2", " ada |", "Run START NODE 1 first"] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
    let advice = printed.lines().find(|line| line.contains(" -u cassandra -p ")).unwrap();
    let (code, again) = run("LIST ROLES; LOGINS OFF; SELECT cluster_name FROM system.local");
    assert_eq!((code, again.matches("ready host_id=").count()), (Some(0), 3), "{again}");
    assert!(again.contains(advice) && again.contains(" ada |") && again.contains("Starling demo"), "{again}");
}

#[test]
fn a_decommissioned_node_is_left_out() {
    let cluster = Cluster::new("demo-left");
    let kept = cluster.folder().join("kept");
    let start = |more: &[&str]| {
        Demo::start(&cluster, cluster.folder(), &[&["--data-dir", kept.to_str().unwrap()][..], more].concat())
    };
    assert_eq!(start(&["-e", "ADD NODE"]).finish().0, Some(0));
    let mut demo = start(&[]);
    wait_until("all nodes are ready", || fs::read_to_string(&demo.output).unwrap().contains("No terminal"));
    let first = cluster.address(0).to_string();
    let left = Command::new(program()).args(["admin", "--host", &first, "decommission"]).output().unwrap();
    assert!(left.status.success(), "{left:?}");
    assert!(demo.terminate().success());

    let (code, printed) = start(&["-e", "NODES; ADD NODE; LOGINS ON; START NODE 1"]).finish();
    assert_eq!(code, Some(1), "{printed}");
    for expected in ["| left ", "Node 4 has joined", " -u cassandra -p ", "has left the cluster. ADD NODE adds"] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[test]
fn a_changed_password_is_given_to_the_demo_as_advised() {
    let cluster = Cluster::new("demo-password");
    let kept = cluster.folder().join("kept");
    let run = |script: &str| {
        let arguments = ["--login", "--data-dir", kept.to_str().unwrap(), "-e", script];
        Demo::start(&cluster, cluster.folder(), &arguments).finish()
    };
    let (code, printed) = run(
        "ALTER ROLE cassandra WITH PASSWORD = 'a-new-password'; NODES; LOGIN cassandra 'a-new-password'; START NODE 2",
    );
    assert_eq!(code, Some(0), "{printed}");
    assert!(printed.contains("Run LOGIN cassandra") && !printed.contains("STARLING_PASSWORD"), "{printed}");

    let (file, (code, printed)) = (kept.join("superuser_password"), run("NODES"));
    assert_eq!(code, Some(2), "{printed}");
    assert!(printed.contains(file.to_str().unwrap()) && !printed.contains(" -u cassandra -p "), "{printed}");
    fs::write(file, "a-new-password\n").unwrap();
    assert_eq!(run("LIST ROLES").0, Some(0));
}
