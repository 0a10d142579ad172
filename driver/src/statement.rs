//! Prepared statements and batches.

use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use starling_cql_lite::lexer::{Lexer, TokenKind};
use starling_cql_lite::protocol::client::PreparedStatement as Prepared;
use starling_cql_lite::protocol::request::BatchKind;
use starling_cql_lite::protocol::{BoundValue, ColumnSpec as Column};
use starling_cql_lite::value::{Value, ValueError};
use starling_ring::Token;

use crate::DriverError;
use crate::deduplicated::{is_deduplicated, is_update};

/// The server's answer to PREPARE. Replaced when the statement is prepared again, for instance after its table was
/// altered.
#[derive(Clone, Debug)]
pub(crate) struct Preparation {
    pub id: Bytes,
    /// The id of `columns` in protocol version 5. Empty if the statement was prepared with version 4.
    pub result_metadata_id: Bytes,
    pub variables: Arc<[Column]>,
    /// Indices of the bind markers that form the partition key, in its order; empty if part of the key is not bound.
    pub partition_key: Arc<[u16]>,
    pub columns: Arc<[Column]>,
}

#[derive(Debug)]
struct Inner {
    cql: String,
    /// The default keyspace in which the statement was first prepared.
    keyspace: Option<String>,
    is_read: bool,
    is_deduplicated: bool,
    /// Whether all bind markers count as blobs.
    binds_bytes: bool,
    preparation: RwLock<Arc<Preparation>>,
}

/// A statement that the server has parsed and that is run by its id, from
/// [`Session::prepare`](crate::Session::prepare). Cheap to clone, and valid for as long as the program runs: the driver
/// prepares it again where a node does not know it.
///
/// A table name without a keyspace means the session's default keyspace of the moment when the statement was prepared,
/// also after the session has changed to another.
#[derive(Clone, Debug)]
pub struct PreparedStatement {
    inner: Arc<Inner>,
}

impl PreparedStatement {
    pub(crate) fn new(cql: &str, keyspace: Option<&str>, preparation: Preparation) -> PreparedStatement {
        let inner = Inner {
            cql: cql.to_owned(),
            keyspace: keyspace.map(str::to_owned),
            is_read: is_read(cql),
            is_deduplicated: is_deduplicated(cql, &preparation.variables),
            binds_bytes: false,
            preparation: RwLock::new(Arc::new(preparation)),
        };
        PreparedStatement { inner: Arc::new(inner) }
    }

    /// The same statement, with the type `blob` for every bind marker. A [`Value::Blob`] then reaches the server unchanged, as the wire
    /// format of the marker's real type. With [`QueryResult::wire_rows`](crate::QueryResult::wire_rows), that copies values exactly.
    #[must_use]
    pub fn binding_bytes(&self) -> PreparedStatement {
        let inner = Inner {
            cql: self.inner.cql.clone(),
            keyspace: self.inner.keyspace.clone(),
            binds_bytes: true,
            preparation: RwLock::new(self.preparation()),
            ..*self.inner
        };
        let statement = PreparedStatement { inner: Arc::new(inner) };
        statement.set_preparation(self.preparation());
        statement
    }

    /// The statement's CQL text.
    pub fn cql(&self) -> &str {
        &self.inner.cql
    }

    /// Names and types of the bind markers, in order.
    pub fn variables(&self) -> Arc<[Column]> {
        self.preparation().variables.clone()
    }

    /// Names and types of the result's columns, as of the last time that the statement was prepared; empty if it
    /// returns no rows.
    pub fn columns(&self) -> Arc<[Column]> {
        self.preparation().columns.clone()
    }

    /// The token of the partition that these values name, for [`ClusterMap::replicas`](crate::ClusterMap::replicas); `None` if
    /// they do not contain a whole and valid partition key.
    pub fn token(&self, values: &[Value]) -> Option<Token> {
        let preparation = self.preparation();
        let component = |index: &u16| {
            let index = usize::from(*index);
            values.get(index)?.encode(&preparation.variables.get(index)?.cql_type).ok()?
        };
        let key = match &*preparation.partition_key {
            [] => return None,
            [only] => component(only)?,
            several => {
                partition_key(&several.iter().map(component).collect::<Option<Vec<_>>>()?.iter().collect::<Vec<_>>())?
            }
        };
        Some(Token::from_key(&key))
    }

    /// The default keyspace that the text is meant for; `None` if it names its keyspace itself.
    pub(crate) fn keyspace(&self) -> Option<&str> {
        self.inner.keyspace.as_deref()
    }

    /// Whether the text means the same table in this default keyspace.
    pub(crate) fn fits(&self, keyspace: Option<&str>) -> bool {
        self.keyspace().is_none() || self.keyspace() == keyspace
    }

