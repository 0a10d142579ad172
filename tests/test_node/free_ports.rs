//! `starling node` with ports 0.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use super::connect;
use crate::harness::certificates::{Authority, For};
use crate::harness::{Cluster, Node};

fn with_free_ports(cluster: &Cluster, index: usize, arguments: &[&str]) -> Node {
    let mut node = Node::new(cluster.address(index), cluster.folder(), Vec::new());
    node.add_arguments(arguments);
    for setting in ["STORAGE_PORT", "NATIVE_TRANSPORT_PORT", "ADMIN_PORT"] {
        node.set_environment(&format!("STARLING_{setting}"), "0");
    }
    node
}

fn port(node: &Node, field: &str) -> u16 {
    let port = node.ready(field).parse::<SocketAddr>().unwrap().port();
    assert_ne!(port, 0, "{}", node.ready_line());
    port
}

#[test]
fn nodes_on_free_ports_form_a_cluster_and_name_their_ports() {
    let cluster = Cluster::new("free-ports");
    let mut first = with_free_ports(&cluster, 0, &[]);
    first.start();
    let mut second = with_free_ports(&cluster, 1, &["--seed", &first.ready("internode")]);
    second.start();
    // The restarted node has other ports than the cluster has recorded.
    assert!(second.stop().success());
    second.start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (node, peer) in [(&first, &second), (&second, &first)] {
        let session = starling_driver::Session::builder([node.ready("cql")]).connect_to_node();
        let mut session = runtime.block_on(session).unwrap();
        let mut ports = |query: &str| {
            let result = runtime.block_on(session.query(query, &Default::default())).unwrap();
            ["cql", "internode"].map(|name| result.first().unwrap().get::<u16>(name).unwrap())
        };
        let local = ports("SELECT rpc_port AS cql, listen_port AS internode FROM system.local");
        assert_eq!(local, [port(node, "cql"), port(node, "internode")]);
        let peers = ports("SELECT native_port AS cql, peer_port AS internode FROM system.peers_v2");
        assert_eq!(peers, [port(peer, "cql"), port(peer, "internode")]);
        for (name, field) in [("native_transport_port", "cql"), ("storage_port", "internode"), ("admin_port", "admin")]
        {
            let query = format!("SELECT value FROM system_views.settings WHERE name = '{name}'");
            let result = runtime.block_on(session.query(query.as_str(), &Default::default())).unwrap();
            assert_eq!(result.first().unwrap().get::<String>("value").unwrap(), port(node, field).to_string());
        }

        let (mut admin, mut answer) = (TcpStream::connect(node.ready("admin")).unwrap(), String::new());
        admin.write_all(b"GET /livez HTTP/1.0\r\n\r\n").unwrap();
        admin.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.0 200"), "{answer}");
    }
    let client = connect(&first.ready("cql"));
    client.run("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    client.run("CREATE TABLE shop.orders (id int PRIMARY KEY)");
    client.run("INSERT INTO shop.orders (id) VALUES (1)");
    assert_eq!(client.lines("SELECT id FROM shop.orders"), ["1"]);
}

#[test]
fn the_port_for_tls_can_be_a_free_port() {
    let cluster = Cluster::new("free-tls-port");
    let [authority, certificate, key] = ["ca.pem", "node.pem", "node.key"].map(|name| cluster.folder().join(name));
    Authority::new(&authority).issue("node", &[cluster.address(0).to_string()], For::Node, &certificate, &key);
    let mut node = with_free_ports(&cluster, 0, &[]);
    let options = format!("{{enabled: true, certificate: {}, private_key: {}}}", certificate.display(), key.display());
    node.set_environment("STARLING_CLIENT_ENCRYPTION_OPTIONS", &options);
    node.set_environment("STARLING_NATIVE_TRANSPORT_PORT_SSL", "0");
    node.start();
    assert_ne!(port(&node, "cql_tls"), port(&node, "cql"));
    TcpStream::connect(node.ready("cql_tls")).unwrap();
}

#[test]
fn a_node_on_a_free_port_refuses_a_seed_without_a_port() {
    let cluster = Cluster::new("free-port-seed");
    let refusal = with_free_ports(&cluster, 1, &["--seed", &cluster.address(0).to_string()]).refused();
    assert!(refusal.contains("each seed needs its port"), "{refusal}");
}
