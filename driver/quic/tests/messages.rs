//! Both ends of a connection on loopback.

#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::sync::Arc;

use quinn::Connection;
use quinn::rustls::pki_types::PrivateKeyDer;
use quinn::rustls::{ClientConfig, RootCertStore, ServerConfig, crypto};
use starling_cql_quic::{Reader, Writer, client_halves, connect, endpoint, server_config, server_halves};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The client's connection, its halves, and the server's halves.
async fn connected() -> (Connection, (Reader, Writer), (Reader, Writer)) {
    let identity = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
    let (certificate, provider) = (identity.cert.der().clone(), Arc::new(crypto::ring::default_provider()));
    let key = PrivateKeyDer::try_from(identity.signing_key.serialize_der()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let server = ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions().unwrap();
    let server = server_config(server.with_no_client_auth().with_single_cert(vec![certificate], key).unwrap()).unwrap();
    let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let listener = endpoint(([127, 0, 0, 1], 0).into(), Some(server)).unwrap();
    let connecting =
        connect(listener.local_addr().unwrap(), "node", client.with_root_certificates(roots).with_no_client_auth());
    let (client, server) = tokio::join!(connecting, async { listener.accept().await.unwrap().await.unwrap() });
    let client = client.unwrap();
    (client.clone(), client_halves(client).await.unwrap(), server_halves(server).await.unwrap())
}

#[tokio::test]
async fn an_incomplete_message_does_not_hold_up_later_ones() {
    let (connection, (_reader, mut writer), (mut server, _writer)) = connected().await;
    let mut delayed = connection.open_uni().await.unwrap();
    delayed.write_all(b"fir").await.unwrap();
    writer.write_all(b"later").await.unwrap();
    let mut received = [0; 5];
    server.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"later");
    delayed.write_all(b"st").await.unwrap();
    delayed.finish().unwrap();
    server.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"first");
}

/// Message `n` is the byte `n`, repeated. Together they are far more than the window and the number of streams.
fn length_of(index: usize) -> usize {
    [1, 64 << 10, 900, (64 << 10) + 1, 30][index % 5] + if index.is_multiple_of(100) { 3 << 20 } else { 0 }
}

async fn transfer(mut writer: Writer, mut reader: Reader, unused: impl Sized) {
    const COUNT: usize = 256;
    let sending = async {
        for index in (0..COUNT).chain(0..COUNT) {
            writer.write_all(&vec![index as u8; length_of(index)]).await.unwrap();
        }
        writer.shutdown().await.unwrap();
    };
    let receiving = async {
        let mut received = Vec::new();
        reader.read_to_end(&mut received).await.unwrap();
        drop((reader, unused));
        received
    };
    let ((), received) = tokio::join!(sending, receiving);
    let (mut rest, mut counts) = (&received[..], [0; COUNT]);
    while let Some(first) = rest.first() {
        let (message, after) = rest.split_at(length_of(usize::from(*first)));
        assert!(message.iter().all(|byte| byte == first), "message {first} is mixed with another");
        counts[usize::from(*first)] += 1;
        rest = after;
    }
    assert_eq!(counts, [2; COUNT]);
}

#[tokio::test]
async fn messages_of_all_sizes_arrive_whole_and_before_the_end() {
    let (_, (_reader, writer), (reader, unused)) = connected().await;
    transfer(writer, reader, unused).await;
    let (_, (reader, unused), (_reader, writer)) = connected().await;
    transfer(writer, reader, unused).await;
}

#[tokio::test]
async fn the_server_refuses_a_stream_above_the_limit() {
    let (connection, _client, (mut server, _writer)) = connected().await;
    let mut stream = connection.open_uni().await.unwrap();
    stream.write_all(&vec![0; (64 << 10) + 1]).await.unwrap();
    assert_eq!(server.read_u8().await.unwrap_err().to_string(), "a QUIC stream has more than 65536 bytes");
}

#[tokio::test]
async fn a_large_message_gets_through_after_unread_small_ones_have_filled_the_window() {
    let (_, (_reader, mut writer), (mut server, _writer)) = connected().await;
    let (small, large) = (vec![1; (64 << 10) - 10], vec![2; 1 << 20]);
    for _ in 0..16 {
        writer.write_all(&small).await.unwrap();
    }
    let written = writer.write(&large).await.unwrap();
    let mut received = vec![0; 16 * small.len() + large.len()];
    tokio::try_join!(writer.write_all(&large[written..]), server.read_exact(&mut received)).unwrap();
    assert!(received == [small.repeat(16), large].concat());
}
