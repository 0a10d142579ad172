//! Machines that are gone for good, with their hardware addresses: packets for them pile up, and must not hold up those for others.

use std::time::{Duration, Instant};

use crate::documented::machine::{Machine, hub};
use crate::harness::namespace;

const NODE: &str =
    "env STARLING_ALLOW_REMOTE_CLIENTS=true starling node --data-dir /var/lib/starling --seed 10.9.0.1 --listen";
/// Time for which writes go on.
const WATCHED_FOR: Duration = Duration::from_secs(15);

#[test]
fn former_members_do_not_hold_up_the_others() {
    namespace::within_network("faults::gone_machines::former_members_do_not_hold_up_the_others", write_beside_them);
}

fn done(machine: &Machine, script: &str) {
    let output = machine.run(script);
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
}

fn write_beside_them() {
    let folder = tempfile::tempdir().unwrap();
    hub();
    let mut machines: Vec<Machine> =
        (1..=6).map(|number| Machine::new(&format!("10.9.0.{number}"), 24, folder.path())).collect();
    for machine in &mut machines {
        machine.start(&format!("{NODE} {}", machine.address));
    }
    for gone in machines.split_off(2) {
        let address = gone.address.clone();
        drop(gone);
        done(&machines[0], &format!("starling admin remove {address}"));
    }
    let replication = "{'class': 'SimpleStrategy', 'replication_factor': 2}";
    done(&machines[0], &format!("starling shell 10.9.0.1 -e \"CREATE KEYSPACE ks WITH replication = {replication}\""));
    done(&machines[0], "starling shell 10.9.0.1 -e 'CREATE TABLE ks.t (k int PRIMARY KEY)'");
    let (began, mut writes) = (Instant::now(), 0);
    while began.elapsed() < WATCHED_FOR {
        writes += 1;
        done(
            &machines[0],
            &format!("starling shell 10.9.0.1 -e 'CONSISTENCY ALL\nINSERT INTO ks.t (k) VALUES ({writes})'"),
        );
    }
    println!("{writes} writes in {WATCHED_FOR:?}");
}
