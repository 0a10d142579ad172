//! The ready line; the file, the environment over it, flags over both.

use std::fs;

use super::admin_side::status;
use crate::harness::Cluster;

#[test]
fn the_ready_line_says_who_and_where() {
    let mut cluster = Cluster::of("ready-line", 1);
    let node = cluster.node(0);
    let (host_id, address) = (node.ready("host_id"), node.address);
    assert!(uuid::Uuid::parse_str(&host_id).is_ok(), "{host_id}");
    let wanted = format!("ready host_id={host_id} cql={address}:9042 internode={address}:7000 admin={address}:9180");
    assert_eq!(node.ready_line(), wanted);
    assert_eq!(fs::read_to_string(&node.stdout_path).unwrap(), wanted.clone() + "\n", "nothing else is printed");
    node.kill_and_restart();
    assert_eq!(node.ready_line(), wanted, "a node keeps its identity");
}

#[test]
fn the_environment_stands_over_the_file_and_flags_over_both() {
    let cluster = Cluster::new("settings");
    let file = cluster.folder().join("starling.yaml");
    fs::write(&file, "num_tokens: 4\ndatacenter: file-dc\nrack: file-rack\n").unwrap();
    let mut node = cluster.prepare(&["--config", file.to_str().unwrap(), "--dc", "flag-dc"]);
    node.set_environment("STARLING_RACK", "env-rack");
    node.set_environment("STARLING_DATACENTER", "env-dc");
    node.start();
    let member = &status(&node)["nodes"][0];
    assert_eq!(member["tokens"], 4);
    assert_eq!(member["rack"], "env-rack");
    assert_eq!(member["datacenter"], "flag-dc");
}

#[test]
fn mistakes_end_the_start_and_are_named() {
    let cluster = Cluster::new("mistakes");
    for (text, named) in [
        ("cluster_nam: x\n", "cluster_nam"),
        ("num_tokens: many\n", "num_tokens"),
        ("num_tokens: 0\n", "num_tokens"),
        ("read_request_timeout: 5\n", "read_request_timeout"),
        ("- a\n- list\n", "expected mapping"),
    ] {
        let file = cluster.folder().join("starling.yaml");
        fs::write(&file, text).unwrap();
        let mut node = cluster.prepare(&["--config", file.to_str().unwrap()]);
        // All these nodes share an address, and so a log.
        fs::write(&node.stderr_path, "").unwrap();
        node.begin();
        assert_eq!(node.wait().code(), Some(1), "{text}");
        let log = node.log_tail();
        assert!(log.contains(named), "{text}: {log}");
        assert!(!node.data_dir.exists(), "a node that cannot start touches nothing");
    }
    let mut node = cluster.prepare(&["--config", "/nowhere/starling.yaml"]);
    node.begin();
    assert_eq!(node.wait().code(), Some(1));
    assert!(node.log_tail().contains("/nowhere/starling.yaml"), "{}", node.log_tail());
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_NUM_TOKEN", "4");
    node.begin();
    assert_eq!(node.wait().code(), Some(1));
    assert!(node.log_tail().contains("num_token"), "{}", node.log_tail());
}

#[test]
fn variables_of_kubernetes_and_of_other_programs_do_not_stop_a_node() {
    let cluster = Cluster::new("other-variables");
    let file = cluster.folder().join("starling.yaml");
    fs::write(&file, "admin_port: 9181\n").unwrap();
    let mut node = cluster.prepare(&["--config", file.to_str().unwrap()]);
    // For the last three services, NAME_PORT is also the name of a setting.
    for service in ["", "_NODES", "_0", "_ADMIN", "_STORAGE", "_NATIVE_TRANSPORT"] {
        for (name, value) in [
            ("SERVICE_HOST", "192.0.2.1"),
            ("SERVICE_PORT", "9042"),
            ("SERVICE_PORT_CQL_TLS", "9042"),
            ("PORT", "tcp://192.0.2.1:9042"),
            ("PORT_7000_UDP", "udp://192.0.2.1:7000"),
            ("PORT_9042_TCP_PROTO", "tcp"),
            ("PORT_9042_TCP_PORT", "9042"),
            ("PORT_9042_TCP_ADDR", "192.0.2.1"),
        ] {
            node.set_environment(&format!("STARLING{service}_{name}"), value);
        }
    }
    node.set_environment("STARLING_HOME", "/opt/starling");
    node.set_environment("STARLING_READ_REQUEST_TIMEOUT_IN_MS", "5000");
    node.start();
    let address = node.address;
    assert!(node.ready_line().ends_with(&format!("cql={address}:9042 internode={address}:7000 admin={address}:9181")));
    let log = fs::read_to_string(&node.stderr_path).unwrap();
    let warnings: Vec<&str> = log.lines().filter(|line| line.contains("WARN") && line.contains("STARLING_")).collect();
    assert_eq!(warnings.len(), 2, "{log}");
    assert!(
        log.contains("STARLING_HOME is not") && log.contains("did you mean STARLING_READ_REQUEST_TIMEOUT "),
        "{log}"
    );
}

#[test]
fn a_misspelt_variable_stops_a_node_and_names_the_setting() {
    let cluster = Cluster::new("misspelt-variables");
    for (name, value, advice) in [
        ("STARLING_AUTHENTICATER", "PasswordAuthenticator", "STARLING_AUTHENTICATOR"),
        ("STARLING_SEED", "192.0.2.1", "STARLING_SEEDS"),
        ("STARLING_CLIENT_ENCRYPTION_OPTIONS_ENABLED", "true", "STARLING_CLIENT_ENCRYPTION_OPTIONS='{enabled: "),
        ("STARLING_ADMIN_PORT", "many", "STARLING_ADMIN_PORT"),
    ] {
        let mut node = cluster.prepare(&[]);
        node.set_environment(name, value);
        let log = node.refused();
        assert!(log.contains(name) && log.contains(advice), "{log}");
    }
}

#[test]
fn a_quarter_of_the_descriptors_is_for_data_files() {
    let cluster = Cluster::new("descriptors");
    let mut node = cluster.prepare(&[]);
    node.set_launcher(&["sh", "-c", r#"ulimit -Sn 1024 && ulimit -Hn 4000 && exec "$@""#, "sh"]);
    node.start();
    let paths = fs::read_dir(&node.data_dir).unwrap().map(|entry| entry.unwrap().path());
    let options = paths.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("OPTIONS-")).max();
    assert!(fs::read_to_string(options.unwrap()).unwrap().contains("max_open_files=1000\n"));
}
