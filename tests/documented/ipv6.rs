//! A cluster on IPv6 alone, one of whose nodes comes back under another address while clients log in.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use super::machine::{Machine, hub};
use crate::harness::namespace;
use crate::harness::{skip, wait_until};

const NODE: &str = "env STARLING_AUTH_SUPERUSER_PASSWORD=secret starling node --data-dir /var/lib/starling \
                    --seed fd00::1 --seed fd00::2 --listen";

#[test]
fn a_node_moves_while_clients_log_in() {
    let name = "documented::ipv6::a_node_moves_while_clients_log_in";
    if !Path::new("/proc/net/if_inet6").exists() {
        return skip(name, "this machine has no IPv6");
    }
    namespace::within_network(name, follow);
}

/// Logs in from this machine, and runs statements.
fn log_in(from: &Machine, to: &str, statements: &str) -> Result<String, String> {
    let output = from.run(&format!("starling shell {to} -u cassandra -p secret -e \"{statements}\""));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn follow() {
    let folder = tempfile::tempdir().unwrap();
    hub();
    let [mut first, mut second, mut third] =
        [1, 2, 3].map(|number| Machine::new(&format!("fd00::{number}"), 64, folder.path()));
    for machine in [&mut first, &mut second, &mut third] {
        machine.start(&format!("{NODE} {}", machine.address));
    }
    let replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}";
    log_in(&first, "fd00::3", &format!("CREATE KEYSPACE ks WITH replication = {replication}")).unwrap();
    log_in(&first, "fd00::3", "CREATE TABLE ks.t (k int PRIMARY KEY)").unwrap();
    // The reads below are at ONE.
    log_in(&first, "fd00::3", "CONSISTENCY ALL; INSERT INTO ks.t (k) VALUES (7)").unwrap();

    let has_moved = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let logins = scope.spawn(|| {
            let mut count = 0;
            while !has_moved.load(Ordering::Relaxed) {
                let read = log_in(&second, "fd00::2", "SELECT k FROM ks.t").unwrap();
                assert!(read.contains('7'), "{read}");
                count += 1;
            }
            count
        });
        third.stop();
        third.move_to("fd00::33", 64);
        third.start(&format!("{NODE} {}", third.address));
        wait_until("the others know the new address", || {
            let status = String::from_utf8(first.run("starling admin status").stdout).unwrap();
            status.contains("UN  fd00::33") && !status.contains("fd00::3 ")
        });
        has_moved.store(true, Ordering::Relaxed);
        assert!(logins.join().unwrap() > 0);
    });
    let all = "CONSISTENCY ALL; INSERT INTO ks.t (k) VALUES (8); SELECT k FROM ks.t";
    let read = log_in(&first, "fd00::33", all).unwrap();
    assert!(read.contains('7') && read.contains('8'), "{read}");
}
