//! A lane with much to deliver shares its thread.

use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use crate::endpoint::{Endpoint, HANG_GUARD, control, data, wait_until};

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

/// A client's turn can queue many frames. A lane that compressed only one frame in each turn would fall behind.
#[tokio::test]
async fn a_compressed_lane_keeps_up_with_a_task_that_is_always_ready() {
    const FRAMES: usize = 256;
    const MESSAGE_BYTES: usize = FRAMES * (64 << 10);
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = [1, 2].map(|number| Endpoint::open(number, &folder.path().join("ca")));
    a.learn(b.host_id, b.address);
    a.set_peers_remote(true);
    a.send(b.host_id, data(0, 0));
    wait_until("the nodes are connected", || b.count() == 1).await;

    a.send(b.host_id, data(1, MESSAGE_BYTES));
    let (links, mut turns) = (a.links.clone(), 0);
    let busy_task = tokio::spawn(poll_fn(move |context| {
        turns += 1;
        context.waker().wake_by_ref();
        if turns < FRAMES / 2 {
            return Poll::Pending;
        }
        Poll::Ready(links.figures.compression_input_bytes.load(Ordering::Relaxed))
    }));
    let compressed_bytes = busy_task.await.unwrap();
    assert!(compressed_bytes >= MESSAGE_BYTES as u64, "only {compressed_bytes} bytes are compressed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_many_cores_a_lane_that_is_behind_shares_its_answers_with_further_tasks() {
    const MESSAGES: u64 = 1_000;
    for (cores, is_shared) in [(2, false), (16, true)] {
        let folder = tempfile::tempdir().unwrap();
        let [a, b] = [1, 2].map(|number| Endpoint::open(number, &folder.path().join("ca")));
        a.learn(b.host_id, b.address);
        b.links.set_cores(cores);
        b.set_work_time(Duration::from_micros(200));
        (0..MESSAGES)
            .flat_map(|number| [data(number, 150), control(MESSAGES + number)])
            .for_each(|message| a.send(b.host_id, message));
        wait_until("all messages have arrived", || b.count() as u64 == 2 * MESSAGES && b.links.delivery_tasks() == 0)
            .await;
        let (mut answers, others): (Vec<u64>, Vec<u64>) =
            b.arrived().iter().map(|(_, message)| message.stamp).partition(|stamp| *stamp < MESSAGES);
        assert_eq!((answers.is_sorted(), others.is_sorted()), (!is_shared, true));
        answers.sort_unstable();
        assert!(answers.into_iter().eq(0..MESSAGES));
    }
}
