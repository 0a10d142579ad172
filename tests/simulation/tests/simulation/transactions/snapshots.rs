//! A node learns of a snapshot late, while conditional writes and logged batches go on.

use starling_simulation::transactions::model::Operation;
use starling_simulation::transactions::{Layout, Reply, Request, Script, Step, Work};

use super::{APPLIED, dropping, has_part, on_key, read};

const LATE: usize = 2;

/// Takes a snapshot of which one node learns only after more writes. That node misses the first of them.
fn snapshot_with_a_late_node() -> Script {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, on_key(Operation::Insert(0, 1))), APPLIED);
    script.run_for(1_000);
    script.intercept(dropping(|message| message.to == LATE && message.step != Step::Gossip));
    script.take_snapshot(0);
    script.run_for(200);
    assert_eq!(script.ask(0, on_key(Operation::Insert(1, 2))), APPLIED);
    script.intercept(dropping(|message| message.to == LATE && matches!(message.step, Step::Log | Step::RemoveBatch)));
    assert_eq!(script.ask(0, on_key(Operation::Insert(2, 3))), APPLIED);
    assert_eq!(script.ask(1, Request::new(Work::Batch(7, vec![0, 3]))), Reply::Done);
    script.run_for(200);
    script.deliver_all();
    script.run_for(5_000);
    script
}

#[test]
fn a_restore_has_a_prefix_of_the_conditional_writes() {
    snapshot_with_a_late_node().finish();
}

#[test]
fn after_a_rollback_a_node_that_starts_late_brings_no_later_write() {
    let mut script = snapshot_with_a_late_node();
    script.roll_back();
    script.start(&[0, 1]);
    assert_eq!(script.ask(0, on_key(Operation::Swap(0, Some(1), 4))), APPLIED);
    script.start(&[LATE]);
    script.crash(0);
    script.run_for(20_000);
    let values: Vec<_> = read(&mut script, LATE).rows.into_iter().map(|(row, cells)| (row, cells.value)).collect();
    assert_eq!(values, [(0, Some(4))]);
    assert!(!has_part(&mut script, LATE, 7, 0) && !has_part(&mut script, LATE, 7, 3));
}
