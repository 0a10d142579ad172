//! An inbox that a view sorts by the time of the last message, while messages arrive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use starling_ring::ConsistencyLevel::Quorum;

use crate::faults::rounds;
use crate::harness::{Cluster, wait_until};
use crate::log::client::Client;

const SCHEMA: [&str; 4] = [
    "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE ks.chats (user int, chat int, last int, PRIMARY KEY (user, chat))",
    "CREATE INDEX ON ks.chats (last) USING 'sai'",
    "CREATE MATERIALIZED VIEW ks.inbox AS SELECT * FROM ks.chats WHERE user IS NOT NULL AND chat IS NOT NULL AND last IS NOT NULL \
     PRIMARY KEY (user, last, chat) WITH CLUSTERING ORDER BY (last DESC, chat ASC)",
];

/// The number of answers that do not have each chat exactly once. The user's id is the number of chats.
fn wrong_answers(reader: &mut Client, chats: i32, answers: usize) -> usize {
    let queries = [
        format!("SELECT chat FROM ks.inbox WHERE user = {chats} LIMIT {chats}"),
        format!("SELECT chat FROM ks.inbox WHERE user = {chats} ORDER BY last ASC"),
        format!("SELECT chat FROM ks.chats WHERE user = {chats} AND last >= 0"),
    ];
    let is_wrong = |query: &&String| {
        let mut rows = reader.query(query, Quorum).unwrap_or_default();
        rows.sort_unstable();
        !rows.iter().map(|row| row[0].as_deref().unwrap()).eq((0..chats).map(i32::to_be_bytes))
    };
    queries.iter().cycle().take(answers).filter(is_wrong).count()
}

#[test]
fn each_chat_is_in_each_answer_once() {
    let cluster = Cluster::with_long_timeouts("views-inbox").with_nodes(3);
    let (mut writer, mut reader) = (Client::connect(cluster.address(0)), Client::connect(cluster.address(1)));
    SCHEMA.iter().for_each(|statement| _ = writer.query(statement, Quorum).unwrap());
    wait_until("the view is built", || !reader.texts("SELECT view_name FROM system.built_views").is_empty());
    for (chats, answers) in [(10, rounds(300, 9_000)), (3_000, rounds(12, 300))] {
        let set = |last: i32| {
            format!("UPDATE ks.chats SET last = {last} WHERE user = {chats} AND chat = {};", last * 7 % chats)
        };
        writer
            .query(&format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", String::from_iter((0..chats).map(set))), Quorum)
            .unwrap();
        let is_read = AtomicBool::new(false);
        thread::scope(|scope| {
            let moves = scope.spawn(|| {
                let times = (chats..).take_while(|_| !is_read.load(Ordering::Relaxed));
                times.inspect(|last| _ = writer.query(&set(*last), Quorum).unwrap()).count()
            });
            let wrong = wrong_answers(&mut reader, chats, answers);
            is_read.store(true, Ordering::Relaxed);
            println!("{chats} chats, {} moves: {wrong} of {answers} answers are wrong", moves.join().unwrap());
            assert_eq!(wrong, 0);
        });
    }
}

/// The last page passes the stale entries of all rows, which have more bytes than a page may keep.
#[test]
fn the_rows_of_earlier_pages_take_no_memory() {
    const CHATS: usize = 140;
    let cluster = Cluster::with_long_timeouts("views-pages").with_nodes(1);
    let mut client = Client::connect(cluster.address(0));
    for statement in [&SCHEMA[0].replace('3', "1"), &SCHEMA[1].replace("last int", "last int, body text"), SCHEMA[3]] {
        client.query(statement, Quorum).unwrap();
    }
    wait_until("the view is built", || !client.texts("SELECT view_name FROM system.built_views").is_empty());
    // With these timestamps, the sweep leaves the stale entries for half a minute.
    for (timestamp, change) in
        [format!("body = '{}'", "x".repeat(1_000_000)), "last = 1".into(), "last = 2".into()].iter().enumerate()
    {
        for chat in 0..CHATS {
            let update =
                format!("UPDATE ks.chats USING TIMESTAMP {timestamp} SET {change} WHERE user = 0 AND chat = {chat}");
            client.query(&update, Quorum).unwrap();
        }
    }
    let (mut state, mut count) = (None::<Vec<u8>>, 0);
    while count == 0 || state.is_some() {
        let (rows, next) = client.page("SELECT * FROM ks.inbox WHERE user = 0", state.as_deref()).unwrap();
        (state, count) = (next.map(|next| next.to_vec()), count + rows.len());
    }
    assert_eq!(count, CHATS);
}
