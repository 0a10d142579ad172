//! A received stamp moves no hybrid clock further ahead of its node's stamp time than the allowed skew.
//! A node that restarts issues no stamp a second time.

use starling_assembly::CEILING_KEY;

use crate::machine::Machine;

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
