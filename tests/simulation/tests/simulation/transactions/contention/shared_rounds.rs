//! Requests that share a round must get the same answers as if they had run one after the other.

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel::{All, One, Quorum};
use starling_simulation::random::Random;
use starling_simulation::transactions::{Layout, Reply, Request, Script, Step, Treatment};

use super::{Crowd, cell, cluster};
use crate::transactions::{cql, dropping, with_planted_bugs};

/// Subtracts 1, so that the wrong value wins if two writes have the same timestamp.
const DRAW: &str = "BEGIN TRANSACTION LET a = (SELECT n FROM sim.t WHERE k = 0); SELECT a.n; \
                    UPDATE sim.t SET n -= 1 WHERE k = 0; COMMIT TRANSACTION";
/// Shows the list, and has a false condition.
const LOOK: &str = "BEGIN TRANSACTION LET a = (SELECT n, l FROM sim.t WHERE k = 0); SELECT a.l AS l; \
                    IF a.n > 0 THEN UPDATE sim.t SET n = 0 WHERE k = 0; END IF COMMIT TRANSACTION";

/// Loses and delays messages of Paxos. One clock is ahead, so the other two issue adjacent timestamps.
fn troubled_cluster() -> Script {
    let (mut script, mut random) = (cluster(0, 1), Random::new(4));
    script.set_clock(0, 200_000);
    script.intercept(move |message| match message.step.is_of_paxos() && random.one_in(40) {
        true => random.pick(&[Treatment::Drop, Treatment::Delay(300_000)]),
        false => Treatment::Delay(random.below(4_000)),
    });
    script
}

/// Sends all requests to one node at once, so that all but the first share a round.
fn at_once(script: &mut Script, requests: impl Iterator<Item = Request>) -> Vec<Reply> {
    let tickets = Vec::from_iter(requests.map(|request| script.begin(0, request)));
    tickets.into_iter().map(|ticket| script.reply(ticket)).collect()
}

fn each_number_is_drawn_once() -> bool {
    let (mut script, mut crowd, mut replies) = (troubled_cluster(), Crowd::default(), Vec::new());
    crowd.run(&mut script, (30, 5_000), |_, reply| {
        replies.extend(reply);
        cql(DRAW)
    });
    replies.extend(crowd.finish(&mut script));
    script.deliver_all();
    let mut drawn =
        Vec::from_iter(replies.iter().filter(|reply| reply.is_success()).map(|reply| -cell(reply, "a.n")[0]));
    drawn.sort_unstable();
    let unknown = replies.iter().filter(|reply| !reply.is_success() && !reply.is_refusal()).count();
    let total = -cell(&script.ask(0, cql(DRAW)), "a.n")[0] as usize;
    println!("{} numbers of {total} are drawn, and {unknown} outcomes are unknown", drawn.len());
    drawn.len() >= 300
        && drawn.is_sorted_by(|one, next| one < next)
        && (drawn.len()..=drawn.len() + unknown).contains(&total)
}

fn each_list_begins_the_final_list() -> bool {
    let (mut script, mut crowd, mut random) = (troubled_cluster(), Crowd::default(), Random::new(5));
    let (mut lists, mut numbers) = (Vec::new(), 0..);
    crowd.run(&mut script, (30, 5_000), |_, reply| {
        lists.extend(reply.filter(|reply| matches!(reply, Reply::Rows(_))).map(|reply| cell(&reply, "l")));
        match random.below(4) {
            0 => cql("SELECT l FROM sim.t WHERE k = 0"),
            1 => cql(LOOK),
            _ => cql(&format!("UPDATE sim.t SET l += [{}] WHERE k = 0", numbers.next().unwrap())),
        }
    });
    crowd.finish(&mut script);
    script.deliver_all();
    let last = cell(&script.ask(0, cql(LOOK)), "l");
    println!("{} lists were seen, and the last has {} elements", lists.len(), last.len());
    last.len() >= 150 && lists.iter().all(|list| last.starts_with(list))
}

/// The coordinator dies while only its own replica has the proposal.
fn a_lost_write_was_never_shown() -> bool {
    let mut script = cluster(0, 1);
    script.intercept(|message| match message.step {
        Step::Accept if message.size_bytes > 2_000 => Treatment::KillBeforeSending,
        _ => Treatment::Delay(5_000),
    });
    let append = format!("UPDATE sim.t SET l += [{}] WHERE k = 0", ["7"; 200].join(", "));
    let [.., look] = [DRAW, &append, LOOK].map(|text| {
        let ticket = script.begin(0, cql(text));
        script.run_for(3);
        ticket
    });
    let shown = script.reply(look);
    script.run_for(1_000);
    assert!(script.node(0).is_none() && cell(&script.ask(1, cql(LOOK)), "l").is_empty());
    !shown.is_success() || cell(&shown, "l").is_empty()
}

fn a_retry_beside_its_original_counts_once() -> bool {
    let mut script = cluster(10, 1);
    // Any request may arrive first, and have a round of its own.
    let replies = at_once(&mut script, [1, 2, 2, 3, 2, 3].into_iter().map(|id| cql(DRAW).with_id(id)));
    let is_same = replies[1] == replies[2] && replies[1] == replies[4] && replies[3] == replies[5];
    is_same && cell(&script.ask(0, cql(DRAW)), "a.n") == [-3]
}

fn no_write_is_acknowledged_below_its_level() -> bool {
    let mut script = cluster(0, 1);
    script.intercept(dropping(|message| message.step.is_of_transaction() && message.to == 2));
    let mut succeeded = |level| {
        let replies = at_once(&mut script, (0..10).map(|_| cql(DRAW).at(level)));
        replies.iter().filter(|reply| reply.is_success()).count()
    };
    [succeeded(Quorum), succeeded(All)] == [10, 0]
}

