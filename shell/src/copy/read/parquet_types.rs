//! The CQL types for the columns of a Parquet file.

use parquet::basic::{ConvertedType as Converted, LogicalType, Repetition, Type as Physical};
use parquet::schema::types::Type;
use starling_driver::CqlType;

/// The type that holds all values of a column. A structure has none, and is imported as JSON in a text column.
pub(super) fn cql_type_of(column: &Type) -> Option<CqlType> {
    let element = unrepeated(column)?;
    let is_repeated =
        column.get_basic_info().has_repetition() && column.get_basic_info().repetition() == Repetition::REPEATED;
    Some(if is_repeated { CqlType::List(element.into()).freeze() } else { element })
}

fn unrepeated(column: &Type) -> Option<CqlType> {
    if column.is_primitive() {
        return Some(simple(column));
    }
    let [entry] = column.get_fields() else { return None };
    let parts = if entry.is_group() { entry.get_fields() } else { &[] };
    let collection = match (column.get_basic_info().converted_type(), parts) {
        (Converted::LIST, []) => CqlType::List(unrepeated(entry)?.into()),
        (Converted::LIST, [element]) => CqlType::List(cql_type_of(element)?.into()),
        (Converted::MAP | Converted::MAP_KEY_VALUE, [key, value]) => {
            CqlType::Map(cql_type_of(key)?.into(), cql_type_of(value)?.into())
        }
        _ => return None,
    };
    Some(collection.freeze())
}

fn simple(column: &Type) -> CqlType {
    use CqlType as T;
    let info = column.get_basic_info();
    match (info.logical_type_ref(), info.converted_type(), column.get_physical_type()) {
        (Some(LogicalType::Uuid), ..) => T::Uuid,
        (Some(LogicalType::Float16), ..) | (.., Physical::FLOAT) => T::Float,
        (Some(LogicalType::Timestamp(_)), ..)
        | (_, Converted::TIMESTAMP_MILLIS | Converted::TIMESTAMP_MICROS, _)
        | (.., Physical::INT96) => T::Timestamp,
        (Some(LogicalType::Time(_)), ..) | (_, Converted::TIME_MILLIS | Converted::TIME_MICROS, _) => T::Time,
        (_, Converted::DATE, _) => T::Date,
        (_, Converted::DECIMAL, _) => T::Decimal,
        (_, Converted::UTF8 | Converted::ENUM | Converted::JSON, _) => T::Text,
        (_, Converted::INT_8, _) => T::TinyInt,
        (_, Converted::INT_16 | Converted::UINT_8, _) => T::SmallInt,
        (_, Converted::UINT_64, _) => T::Varint,
        (_, Converted::UINT_32, _) | (.., Physical::INT64) => T::BigInt,
        (.., Physical::INT32) => T::Int,
        (.., Physical::BOOLEAN) => T::Boolean,
        (.., Physical::DOUBLE) => T::Double,
        (.., Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY) => T::Blob,
    }
}
