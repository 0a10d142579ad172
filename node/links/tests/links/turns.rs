//! A lane with much to deliver shares its thread.

use std::time::{Duration, Instant};

use crate::endpoint::{Endpoint, HANG_GUARD, data};

/// There is one thread, so the test sees what was delivered in each turn.
#[tokio::test]
async fn other_tasks_run_while_a_lane_is_behind() {
    const MESSAGES: usize = 500;
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = [1, 2].map(|number| Endpoint::open(number, &folder.path().join("ca")));
    a.learn(b.host_id, b.address);
    b.set_work_time(Duration::from_millis(1));
    (0..MESSAGES).for_each(|number| a.send(b.host_id, data(number as u64, 150)));
    let (began, mut seen) = (Instant::now(), 0);
    while seen < MESSAGES {
        tokio::task::yield_now().await;
        assert!(b.count() - seen <= 32, "{} messages in one turn", b.count() - seen);
        assert!(began.elapsed() < HANG_GUARD, "only {seen} have arrived");
        seen = b.count();
    }
}