with_planted_bugs! {
    a_write_sees_the_writes_before_it: each_number_is_drawn_once, RiderMissesWrites;
    a_write_is_later_than_the_writes_before_it: each_number_is_drawn_once, RidersShareStamp;
    a_round_is_later_than_the_round_before_it: each_list_begins_the_final_list, SharedStampsOverlap;
    a_false_condition_shows_only_decided_writes: a_lost_write_was_never_shown, RiderAnswersEarly;
    a_retry_does_not_share_a_round_with_its_original: a_retry_beside_its_original_counts_once, RetrySharesRound;
    shared_writes_meet_their_level: no_write_is_acknowledged_below_its_level, RidersMissLevel;
}

/// Requests for different rows of one partition share a round, also if their rows do not fit into one answer.
#[test]
fn each_request_gets_its_own_rows() {
    let mut script = cluster(10, 0);
    let create = "CREATE TABLE sim.wide (k int, c int, s int STATIC, n bigint, note text, PRIMARY KEY (k, c))";
    assert!(script.ask(0, cql(create)).is_success());
    for note in [String::new(), "x".repeat(200_000)] {
        let k = note.len();
        let insert = |c: usize| {
            format!("INSERT INTO sim.wide (k, c, n, note) VALUES ({k}, {}, {c}, '{note}') IF NOT EXISTS", c % 10)
        };
        let replies = at_once(&mut script, (0..10).rev().map(|c| cql(&insert(c))));
        assert!(replies.iter().all(|reply| cell(reply, "[applied]") == [1]), "{replies:?}");
        let texts = (0..10).rev().flat_map(|c| {
            let row = format!("WHERE k = {k} AND c = {c}");
            [
                format!("UPDATE sim.wide SET n = -1 {row} IF n = {c}"),
                format!("UPDATE sim.wide SET n = -2 {row} IF n = {c}"),
            ]
        });
        let replies = at_once(&mut script, texts.map(|text| cql(&text)));
        for pair in replies.chunks(2) {
            let rejected = Vec::from_iter(pair.iter().filter(|reply| cell(reply, "[applied]") == [0]));
            assert!(rejected.len() == 1 && cell(rejected[0], "n")[0] < 0, "{pair:?}");
        }
        let claim = |s: usize| cql(&format!("UPDATE sim.wide SET s = {s} WHERE k = {k} IF s = null"));
        let replies = at_once(&mut script, (0..10).map(claim));
        assert_eq!(replies.iter().map(|reply| cell(reply, "[applied]")[0]).sum::<i64>(), 1, "{replies:?}");
    }
}

#[test]
fn a_refused_write_fails_no_other_write_of_its_round() {
    let mut script = cluster(10, 0);
    for text in [
        "CREATE TABLE sim.notes (k int, c int, note text, l list<int>, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'",
        "CREATE MATERIALIZED VIEW sim.by_note AS SELECT note, k, c FROM sim.notes \
         WHERE note IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (note, k, c)",
    ] {
        assert!(script.ask(0, cql(text)).is_success());
    }
    let long_key = format!("note = '{}'", "x".repeat(70_000));
    let changes = ["note = 'a'", &long_key, "note = 'a'", "l[3] = 1", &long_key, "note = 'a'"];
    let update = |(c, change): (usize, &&str)| cql(&format!("UPDATE sim.notes SET {change} WHERE k = 0 AND c = {c}"));
    for (reply, change) in at_once(&mut script, changes.iter().enumerate().map(update)).iter().zip(changes) {
        let is_invalid = matches!(reply, Reply::Error(CqlError::Invalid(_)));
        assert!(if change == "note = 'a'" { reply.is_success() } else { is_invalid }, "{change:.20}: {reply:?}");
    }
    let viewed = script.ask(1, cql("SELECT c FROM sim.by_note WHERE note = 'a'"));
    assert!(matches!(&viewed, Reply::Rows(rows) if rows.len() == 3), "{viewed:?}");
}

#[test]
fn a_stream_has_each_write_of_a_round_in_order() {
    let mut script = cluster(10, 1);
    assert!(script.ask(0, cql("ALTER TABLE sim.t WITH cdc = {'shards': 1}")).is_success());
    script.run_for(5_000);
    assert!(at_once(&mut script, (0..40).map(|_| cql(DRAW))).iter().all(Reply::is_success));
    script.run_for(10_000);
    let Reply::Rows(rows) = script.ask(1, cql("SELECT n FROM sim.t_changes WHERE shard = 0")) else {
        panic!("no rows")
    };
    assert_eq!(Vec::from_iter(rows.iter().map(|row| -row["n"][0])), Vec::from_iter(1..=40));
}

/// The coordinator is no replica, and C still counts as up.
#[test]
fn a_replica_gets_hints_for_a_shared_round() {
    let (mut script, cast) = crate::transactions::cluster(|layout| Layout { has_hints: true, ..layout });
    assert!(script.ask(0, cql("CREATE TABLE sim.t (k int, c int, PRIMARY KEY (k, c))")).is_success());
    script.intercept(dropping(move |message| {
        message.to == cast.c && (message.step.is_of_transaction() || message.step == Step::Repair)
    }));
    let insert = |c| script.begin(cast.x, cql(&format!("INSERT INTO sim.t (k, c) VALUES (0, {c}) IF NOT EXISTS")));
    Vec::from_iter((0..10).map(insert)).into_iter().for_each(|ticket| assert!(script.reply(ticket).is_success()));
    script.run_for(15_000);
    let stored = script.ask(cast.c, cql("SELECT c FROM sim.t WHERE k = 0").at(One));
    assert!(matches!(&stored, Reply::Rows(rows) if rows.len() == 10), "{stored:?}");
}
