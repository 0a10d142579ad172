//! What a statement takes from a replica's answer does not keep the rest of that answer in memory.

use bytes::Bytes;
use starling_query::plan::{BoundValue, BoundValues, Operation, ReadProgress};
use starling_storage::model::{DeadRows, ReadCommand, ReadResult};
use starling_storage::packed::PackedRead;

use super::support::{Db, int};

const ROWS: i32 = 8;

/// Each row fills an answer.
fn large_rows() -> Db {
    let mut db = Db::new(&["CREATE TABLE t (k int PRIMARY KEY, small int, absent int, l list<int>, large blob)"]);
    for key in 0..ROWS {
        let values = [int(key), int(key), BoundValue::Value(vec![7; 1 << 20].into())];
        db.write("INSERT INTO t (k, small, l, large) VALUES (?, ?, [1, 2], ?)", &values).unwrap();
    }
    db
}

fn bound(db: &Db, cql: &str) -> Operation {
    db.prepare(cql).unwrap().bind(BoundValues::Positional(Vec::new()), &db.context()).unwrap()
}

/// The messages that another node has answered with.
#[derive(Default)]
struct Answers(Vec<Bytes>);

impl Answers {
    fn receive(&mut self, db: &Db, command: &ReadCommand) -> ReadResult {
        self.receive_packed(db, command).into_result()
    }

    fn receive_packed(&mut self, db: &Db, command: &ReadCommand) -> PackedRead {
        self.0.push(db.store.read(command).unwrap().encode());
        PackedRead::decode(self.0.last().unwrap(), DeadRows::default()).unwrap()
    }

    fn still_held(&self) -> usize {
        assert!(self.0.len() >= ROWS as usize);
        self.0.iter().filter(|message| !message.is_unique()).count()
    }
}

#[test]
fn a_page_of_small_values_does_not_hold_the_large_rows() {
    let db = large_rows();
    for cql in [
        "SELECT small, absent, k FROM t",
        "SELECT small, absent, k FROM t WHERE small >= 0 ALLOW FILTERING",
        "SELECT small, absent, k FROM t WHERE k IN (0, 1, 2, 3, 4, 5, 6, 7)",
        "SELECT max(small), absent, k FROM t GROUP BY k",
    ] {
        let Operation::Read(read) = bound(&db, cql) else { panic!("{cql}") };
        let (mut progress, mut answers) = (ReadProgress::new(*read), Answers::default());
        while let Some(command) = progress.next_command() {
            progress.feed_packed(answers.receive_packed(&db, &command), None).unwrap();
        }
        assert!(answers.still_held() <= 1, "{cql}: {} answers", answers.still_held());
        let mut rows: Vec<_> = progress.finish().unwrap().rows().map(<[_]>::to_vec).collect();
        rows.sort();
        let keys = (0..ROWS).map(|key| Some(Bytes::copy_from_slice(&key.to_be_bytes())));
        assert_eq!(rows, keys.map(|key| vec![key.clone(), None, key]).collect::<Vec<_>>(), "{cql}");
    }
}

#[test]
fn the_lists_that_a_write_depends_on_do_not_hold_the_large_rows() {
    let db = large_rows();
    let operation = bound(&db, "UPDATE t SET l[0] = 3 WHERE k IN (0, 1, 2, 3, 4, 5, 6, 7)");
    let Operation::ReadThenWrite(mut pending) = operation else { panic!("it reads nothing") };
    let mut answers = Answers::default();
    while let Some(command) = pending.next_command() {
        pending.feed(&answers.receive(&db, &command)).unwrap();
    }
    assert_eq!(answers.still_held(), 0);
}
