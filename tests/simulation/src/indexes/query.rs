//! Draws queries, and decodes their results. Every query has ALLOW FILTERING, so it is valid with and without indexes.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::table::{
    BODIES, Cell, Column, ELEMENTS, GROUPS, Place, Table, VALUES, WORDS, below, int, partition, token, word_counts,
    words_of,
};
use crate::random::Random;

/// The subject of the predicates on the partition key.
const PARTITION_KEY: u64 = 5;

/// What a predicate asks of a row.
#[derive(Clone, Debug)]
pub enum Test {
    /// One of these cells has one of these values.
    Cells(Vec<Cell>, Vec<i32>),
    /// `k` is one of these numbers.
    Partitions(Vec<i32>),
    /// `c` is one of these numbers.
    Rows(Vec<i32>),
}

/// What a query selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// All columns.
    Rows,
    /// The primary key only, so the filter needs columns that are not selected.
    Keys,
    /// `count(*)`.
    Count,
    /// All columns of the rows that are nearest to the vector with this number.
    Nearest(i32),
    /// All columns of the rows that rank highest for the words with this mask.
    Ranked(u8),
}

/// A query.
#[derive(Clone, Debug)]
pub struct Query {
    /// Each predicate as CQL, and as the model evaluates it.
    pub predicates: Vec<(String, Test)>,
    pub output: Output,
    pub limit: Option<usize>,
    pub per_partition_limit: Option<usize>,
    pub page_size: u32,
    /// Whether ORDER BY reverses the rows of the named partition.
    pub is_reversed: bool,
}

/// A row of a result. The result of `count(*)` is no such row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub place: Place,
    /// The selected cells that are not null.
    pub cells: BTreeMap<Cell, i32>,
}

/// The result of a query, so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    pub rows: Vec<Row>,
    pub count: Option<i64>,
}

impl Query {
    /// Draws a query with at most `predicates_max` predicates, from 1 to 3.
    pub fn drawn(random: &mut Random, table: &Table, predicates_max: usize) -> Self {
        let (mut predicates, is_nearest) = (Vec::new(), random.one_in(4));
        // Each subject occurs once, because CQL refuses many pairs of restrictions on one column.
        let mut subjects: Vec<u64> = (0..if table.has_clustering() { 8 } else { 6 }).collect();
        let names_partition = predicates_max > 1 && random.one_in(6);
        if names_partition {
            let k = below(random, table.partitions);
            predicates.push((partition(k), Test::Partitions(vec![k])));
            subjects.retain(|subject| *subject != PARTITION_KEY);
        }
        let count = if table.has_split_rows {
            2
        } else if is_nearest {
            random.pick(&[0, 1, 1, 2]).min(predicates_max - 1)
        } else {
            random.pick(&[1, 1, 2, 2, 2, 3])
        };
        for _ in 0..count.min(predicates_max) {
            let bound = if random.one_in(3) { 2 } else { subjects.len() as u64 };
            let subject = subjects.remove(if table.has_split_rows { 0 } else { random.below(bound) as usize });
            predicates.push(draw_predicate(random, table, subject));
        }
        if table.has_body && random.one_in(4) {
            predicates.truncate(usize::from(names_partition) + random.below(2) as usize);
            predicates.push(on_words(random));
        }
        if is_nearest {
            let output = match table.has_body && random.one_in(2) {
                true => Output::Ranked(random.between(1, 7) as u8),
                false => Output::Nearest(Column::Vector.draw(random)),
            };
            let limit = Some(random.pick(&[1, 2, 3, 8]));
            return Query { predicates, output, limit, per_partition_limit: None, page_size: 100, is_reversed: false };
        }
        let output = random.pick(&[Output::Rows, Output::Rows, Output::Rows, Output::Keys, Output::Count]);
        let has_rows = output != Output::Count;
        Query {
            predicates,
            output,
            limit: (has_rows && random.one_in(3)).then(|| random.pick(&[1, 2, 3, 6])),
            per_partition_limit: (has_rows && random.one_in(8)).then(|| random.pick(&[1, 2])),
            page_size: random.pick(&[1, 2, 3, 5, 100, 100, 100]),
            is_reversed: names_partition && table.has_clustering() && random.one_in(2),
        }
    }

    pub fn needs_text_index(&self) -> bool {
        matches!(self.output, Output::Ranked(_)) || self.predicates.iter().any(|(cql, _)| cql.starts_with("body "))
    }

    /// The selected columns outside the primary key.
    pub fn columns(&self, table: &Table) -> Vec<Column> {
        match self.output {
            Output::Keys | Output::Count => Vec::new(),
            _ => table.regular().iter().copied().chain(table.has_clustering().then_some(Column::Static)).collect(),
        }
    }