    pub(crate) fn is_read(&self) -> bool {
        self.inner.is_read
    }

    /// Whether it is a conditional write or a counter update.
    pub(crate) fn is_deduplicated(&self) -> bool {
        self.inner.is_deduplicated
    }

    pub(crate) fn preparation(&self) -> Arc<Preparation> {
        self.inner.preparation.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_preparation(&self, mut preparation: Arc<Preparation>) {
        if self.inner.binds_bytes {
            let as_blob = |variable: &Column| Column { cql_type: crate::CqlType::Blob, ..variable.clone() };
            Arc::make_mut(&mut preparation).variables = preparation.variables.iter().map(as_blob).collect();
        }
        *self.inner.preparation.write().unwrap_or_else(PoisonError::into_inner) = preparation;
    }
}

/// Whether a statement only reads, which makes it idempotent. Decided by its first word.
pub(crate) fn is_read(cql: &str) -> bool {
    ["SELECT", "DESCRIBE", "DESC", "LIST", "USE"].iter().any(|read| first_word(cql).eq_ignore_ascii_case(read))
}

/// Whether a statement changes the default keyspace.
pub(crate) fn is_use(cql: &str) -> bool {
    first_word(cql).eq_ignore_ascii_case("USE")
}

/// Whether a statement begins with BEGIN TRANSACTION.
pub(crate) fn is_transaction(cql: &str) -> bool {
    let after_first_word = cql.get(Lexer::new(cql).next_token().end..).unwrap_or_default();
    first_word(cql).eq_ignore_ascii_case("BEGIN") && first_word(after_first_word).eq_ignore_ascii_case("TRANSACTION")
}

/// The first word after white space and comments; empty if something else comes first.
pub(crate) fn first_word(cql: &str) -> &str {
    let token = Lexer::new(cql).next_token();
    if token.kind == TokenKind::Word { cql.get(token.start..token.end).unwrap_or_default() } else { "" }
}

/// A bound value in the bytes of its CQL type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Bound {
    Bytes(Bytes),
    Null,
    Unset,
}

impl Bound {
    pub fn as_wire(&self) -> BoundValue<'_> {
        match self {
            Bound::Bytes(bytes) => BoundValue::Bytes(bytes),
            Bound::Null => BoundValue::Null,
            Bound::Unset => BoundValue::Unset,
        }
    }
}

impl From<Prepared> for Preparation {
    fn from(prepared: Prepared) -> Self {
        Preparation {
            id: prepared.id,
            result_metadata_id: prepared.result_metadata_id,
            variables: prepared.variables.into(),
            partition_key: prepared.partition_key_indices.into(),
            columns: prepared.result.columns.unwrap_or_default().into(),
        }
    }
}

impl Preparation {
    /// Encodes the values as the types of the bind markers.
    pub fn bind(&self, values: &[Value]) -> Result<Vec<Bound>, DriverError> {
        if values.len() != self.variables.len() {
            return Err(DriverError::ValueCount { expected: self.variables.len(), given: values.len() });
        }
        let bound = values.iter().zip(self.variables.iter()).map(|(value, variable)| match value {
            Value::Unset => Ok(Bound::Unset),
            value => match value.encode(&variable.cql_type) {
                Ok(wire) => Ok(wire.map_or(Bound::Null, Bound::Bytes)),
                Err(error) => Err(ValueError::Invalid(format!("bind marker {}: {error}", variable.name)).into()),
            },
        });
        bound.collect()
    }

    /// Keyspace and token of the partition that the request concerns; `None` if the values do not contain the whole
    /// partition key.
    pub fn route(&self, bound: &[Bound]) -> Option<(&str, Token)> {
        let first = self.variables.get(usize::from(*self.partition_key.first()?))?;
        if let [index] = *self.partition_key {
            let Bound::Bytes(key) = bound.get(usize::from(index))? else { return None };
            return Some((first.keyspace.as_str(), Token::from_key(key)));
        }
        let components = self.partition_key.iter().map(|index| match bound.get(usize::from(*index)) {
            Some(Bound::Bytes(bytes)) => Some(bytes),
            _ => None,
        });
        let components: Vec<&Bytes> = components.collect::<Option<_>>()?;
        Some((first.keyspace.as_str(), Token::from_key(&partition_key(&components)?)))
    }
}

/// Serialises a partition key of several components for hashing, as Cassandra does: each has a length of two bytes before it
/// and a zero byte after it.
fn partition_key(components: &[&Bytes]) -> Option<Bytes> {
    let mut key = Vec::new();
    for component in components {
        key.extend_from_slice(&u16::try_from(component.len()).ok()?.to_be_bytes());
        key.extend_from_slice(component);
        key.push(0);
    }
    Some(key.into())
}

