//! The table of a seed, its indexes, and how the model's small numbers map to CQL values.

use bytes::Bytes;
use starling_ring::Token;

use crate::random::Random;

/// Exclusive upper bound of the columns `s`, `a` and `b`, and of the map's values.
pub const VALUES: i32 = 4;
/// Exclusive upper bound of the set's elements and the map's keys.
pub const ELEMENTS: i32 = 3;
/// The second component of the partition key, `j`, is `k` modulo this number.
pub const GROUPS: i32 = 3;
/// The values of the column `t`.
pub const WORDS: [&str; 5] = ["ab", "abc", "b", "ba", "cab"];
/// The words of the column `body`, and its values. The texts differ in their lengths, and in how often they have each word.
pub const VOCABULARY: [&str; 3] = ["tea", "pot", "cup"];
pub const BODIES: [&str; 10] = [
    "tea",
    "Tea, tea!",
    "tea pot",
    "pot",
    "tea pot cup",
    "tea tea pot",
    "cup tea",
    "the cup of tea",
    "pot pot cup",
    "...",
];
/// A vector is numbered by its place in a square of this side around the origin.
const SIDE: i32 = 8;
/// The number of different vectors.
pub const VECTORS: i32 = SIDE * SIDE;

/// A column outside the primary key, or the row marker that INSERT writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Column {
    Marker,
    Static,
    A,
    B,
    Text,
    Vector,
    Set,
    Map,
    /// Only a table with a text index has this column.
    Body,
}

const REGULAR: [Column; 7] =
    [Column::A, Column::B, Column::Text, Column::Vector, Column::Set, Column::Map, Column::Body];

/// A cell of a row: a column, and the element of a collection or 0.
pub type Cell = (Column, i32);

impl Column {
    pub fn name(self) -> &'static str {
        match self {
            Column::Marker => "the row marker",
            Column::Static => "s",
            Column::A => "a",
            Column::B => "b",
            Column::Text => "t",
            Column::Vector => "v",
            Column::Set => "tags",
            Column::Map => "m",
            Column::Body => "body",
        }
    }

    /// The cells that the column can have in one row.
    pub fn cells(self) -> impl Iterator<Item = Cell> {
        let count = if matches!(self, Column::Set | Column::Map) { ELEMENTS } else { 1 };
        (0..count).map(move |element| (self, element))
    }

    /// Draws the value of one cell. An element of the set has the value 0.
    pub fn draw(self, random: &mut Random) -> i32 {
        let bound = match self {
            Column::Marker | Column::Set => 1,
            Column::Text => WORDS.len() as i32,
            Column::Body => BODIES.len() as i32,
            Column::Vector => VECTORS,
            Column::Static | Column::A | Column::B | Column::Map => VALUES,
        };
        below(random, bound)
    }

    /// The CQL literal of one cell's value.
    pub fn literal(self, value: i32) -> String {
        match self {
            Column::Text => format!("'{}'", WORDS[value as usize]),
            Column::Body => format!("'{}'", BODIES[value as usize]),
            Column::Vector => format!("{:?}", vector(value)),
            _ => value.to_string(),
        }
    }

    /// The cells and values of a column in a result; `None` if no client writes such bytes.
    pub fn decode(self, bytes: &Bytes) -> Option<Vec<(Cell, i32)>> {
        let scalar = |value: Option<i32>| Some(vec![((self, 0), value?)]);
        let words = || bytes.chunks(4).map(int).collect::<Option<Vec<i32>>>();
        match self {
            Column::Marker | Column::Static | Column::A | Column::B => scalar(int(bytes)),
            Column::Text => scalar(WORDS.iter().position(|word| word.as_bytes() == &bytes[..]).map(|at| at as i32)),
            Column::Body => scalar(BODIES.iter().position(|body| body.as_bytes() == &bytes[..]).map(|at| at as i32)),
            Column::Vector => {
                scalar((0..VECTORS).find(|number| vector(*number).map(f32::to_be_bytes).as_flattened() == &bytes[..]))
            }
            // A count, then a length before each element, key and value.
            Column::Set => words()?.get(1..)?.chunks(2).map(|pair| Some(((self, *pair.get(1)?), 0))).collect(),
            Column::Map => {
                words()?.get(1..)?.chunks(4).map(|entry| Some(((self, *entry.get(1)?), *entry.get(3)?))).collect()
            }
        }
    }
}

