//! The links to other nodes.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use starling_assembly::Depth;
use starling_links::Links;
use starling_links::figures::LIMITS;
use starling_message::{Lane, MESSAGE_KINDS};

use super::page::Page;

pub(super) fn write(page: &mut Page<'_>, links: &Links) -> fmt::Result {
    let figures = &links.figures;
    let by_kind = |counts: &[AtomicU64; MESSAGE_KINDS.len()]| {
        let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let samples: Vec<_> =
            MESSAGE_KINDS.into_iter().zip(counts).map(|(kind, one)| ([("kind", kind)], count(one))).collect();
        samples
    };
    page.counters(
        "internode_messages_offered",
        "Messages for other nodes, including dropped messages.",
        by_kind(&figures.offered),
    )?;
    page.counters("internode_messages_received", "Messages received from other nodes.", by_kind(&figures.received))?;
    page.counters(
        "internode_received_bytes",
        "Size of the received messages, without compression.",
        by_kind(&figures.received_bytes),
    )?;
    write_counters(page, links)?;
    write_traffic(page, links)?;
    let peers: Vec<(String, _)> = links.peers().into_iter().map(|(host, peer)| (host.to_string(), peer)).collect();
    let of = |host: &String| [("peer", host.clone())];
    let open = peers.iter().map(|(host, peer)| (of(host), peer.links as u64));
    page.gauges(
        "internode_links",
        "Open connections to the peer. If this is 0 or absent, the peer is unreachable.",
        open,
    )?;
    page.gauge(
        "internode_delivery_tasks",
        "Further tasks that serve reads and answers from other nodes, at most one for each core. At that \
         limit, the connections serve them.",
        links.delivery_tasks() as u64,
    )?;
    let round_trips = peers.iter().map(|(host, peer)| (of(host), peer.round_trip.as_secs_f64()));
    page.gauges("internode_round_trip_seconds", "Round-trip time to the peer.", round_trips)?;
    let lanes = peers.iter().flat_map(|(host, peer)| {
        let lanes = Lane::ALL.into_iter().zip(peer.lane_bytes);
        lanes.map(|(lane, bytes)| ([("peer", host.clone()), ("lane", lane.name().into())], bytes as u64))
    });
    page.gauges(
        "internode_queue_bytes",
        "Size of the messages queued in a lane. With several connections to the peer, this is the fullest \
         queue. At the limit, further messages are dropped. If this rises, the peer or the network is slow.",
        lanes,
    )?;
    page.limit("internode_queue_bytes", LIMITS.lane_bytes as u64)?;
    page.bounded(
        "internode_kept_bytes",
        "Size of the messages that wait for a connection to open, for the peer with the largest backlog. At \
         the limit, further messages are dropped.",
        Depth::new(links.most_kept_bytes(), LIMITS.kept_bytes),
    )?;
    page.bounded(
        "internode_handshakes",
        "Incoming handshakes in progress. At the limit, further handshakes are ignored.",
        Depth::new(links.handshakes(), LIMITS.handshakes),
    )
}

fn write_traffic(page: &mut Page<'_>, links: &Links) -> fmt::Result {
    let traffic = links.traffic();
    let samples = traffic.iter().flat_map(|(location, traffic)| {
        [("sent", traffic.sent_bytes), ("received", traffic.received_bytes)].map(|(direction, bytes)| {
            let (datacenter, rack) = (location.datacenter.clone(), location.rack.clone());
            ([("direction", direction.to_owned()), ("peer_datacenter", datacenter), ("peer_rack", rack)], bytes)
        })
    });
    let help =
        "UDP payloads exchanged with the nodes of a rack, after compression. The direction is `sent` or `received`.";
    page.counters("internode_traffic_bytes", help, samples)
}

fn write_counters(page: &mut Page<'_>, links: &Links) -> fmt::Result {
    let figures = &links.figures;
    let counters = [
        ("internode_messages_sent", "Messages handed to a connection.", &figures.sent),
        (
            "internode_messages_dropped",
            "Messages dropped because the peer was unreachable or the queue was full. A dropped request times \
             out.",
            &figures.dropped,
        ),
        ("internode_links_reset", "Connections that ended because the peer had restarted.", &figures.reset),
        (
            "internode_compression_input_bytes",
            "Size of the sent messages that were compressed.",
            &figures.compression_input_bytes,
        ),
        (
            "internode_compression_output_bytes",
            "Size of the compressed messages after compression.",
            &figures.compression_output_bytes,
        ),
    ];
    for (name, help, value) in counters {
        page.counter(name, help, value.load(Ordering::Relaxed))?;
    }
    Ok(())
}
