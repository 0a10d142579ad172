//! A transaction reads partitions without a lock, or under a read lock. It must still see them at one moment.

use starling_simulation::random::Random;
use starling_simulation::transactions::{Reply, Treatment};

use super::{Crowd, add, audit, cell, cluster};
use crate::transactions::{cql, with_planted_bugs};

/// Each of two transactions writes its row only if the other row is unchanged. Many pairs try that, with uneven delays.
fn only_one_of_two_doctors_leaves() -> bool {
    let (mut script, mut random) = (cluster(0, 80), Random::new(7));
    script.intercept(move |_| Treatment::Delay(random.below(10_000)));
    (0..40).all(|pair| {
        let tickets = [0, 1].map(|own: usize| {
            let text = format!(
                "BEGIN TRANSACTION LET other = (SELECT n FROM sim.t WHERE k = {}); SELECT other.n; \
                 IF other.n = 0 THEN UPDATE sim.t SET n = 1 WHERE k = {}; END IF COMMIT TRANSACTION",
                2 * pair + 1 - own,
                2 * pair + own
            );
            script.begin(own, cql(&text))
        });
        tickets.into_iter().map(|ticket| cell(&script.reply(ticket), "other.n")[0]).sum::<i64>() == 1
    })
}

/// One client adds to the first row and then to the second. A slow reader of both has to take read locks.
fn a_slow_reader_sees_one_moment() -> bool {
    let (mut script, mut random) = (cluster(0, 2), Random::new(6));
    script.intercept(move |message| match message.from == 1 && !message.is_answer {
        true => Treatment::Delay(random.below(80_000)),
        false => Treatment::Deliver,
    });
    let (mut writes, mut differences) = (0, Vec::new());
    Crowd::default().run(&mut script, (2, 40_000), |client, reply| {
        match reply {
            Some(Reply::Rows(rows)) => differences.push(rows[0]["n"][0] - rows[1]["n"][0]),
            Some(Reply::Done) => writes += 1,
            Some(reply) => assert!(reply.is_refusal() || client == 1, "{reply:?}"),
            None => {}
        }
        if client == 0 { add(&[writes % 2]) } else { audit(&[0, 1]) }
    });
    differences.len() >= 5 && differences.iter().all(|difference| (0..=1).contains(difference))
}

with_planted_bugs! {
    there_is_no_write_skew: only_one_of_two_doctors_leaves, ReadsAreNotChecked;
    a_write_waits_for_a_read_lock: a_slow_reader_sees_one_moment, WriteIgnoresReadLock;
}