/// One statement of a batch, with its values if it is prepared.
#[derive(Clone, Debug)]
pub(crate) enum BatchItem {
    Text(String),
    Prepared(PreparedStatement, Vec<Value>),
}

/// Several INSERT, UPDATE and DELETE statements that are sent in one request, for
/// [`Session::batch`](crate::Session::batch).
#[derive(Clone, Debug)]
pub struct Batch {
    pub(crate) kind: BatchKind,
    pub(crate) items: Vec<BatchItem>,
}

impl Batch {
    /// Creates an empty batch: logged, unlogged or for counters.
    pub fn new(kind: BatchKind) -> Batch {
        Batch { kind, items: Vec::new() }
    }

    /// Adds a statement given as text. It cannot have bind markers.
    pub fn push(&mut self, cql: impl Into<String>) -> &mut Self {
        self.items.push(BatchItem::Text(cql.into()));
        self
    }

    /// Adds a prepared statement with a value for each bind marker.
    pub fn push_prepared(&mut self, statement: &PreparedStatement, values: &[Value]) -> &mut Self {
        self.items.push(BatchItem::Prepared(statement.clone(), values.to_vec()));
        self
    }

    /// The default keyspace in which the batch can be sent as text: `current` if it has statements given as text, else
    /// that of its prepared statements.
    pub(crate) fn text_keyspace<'a>(&'a self, current: Option<&'a str>) -> Option<&'a str> {
        let mut own = None;
        for item in &self.items {
            match item {
                BatchItem::Text(_) => return current,
                BatchItem::Prepared(statement, _) => own = own.or(statement.keyspace()),
            }
        }
        own
    }

    /// Whether the batch contains a conditional write or a counter update.
    pub(crate) fn is_deduplicated(&self) -> bool {
        let is_counter_update = |cql: &str| self.kind == BatchKind::Counter && is_update(cql);
        self.items.iter().any(|item| match item {
            BatchItem::Text(cql) => is_counter_update(cql) || is_deduplicated(cql, &[]),
            BatchItem::Prepared(statement, _) => statement.is_deduplicated() || is_counter_update(statement.cql()),
        })
    }

    /// Number of statements.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether the batch has no statements.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use starling_cql_lite::types::CqlType;

    use super::*;

    fn preparation(types: &[CqlType], partition_key: &[u16]) -> Preparation {
        let column = |cql_type: &CqlType| Column {
            keyspace: "ks".to_owned(),
            table: "t".to_owned(),
            name: "c".to_owned(),
            cql_type: cql_type.clone(),
        };
        Preparation {
            id: Bytes::new(),
            result_metadata_id: Bytes::new(),
            variables: types.iter().map(column).collect(),
            partition_key: partition_key.into(),
            columns: Arc::default(),
        }
    }

    #[test]
    fn values_are_bound_by_type() {
        let preparation = preparation(&[CqlType::Int, CqlType::Text, CqlType::BigInt], &[]);
        let bound = preparation.bind(&[Value::BigInt(7), Value::Null, Value::Unset]).unwrap();
        assert_eq!(bound, [Bound::Bytes(Bytes::from_static(&[0, 0, 0, 7])), Bound::Null, Bound::Unset]);
        assert!(matches!(preparation.bind(&[]), Err(DriverError::ValueCount { expected: 3, given: 0 })));
        let wrong = preparation.bind(&[Value::Text("x".into()), Value::Null, Value::Null]);
        assert!(matches!(wrong, Err(DriverError::Value(_))));
    }

    #[test]
    fn the_route_is_the_token_of_the_partition_key() {
        let text = |text: &'static str| Bound::Bytes(Bytes::from_static(text.as_bytes()));
        let single = preparation(&[CqlType::Int, CqlType::Text], &[1]);
        assert_eq!(single.route(&[Bound::Null, text("a")]), Some(("ks", Token(-8839064797231613815))));
        assert_eq!(single.route(&[Bound::Null, Bound::Null]), None);
        let double = preparation(&[CqlType::Text, CqlType::Text], &[1, 0]);
        let expected = Token::from_key(b"\x00\x01b\x00\x00\x02aa\x00");
        assert_eq!(double.route(&[text("aa"), text("b")]), Some(("ks", expected)));
        assert_eq!(preparation(&[CqlType::Text], &[]).route(&[text("a")]), None);
    }

    #[test]
    fn reads_are_told_from_writes() {
        assert!(is_read(" select * from t") && is_read("SELECT(1)") && is_read("DESC TABLES"));
        assert!(is_read("\n-- rows\r\n// of\n/* a\n table */ SELECT a") && is_read("LIST ROLES"));
        assert!(!is_read("/* SELECT */ INSERT INTO t") && !is_read("-- SELECT") && !is_read("/* SELECT a"));
        assert!(!is_read("INSERT INTO t") && !is_read("") && !is_read("selects"));
    }
}
