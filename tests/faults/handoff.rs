//! A replica is away while its peers write and delete; one of them, which keeps what it misses, is killed, and so is the
//! replica while it is given that. In the end it is asked alone, and has everything.

use std::net::Ipv4Addr;
use std::time::Duration;

use starling_ring::ConsistencyLevel::{All, One, Quorum};

use super::audit::Questions;
use super::draw::Draw;
use super::ledger::Fate;
use super::load::make_tables;
use super::rounds;
use super::struck::{Audited, addresses, at_quorum, under_load_of};
use crate::harness::{Cluster, http_get, wait_until};
use crate::log::client::Client;

const WRITERS: usize = 6;
/// Rows of which half are deleted while the replica is away, in as many partitions as there are rounds.
const ROWS: usize = 100;
/// A write that a replica has not answered is kept for it after the write timeout.
pub const SETTLED: Duration = Duration::from_millis(2_500);

fn hints(node: Ipv4Addr) -> serde_json::Value {
    let (status, hints) = http_get(node, "/v1/hints").expect("the node runs");
    assert_eq!(status, 200, "{hints}");
    serde_json::from_str(&hints).unwrap()
}

/// What a node keeps for others.
pub fn pending(node: Ipv4Addr) -> u64 {
    let hints = hints(node);
    hints["pending"].as_array().unwrap().iter().map(|one| one["hints"].as_u64().unwrap()).sum()
}

fn sees_dead(node: Ipv4Addr, other: Ipv4Addr) -> bool {
    let (_, status) = http_get(node, "/v1/status").expect("the node runs");
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let nodes = status["nodes"].as_array().unwrap();
    nodes.iter().any(|one| one["address"] == other.to_string() && one["state"] == "DN")
}

fn deletions(partition: usize) -> impl Iterator<Item = String> {
    (0..ROWS).step_by(2).map(move |c| format!("DELETE FROM faults.lists WHERE p = -{partition} AND c = {c}"))
}

#[test]
fn a_replica_that_was_away_has_everything_by_itself() {
    let (rounds, mut draw) = (rounds(1, 20), Draw::new());
    let mut cluster = Cluster::of("faults-handoff", 3);
    make_tables(&cluster, 3);
    let all = addresses(&cluster);
    let (others, returned) = (&all[..2], all[2]);
    let mut written = Vec::new();
    for round in 1..=rounds {
        let mut client = Client::connect(all[0]);
        for c in 0..ROWS {
            let insert = format!("INSERT INTO faults.lists (p, c, v) VALUES (-{round}, {c}, 'before')");
            client.query(&insert, All).unwrap();
        }
        assert!(
            round > 1 || all.iter().all(|node| hints(*node)["kept"] == 0),
            "something was kept while all were there"
        );
        cluster.node(2).kill();
        wait_until("its death is known", || others.iter().all(|node| sees_dead(*node, returned)));
        let writers = at_quorum(others, round * WRITERS..(round + 1) * WRITERS);
        written.extend(under_load_of(&writers, || {
            deletions(round).for_each(|delete| _ = client.query(&delete, Quorum).unwrap());
            std::thread::sleep(Duration::from_millis(500 + draw.below(1_000)));
            cluster.node(draw.below(2) as usize).kill_and_restart();
            assert!(others.iter().map(|node| pending(*node)).sum::<u64>() > ROWS as u64 / 2);
            cluster.node(2).start();
            std::thread::sleep(Duration::from_millis(draw.below(400)));
            cluster.node(2).kill_and_restart();
        }));
        std::thread::sleep(SETTLED);
        wait_until("all is handed over", || others.iter().all(|node| pending(*node) == 0));
    }
    // Only now: whoever comes back may be asked for what the others have.
    (0..2).for_each(|index| cluster.node(index).kill());
    let mut client = Client::connect(returned);
    for partition in 1..=rounds {
        let rows = client.query(&format!("SELECT c FROM faults.lists WHERE p = -{partition}"), One).unwrap();
        assert_eq!(rows.len(), ROWS / 2, "every deletion holds, and nothing else is gone");
    }
    let audited = Audited::by(&Questions::alone(returned), written);
    println!("handoff: {rounds} rounds, {}", audited.summary());
    assert!(audited.wrong.is_empty(), "{:#?}", audited.wrong);
    assert!(audited.count(Fate::Made) > 200 * rounds, "too little was acknowledged to tell");
}
