//! A voter that has lost the end of its log does not vote. If the other voters have no majority without it, that voter
//! recovers the log.

use starling_cluster::ChangeError;

use super::network::Network;

/// Of so many nodes one has lost the end of its log, and some are gone for good.
fn with_forgetful(count: u8, gone: &[usize]) -> Network {
    let mut network = Network::formed(1, count);
    network.run_for(1_000);
    gone.iter().for_each(|place| network.stop(*place));
    network.stop(0);
    network.machines[0].disk.insert(b"log/forgetful".to_vec(), b"1".to_vec());
    network.start(0);
    network.run_for(20_000);
    network
}

fn create(network: &mut Network, place: usize, name: &str) -> Result<(), ChangeError> {
    let ticket = network.create_keyspace(place, name);
    network.run_until(60_000, |n| n.done.contains_key(&ticket));
    network.done[&ticket].clone().map(|_| ())
}

#[test]
fn where_others_decide_it_waits_until_the_log_has_gone_on() {
    let mut network = with_forgetful(3, &[]);
    for (number, name) in ["a", "b", "c"].into_iter().enumerate() {
        assert_eq!(network.machines[0].disk.contains_key(&b"log/forgetful"[..]), number < 2, "before change {number}");
        create(&mut network, 1, name).unwrap();
        network.run_for(1_000);
    }
    network.stop(2);
    create(&mut network, 1, "d").unwrap();
}

#[test]
fn where_nobody_can_decide_without_it_it_recovers_the_log() {
    for (count, gone) in [(1, &[][..]), (2, &[]), (3, &[2])] {
        let mut network = with_forgetful(count, gone);
        create(&mut network, 0, "before").unwrap_err();
        network.recover(0);
        network.run_for(2_000);
        create(&mut network, 0, "after").unwrap();
        assert!(network.machines.iter().all(|machine| machine.fatal.is_none()), "{count} nodes");
    }
}
