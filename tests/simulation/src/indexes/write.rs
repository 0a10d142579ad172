//! Draws writes: each is a CQL statement with its effects on single cells.

use super::table::{Cell, Column, ELEMENTS, GROUPS, Place, Table, below, partition, row_cells};
use crate::random::Random;

/// A cell gets a value, or with `None` a tombstone.
pub type Effect = (Place, Cell, Option<i32>);

/// A write. All its effects have one timestamp.
#[derive(Clone, Debug)]
pub struct Write {
    pub cql: String,
    pub effects: Vec<Effect>,
    /// The TTL of the values, in seconds; 0 for none.
    pub ttl_s: i64,
}

impl Write {
    /// Most writes change one or two columns, so that the cells of a row end up on different replicas.
    pub fn drawn(random: &mut Random, table: &Table) -> Self {
        let place = Place { k: below(random, table.partitions), c: Some(below(random, table.rows)) };
        let ttls_s: &[i64] = if table.has_short_ttls { &[1, 2, 4, 1_000] } else { &[100_000_000] };
        let ttl_s = if random.one_in(6) { random.pick(ttls_s) } else { 0 };
        let static_row = Place { c: None, ..place };
        if table.has_split_rows {
            let column = random.pick(&[Column::A, Column::B, Column::Vector]);
            return Write::update(random, table, place, &[column], 0);
        }
        match random.below(40) {
            0..=7 => Write::insert(random, table, place, ttl_s),
            8 | 9 => Write::fill(random, table, place.k),
            10..=13 if table.has_clustering() => Write::update(random, table, static_row, &[Column::Static], ttl_s),
            14..=18 => Write::change_element(random, table, place, ttl_s),
            19 | 20 => {
                let column = random.pick(table.regular());
                let cql = format!("DELETE {} FROM sim.items WHERE {}", column.name(), table.key_of(place));
                Write { cql, effects: column.cells().map(|cell| (place, cell, None)).collect(), ttl_s: 0 }
            }
            21 | 22 => Write::delete(&table.key_of(place), [place]),
            23 if table.has_clustering() => {
                let (low, high) = (below(random, table.rows), below(random, table.rows));
                let (low, high) = (low.min(high), low.max(high));
                let rows = (low..=high).map(|c| Place { c: Some(c), ..place });
                Write::delete(&format!("{} AND c >= {low} AND c <= {high}", partition(place.k)), rows)
            }
            24 => Write::delete(&partition(place.k), table.rows_of(place.k).chain([static_row])),
            25..=27 if table.has_body => Write::update(random, table, place, &[Column::Body], ttl_s),
            25..=31 => {
                let column = random.pick(&[Column::A, Column::B, Column::Vector]);
                Write::update(random, table, place, &[column], ttl_s)
            }
            _ => {
                let mut columns = vec![random.pick(table.regular()), random.pick(table.regular())];
                columns.dedup();
                Write::update(random, table, place, &columns, ttl_s)
            }
        }
    }

    /// Inserts all rows of the partition `k`.
    pub fn fill(random: &mut Random, table: &Table, k: i32) -> Self {
        let inserts: Vec<Write> = table.rows_of(k).map(|place| Write::insert(random, table, place, 0)).collect();
        let statements: String = inserts.iter().map(|insert| format!("{}; ", insert.cql)).collect();
        let effects = inserts.into_iter().flat_map(|insert| insert.effects).collect();
        Write { cql: format!("BEGIN UNLOGGED BATCH {statements}APPLY BATCH"), effects, ttl_s: 0 }
    }

    fn insert(random: &mut Random, table: &Table, place: Place, ttl_s: i64) -> Self {
        let mut effects = vec![(place, (Column::Marker, 0), Some(0))];
        let (mut names, mut values) = ("k, j".to_owned(), format!("{}, {}", place.k, place.k % GROUPS));
        if let Some(c) = place.c.filter(|_| table.has_clustering()) {
            names += ", c";
            values += &format!(", {c}");
        }
        for &column in table.regular() {
            let is_collection = matches!(column, Column::Set | Column::Map);
            if !random.one_in(5) && (table.inserts_collections || !is_collection) {
                names += &format!(", {}", column.name());
                values += &format!(", {}", draw_value(random, place, column, &mut effects));
            }
        }
        Write { cql: format!("INSERT INTO sim.items ({names}) VALUES ({values}) USING TTL {ttl_s}"), effects, ttl_s }
    }

    fn update(random: &mut Random, table: &Table, place: Place, columns: &[Column], ttl_s: i64) -> Self {
        let mut effects = Vec::new();
        let assign = |column: &Column| {
            let value = draw_value(random, place, *column, &mut effects);
            format!("{} = {value}", column.name())
        };
        let assignments = columns.iter().map(assign).collect::<Vec<_>>().join(", ");
        let cql = format!("UPDATE sim.items USING TTL {ttl_s} SET {assignments} WHERE {}", table.key_of(place));
        Write { cql, effects, ttl_s }
    }

    fn change_element(random: &mut Random, table: &Table, place: Place, ttl_s: i64) -> Self {
        let (element, value) = (below(random, ELEMENTS), Column::Map.draw(random));
        let (assignment, column, value) = match random.below(5) {
            0 => (format!("tags = tags + {{{element}}}"), Column::Set, Some(0)),
            1 => (format!("tags = tags - {{{element}}}"), Column::Set, None),
            2 => (format!("m = m - {{{element}}}"), Column::Map, None),
            _ => (format!("m[{element}] = {value}"), Column::Map, Some(value)),
        };
        let cql = format!("UPDATE sim.items USING TTL {ttl_s} SET {assignment} WHERE {}", table.key_of(place));
        Write { cql, effects: vec![(place, (column, element), value)], ttl_s }
    }

    fn delete(restriction: &str, places: impl IntoIterator<Item = Place>) -> Self {
        let mut effects = Vec::new();
        for place in places {
            match place.c {
                Some(_) => effects.extend(row_cells().map(|cell| (place, cell, None))),
                None => effects.push((place, (Column::Static, 0), None)),
            }
        }
        Write { cql: format!("DELETE FROM sim.items WHERE {restriction}"), effects, ttl_s: 0 }
    }
}

/// Draws a value for a whole column, adds its effects, and returns its literal.
fn draw_value(random: &mut Random, place: Place, column: Column, effects: &mut Vec<Effect>) -> String {
    let is_collection = matches!(column, Column::Set | Column::Map);
    let mut literals = Vec::new();
    for cell in column.cells() {
        let value = (!random.one_in(if is_collection { 2 } else { 12 })).then(|| column.draw(random));
        effects.push((place, cell, value));
        literals.extend(value.map(|value| match column {
            Column::Set => cell.1.to_string(),
            Column::Map => format!("{}: {value}", cell.1),
            _ => column.literal(value),
        }));
    }
    match is_collection {
        true => format!("{{{}}}", literals.join(", ")),
        false => literals.pop().unwrap_or_else(|| "null".to_owned()),
    }
}
