//! The controller of streaming's share, against clients whose latency the test chooses.

use starling_repair::streaming_share::{FLOOR_PERCENT, FULL_PERCENT, ShareConditions, StreamingShare, WINDOW_US};

const BOUNDS_US: [u64; 10] = [1_000, 1_500, 2_000, 3_000, 5_000, 7_000, 10_000, 15_000, 20_000, 30_000];
const DEFAULT_PERCENT: u64 = 20;

/// Pairs of a number of requests and their latency in microseconds.
type Window = [(u64, u64); 2];
const USUAL: Window = [(290, 1_200), (10, 6_000)];
const SLOW_TAIL: Window = [(290, 1_200), (10, 25_000)];
const SLOW_MEDIAN: Window = [(290, 4_000), (10, 6_000)];
const NO_REQUESTS: Window = [(0, 0), (0, 0)];

struct Node {
    share: StreamingShare,
    conditions: ShareConditions,
    counts: [u64; BOUNDS_US.len() + 1],
    now_us: u64,
}

impl Node {
    /// A node on which ranges begin to move after so many windows of the usual load.
    fn moving_after(windows: usize) -> Node {
        let conditions =
            ShareConditions { is_moving: false, default_percent: DEFAULT_PERCENT, limit_percent: FULL_PERCENT };
        let mut node = Node { share: StreamingShare::new(&BOUNDS_US), conditions, counts: [0; 11], now_us: 0 };
        node.run(windows, USUAL);
        node.conditions.is_moving = true;
        node
    }

    /// Serves so many windows of requests. Returns the share after them.
    fn run(&mut self, windows: usize, window: Window) -> u64 {
        for _ in 0..windows {
            for (count, latency_us) in window {
                self.counts[BOUNDS_US.partition_point(|bound| *bound < latency_us)] += count;
            }
            self.now_us += WINDOW_US;
            self.share.observe(self.now_us, &self.counts, self.conditions);
        }
        self.share.percent(self.conditions)
    }
}

#[test]
fn share_rises_to_a_whole_core_while_latency_stays_near_the_baseline() {
    let mut node = Node::moving_after(100);
    assert_eq!(node.run(0, USUAL), DEFAULT_PERCENT);
    assert_eq!(node.run(20, [(290, 1_800), (10, 9_000)]), FULL_PERCENT);
}

#[test]
fn share_is_halved_by_each_slow_window_down_to_the_floor() {
    for slow in [SLOW_TAIL, SLOW_MEDIAN, [(0, 0), (300, 60_000)]] {
        let mut node = Node::moving_after(100);
        node.run(20, USUAL);
        assert_eq!([(); 6].map(|()| node.run(1, slow)), [50, 25, 12, 6, FLOOR_PERCENT, FLOOR_PERCENT]);
    }
}

#[test]
fn share_stays_near_what_the_clients_leave_for_hours() {
    let mut node = Node::moving_after(100);
    let mut percent = node.run(20, USUAL);
    let shares = (0..50_000).map(|_| {
        percent = node.run(1, if percent > 60 { SLOW_TAIL } else { USUAL });
        percent
    });
    let shares: Vec<u64> = shares.collect();
    assert!(shares.iter().all(|percent| (30..=65).contains(percent)), "the baseline must not drift");
}

#[test]
fn baseline_follows_a_load_that_is_slow_even_at_the_floor() {
    let mut node = Node::moving_after(100);
    assert_eq!(node.run(10, SLOW_MEDIAN), FLOOR_PERCENT);
    assert_eq!(node.run(100, SLOW_MEDIAN), FULL_PERCENT);
}

#[test]
fn baseline_is_learnt_at_the_floor_if_the_load_begins_during_streaming() {
    let mut node = Node::moving_after(0);
    assert_eq!(node.run(4, USUAL), FLOOR_PERCENT);
    assert_eq!(node.run(20, USUAL), FULL_PERCENT);
    assert_eq!(node.run(1, SLOW_TAIL), 50);
}

#[test]
fn node_without_clients_keeps_the_default_share() {
    assert_eq!(Node::moving_after(0).run(100, NO_REQUESTS), DEFAULT_PERCENT);
    let mut node = Node::moving_after(100);
    assert_eq!(node.run(4, SLOW_TAIL), FLOOR_PERCENT);
    assert_eq!(node.run(8, NO_REQUESTS), DEFAULT_PERCENT, "the clients have gone");
}

#[test]
fn few_requests_are_judged_in_longer_windows() {
    let mut node = Node::moving_after(100);
    assert_eq!(node.run(7, [(2, 25_000), (0, 0)]), DEFAULT_PERCENT);
    assert_eq!(node.run(1, [(2, 25_000), (0, 0)]), DEFAULT_PERCENT / 2);
}

#[test]
fn limit_holds_at_once_and_also_below_the_floor() {
    let mut node = Node::moving_after(100);
    node.conditions.limit_percent = 30;
    assert_eq!(node.run(100, USUAL), 30);
    assert_eq!(node.run(1, SLOW_TAIL), 15, "the share has not risen above the limit meanwhile");
    node.conditions.limit_percent = 2;
    assert_eq!([node.run(0, USUAL), node.run(10, USUAL), node.run(10, SLOW_TAIL)], [2, 2, 2]);
}

#[test]
fn next_movement_begins_with_the_default_share() {
    let mut node = Node::moving_after(100);
    assert_eq!(node.run(20, USUAL), FULL_PERCENT);
    node.conditions.is_moving = false;
    assert_eq!(node.run(1, USUAL), DEFAULT_PERCENT);
}
