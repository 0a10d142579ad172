//! The records of a Parquet file. Its values are turned into JSON, so that they are converted like those of a JSON file.

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};

use indicatif::ProgressBar;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use parquet::record::reader::RowIter;
use parquet::schema::types::Type;
use starling_driver::{BigInt, Bytes, CqlType, Decimal, Uuid, Value};

use super::parquet_types::cql_type_of;
use super::{CellKind, Record, Source, field_for};
use crate::copy::table::Table;
use crate::values::{write_json, write_json_string, write_scalar};

pub(super) struct ParquetSource {
    file: String,
    schema: Type,
    rows: RowIter<'static>,
    names: Vec<String>,
    /// The type of the column that each field goes to.
    targets: Vec<Option<CqlType>>,
    decisions: Vec<String>,
    count: u64,
    bar: ProgressBar,
}

/// The library panics on some files that it does not support.
fn guarded<T>(file: &str, read: impl FnOnce() -> parquet::errors::Result<T>) -> Result<T, String> {
    let result = catch_unwind(AssertUnwindSafe(read))
        .map_err(|_| format!("{file}: it is damaged, or has a type that is not supported"));
    result?.map_err(|error| format!("{file}: {error}"))
}

impl ParquetSource {
    pub fn new(name: &str, file: File, table: Option<&Table>, bar: ProgressBar) -> Result<Self, String> {
        let reader = guarded(name, || SerializedFileReader::new(file))?;
        let metadata = reader.metadata().file_metadata();
        bar.set_length(metadata.num_rows().unsigned_abs());
        let schema = metadata.schema().clone();
        let is_nested = |column: &&parquet::schema::types::ColumnDescPtr| column.path().parts().len() > 1;
        if let Some(column) = metadata
            .schema_descr()
            .columns()
            .iter()
            .filter(is_nested)
            .find(|column| time_of(column.self_type(), 0).is_some())
        {
            return Err(format!(
                "{name}: {} has times in nanoseconds inside a nested column, which is not supported",
                column.path()
            ));
        }
        let names: Vec<String> = schema.get_fields().iter().map(|field| field.name().to_owned()).collect();
        let target = |index: usize| {
            table.and_then(|table| Some(table.fields[field_for(table, &names, index)?].cql_type.clone()))
        };
        let targets = (0..names.len()).map(target).collect();
        let cut = metadata.schema_descr().columns().iter().filter(|column| {
            column.physical_type() == Physical::INT96
                || is_nested(column) && column.converted_type() == ConvertedType::TIMESTAMP_MICROS
        });
        let decisions =
            cut.map(|column| format!("{}: digits below a millisecond are dropped", column.path().string())).collect();
        Ok(ParquetSource {
            file: name.to_owned(),
            schema,
            rows: RowIter::from_file_into(Box::new(reader)),
            names,
            targets,
            decisions,
            count: 0,
            bar,
        })
    }
}

/// The value of a column with times in nanoseconds, which the library returns as plain numbers.
fn time_of(column: &Type, nanos: i64) -> Option<Value> {
    match column.get_basic_info().logical_type_ref()? {
        LogicalType::Timestamp(timestamp) if timestamp.unit == TimeUnit::NANOS => {
            Some(precise_timestamp(nanos.div_euclid(1_000_000), nanos.rem_euclid(1_000_000)))
        }
        LogicalType::Time(time) if time.unit == TimeUnit::NANOS => Some(Value::Time(nanos)),
        _ => None,
    }
}

/// A timestamp, or its text if it has digits below a millisecond. A text column keeps those digits.
fn precise_timestamp(milliseconds: i64, rest_ns: i64) -> Value {
    let mut text = String::new();
    if rest_ns != 0 {
        write_scalar(&Value::Timestamp(milliseconds), &mut text);
    }
    let digits = if rest_ns % 1_000 == 0 { format!("{:03}", rest_ns / 1_000) } else { format!("{rest_ns:06}") };
    text.strip_suffix("+0000").map_or(Value::Timestamp(milliseconds), |head| format!("{head}{digits}+0000").into())
}

/// The value of a whole column, which has the type `target` in the table.
fn column_value(field: &Field, column: &Type, target: Option<&CqlType>) -> Value {
    let is_uuid =
        column.get_basic_info().logical_type_ref() == Some(&LogicalType::Uuid) && target != Some(&CqlType::Blob);
    let special = match field {
        Field::Long(nanos) => time_of(column, *nanos),
        Field::TimestampMicros(us) if us % 1_000 != 0 => {
            Some(precise_timestamp(us.div_euclid(1_000), us.rem_euclid(1_000) * 1_000))
        }
        Field::Bytes(bytes) if is_uuid => Uuid::from_slice(bytes.data()).ok().map(Value::Uuid),
        _ => None,
    };
    special.unwrap_or_else(|| value_of(field))
}

