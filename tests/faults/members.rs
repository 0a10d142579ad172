//! Members come, go and are replaced under load, and nobody notices.

use std::fs;

use super::ledger::Fate;
use super::load::make_tables;
use super::rounds;
use super::struck::{Audited, at_quorum, under_load_of};
use crate::harness::{Cluster, Exposition, admin_ok, wait_until};

const WRITERS: usize = 6;

#[test]
fn members_come_go_and_are_replaced_under_load() {
    let rounds = rounds(1, 10);
    let mut cluster = Cluster::of("faults-members", 3);
    make_tables(&cluster, 3);
    let staying = [cluster.nodes()[0].address, cluster.nodes()[1].address];
    for round in 0..rounds {
        let last = cluster.nodes().len() - 1;
        let coordinators = [staying[0], staying[1], cluster.nodes()[last].address];
        let writers = at_quorum(&coordinators, round * WRITERS..(round + 1) * WRITERS);
        let written = under_load_of(&writers, || {
            let new = cluster.add(&[]).address;
            // The one that came before it hands its data over.
            let leaving = cluster.node(last);
            admin_ok(leaving.address, &["decommission"]);
            assert!(leaving.log_tail().contains("has left the cluster"));
            assert_eq!(leaving.wait().code(), Some(0));
            // The new one loses its disk, and is replaced under its own address.
            let lost = cluster.node(last + 1);
            lost.kill();
            fs::remove_dir_all(&lost.data_dir).unwrap();
            wait_until("its death is known", || admin_ok(staying[0], &["status"]).contains(&format!("DN  {new}")));
            lost.add_arguments(&["--replace-address", &new.to_string()]);
            lost.start();
            let streamed = Exposition::of(new).value("starling_stream_received_bytes_total");
            assert!(streamed > Some(0.0), "it has copied its ranges: {streamed:?}");
        });
        let failures: Vec<_> = written.iter().flat_map(|one| one.failures.clone()).collect();
        let new = cluster.nodes().last().unwrap().address;
        let audited = Audited::of(&[staying[0], staying[1], new], written);
        println!("members: {}, {} errors", audited.summary(), failures.len());
        assert!(audited.wrong.is_empty(), "{:#?}", audited.wrong);
        assert!(failures.is_empty(), "clients notice nothing: {failures:?}");
        assert!(audited.count(Fate::Made) > 200, "too little was acknowledged to tell");
    }
}
