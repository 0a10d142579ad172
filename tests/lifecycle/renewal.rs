//! Certificates of an operator's own authority: who is refused, and how they are renewed while clients are served.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use starling_driver::{Session, SessionOptions, TlsOptions};

use crate::harness::certificates::{Authority, For};
use crate::harness::{Cluster, Node, wait_until};

/// The files of a node, and its settings.
struct Files {
    certificate: PathBuf,
    private_key: PathBuf,
    settings: PathBuf,
}

/// Makes the files of the node that would be the next of the cluster, with a certificate of `signer`.
fn prepare(cluster: &Cluster, name: &str, signer: &Authority, trusted: &Authority, whom: For) -> (Node, Files) {
    let file = |ending: &str| cluster.folder().join(format!("{name}.{ending}"));
    let files = Files { certificate: file("crt"), private_key: file("key"), settings: file("yaml") };
    let node = cluster.prepare(&["--config", files.settings.to_str().unwrap()]);
    signer.issue(name, &[node.address.to_string()], whom, &files.certificate, &files.private_key);
    let encryption = format!(
        "  certificate: {}\n  private_key: {}\n  authority: {}\n",
        files.certificate.display(),
        files.private_key.display(),
        trusted.certificate.display()
    );
    let settings =
        format!("server_encryption_options:\n{encryption}client_encryption_options:\n  enabled: true\n{encryption}");
    fs::write(&files.settings, settings).unwrap();
    (node, files)
}

#[test]
fn only_certificates_of_nodes_are_let_in() {
    let mut cluster = Cluster::new("strange-certificates");
    let authority = Authority::new(&cluster.folder().join("ca.crt"));
    let other = Authority::new(&cluster.folder().join("other.crt"));
    let (first, _) = prepare(&cluster, "first", &authority, &authority, For::Node);
    cluster.add_prepared(first);
    for (name, signer, whom, reason) in [
        ("a client", &authority, For::Client, "is a client's, not a node's"),
        ("a former node", &authority, For::FormerNode, "expired"),
        ("a stranger", &other, For::Node, "UnknownIssuer"),
    ] {
        let (mut node, _) = prepare(&cluster, name, signer, &authority, whom);
        node.begin();
        let log = cluster.nodes()[0].stderr_path.clone();
        wait_until(&format!("the log says of {name}: {reason}"), || fs::read_to_string(&log).unwrap().contains(reason));
        assert!(node.exit_status().is_none(), "{}", node.log_tail());
        node.kill();
        fs::remove_dir_all(&node.data_dir).unwrap();
    }
    let (second, _) = prepare(&cluster, "second", &authority, &authority, For::Node);
    cluster.add_prepared(second);
}

/// The certificate that a node shows to clients.
async fn shown(address: Ipv4Addr, tls: &TlsOptions) -> Vec<u8> {
    let socket = tokio::net::TcpStream::connect((address, 9042)).await.unwrap();
    let stream = tls.connect(socket).await.unwrap();
    stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_renewed_under_load() {
    let mut cluster = Cluster::new("renewal");
    let authority = Authority::new(&cluster.folder().join("ca.crt"));
    let mut all_files = Vec::new();
    for name in ["first", "second", "third"] {
        let (node, files) = prepare(&cluster, name, &authority, &authority, For::Node);
        cluster.add_prepared(node);
        all_files.push(files);
    }
    let tls = TlsOptions::new(&authority.certificate).unwrap();
    let options = SessionOptions { tls: Some(tls.clone()), ..SessionOptions::default() };
    let session = Session::connect([&cluster.address(0).to_string()], options).await.unwrap();
    for statement in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE ks.t (k int PRIMARY KEY)",
    ] {
        session.query(statement, &[], &Default::default()).await.unwrap();
    }
    let before = shown(cluster.address(0), &tls).await;
    for (number, (node, files)) in cluster.nodes().iter().zip(&all_files).enumerate() {
        authority.issue("renewed", &[node.address.to_string()], For::Node, &files.certificate, &files.private_key);
        let renewed = ["new connections of nodes use", "new connections of clients use"];
        let mut key = 1_000_000 * number as i32;
        while !renewed.iter().all(|line| fs::read_to_string(&node.stderr_path).unwrap().contains(line)) {
            key += 1;
            let written = session.query("INSERT INTO ks.t (k) VALUES (?)", &[key.into()], &Default::default()).await;
            written.unwrap_or_else(|error| panic!("{error} after {key}"));
        }
    }
    assert_ne!(shown(cluster.address(0), &tls).await, before);
    // The nodes find each other again with what they have now.
    cluster.node(2).kill_and_restart();
    session.query("INSERT INTO ks.t (k) VALUES (0)", &[], &Default::default()).await.unwrap();
}
