//! Column types: resolves type names, and checks which types a column can have.

use starling_cql_lite::ast::{Identifier, QualifiedName, TypeName, TypeNameKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::UserTypes;
use super::class_names::spelled_out;
use super::error::invalid;

/// Resolves a type name in a statement about `keyspace`, whose types are `types`.
///
/// # Errors
/// `Invalid` for unknown types, and for types that collections cannot contain.
pub fn resolve_type(keyspace: &str, types: &UserTypes, type_name: &TypeName) -> Result<CqlType, CqlError> {
    types.parse(&normalised(keyspace, types, type_name)?.to_string()).map_err(invalid)
}

/// Checks a type name, and adds the `frozen` that it implies: everything inside a frozen type, a tuple or a vector is frozen.
/// User-defined types in the result have no fields yet.
pub(super) fn normalised(keyspace: &str, types: &UserTypes, type_name: &TypeName) -> Result<CqlType, CqlError> {
    check_names(keyspace, types, type_name)?;
    let mut type_name = TypeName::clone(&spelled_out(type_name));
    qualify_user_types(keyspace, types, &mut type_name);
    resolve(&type_name, false)
}

/// A quoted name such as `"date"` means the keyspace's own type, if there is one. With its keyspace, it cannot be taken for the
/// built-in type.
fn qualify_user_types(keyspace: &str, types: &UserTypes, type_name: &mut TypeName) {
    let qualify = |inner: &mut TypeName| qualify_user_types(keyspace, types, inner);
    match &mut type_name.kind {
        TypeNameKind::Named(name) if name.name.quoted && types.get(&name.name.name).is_some() => {
            name.keyspace = Some(Identifier { name: keyspace.to_owned(), ..name.name.clone() });
        }
        TypeNameKind::Named(_) | TypeNameKind::Custom(_) => {}
        TypeNameKind::Frozen(inner)
        | TypeNameKind::List(inner)
        | TypeNameKind::Set(inner)
        | TypeNameKind::Vector(inner, _) => qualify(inner),
        TypeNameKind::Map(key, value) => [&mut **key, &mut **value].into_iter().for_each(qualify),
        TypeNameKind::Tuple(elements) => elements.iter_mut().for_each(qualify),
    }
}

fn resolve(type_name: &TypeName, frozen: bool) -> Result<CqlType, CqlError> {
    let element = |inner: &TypeName| -> Result<Box<CqlType>, CqlError> {
        let is_open = matches!(inner.kind, TypeNameKind::List(_) | TypeNameKind::Set(_) | TypeNameKind::Map(..));
        if is_open && !frozen {
            return Err(invalid(format!("Non-frozen collections are not allowed inside collections: {type_name}")));
        }
        if user_type_name(inner).is_some() && !frozen {
            return Err(invalid(format!("Non-frozen UDTs are not allowed inside collections: {type_name}")));
        }
        if is_native(inner, "counter") {
            return Err(invalid(format!("Counters are not allowed inside collections: {type_name}")));
        }
        Ok(Box::new(resolve(inner, true)?))
    };
    let found = match &type_name.kind {
        TypeNameKind::Frozen(inner) => return resolve(inner, true),
        TypeNameKind::List(inner) => CqlType::List(element(inner)?),
        TypeNameKind::Set(inner) if is_native(inner, "duration") => {
            return Err(invalid(format!("Durations are not allowed inside sets: {type_name}")));
        }
        TypeNameKind::Set(inner) => CqlType::Set(element(inner)?),
        TypeNameKind::Map(key, _) if is_native(key, "duration") => {
            return Err(invalid(format!("Durations are not allowed as map keys: {type_name}")));
        }
        TypeNameKind::Map(key, value) => CqlType::Map(element(key)?, element(value)?),
        TypeNameKind::Tuple(fields) => {
            if fields.iter().any(|field| is_native(field, "counter")) {
                return Err(invalid("Counters are not allowed inside tuples"));
            }
            let fields: Result<Vec<CqlType>, CqlError> = fields.iter().map(|field| resolve(field, true)).collect();
            return Ok(CqlType::Tuple(fields?).freeze());
        }
        TypeNameKind::Vector(inner, dimension) => {
            if is_native(inner, "counter") {
                return Err(invalid(format!("Counters are not allowed inside vectors: {type_name}")));
            }
            if *dimension == 0 {
                return Err(invalid(format!("vectors may only have positive dimensions; given {dimension}")));
            }
            let dimension = u16::try_from(*dimension)
                .map_err(|_| invalid(format!("vectors may have at most {} dimensions; given {dimension}", u16::MAX)))?;
            return Ok(CqlType::Vector(Box::new(resolve(inner, true)?), dimension));
        }
        TypeNameKind::Named(name) if user_type_name(type_name).is_some() => {
            CqlType::Udt { keyspace: String::new(), name: name.name.name.clone(), fields: Vec::new() }
        }
        TypeNameKind::Named(_) | TypeNameKind::Custom(_) => {
            return CqlType::parse(&type_name.to_string()).map_err(|_| invalid(format!("Unknown type {type_name}")));
        }
    };
    Ok(if frozen { found.freeze() } else { found })
}

fn is_native(type_name: &TypeName, native: &str) -> bool {
    matches!(&type_name.kind, TypeNameKind::Named(name) if name.name.name == native)
        && user_type_name(type_name).is_none()
}

/// The name, if it is not that of a built-in type.
fn user_type_name(type_name: &TypeName) -> Option<&QualifiedName> {
    let TypeNameKind::Named(name) = &type_name.kind else { return None };
    let is_native = name.keyspace.is_none() && CqlType::parse(&name.to_string()).is_ok_and(|found| found.is_native());
    (!is_native).then_some(name)
}

/// Refuses a type whose values cannot be stored in a column.
pub(super) fn check_column_type(cql_type: &CqlType) -> Result<(), CqlError> {
    match cql_type {
        CqlType::Udt { fields, .. } if fields.iter().any(|(_, field)| field.is_multi_cell()) => {
            Err(invalid("Non-frozen UDTs with nested non-frozen collections are not supported"))
        }
        _ => Ok(()),
    }
}

/// Refuses column types that are not supported yet.
///
/// # Errors
/// `Invalid`, which names the type.
pub fn check_supported(column: &str, type_name: &TypeName) -> Result<(), CqlError> {
    let type_name = &spelled_out(type_name);
    let what = match &type_name.kind {
        TypeNameKind::Named(_) if is_native(type_name, "empty") => "empty",
        TypeNameKind::Custom(_) => "custom",
        _ => return inner_types(type_name).into_iter().try_for_each(|inner| check_supported(column, inner)),
    };
    Err(invalid(format!("Column '{column}': the {what} type is not supported yet (got {type_name})")))
}

/// Refuses types that a primary key cannot contain.
///
/// # Errors
/// `Invalid`, which names the type.
pub fn check_key_type(column: &str, cql_type: &CqlType) -> Result<(), CqlError> {
    match cql_type {
        CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) => {
            Err(invalid(format!("Invalid non-frozen collection type {cql_type} for PRIMARY KEY column '{column}'")))
        }
        CqlType::Udt { .. } => {
            Err(invalid(format!("Invalid non-frozen user-defined type {cql_type} for PRIMARY KEY column '{column}'")))
        }
        CqlType::Counter => Err(invalid(format!("counter type is not supported for PRIMARY KEY column '{column}'"))),
        _ if cql_type.contains_duration() => {
            Err(invalid(format!("duration type is not supported for PRIMARY KEY column '{column}'")))
        }
        _ => Ok(()),
    }
}

