//! Runs seeds until they have done enough. A cluster that refuses everything violates nothing, so clean seeds alone prove little.
#![allow(clippy::print_stdout)]

use starling_simulation::Report;

/// Something that seeds have to do: its name, its count in a report, and the count wanted for each planned seed.
pub type Goal = (&'static str, fn(&Report) -> u64, f64);

const FIRST_SEED: u64 = 1_000_000;
/// Any new message changes what each seed does. So seeds that fall short of a goal are followed by more seeds, up to this
/// multiple of the planned number.
const STRETCH_MAX: u64 = 3;

/// Runs `planned` seeds, and then more until all goals are met. No seed may have a violation.
pub fn run_until_covered(planned: u64, goals: &[Goal], run: impl Fn(u64) -> Report) {
    let mut missing: Vec<u64> = goals.iter().map(|(_, _, each)| (each * planned as f64).ceil() as u64).collect();
    for done in 1..=STRETCH_MAX * planned {
        let report = run(FIRST_SEED + done - 1);
        assert!(report.violations.is_empty(), "seed {}: {:?}", report.seed, report.violations);
        for ((name, count, _), missing) in goals.iter().zip(&mut missing).filter(|(_, missing)| **missing > 0) {
            *missing = missing.saturating_sub(count(&report));
            if *missing == 0 {
                println!("enough {name} after {done} seeds, of {planned} planned");
            }
        }
        if done >= planned && missing.iter().all(|missing| *missing == 0) {
            return;
        }
    }
    let unmet: Vec<_> = goals.iter().map(|goal| goal.0).zip(missing).filter(|(_, missing)| *missing > 0).collect();
    panic!("still missing after {} seeds: {unmet:?}", STRETCH_MAX * planned);
}
