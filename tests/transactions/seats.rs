//! 200 clients of an unmodified driver compete for seats while nodes are killed and join. No seat is sold twice.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use starling_ring::ConsistencyLevel::Serial;

use super::{is_full, kill_and_join, repeat_until_answered, three_nodes};
use crate::harness::{installed, process, wait_until};
use crate::log::client::Client;

/// As in `reserve_seats.py`.
const SEATS_PER_SHOW: i32 = 5;

/// One line of the clients' output.
#[derive(Debug)]
struct Attempt<'a> {
    buyer: &'a str,
    /// `sold`, `unknown`, or the buyer who already had the seat.
    result: &'a str,
}

fn attempts_by_seat(output: &str) -> BTreeMap<i32, Vec<Attempt<'_>>> {
    let mut seats: BTreeMap<i32, Vec<Attempt<'_>>> = BTreeMap::new();
    for line in output.lines() {
        let [seat, buyer, result] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        seats.entry(seat.parse().unwrap()).or_default().push(Attempt { buyer, result });
    }
    seats
}

/// Whether the answers for one seat agree with its final owner.
fn is_consistent(attempts: &[Attempt<'_>], owner: Option<&str>) -> bool {
    let agrees = |attempt: &Attempt<'_>| match attempt.result {
        "unknown" => true,
        "sold" => owner == Some(attempt.buyer),
        earlier_buyer => owner == Some(earlier_buyer),
    };
    attempts.iter().all(agrees) && owner.is_none_or(|owner| attempts.iter().any(|attempt| attempt.buyer == owner))
}

/// The owners of all seats up to `last_seat`, by serial reads.
fn owners(client: &mut Client, last_seat: i32) -> BTreeMap<i32, String> {
    let select = |show| format!("SELECT seat, buyer FROM ks.seats WHERE show = {show}");
    let rows = (0..=last_seat / SEATS_PER_SHOW).flat_map(|show| repeat_until_answered(client, &select(show), Serial));
    let cells = rows.map(|row| (row[0].clone().unwrap(), row[1].clone().unwrap()));
    let owner = |buyer: &[u8]| String::from_utf8(buyer.to_vec()).unwrap();
    cells.map(|(seat, buyer)| (i32::from_be_bytes(seat[..].try_into().unwrap()), owner(&buyer))).collect()
}

#[test]
fn no_seat_is_sold_twice() {
    let Some(python) = installed("seats", "TEST_CLIENTS_PYTHON") else { return };
    let mut cluster = three_nodes("seats", 3, &["seats (show int, seat int, buyer text, PRIMARY KEY (show, seat))"]);
    let folder = cluster.folder().to_owned();
    let script =
        Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests/transactions/reserve_seats.py");
    let mut command = Command::new(python);
    command.args(["-B", "-W", "ignore"]).arg(script).arg(cluster.address(0).to_string()).arg(folder.join("stop"));
    let clients = process::start(command, &folder, "seats");

    let read = |file: &str| fs::read_to_string(folder.join(file)).unwrap();
    let sold = || read("seats.out").matches(" sold\n").count();
    kill_and_join(&mut cluster, || {
        let wanted = sold() + if is_full() { 500 } else { 50 };
        wait_until("more seats are sold", || {
            assert!(!folder.join("stop").exists(), "a client has failed:\n{}", read("seats.err"));
            sold() >= wanted
        });
    });
    fs::write(folder.join("stop"), "").unwrap();
    let ended = clients.end();
    assert!(ended.success, "{}", ended.stderr);

    let seats = attempts_by_seat(&ended.stdout);
    let owners = owners(&mut Client::connect(cluster.address(3)), *seats.keys().last().unwrap());
    for (seat, attempts) in &seats {
        let owner = owners.get(seat).map(String::as_str);
        assert!(is_consistent(attempts, owner), "seat {seat} belongs to {owner:?}: {attempts:?}");
    }
    let (attempts, unknown) = (ended.stdout.lines().count(), ended.stdout.matches(" unknown\n").count());
    println!("{attempts} attempts, {unknown} of unknown outcome; {} of {} seats sold", owners.len(), seats.len());
}

#[test]
fn the_check_rejects_a_double_sale_and_a_lost_sale() {
    let check = |output: &str, owner| is_consistent(&attempts_by_seat(output)[&1], owner);
    assert!(check("1 a sold\n1 b a\n1 c unknown", Some("a")));
    assert!(check("1 a unknown\n1 b a", Some("a")) && check("1 a unknown", None));
    assert!(!check("1 a sold\n1 b sold", Some("a")));
    assert!(!check("1 a sold", None) && !check("1 a sold\n1 b unknown", Some("b")));
    assert!(!check("1 a unknown\n1 b a\n1 c unknown", Some("c")) && !check("1 a unknown", Some("z")));
}