/// The cells of a regular row.
pub fn row_cells() -> impl Iterator<Item = Cell> {
    [Column::Marker].into_iter().chain(REGULAR).flat_map(Column::cells)
}

/// A number from 0 up to, not including, `bound`.
pub fn below(random: &mut Random, bound: i32) -> i32 {
    random.below(bound as u64) as i32
}

/// The value of an int column.
pub fn int(bytes: &[u8]) -> Option<i32> {
    bytes.try_into().ok().map(i32::from_be_bytes)
}

/// The vector with this number. No vector is zero, because a zero vector has no cosine.
fn vector(number: i32) -> [f32; 2] {
    [number % SIDE, number / SIDE].map(|coordinate| (coordinate - SIDE / 2) as f32 + 0.5)
}

/// How often the body with this number has each of these words, and the number of all its words.
pub fn word_counts(body: i32, wanted: &[&str]) -> (Vec<usize>, usize) {
    let text = BODIES[body as usize].to_lowercase();
    let words = Vec::from_iter(text.split([' ', ',', '!', '.']).filter(|word| !word.is_empty()));
    (wanted.iter().map(|wanted| words.iter().filter(|word| *word == wanted).count()).collect(), words.len())
}

/// The words of the vocabulary that have a bit in `mask`.
pub fn words_of(mask: u8) -> Vec<&'static str> {
    (0..).zip(VOCABULARY).filter(|(bit, _)| mask >> bit & 1 == 1).map(|(_, word)| word).collect()
}

/// The token of the partition `k`.
pub fn token(k: i32) -> Token {
    let component = |value: i32| [&[0, 4][..], &value.to_be_bytes(), &[0]].concat();
    Token::from_key(&[component(k), component(k % GROUPS)].concat())
}

/// The restriction that names the partition `k`.
pub fn partition(k: i32) -> String {
    format!("k = {k} AND j = {}", k % GROUPS)
}

/// A row, or with `c: None` the static row of a partition. In a table without clustering columns, `c` is `Some(0)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub k: i32,
    pub c: Option<i32>,
}

/// The function by which the vector index ranks rows.
#[derive(Clone, Copy, Debug)]
pub enum Similarity {
    Cosine,
    DotProduct,
    Euclidean,
}

impl Similarity {
    /// A number that is higher for nearer vectors.
    pub fn nearness(self, first: i32, second: i32) -> f64 {
        let ([a, b], [x, y]) = (vector(first).map(f64::from), vector(second).map(f64::from));
        match self {
            Similarity::Cosine => (a * x + b * y) / (a.hypot(b) * x.hypot(y)),
            Similarity::DotProduct => a * x + b * y,
            Similarity::Euclidean => -(a - x).hypot(b - y),
        }
    }
}

/// An index of the table.
#[derive(Clone, Debug)]
pub struct Index {
    pub name: &'static str,
    pub create: String,
}

/// The table of a seed.
#[derive(Clone, Copy, Debug)]
pub struct Table {
    pub partitions: i32,
    /// Rows of a partition. With one row, the table has no clustering column and no static column.
    pub rows: i32,
    pub is_descending: bool,
    pub similarity: Similarity,
    /// The option `search` of the vector index. The previous release does not know it.
    pub search: Option<&'static str>,
    /// Whether INSERT gives the set and the map values.
    pub inserts_collections: bool,
    /// Whether values expire during the load.
    pub has_short_ttls: bool,
    /// Whether all updates set one of the columns `a`, `b` and `v`, and all queries combine these columns.
    pub has_split_rows: bool,
    /// Whether the table has the column `body`, with a text index. The previous release has no such indexes.
    pub has_body: bool,
}

