//! CQL over QUIC between the driver and a node.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use starling_driver::{Compression, ProtocolVersion, QueryOptions, Session, SessionBuilder, TlsOptions};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::run;
use crate::harness::certificates::{Authority, For};
use crate::harness::{Cluster, wait_until_async};

pub(super) const PASSWORD: &str = "of the superuser";
const SCHEMA: &str = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE TABLE ks.t (k int PRIMARY KEY, v blob)";

/// Starts a node with QUIC and logins. `more` are further `client_encryption_options`.
pub(super) fn start(cluster: &mut Cluster, more: &str, settings: &[(&str, &str)]) -> Authority {
    let authority = Authority::new(&cluster.folder().join("ca.crt"));
    let mut node = cluster.prepare(&[]);
    let [certificate, key] = ["node.crt", "node.key"].map(|file| cluster.folder().join(file));
    authority.issue("a node", &[node.address.to_string()], For::Node, &certificate, &key);
    let files = [&certificate, &key, &authority.certificate].map(|file| file.display());
    let options = format!(
        "{{enabled: true, certificate: {}, private_key: {}, authority: {}{more}}}",
        files[0], files[1], files[2]
    );
    node.set_environment("STARLING_CLIENT_ENCRYPTION_OPTIONS", &options);
    node.set_environment("STARLING_NATIVE_TRANSPORT_QUIC", "true");
    node.set_environment("STARLING_AUTHENTICATOR", "PasswordAuthenticator");
    node.set_environment("STARLING_AUTH_SUPERUSER_PASSWORD", PASSWORD);
    settings.iter().for_each(|(name, value)| node.set_environment(name, value));
    cluster.add_prepared(node);
    authority
}

fn builder(host: impl ToString, authority: &Authority) -> SessionBuilder {
    let tls = TlsOptions::new(&authority.certificate).unwrap();
    let defaults = QueryOptions::default().timeout_ms(120_000);
    Session::builder([host.to_string()]).tls(tls).quic().credentials("cassandra", PASSWORD).defaults(defaults)
}

async fn refusal(builder: SessionBuilder) -> String {
    builder.connect_to_node().await.map(drop).unwrap_err().to_string()
}

/// Relays the packets of each client to `node` and back, and drops every 20th. It has no TCP port.
async fn lossy_relay(node: SocketAddr, packets: Arc<AtomicU64>) -> SocketAddr {
    let front = Arc::new(UdpSocket::bind((node.ip(), 0)).await.unwrap());
    let address = front.local_addr().unwrap();
    let is_kept = move || packets.fetch_add(1, Ordering::Relaxed) % 20 != 19;
    tokio::spawn(async move {
        let (mut backs, mut packet) = (std::collections::HashMap::new(), vec![0; 65_536]);
        while let Ok((length, client)) = front.recv_from(&mut packet).await {
            if let std::collections::hash_map::Entry::Vacant(entry) = backs.entry(client) {
                let back = entry.insert(Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap())).clone();
                let (front, is_kept, mut packet) = (front.clone(), is_kept.clone(), packet.clone());
                tokio::spawn(async move {
                    while let Ok(length) = back.recv(&mut packet).await {
                        if is_kept() {
                            let _ = front.send_to(&packet[..length], client).await;
                        }
                    }
                });
            }
            if is_kept() {
                let _ = backs[&client].send_to(&packet[..length], node).await;
            }
        }
    });
    address
}