fn inner_types(type_name: &TypeName) -> Vec<&TypeName> {
    match &type_name.kind {
        TypeNameKind::Named(_) | TypeNameKind::Custom(_) => Vec::new(),
        TypeNameKind::Frozen(inner)
        | TypeNameKind::List(inner)
        | TypeNameKind::Set(inner)
        | TypeNameKind::Vector(inner, _) => vec![&**inner],
        TypeNameKind::Map(key, value) => vec![&**key, &**value],
        TypeNameKind::Tuple(elements) => elements.iter().collect(),
    }
}

/// Refuses names that are neither native types nor types of the keyspace.
fn check_names(keyspace: &str, types: &UserTypes, type_name: &TypeName) -> Result<(), CqlError> {
    let Some(name) = user_type_name(type_name) else {
        return inner_types(type_name).into_iter().try_for_each(|inner| check_names(keyspace, types, inner));
    };
    if let Some(other) = name.keyspace.as_ref().filter(|other| other.name != keyspace) {
        return Err(invalid(format!(
            "Statement on keyspace {keyspace} cannot refer to a user type in keyspace {other}; user types can only be used \
             in the keyspace they are defined in"
        )));
    }
    types.get(&name.name.name).map(|_| ()).ok_or_else(|| invalid(format!("Unknown type {keyspace}.{}", name.name)))
}