/// Turns bytes into text wherever the type has text, because some programs do not mark their strings. Returns false if such
/// bytes are not UTF-8.
fn decode_strings(value: &mut Value, target: &CqlType) -> bool {
    use CqlType as T;
    match (&mut *value, target.unfrozen()) {
        (Value::Blob(bytes), T::Text | T::Ascii) => {
            String::from_utf8(bytes.to_vec()).map(|text| *value = Value::Text(text)).is_ok()
        }
        (Value::List(items), T::List(element) | T::Set(element) | T::Vector(element, _)) => {
            items.iter_mut().all(|item| decode_strings(item, element))
        }
        (Value::List(items), T::Tuple(types)) => {
            items.iter_mut().zip(types).all(|(item, target)| decode_strings(item, target))
        }
        (Value::Map(entries), T::Map(keys, items)) => {
            entries.iter_mut().all(|(key, item)| decode_strings(key, keys) && decode_strings(item, items))
        }
        (Value::Udt(values), T::Udt { fields, .. }) => values.iter_mut().all(|(name, value)| {
            let field = fields.iter().find(|(field, _)| field.eq_ignore_ascii_case(name));
            field.is_none_or(|(_, target)| decode_strings(value, target))
        }),
        _ => true,
    }
}

fn value_of(field: &Field) -> Value {
    match field {
        Field::Null => Value::Null,
        Field::Bool(truth) => (*truth).into(),
        Field::Byte(number) => (*number).into(),
        Field::Short(number) => (*number).into(),
        Field::Int(number) => (*number).into(),
        Field::Long(number) => (*number).into(),
        Field::UByte(number) => i64::from(*number).into(),
        Field::UShort(number) => i64::from(*number).into(),
        Field::UInt(number) => i64::from(*number).into(),
        Field::ULong(number) => BigInt::from(*number).into(),
        Field::Float16(number) => number.to_f32().into(),
        Field::Float(number) => (*number).into(),
        Field::Double(number) => (*number).into(),
        Field::Decimal(number) => {
            Decimal { unscaled: BigInt::from_signed_bytes_be(number.data()), scale: number.scale() }.into()
        }
        Field::Str(text) => text.as_str().into(),
        Field::Bytes(bytes) => Bytes::copy_from_slice(bytes.data()).into(),
        Field::Date(days) => Value::Date(days.cast_unsigned() ^ (1 << 31)),
        Field::TimeMillis(milliseconds) => Value::Time(i64::from(*milliseconds) * 1_000_000),
        Field::TimeMicros(microseconds) => Value::Time(microseconds.saturating_mul(1_000)),
        Field::TimestampMillis(milliseconds) => Value::Timestamp(*milliseconds),
        Field::TimestampMicros(microseconds) => Value::Timestamp(microseconds.div_euclid(1_000)),
        Field::Group(row) => {
            Value::Udt(row.get_column_iter().map(|(name, field)| (name.clone(), value_of(field))).collect())
        }
        Field::ListInternal(list) => Value::List(list.elements().iter().map(value_of).collect()),
        Field::MapInternal(map) => {
            Value::Map(map.entries().iter().map(|(key, value)| (value_of(key), value_of(value))).collect())
        }
    }
}

impl Source for ParquetSource {
    fn read(&mut self, record: &mut Record) -> Result<bool, String> {
        let Some(row) = guarded(&self.file, || self.rows.next().transpose())? else { return Ok(false) };
        self.count += 1;
        if self.count.is_multiple_of(1_024) {
            self.bar.set_position(self.count);
        }
        record.reset(self.count);
        for (index, ((name, field), column)) in row.get_column_iter().zip(self.schema.get_fields()).enumerate() {
            let target = self.targets[index].as_ref();
            let mut value = column_value(field, column, target);
            if !target.is_none_or(|target| decode_strings(&mut value, target)) {
                record.problem =
                    Some(format!("{name}: its bytes are not UTF-8, so they need a column of the type blob"));
            }
            match value {
                Value::Null => drop(record.begin_cell(index, CellKind::Null)),
                Value::Text(_) => write_scalar(&value, record.begin_cell(index, CellKind::Text)),
                Value::List(_) | Value::Map(_) | Value::Udt(_) => {
                    write_json(&value, record.begin_cell(index, CellKind::Exact))
                }
                _ => write_scalar(&value, record.begin_cell(index, CellKind::Exact)),
            }
            record.raw.push_str(if index == 0 { "{" } else { ", " });
            write_json_string(name, &mut record.raw);
            record.raw.push_str(": ");
            write_json(&value, &mut record.raw);
        }
        record.raw.push('}');
        Ok(true)
    }

    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared_type(&self, index: usize) -> Option<CqlType> {
        Some(self.schema.get_fields().get(index).and_then(|column| cql_type_of(column)).unwrap_or(CqlType::Text))
    }

    fn take_decisions(&mut self) -> Vec<String> {
        std::mem::take(&mut self.decisions)
    }
}
