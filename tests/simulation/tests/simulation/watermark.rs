//! The repair watermark with a wrong clock.

use starling_simulation::transactions::{Layout, Script};

/// With one replica, only the clock limits the watermark. A watermark in the future would purge rows before their TTL ends.
#[test]
fn a_jump_of_one_of_two_clocks_does_not_advance_the_watermark() {
    let mut script = Script::new(Layout { replicas: 1, ..Layout::of(2) });
    let node = script.node(1).unwrap();
    let table = node.view().unwrap().user_tables().find(|table| table.keyspace == "sim").unwrap().table.id;
    let watermark_us = || node.table_watermark_s(table) as i64 * 1_000_000;
    script.run_until("the watermark is known", |_| watermark_us() > 0);

    script.set_clock(1, 3_600_000_000);
    script.run_for(5_000);
    assert!(!node.clock().metrics().is_trusted, "the node has not noticed the jump");
    assert!(watermark_us() < script.now_us(), "the watermark is in the future");

    script.set_clock(1, 0);
    let corrected_us = script.now_us();
    script.run_until("the watermark advances again", |_| watermark_us() > corrected_us);
}