    pub fn cql(&self, table: &Table) -> String {
        let keys = if table.has_clustering() { "k, c" } else { "k" };
        let first = if self.output == Output::Count { "count(*)" } else { keys };
        let others: String = self.columns(table).iter().map(|column| format!(", {}", column.name())).collect();
        let mut cql = format!("SELECT {first}{others} FROM sim.items");
        for (number, (predicate, _)) in self.predicates.iter().enumerate() {
            cql += &format!(" {} {predicate}", if number == 0 { "WHERE" } else { "AND" });
        }
        if let Output::Nearest(vector) = self.output {
            cql += &format!(" ORDER BY v ANN OF {}", Column::Vector.literal(vector));
        }
        if let Output::Ranked(mask) = self.output {
            cql += &format!(" ORDER BY body BM25 OF '{}'", words_of(mask).join(" "));
        }
        if self.is_reversed {
            cql += if table.is_descending { " ORDER BY c ASC" } else { " ORDER BY c DESC" };
        }
        cql.extend(self.per_partition_limit.map(|limit| format!(" PER PARTITION LIMIT {limit}")));
        cql.extend(self.limit.map(|limit| format!(" LIMIT {limit}")));
        cql + " ALLOW FILTERING"
    }

    /// Adds a row of a page to the result. Returns `None` if the row is malformed.
    pub fn decode(&self, table: &Table, values: &[Option<Bytes>], found: &mut Found) -> Option<()> {
        let (first, rest) = values.split_first()?;
        let first = &first.as_ref()?[..];
        if self.output == Output::Count {
            return found.count.replace(i64::from_be_bytes(first.try_into().ok()?)).is_none().then_some(());
        }
        let (c, rest) = match rest.split_first() {
            _ if !table.has_clustering() => (Some(0), rest),
            Some((Some(c), rest)) => (Some(int(c)?), rest),
            Some((None, rest)) => (None, rest),
            None => return None,
        };
        let columns = self.columns(table);
        let mut cells = BTreeMap::new();
        for (column, value) in columns.iter().zip(rest) {
            if let Some(value) = value {
                cells.extend(column.decode(value)?);
            }
        }
        found.rows.push(Row { place: Place { k: int(first)?, c }, cells });
        (columns.len() == rest.len()).then_some(())
    }
}

fn draw_predicate(random: &mut Random, table: &Table, subject: u64) -> (String, Test) {
    let (element, value) = (below(random, ELEMENTS), below(random, VALUES));
    match subject {
        0 => on_number(random, Column::A),
        1 => on_number(random, Column::B),
        2 => {
            let (part, is_prefix) = (random.pick(&["a", "ab", "b", "c"]), random.one_in(2));
            let matches = |word: &str| if is_prefix { word.starts_with(part) } else { word.contains(part) };
            let words = (0..).zip(WORDS).filter(|(_, word)| matches(word)).map(|(number, _)| number).collect();
            let start = if is_prefix { "" } else { "%" };
            (format!("t LIKE '{start}{part}%'"), Test::Cells(vec![(Column::Text, 0)], words))
        }
        3 => (format!("tags CONTAINS {element}"), Test::Cells(vec![(Column::Set, element)], vec![0])),
        4 => match random.below(3) {
            0 => (format!("m CONTAINS {value}"), Test::Cells(Column::Map.cells().collect(), vec![value])),
            1 => {
                (format!("m CONTAINS KEY {element}"), Test::Cells(vec![(Column::Map, element)], (0..VALUES).collect()))
            }
            _ => (format!("m[{element}] = {value}"), Test::Cells(vec![(Column::Map, element)], vec![value])),
        },
        PARTITION_KEY => on_partition_key(random, table),
        6 => on_number(random, Column::Static),
        _ => {
            let (cql, rows) = compare(random, "c", table.rows);
            (cql, Test::Rows(rows))
        }
    }
}

fn on_words(random: &mut Random) -> (String, Test) {
    let words = words_of(random.pick(&[1, 2, 4, 3, 5, 7]));
    let bodies = (0..BODIES.len() as i32).filter(|body| !word_counts(*body, &words).0.contains(&0)).collect();
    (format!("body : '{}'", words.join(" ").to_uppercase()), Test::Cells(vec![(Column::Body, 0)], bodies))
}

fn on_number(random: &mut Random, column: Column) -> (String, Test) {
    let (cql, values) = compare(random, column.name(), VALUES);
    (cql, Test::Cells(vec![(column, 0)], values))
}

/// Draws a restriction on a column with numbers below `bound`, and returns the numbers that pass too.
fn compare(random: &mut Random, name: &str, bound: i32) -> (String, Vec<i32>) {
    let (first, second) = (below(random, bound), below(random, bound));
    match random.below(8) {
        0 => (format!("{name} IN ({first}, {second})"), vec![first, second]),
        1 => (format!("{name} > {first}"), (first + 1..bound).collect()),
        2 => (format!("{name} >= {first} AND {name} < {}", first + 2), vec![first, first + 1]),
        _ => (format!("{name} = {first}"), vec![first]),
    }
}

fn on_partition_key(random: &mut Random, table: &Table) -> (String, Test) {
    let (first, second) = (below(random, table.partitions), below(random, table.partitions));
    let those = |passes: &dyn Fn(i32) -> bool| Test::Partitions((0..table.partitions).filter(|k| passes(*k)).collect());
    match random.below(4) {
        0 => (partition(first), Test::Partitions(vec![first])),
        1 => {
            let (low, high) = (token(first).min(token(second)), token(first).max(token(second)));
            let cql = format!("token(k, j) >= {} AND token(k, j) <= {}", low.0, high.0);
            (cql, those(&|k| (low..=high).contains(&token(k))))
        }
        _ => (format!("j = {}", first % GROUPS), those(&|k| k % GROUPS == first % GROUPS)),
    }
}
