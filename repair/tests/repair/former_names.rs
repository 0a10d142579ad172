//! Items of earlier releases keep working.

use starling_repair::streaming_share::{FLOOR_PERCENT, FULL_PERCENT, ShareConditions, StreamingShare, WINDOW_US};

#[test]
fn streaming_share_begins_with_the_default_and_learns_at_the_floor() {
    let conditions = ShareConditions { is_moving: true, default_percent: 20, limit_percent: FULL_PERCENT };
    let mut share = StreamingShare::new(&[1_000]);
    assert_eq!(share.percent(conditions), 20);
    share.observe(WINDOW_US, &[100, 0], conditions);
    assert_eq!(share.percent(conditions), FLOOR_PERCENT);
}
