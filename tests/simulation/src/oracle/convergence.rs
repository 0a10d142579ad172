//! In the end all replicas of a range hold the same data on disk, tombstones and expired cells included, except for what may be
//! purged.

use starling_storage::expiry::Settled;
use starling_storage::model::{Cell, CellContent, Partition, TableRef};
use starling_storage::trees::Interval;

use crate::machine::Machine;

/// The first difference between replicas.
pub fn problem(machines: &[Machine]) -> Option<String> {
    difference(machines, true)
}

/// Whether equal replicas differ in expired cells that only some of them have purged. Repair may then send such a cell in vain.
pub(crate) fn differ_in_expired_cells(machines: &[Machine]) -> bool {
    difference(machines, false).is_some()
}

/// With `ignores_expired`, the cells that any replica may have purged count on none.
fn difference(machines: &[Machine], ignores_expired: bool) -> Option<String> {
    let views = machines.iter().filter_map(|machine| machine.life.as_ref()?.node.cluster_state());
    let view = views.max_by_key(|view| view.metadata.position)?;
    let machine_of = |index: u16| {
        let member = view.topology().member(index)?;
        machines.iter().position(|machine| machine.address.ip() == member.listen_address)
    };
    view.stored_tables().find_map(|table| {
        let purge_horizon_s = machines.iter().filter_map(|machine| machine.purge_horizon_s(table.table)).max()?;
        let watermarks_s =
            machines.iter().filter_map(|machine| Some(machine.life.as_ref()?.node.table_watermark_s(table.table.id)));
        let stub_before_s = watermarks_s.max()?.cast_signed();
        let purges =
            || machines.iter().filter_map(|machine| machine.life.as_ref()?.store.purger().settled(table.table));
        let settled = Settled {
            written_before_s: purge_horizon_s,
            expired_before_s: purges()
                .filter(|_| ignores_expired)
                .map(|settled| settled.expired_before_s)
                .max()
                .unwrap_or(i64::MIN),
        };
        let ranges = view.placement(&table.keyspace)?.scan_ranges();
        ranges.into_iter().find_map(|(start, end, replicas)| {
            let replicas = replicas.iter().filter_map(|index| machine_of(*index)).filter(|n| !machines[*n].is_wiped);
            // While a member was absent, the other ranges were purged ahead of their table.
            let lives = machines.iter().filter_map(|machine| machine.life.as_ref());
            let horizons_s = lives.filter_map(|life| life.store.purger().range_horizon_s(table.table, Some(end)));
            let settled = Settled { written_before_s: horizons_s.fold(purge_horizon_s, i64::max), ..settled };
            let held = |number: usize| {
                held(&machines[number], table.table, &Interval::of_tokens(start, end), (settled, stub_before_s))
            };
            let mut held = replicas.map(|number| (number, held(number)));
            let (first, of_first) = held.next()?;
            let (other, of_other) = held.find(|(_, of_other)| *of_other != of_first)?;
            let only = |a: &Option<Vec<Partition>>, b: &Option<Vec<Partition>>| {
                let b = b.clone().unwrap_or_default();
                a.clone().unwrap_or_default().into_iter().find(|partition| !b.contains(partition))
            };
            Some(format!(
                "replicas of {}.{} differ: node {first} alone has {:?}, node {other} alone {:?}",
                table.keyspace,
                table.name,
                only(&of_first, &of_other),
                only(&of_other, &of_first)
            ))
        })
    })
}

/// A replica's data as it is once the replica has purged as much as any other has.
fn held(
    machine: &Machine,
    table: TableRef,
    range: &Interval,
    (settled, stub_before_s): (Settled, i64),
) -> Option<Vec<Partition>> {
    let store = &machine.life.as_ref()?.store;
    let mut held = Vec::new();
    let visited = store.trees().visit_items(table, range, settled.written_before_s, |mut item| {
        if item.outlives(settled) {
            item.make_stubs(stub_before_s);
            held.extend(item.into_fragment().ok().and_then(|fragment| without_settled_stubs(fragment, settled)));
        }
        true
    });
    visited.ok().map(|()| held)
}

/// A stub no longer says when it was written, so it stays until the horizon has passed its expiry. A replica that had not yet made the stub
/// may have purged the cell as settled.
fn without_settled_stubs(mut fragment: Partition, settled: Settled) -> Option<Partition> {
    let is_settled = |cell: &Cell| match cell.content {
        CellContent::Live { expiry: Some(expiry), .. } if expiry.ttl_s == 0 => {
            cell.timestamp_us / 1_000_000 < settled.written_before_s && expiry.expires_at_s < settled.expired_before_s
        }
        _ => false,
    };
    fragment.rows.retain_mut(|(_, row)| {
        row.columns.retain_mut(|column| {
            column.cells.retain(|cell| !is_settled(cell));
            column.deletion.is_some() || !column.cells.is_empty()
        });
        row.marker.is_some() || row.deletion.is_some() || !row.columns.is_empty()
    });
    (fragment != Partition::empty(fragment.token, fragment.key.clone())).then_some(fragment)
}
