//! Clients' connections, and the memory that they take.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::Depth;

use super::page::Page;
use crate::server::native::outgoing::FRAMINGS;
use crate::server::native::{NativeServer, large_requests_max};

pub(super) fn write(page: &mut Page<'_>, native: &NativeServer, listeners: usize) -> fmt::Result {
    let figures = &native.figures;
    let connections_limit = native.limits.connections;
    let open = Depth::new(figures.connections.load(Ordering::Relaxed), native.limits.tcp_connections());
    page.bounded(
        "native_connections",
        "Open client connections. At the limit, a new connection is closed at once. Few file descriptors \
         lower the limit.",
        open,
    )?;
    let quic =
        Depth::new(native.quic.connections_max - native.quic.places.available_permits(), native.quic.connections_max);
    page.bounded(
        "native_quic_connections",
        "Open client connections that use QUIC. At the limit, a new QUIC connection is refused.",
        quic,
    )?;
    page.bounded(
        "native_event_listeners",
        "Connections that have registered for events.",
        Depth::new(listeners, connections_limit),
    )?;
    write_counters(page, native)?;
    let sessions = FRAMINGS.into_iter().zip(&figures.sessions).map(|((version, compression), count)| {
        ([("version", version), ("compression", compression)], count.load(Ordering::Relaxed))
    });
    page.counters("native_sessions", "Connections that have sent STARTUP.", sessions)?;
    let large_max = large_requests_max();
    let large = large_max.saturating_sub(native.large_requests.available_permits());
    page.bounded(
        "native_large_requests",
        "Large requests that are being decoded. At the limit, further large requests wait.",
        Depth::new(large, large_max),
    )?;
    let under_way = Depth::new(native.in_flight.load(Ordering::Relaxed), native.limits.requests);
    page.bounded(
        "native_under_way_requests",
        "Requests in flight. Above the limit, each connection is held to an equal share.",
        under_way,
    )?;
    write_memory(page, native)
}

fn write_counters(page: &mut Page<'_>, native: &NativeServer) -> fmt::Result {
    let figures = &native.figures;
    let counters = [
        (
            "native_connections_accepted",
            "Accepted connections. If this rises while the number of open connections does not, clients keep \
             reconnecting and should reuse one session.",
            &figures.accepted,
        ),
        ("native_connections_refused", "Connections refused at the limit.", &figures.refused),
        ("native_tls_connections", "Successful TLS handshakes.", &figures.tls_accepted),
        (
            "native_tls_failures",
            "Failed TLS handshakes. The cause is a certificate problem or a client that does not use TLS.",
            &figures.tls_failures,
        ),
        (
            "native_timeouts",
            "Connections closed because the client did not complete STARTUP or a frame in time.",
            &figures.timeouts,
        ),
        ("native_requests", "Received frames of all kinds, including OPTIONS.", &figures.requests),
        (
            "native_protocol_errors",
            "Frames that were malformed or out of sequence. If this rises, check what connects to the CQL port.",
            &figures.protocol_errors,
        ),
        (
            "native_overloaded",
            "Requests refused because of the limits on client memory, or because they would be answered too late.",
            &figures.overloaded,
        ),
        (
            "native_answers_dropped",
            "Read responses that were replaced by an OVERLOADED error. If this rises, clients read too slowly or \
             pages are too large.",
            &figures.answers_dropped,
        ),
        (
            "native_reads_spread",
            "Reads that a connection with a backlog has handed to other cores.",
            &figures.reads_spread,
        ),
        (
            "native_reads_not_spread",
            "Reads that a connection with a backlog has executed itself, because 32 reads per core were already \
             waiting. If this rises, all cores are busy.",
            &figures.reads_not_spread,
        ),
        (
            "native_received_bytes",
            "Bytes received from clients, in compressed form and without TLS overhead.",
            &figures.received_bytes,
        ),
        (
            "native_sent_bytes",
            "Bytes sent to clients, in compressed form and without TLS overhead.",
            &figures.sent_bytes,
        ),
    ];
    for (name, help, value) in counters {
        page.counter(name, help, value.load(Ordering::Relaxed))?;
    }
    Ok(())
}

fn write_memory(page: &mut Page<'_>, native: &NativeServer) -> fmt::Result {
    let budget = &native.budget;
    page.gauge(
        "native_memory_limit_bytes",
        "The memory that all client connections together may use. It has three shares: for partly received \
         frames, requests in flight and unread responses.",
        budget.limit_bytes() as u64,
    )?;
    for (name, help, now, limit) in [
        (
            "native_receiving_bytes",
            "Memory of partly received frames.",
            budget.receiving_bytes(),
            budget.receiving_limit_bytes(),
        ),
        (
            "native_under_way_bytes",
            "Memory of requests in flight.",
            budget.in_flight_bytes(),
            budget.in_flight_limit_bytes(),
        ),
        (
            "native_unread_bytes",
            "Memory of responses that clients have not read yet.",
            budget.unread_bytes(),
            budget.unread_limit_bytes(),
        ),
    ] {
        page.bounded(name, help, Depth::new(now, limit))?;
    }
    Ok(())
}
