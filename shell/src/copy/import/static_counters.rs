//! Adds a static counter once for its partition, although every row of the partition repeats it.

use std::collections::HashMap;

use starling_driver::{CqlType, Value};

use crate::copy::keys;
use crate::copy::table::{Field, Role};

/// The number of static counters that one import can remember. The full map takes 400 MiB.
const COUNTERS_MAX: usize = 14_000_000;

/// The amount that has been added to each static counter, by two hashes of its partition and its column.
#[derive(Default)]
pub(super) struct StaticCounters(HashMap<(u64, u64), i64>);

impl StaticCounters {
    /// Replaces each static counter of a row by the amount that earlier rows have not added. So the last row of a partition decides.
    pub fn subtract_earlier(&mut self, fields: &[Field], values: &mut [Value]) -> Result<(), String> {
        for (index, field) in fields.iter().enumerate() {
            let is_static_counter = field.role == Role::Static && field.cql_type == CqlType::Counter;
            let Some(total) = values[index].as_i64().filter(|_| is_static_counter) else { continue };
            let partition = || {
                fields
                    .iter()
                    .zip(&*values)
                    .filter(|(field, _)| field.role == Role::PartitionKey)
                    .map(|(_, value)| value)
            };
            let key = (keys::hash(2 * index as u64, partition()), keys::hash(2 * index as u64 + 1, partition()));
            if self.0.len() >= COUNTERS_MAX && !self.0.contains_key(&key) {
                return Err(format!(
                    "one COPY can import at most {COUNTERS_MAX} static counters; import this row with another COPY"
                ));
            }
            values[index] = Value::BigInt(total.wrapping_sub(self.0.insert(key, total).unwrap_or(0)));
        }
        Ok(())
    }
}
