//! The clocks.

use std::fmt;

use starling_assembly::Node;

use super::page::Page;

pub(super) fn write(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let clock = node.clock().metrics();
    page.gauge(
        "clock_trusted",
        "1 while the clock agrees with the cluster's time, and no stored timestamp is in the future.",
        u64::from(clock.is_trusted),
    )?;
    page.gauge(
        "clock_ahead_seconds",
        "How far the wall clock is ahead of the median of other nodes' clocks; negative: behind.",
        clock.ahead_us as f64 / 1e6,
    )?;
    page.gauge(
        "clock_drawn_seconds",
        "How far the latest issued or stored timestamp is ahead of this node's time.",
        clock.drawn_us as f64 / 1e6,
    )?;
    page.gauge(
        "clock_timestamps_ahead_seconds",
        "How far timestamps are ahead of the wall clock after `starling admin accept-clocks`.",
        node.clock().stamp_lead_us() as f64 / 1e6,
    )?;
    page.gauge("clocks_compared", "Other nodes' clocks that this node's was compared with.", clock.compared as u64)?;
    page.counter("clock_refused", "Requests that were refused because of the clock.", clock.refused)?;
    page.counter(
        "clock_stamps_beyond",
        "Stamps of other nodes or of clients that were too far ahead to be followed.",
        clock.beyond,
    )
}
