//! A received stamp moves no hybrid clock further ahead of its node's stamp time than the allowed skew, unless half of the live members have
//! sent such stamps. A node that restarts issues no stamp a second time.

use starling_assembly::CEILING_KEY;
use starling_ring::Member;

use crate::machine::Machine;

/// The highest stamp that at least half of a node's members, or of those that it sees alive, have sent, if the node is about to receive a
/// stamp beyond the allowed skew. Otherwise 0.
pub fn inheritable(machines: &[Machine], node: usize, stamp: u64) -> u64 {
    let Some(life) = &machines[node].life else { return 0 };
    let is_beyond = stamp > life.node.clock().stamp_now() + machines[node].max_clock_skew_us();
    let Some(view) = is_beyond.then(|| life.node.cluster_state()).flatten() else { return 0 };
    let members = view.metadata.members.iter().filter(|member| !view.metadata.is_gone(member.host_id));
    let machine_of = |member: &Member| machines.iter().find(|machine| machine.address.ip() == member.listen_address);
    let is_alive = |member: &Member| view.topology().index_of(member.host_id).is_some_and(|index| view.is_alive(index));
    let median = |only_live: bool| {
        let counted = members.clone().filter(|member| !only_live || is_alive(member));
        let mut sent: Vec<u64> =
            counted.map(|member| machine_of(member).map_or(0, |machine| machine.sent_stamp)).collect();
        sent.sort_unstable();
        sent.get(sent.len() / 2).copied().unwrap_or(0)
    };
    median(false).max(median(true))
}

/// What is wrong with a node's hybrid clock after it received a stamp. `before`: its value until then.
pub fn drawn_too_far(machine: &Machine, before: u64) -> Option<String> {
    let life = machine.life.as_ref()?;
    let (last, now_us) = (life.node.clock().last_stamp(), life.node.clock().stamp_now());
    let ahead_us = i128::from(last) - i128::from(now_us);
    let is_too_far = last > before && ahead_us > i128::from(machine.max_clock_skew_us());
    is_too_far.then(|| format!("its hybrid clock was drawn {ahead_us} us past its stamp time"))
}

/// What is wrong with a node's hybrid clock after a start. All stamps that it issued before are below the ceiling on its disk.
pub fn starts_in_past(machine: &Machine) -> Option<String> {
    let life = machine.life.as_ref()?;
    let ceiling = life.store.get_meta(CEILING_KEY).ok()??;
    let ceiling = u64::from_be_bytes(ceiling[..].try_into().ok()?);
    let last = life.node.clock().last_stamp();
    (last < ceiling).then(|| format!("its hybrid clock starts at {last}, and may have issued stamps up to {ceiling}"))
}