impl Table {
    pub fn drawn(random: &mut Random) -> Self {
        let rows = random.pick(&[1, 2, 3, 5, 8]);
        Table {
            partitions: (random.between(12, 48) as i32 / rows).max(GROUPS),
            rows,
            is_descending: random.one_in(3),
            similarity: random.pick(&[Similarity::Cosine, Similarity::DotProduct, Similarity::Euclidean]),
            search: random.pick(&[None, Some("exact"), Some("approximate"), Some("approximate")]),
            inserts_collections: true,
            has_short_ttls: true,
            has_split_rows: false,
            has_body: (random.clone().bits() >> 20).is_multiple_of(2),
        }
    }

    pub fn has_clustering(&self) -> bool {
        self.rows > 1
    }

    /// The regular columns, in the order in which queries select them.
    pub fn regular(&self) -> &'static [Column] {
        &REGULAR[..REGULAR.len() - usize::from(!self.has_body)]
    }

    /// The number of indexes that are never dropped during the load, because rankings need them.
    pub fn permanent_indexes(&self) -> usize {
        2 + usize::from(self.has_body)
    }

    pub fn create(&self, gc_grace_s: u32) -> String {
        let columns = "k int, j int, a int, b int, t text, v vector<float, 2>, tags set<int>, m map<int, int>";
        let order = if self.is_descending { "DESC" } else { "ASC" };
        let rest = match self.has_clustering() {
            true => format!("c int, s int static, PRIMARY KEY ((k, j), c)) WITH CLUSTERING ORDER BY (c {order}) AND"),
            false => "PRIMARY KEY ((k, j))) WITH".to_owned(),
        };
        let body = if self.has_body { " body text," } else { "" };
        format!("CREATE TABLE sim.items ({columns},{body} {rest} gc_grace_seconds = {gc_grace_s}")
    }

    /// The indexes that the table may have, in all three spellings. The permanent indexes come first.
    pub fn indexes(&self) -> Vec<Index> {
        let function = match self.similarity {
            Similarity::Cosine => "cosine",
            Similarity::DotProduct => "dot_product",
            Similarity::Euclidean => "euclidean",
        };
        let sai = " USING 'sai'";
        let search = self.search.map_or_else(String::new, |search| format!(", 'search': '{search}'"));
        let nearest = format!("{sai} WITH OPTIONS = {{'similarity_function': '{function}'{search}}}");
        let sasi = " USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'CONTAINS'}";
        let always = [
            ("by_a", "a", sai),
            ("by_v", "v", nearest.as_str()),
            ("by_b", "b", sai),
            ("by_t", "t", sasi),
            ("by_tags", "tags", ""),
            ("by_keys", "KEYS(m)", sai),
            ("by_values", "VALUES(m)", ""),
            ("by_entries", "ENTRIES(m)", sai),
            ("by_j", "j", ""),
        ];
        let wide = [("by_s", "s", sai), ("by_c", "c", sai)].into_iter().filter(|_| self.has_clustering());
        let index = |(name, target, class): (&'static str, &str, &str)| {
            let custom = if class.is_empty() { "" } else { "CUSTOM " };
            Index { name, create: format!("CREATE {custom}INDEX IF NOT EXISTS {name} ON sim.items ({target}){class}") }
        };
        let text =
            self.has_body.then_some(("by_body", "body", " USING 'sai' WITH OPTIONS = {'index_analyzer': 'standard'}"));
        text.into_iter().chain(always).chain(wide).map(index).collect()
    }

    /// The rows of the partition `k`, in clustering order.
    pub fn rows_of(&self, k: i32) -> impl Iterator<Item = Place> + use<> {
        let Table { rows, is_descending, .. } = *self;
        (0..rows).map(move |at| Place { k, c: Some(if is_descending { rows - 1 - at } else { at }) })
    }

    /// All places, in the order of a scan. A partition's static row comes after its other rows.
    pub fn places(&self) -> Vec<Place> {
        let mut keys: Vec<i32> = (0..self.partitions).collect();
        keys.sort_by_cached_key(|k| token(*k));
        let static_row = |k| self.has_clustering().then_some(Place { k, c: None });
        keys.into_iter().flat_map(|k| self.rows_of(k).chain(static_row(k))).collect()
    }

    /// The restriction that names a place.
    pub fn key_of(&self, place: Place) -> String {
        match place.c.filter(|_| self.has_clustering()) {
            Some(c) => format!("{} AND c = {c}", partition(place.k)),
            None => partition(place.k),
        }
    }
}
