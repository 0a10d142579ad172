//! Which connections are compressed.

use std::sync::atomic::Ordering;

use starling_format::FormatVersion;
use starling_settings::InternodeCompression::{self, All, Dc};

use crate::endpoint::{Endpoint, data, wait_until};

/// Sends messages that compress well, and returns whether they were compressed.
async fn is_compressed(setting: InternodeCompression, is_remote: bool, peer_format: FormatVersion) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let authority = folder.path().join("ca");
    let (sender, peer) = (Endpoint::open(1, &authority), Endpoint::open_as(peer_format, 2, &authority));
    sender.links.set_compression(setting);
    sender.learn(peer.host_id, peer.address);
    sender.set_peers_remote(is_remote);
    let messages = [data(1, 1_000), data(2, 1 << 20), data(3, 0)];
    messages.iter().for_each(|message| sender.send(peer.host_id, message.clone()));
    wait_until("the messages have arrived", || peer.count() == messages.len()).await;
    assert!(peer.arrived().iter().map(|(_, message)| message).eq(&messages));
    let figures = &sender.links.figures;
    let [before, after] = [&figures.compression_input_bytes, &figures.compression_output_bytes]
        .map(|bytes| bytes.load(Ordering::Relaxed));
    assert!(after * 100 <= before, "{before} bytes became {after}");
    before > 0
}

#[tokio::test]
async fn the_setting_and_the_datacenter_decide() {
    let newest = FormatVersion::NEWEST;
    assert!(is_compressed(Dc, true, newest).await);
    assert!(!is_compressed(Dc, false, newest).await);
    assert!(is_compressed(All, false, newest).await);
    assert!(!is_compressed(InternodeCompression::None, true, newest).await);
}

#[tokio::test]
async fn a_node_of_an_older_release_gets_plain_messages() {
    assert!(!is_compressed(All, true, FormatVersion::new(6).unwrap()).await);
}
