//! Bind variables: the table, name and type that belong to each bind marker of a statement.

use std::collections::BTreeMap;

use starling_cql_lite::ast::Marker;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::errors::invalid;
use super::names::TableInfo;

/// Description of a bind marker, as drivers get it from PREPARE.
#[derive(Clone, Debug, PartialEq)]
pub struct Variable {
    /// Keyspace of the statement's table.
    pub keyspace: String,
    /// Name of the statement's table.
    pub table: String,
    /// Name of the marker, or else of the column, or `[limit]`, `in(c)` and the like.
    pub name: String,
    /// Type of the marker's value.
    pub cql_type: CqlType,
}

/// What a value is assigned to or compared with.
#[derive(Clone, Debug)]
pub(crate) struct Receiver {
    /// Name for error messages and bind variables.
    pub name: String,
    /// Type that the value must have.
    pub cql_type: CqlType,
    /// Position in the partition key, if the receiver is one of its columns.
    pub key_position: Option<usize>,
}

impl Receiver {
    /// A receiver with this name and type.
    pub fn new(name: impl Into<String>, cql_type: CqlType) -> Receiver {
        Receiver { name: name.into(), cql_type, key_position: None }
    }

    /// A column as the receiver.
    pub fn column(info: &TableInfo, index: usize) -> Receiver {
        let column = info.column(index);
        let key_position = info.partition_key.iter().position(|&key| key == index);
        Receiver { name: column.name.clone(), cql_type: column.cql_type.clone(), key_position }
    }
}

/// Maximum memory of the types in a prepared statement, in bytes. A column's name is short, but its type may be large,
/// and each mention of the column has a copy.
const TYPE_BYTES_MAX: usize = 8 << 20;

/// Collects the bind variables while a statement is prepared.
#[derive(Debug)]
pub(crate) struct Variables {
    found: Vec<Option<Variable>>,
    /// The index of the last marker for each position in the partition key.
    key_markers: BTreeMap<usize, usize>,
    reserved: usize,
    type_bytes: usize,
    /// In a transaction: the number of each reference's value, and its type.
    pub references: Option<Vec<(usize, CqlType)>>,
    /// The indices of the references that terms have used so far.
    pub used_references: Vec<usize>,
}

impl Variables {
    /// Makes room for `count` bind markers.
    pub fn new(count: usize) -> Variables {
        Variables {
            found: vec![None; count],
            key_markers: BTreeMap::new(),
            reserved: 0,
            type_bytes: 0,
            references: None,
            used_references: Vec::new(),
        }
    }

    /// Reserves `count` numbers after those of the bind markers, for references and for values from JSON documents. Returns the first one.
    pub fn reserve(&mut self, count: usize) -> usize {
        let first = self.found.len() + self.reserved;
        self.reserved += count;
        first
    }

    /// Adds a type to the memory of the prepared statement.
    ///
    /// # Errors
    /// `Invalid` if the types take too much memory.
    pub fn count_type_memory(&mut self, cql_type: &CqlType) -> Result<(), CqlError> {
        self.type_bytes += cql_type.memory_bytes();
        if self.type_bytes > TYPE_BYTES_MAX {
            return Err(invalid(format!("The types of the statement take more than {TYPE_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    /// Approximate memory of the types, in bytes.
    pub fn type_bytes(&self) -> usize {
        self.type_bytes
    }

    /// Records what a marker's value is for; returns the marker's index.
    pub fn note(&mut self, marker: &Marker, info: &TableInfo, receiver: &Receiver) -> Result<usize, CqlError> {
        self.count_type_memory(&receiver.cql_type)?;
        let slot = self
            .found
            .get_mut(marker.index)
            .ok_or_else(|| invalid(format!("Bind marker {} is out of range", marker.index)))?;
        *slot = Some(Variable {
            keyspace: info.table.keyspace.clone(),
            table: info.table.name.clone(),
            name: marker.name.clone().unwrap_or_else(|| receiver.name.clone()),
            cql_type: receiver.cql_type.clone(),
        });
        if let Some(position) = receiver.key_position {
            let last = self.key_markers.entry(position).or_default();
            *last = marker.index.max(*last);
        }
        Ok(marker.index)
    }

    /// The marker by which drivers route each of the partition key's `length` columns; empty if a column has none. As
    /// in Cassandra, the last marker counts if IN or a batch has several.
    pub fn partition_key_markers(&self, length: usize) -> Vec<u16> {
        let marker = |position: usize| u16::try_from(*self.key_markers.get(&position)?).ok();
        (0..length).map(marker).collect::<Option<_>>().unwrap_or_default()
    }

    /// All bind variables in order.
    pub fn finish(self) -> Result<Vec<Variable>, CqlError> {
        self.found
            .into_iter()
            .map(|variable| variable.ok_or_else(|| invalid("A bind marker stands where none can")))
            .collect()
    }
}
