//! Which names a client accepts in a node's certificate, and what a client is told if only one side uses TLS.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use starling_driver::{QueryOptions, Session, SessionOptions, TlsOptions};
use uuid::Uuid;

use super::{printed, run_with_input, shell_command};
use crate::harness::balancer::Balancer;
use crate::harness::certificates::{Authority, For};
use crate::harness::{Cluster, Node, namespace};
use crate::log::client::Client;

const READ: &str = "SELECT host_id FROM system.local";

/// A node that requires TLS, with a certificate for one name or address.
fn encrypted_node(cluster: &Cluster, authority: &Authority, name: &str) -> Node {
    let mut node = cluster.prepare(&[]);
    let [certificate, key] = ["crt", "key"].map(|kind| cluster.folder().join(format!("{}.{kind}", node.address)));
    authority.issue("a node", &[name.to_owned()], For::Node, &certificate, &key);
    let options = format!("{{enabled: true, certificate: {}, private_key: {}}}", certificate.display(), key.display());
    node.set_environment("STARLING_CLIENT_ENCRYPTION_OPTIONS", &options);
    node
}

#[test]
fn a_certificate_is_checked_against_the_host_name() {
    namespace::within_network("access::tls::a_certificate_is_checked_against_the_host_name", check_names);
}

fn check_names() {
    let mut cluster = Cluster::new("tls-names");
    let [authority, stranger] = ["ca.crt", "other.crt"].map(|file| Authority::new(&cluster.folder().join(file)));
    for name in ["localhost", "localhost", "127.0.0.1"] {
        cluster.add_prepared(encrypted_node(&cluster, &authority, name));
    }
    let [named, by_address] =
        [0, 2].map(|node| Balancer::at((Ipv4Addr::LOCALHOST, 0), vec![(cluster.address(node), 9042)]));
    let name_of = |balancer: &Balancer| format!("localhost:{}", balancer.port);
    for (host, authority, more, is_accepted) in [
        (name_of(&named), &authority, &[][..], true),
        (name_of(&by_address), &authority, &[], true),
        (format!("{}:{}", by_address.address, by_address.port), &authority, &[], true),
        (format!("{}:{}", named.address, named.port), &authority, &["--tls-name", "localhost"], true),
        (format!("{}:{}", named.address, named.port), &authority, &[], false),
        (name_of(&named), &authority, &["--tls-name", "other"], false),
        (name_of(&named), &stranger, &[], false),
    ] {
        let mut shell = shell_command(&host);
        let output =
            run_with_input(shell.args(more).args(["-e", READ, "--tls-authority"]).arg(&authority.certificate), "");
        assert_eq!(output.status.success(), is_accepted, "{host} {more:?}: {}", printed(&output));
    }
    // The driver discovers the other nodes by address. The third has neither the name nor its own address.
    let answered = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let options =
            SessionOptions { tls: Some(TlsOptions::new(&authority.certificate).unwrap()), ..Default::default() };
        let session = Session::connect([name_of(&named)], options).await.unwrap();
        let mut answered = BTreeSet::new();
        for _ in 0..12 {
            let result = session.query(READ, &[], &QueryOptions::default()).await.unwrap();
            answered.insert(result.rows()[0].get::<Uuid>("host_id").unwrap().to_string());
        }
        answered
    });
    assert_eq!(answered, cluster.nodes()[..2].iter().map(|node| node.ready("host_id")).collect());
}

#[test]
fn a_client_is_told_when_only_one_side_uses_tls() {
    let mut cluster = Cluster::new("tls-missing");
    let authority = Authority::new(&cluster.folder().join("ca.crt"));
    let node = cluster.add_prepared(encrypted_node(&cluster, &authority, "db"));
    let host = node.address.to_string();
    let refusal = Client::open(node.address, Duration::from_secs(60)).err().unwrap().to_string();
    assert!(refusal.contains("requires TLS"), "{refusal}");
    let said = printed(&run_with_input(&mut shell_command(&host), READ));
    assert!(said.contains("requires TLS"), "{said}");

    node.remove_environment("STARLING_CLIENT_ENCRYPTION_OPTIONS");
    node.kill_and_restart();
    let said = printed(&run_with_input(shell_command(&host).arg("--tls-authority").arg(&authority.certificate), READ));
    assert!(said.contains("does not answer with TLS"), "{said}");
}

#[test]
fn a_node_warns_if_its_certificate_is_for_one_side_only() {
    let cluster = Cluster::new("tls-usage");
    let [authority, certificate, key] = ["ca.crt", "node.crt", "node.key"].map(|file| cluster.folder().join(file));
    Authority::new(&authority).issue("a node", &["starling-node".to_owned()], For::Client, &certificate, &key);
    let mut node = cluster.prepare(&[]);
    let options = format!("{{authority: {authority:?}, certificate: {certificate:?}, private_key: {key:?}}}");
    node.set_environment("STARLING_SERVER_ENCRYPTION_OPTIONS", &options);
    node.start();
    crate::harness::wait_until("the node has warned", || node.log_tail().contains("both serverAuth and clientAuth"));
}
