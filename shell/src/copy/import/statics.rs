//! Writes a static counter or list once for its partition, although every row of the partition repeats it.

use std::collections::HashMap;

use starling_driver::{CqlType, Value};

use crate::copy::keys;
use crate::copy::table::{Field, Role};

/// The number of static counters or lists that one import can remember. The full map takes 400 MiB.
const STATICS_MAX: usize = 14_000_000;

/// The amount that has been added to each static counter, or the write time of each static list, by two hashes of its partition and
/// its column.
#[derive(Default)]
pub(super) struct Statics(HashMap<(u64, u64), i64>);

impl Statics {
    /// Replaces each static counter of a row by the amount that earlier rows have not added. So the last row of a partition decides.
    pub fn subtract_earlier(&mut self, fields: &[Field], values: &mut [Value]) -> Result<(), String> {
        for (index, field) in fields.iter().enumerate() {
            let is_static_counter = field.role == Role::Static && field.cql_type == CqlType::Counter;
            let Some(total) = values[index].as_i64().filter(|_| is_static_counter) else { continue };
            values[index] = Value::BigInt(total.wrapping_sub(self.replace(fields, values, index, total)?.unwrap_or(0)));
        }
        Ok(())
    }

    /// Whether the field is a static list that an earlier row has written with this write time. Writing it again would double it.
    pub fn is_repeated_list(
        &mut self,
        fields: &[Field],
        values: &[Value],
        index: usize,
        written_us: i64,
    ) -> Result<bool, String> {
        let is_static_list = fields[index].role == Role::Static && fields[index].is_open_list;
        Ok(is_static_list && self.replace(fields, values, index, written_us)? == Some(written_us))
    }

    /// Remembers a number for a field of the row's partition, and returns the previous number.
    fn replace(
        &mut self,
        fields: &[Field],
        values: &[Value],
        index: usize,
        number: i64,
    ) -> Result<Option<i64>, String> {
        let partition =
            || fields.iter().zip(values).filter(|(field, _)| field.role == Role::PartitionKey).map(|(_, value)| value);
        let key = (keys::hash(2 * index as u64, partition()), keys::hash(2 * index as u64 + 1, partition()));
        if self.0.len() >= STATICS_MAX && !self.0.contains_key(&key) {
            return Err(format!(
                "one COPY can import at most {STATICS_MAX} static counters or lists; import this row with another COPY"
            ));
        }
        Ok(self.0.insert(key, number))
    }
}
