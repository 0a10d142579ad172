//! Checks that a view shows what its table holds. It reads the table, a view and the table again, all at QUORUM and with the same
//! "now". Reads at QUORUM never go back, so a row that both reads of the table show alike was like that in between.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel::Quorum;

use super::writes::{Key, ROWS, VALUES};
use super::{LASTING, VIEWS};
use crate::platform::EPOCH_US;
use crate::world::{Phase, World};

const COLUMNS: &str = "p, c, k, v, writetime(v), ttl(v)";
/// The number of checks after the faults.
const FINAL_CHECKS: usize = 6;
/// A node may purge an expired entry so many seconds early, because its clock is ahead.
const SKEW_S: i64 = 3;

/// A row as the table shows it. A view shows neither the timestamp nor the TTL of a column in its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Row {
    key: Key,
    k: Option<i64>,
    /// The value of `v`, its timestamp and its TTL.
    v: [Option<i64>; 3],
    /// The timestamp and the TTL of `k`.
    of_k: [Option<i64>; 2],
}

/// One check.
struct Check {
    view: usize,
    /// The partition of the view that is read; `None` for a scan.
    partition: Option<i64>,
    page_size: Option<u32>,
    paging_state: Option<Bytes>,
    began_us: u64,
    is_final: bool,
    /// The results so far: the table, the view, and the table again. The last one may be incomplete.
    results: Vec<Vec<Row>>,
}

/// The writes to a row, or the truncations.
#[derive(Clone, Copy, Default)]
struct Activity {
    /// The number that are in flight, or whose outcome is unknown.
    open: u32,
    ended_us: u64,
}

impl Activity {
    fn overlaps(self, check: &Check) -> bool {
        !check.is_final && (self.open > 0 || self.ended_us >= check.began_us)
    }

    fn end(&mut self, now_us: u64) {
        (self.open, self.ended_us) = (self.open - 1, now_us);
    }
}

#[derive(Default)]
pub(super) struct Checker {
    /// By how many seconds most clocks may be ahead.
    lead_s: i64,
    check: Option<Check>,
    writes: BTreeMap<Key, Activity>,
    truncations: Activity,
    final_checks: usize,
}

impl Checker {
    pub fn new(lead_s: i64) -> Self {
        Checker { lead_s, ..Checker::default() }
    }

    pub fn is_done(&self) -> bool {
        self.final_checks >= FINAL_CHECKS
    }

    pub fn write_begins(&mut self, rows: &[Key]) {
        rows.iter().for_each(|row| self.writes.entry(*row).or_default().open += 1);
    }

    pub fn write_ends(&mut self, rows: &[Key], now_us: u64) {
        rows.iter().for_each(|row| self.writes.entry(*row).or_default().end(now_us));
    }

    pub fn truncation_begins(&mut self) {
        self.truncations.open += 1;
    }

    pub fn truncation_ends(&mut self, now_us: u64) {
        self.truncations.end(now_us);
    }

    pub fn next_request(&mut self, world: &mut World) -> ClientRequest {
        let (is_final, began_us, random) = (world.phase == Phase::Final, world.now(), &mut world.random);
        self.check.take_if(|check| check.is_final != is_final);
        let check = self.check.get_or_insert_with(|| Check {
            view: if is_final { self.final_checks % LASTING } else { random.pick(&[0, 0, 1, 2]) },
            partition: random.one_in(2).then(|| random.below(VALUES.max(ROWS) as u64) as i64),
            page_size: random.pick(&[None, None, Some(1), Some(3)]),
            paging_state: None,
            began_us,
            is_final,
            results: vec![Vec::new()],
        });
        let mut parameters = Parameters::new(Quorum, BoundValues::NONE);
        parameters.now_s = Some((EPOCH_US + check.began_us as i64) / 1_000_000);
        if check.results.len() != 2 {
            return ClientRequest::Query {
                text: format!("SELECT {COLUMNS}, writetime(k), ttl(k) FROM sim.people"),
                parameters,
            };
        }
        (parameters.page_size, parameters.paging_state) = (check.page_size, check.paging_state.take());
        let name = VIEWS[check.view].0;
        let restriction =
            check.partition.map(|value| format!(" WHERE {} = {value}", &name["by_".len()..])).unwrap_or_default();
        ClientRequest::Query { text: format!("SELECT {COLUMNS} FROM sim.{name}{restriction}"), parameters }
    }

