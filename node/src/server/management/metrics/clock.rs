//! The clocks.

use std::fmt;

use starling_assembly::Node;

use super::page::Page;

pub(super) fn write(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let clock = node.clock().metrics();
    page.gauge(
        "clock_trusted",
        "0 while this node's clock is wrong, or stored timestamps are in the future.",
        u64::from(clock.is_trusted),
    )?;
    page.gauge(
        "clock_ahead_seconds",
        "How far this node's wall clock is ahead of the median of the other nodes' clocks. A negative value \
         means behind. If the offset nears `max_clock_skew`, correct the clock.",
        clock.ahead_us as f64 / 1e6,
    )?;
    page.gauge(
        "clock_drawn_seconds",
        "How far the latest issued or stored timestamp is ahead of the node's time, not counting \
         `starling_clock_timestamps_ahead_seconds`. A value above `max_clock_skew` means that a clock was \
         ahead.",
        clock.drawn_us as f64 / 1e6,
    )?;
    page.gauge(
        "clock_timestamps_ahead_seconds",
        "How far timestamps are ahead of the wall clock after `starling admin accept-clocks`. It falls by one \
         second every two seconds.",
        node.clock().stamp_lead_us() as f64 / 1e6,
    )?;
    page.gauge(
        "clocks_compared",
        "Other nodes' clocks that this node has compared its clock with. If this is 0 although other nodes \
         are up, their responses do not arrive.",
        clock.compared as u64,
    )?;
    page.counter(
        "clock_refused",
        "Requests refused because of this node's clock, or because of timestamps from the future.",
        clock.refused,
    )?;
    page.counter(
        "clock_stamps_beyond",
        "Timestamps of other nodes or of clients to which this node did not advance its clock, because they \
         were more than `max_clock_skew` in the future. This does not count writes with a future `USING \
         TIMESTAMP`. If this rises on many nodes, another node's clock or a client's timestamp is far ahead.",
        clock.beyond,
    )
}
