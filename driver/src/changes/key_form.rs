//! Notices that the names or types of the key columns have changed. A copy that stores keys as text could not find its rows any more.
//!
//! A member's id begins with a hash of those columns. A cursor keeps the id of its last owner, so the hash outlives the member.

use std::sync::PoisonError;

use starling_ring::Token;
use uuid::{Builder, Uuid};

use super::ChangeError;
use super::tables::{Tables, quorum};
use crate::{CqlType, Value};

const HASH_BYTES: usize = 6;
/// The UUID version of ids with a hash. Up to release 4, ids were random.
const CUSTOM_VERSION: usize = 8;

/// Adds the names of all fields within a type. Nothing else of a key's type can be altered.
fn add_fields(cql_type: &CqlType, out: &mut String) {
    match cql_type.unfrozen() {
        CqlType::List(inner) | CqlType::Set(inner) | CqlType::Vector(inner, _) => add_fields(inner, out),
        CqlType::Map(key, value) => [key, value].into_iter().for_each(|inner| add_fields(inner, out)),
        CqlType::Tuple(types) => types.iter().for_each(|inner| add_fields(inner, out)),
        CqlType::Udt { fields, .. } => fields.iter().for_each(|(name, inner)| add_named(name, inner, out)),
        _ => {}
    }
}

fn add_named(name: &str, cql_type: &CqlType, out: &mut String) {
    out.extend([name, "\0"]);
    add_fields(cql_type, out);
}

impl Tables {
    /// A new id for a member, with the hash of the last key's columns.
    pub fn member_id(&self) -> Uuid {
        let (shown, prepared) = (self.key_columns.lock().unwrap_or_else(PoisonError::into_inner), self.scan.columns());
        let (mut names, mut id) = (String::new(), Uuid::new_v4().into_bytes());
        for column in if shown.is_empty() { &prepared[..self.key_len] } else { &shown[..] } {
            add_named(&column.name, &column.cql_type, &mut names);
        }
        id[..HASH_BYTES].copy_from_slice(&Token::from_key(names.as_bytes()).0.to_be_bytes()[..HASH_BYTES]);
        Builder::from_custom_bytes(id).into_uuid()
    }

    /// Fails if a member has begun with other key columns than a read shows now.
    pub async fn check_present_key_form(&self, member: Uuid) -> Result<(), ChangeError> {
        let page = self.rows(&self.scan, &[Value::BigInt(0), Value::BigInt(0)], quorum().page_size(1)).await?;
        self.key_row(&page, &[]);
        self.check_key_form([member].into_iter())
    }

    /// Fails if one of these members has begun with other key columns.
    pub fn check_key_form(&self, mut members: impl Iterator<Item = Uuid>) -> Result<(), ChangeError> {
        let own = self.member_id();
        match members.any(|id| {
            id.get_version_num() == CUSTOM_VERSION && id.as_bytes()[..HASH_BYTES] != own.as_bytes()[..HASH_BYTES]
        }) {
            true => Err(ChangeError::KeysChanged(self.name.clone())),
            false => Ok(()),
        }
    }
}