#[tokio::test]
async fn each_request_gets_its_own_answer_although_packets_are_lost() {
    let mut cluster = Cluster::with_long_timeouts("quic-loss");
    let (authority, packets) = (start(&mut cluster, "", &[]), Arc::new(AtomicU64::new(0)));
    let relay = lossy_relay((cluster.address(0), 9042).into(), packets.clone()).await;
    let builder = builder(relay, &authority).translate_addresses(move |_| relay);
    run(&builder.clone().connect().await.unwrap(), SCHEMA).await;
    for (round, version, compression) in
        [(0, ProtocolVersion::V4, Compression::Lz4), (1, ProtocolVersion::V5, Compression::None)]
    {
        let session = builder.clone().protocol_version(version).compression(compression).connect().await.unwrap();
        let mut clients = JoinSet::new();
        for client in 0..32_usize {
            let session = session.clone();
            clients.spawn(async move {
                for step in 0..10 {
                    let length = if step == client { 200_000 } else { client * step * 10 };
                    let value: Vec<u8> = (0..length).map(|index| (index * index / 7 + client + round) as u8).collect();
                    session.cql("INSERT INTO ks.t (k, v) VALUES (?, ?)", (client, &value[..])).run().await.unwrap();
                    let read: (Vec<u8>,) =
                        session.cql("SELECT v FROM ks.t WHERE k = ?", (client,)).one().await.unwrap();
                    assert!(read.0 == value, "client {client}, step {step}");
                }
            });
        }
        clients.join_all().await;
        assert_eq!(session.metrics().retries, 0);
    }
    assert!(packets.load(Ordering::Relaxed) > 2_000, "at least 100 packets were dropped");
}

#[tokio::test]
async fn passwords_and_certificates_are_checked_as_over_tcp() {
    let mut cluster = Cluster::new("quic-login");
    let authority = start(&mut cluster, ", require_client_auth: true", &[]);
    let [certificate, key] = ["client.crt", "client.key"].map(|file| cluster.folder().join(file));
    authority.issue("a client", &[], For::Client, &certificate, &key);
    let anonymous = builder(cluster.address(0), &authority);
    let certified =
        anonymous.clone().tls(TlsOptions::with_certificate(&authority.certificate, &certificate, &key).unwrap());
    let stranger = Authority::new(&cluster.folder().join("other.crt"));
    for (builder, reason) in [
        (anonymous, "certificate"),
        (builder(cluster.address(0), &stranger), "certificate"),
        (certified.clone().credentials("cassandra", "wrong"), "password"),
        (Session::builder([cluster.address(0).to_string()]).quic(), "QUIC needs TLS"),
    ] {
        let refusal = refusal(builder).await;
        assert!(refusal.contains(reason), "{refusal}");
    }
    run(&certified.connect().await.unwrap(), SCHEMA).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_apply_and_a_session_outlives_a_restart() {
    let mut cluster = Cluster::new("quic-limits");
    let limits =
        [("STARLING_NATIVE_TRANSPORT_MAX_QUIC_CONNECTIONS", "4"), ("STARLING_NATIVE_TRANSPORT_MAX_FRAME_SIZE", "1MiB")];
    let authority = start(&mut cluster, "", &limits);
    let (builder, mut held) = (builder(cluster.address(0), &authority), Vec::new());
    for _ in 0..4 {
        held.push(builder.clone().connect_to_node().await.unwrap());
    }
    let refusal = refusal(builder.clone()).await;
    assert!(refusal.contains("refused"), "{refusal}");
    drop(held);
    wait_until_async("the node has freed the places", async || builder.clone().connect().await.is_ok()).await;

    let session = builder.connect().await.unwrap();
    run(&session, SCHEMA).await;
    let insert = async |length: usize| {
        session.cql("INSERT INTO ks.t (k, v) VALUES (1, ?)", (&vec![7_u8; length][..],)).run().await
    };
    let error = insert(2 << 20).await.unwrap_err();
    assert!(matches!(error, starling_driver::DriverError::Server(_)), "{error}");
    insert(500_000).await.unwrap();
    assert!(cluster.node(0).stop().success());
    cluster.node(0).start();
    wait_until_async("the session has connected again", async || insert(1).await.is_ok()).await;
}

#[test]
fn a_node_refuses_to_start_with_quic_but_without_a_certificate() {
    let cluster = Cluster::new("quic-no-tls");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_NATIVE_TRANSPORT_QUIC", "true");
    assert!(node.refused().contains("native_transport_quic needs client_encryption_options"));
}