    /// Takes a response. Returns whether the check goes on.
    pub fn on_response(&mut self, world: &World, response: Option<&ClientResponse>) -> Result<bool, String> {
        let (Some(mut check), Some(ClientResponse::Rows { page, .. })) =
            (self.check.take(), response.map(ClientResponse::without_warnings))
        else {
            return Ok(false);
        };
        check.results.last_mut().into_iter().for_each(|rows| rows.extend(page.rows().map(decode)));
        check.paging_state.clone_from(&page.paging_state);
        if check.paging_state.is_none() && check.results.len() == 3 {
            self.final_checks += usize::from(check.is_final);
            return if self.truncations.overlaps(&check) {
                Ok(false)
            } else {
                self.judge(&check, world.now()).map(|()| false)
            };
        }
        check.results.extend(check.paging_state.is_none().then(Vec::new));
        self.check = Some(check);
        Ok(true)
    }

    fn judge(&self, check: &Check, now_us: u64) -> Result<(), String> {
        let (name, [before, shown, after]) = (VIEWS[check.view].0, &check.results[..]) else { return Ok(()) };
        let place = |row: &Row| {
            check.place(row).filter(|(partition, _)| check.partition.is_none_or(|wanted| wanted == *partition))
        };
        let places: Option<Vec<_>> = shown.iter().map(place).collect();
        let places = places.ok_or_else(|| format!("{name} shows a row that the query does not select: {shown:?}"))?;
        if places.windows(2).any(|pair| pair[0].0 == pair[1].0 && pair[0].1 >= pair[1].1) {
            return Err(format!("{name} shows rows out of order: {shown:?}"));
        }
        // An entry may be purged once its value has expired by any trusted clock.
        let safe_s = ((now_us - check.began_us) / 1_000_000) as i64 + 1 + SKEW_S + self.lead_s;
        let lasts =
            |value: Option<i64>, ttl_s: Option<i64>| value.is_some() && ttl_s.is_none_or(|ttl_s| ttl_s > safe_s);
        let keys: BTreeSet<Key> = before.iter().chain(shown).map(|row| row.key).collect();
        for key in keys {
            let [first, last] = [before, after].map(|rows| rows.iter().find(|row| row.key == key));
            let found: Vec<&Row> = shown.iter().filter(|row| row.key == key).collect();
            // A value can come and go between the two reads.
            let may_have_changed = self.writes.get(&key).is_some_and(|writes| writes.overlaps(check));
            let is_right = match (first, &found[..]) {
                _ if first != last => true,
                (None, _) => may_have_changed,
                (Some(row), []) => {
                    place(row).is_none() || !(lasts(row.k, row.of_k[1]) || check.view == 1 && lasts(row.v[0], row.v[2]))
                }
                (Some(row), _) if may_have_changed && (row.k.is_none() || row.v[0].is_none()) => true,
                (Some(row), [one]) => (one.k, one.v) == (row.k, row.v),
                (Some(_), _) => false,
            };
            if !is_right {
                return Err(format!(
                    "the table has {first:?}, and {name} shows {found:?} (partition {:?})",
                    check.partition
                ));
            }
        }
        Ok(())
    }
}

impl Check {
    /// The partition of a row in the view, and a key in the order of that partition. `None` if the view lacks the row.
    fn place(&self, row: &Row) -> Option<(i64, (i64, i64))> {
        let (p, c) = (i64::from(row.key.0), i64::from(row.key.1));
        match self.view {
            0 => Some((row.k?, (p, c))),
            1 => (c > 0).then_some((c, (p, 0))),
            _ => Some((p, (-row.k?, c))),
        }
    }
}

fn decode(cells: &[Option<Bytes>]) -> Row {
    let number =
        |place: usize| Some(cells.get(place)?.as_ref()?.iter().fold(0, |number, byte| number << 8 | i64::from(*byte)));
    let key = |place| number(place).unwrap_or(-1) as i32;
    Row { key: (key(0), key(1)), k: number(2), v: [3, 4, 5].map(number), of_k: [6, 7].map(number) }
}
