//! Types that are given as Cassandra's Java class names, such as `'org.apache.cassandra.db.marshal.UTF8Type'`.

use starling_cql_lite::ast::{Identifier, Position, QualifiedName, TypeName, TypeNameKind};
use starling_cql_lite::types::CqlType;

/// The same type with CQL's names in place of class names, so that the usual rules for types apply to it. A class without a
/// name in CQL stays as it is.
pub(super) fn spelled_out(type_name: &TypeName) -> TypeName {
    use TypeNameKind as Kind;
    let inner = |inner: &TypeName| Box::new(spelled_out(inner));
    let kind = match &type_name.kind {
        Kind::Named(name) => Kind::Named(name.clone()),
        Kind::Frozen(of) => Kind::Frozen(inner(of)),
        Kind::List(element) => Kind::List(inner(element)),
        Kind::Set(element) => Kind::Set(inner(element)),
        Kind::Map(key, value) => Kind::Map(inner(key), inner(value)),
        Kind::Tuple(fields) => Kind::Tuple(fields.iter().map(spelled_out).collect()),
        Kind::Vector(element, dimension) => Kind::Vector(inner(element), *dimension),
        // ReversedType asks for descending order, which a type cannot express.
        Kind::Custom(class) if class.contains("ReversedType") => return type_name.clone(),
        Kind::Custom(class) => {
            let class = class.replace("()", "");
            // DateType was the class of timestamps before Cassandra 2.0.
            let class = class.replace("DateType", "TimestampType").replace("SimpleTimestampType", "SimpleDateType");
            let known = CqlType::parse(&format!("'{class}'")).ok();
            return known.and_then(|known| written(&known, type_name.position)).unwrap_or_else(|| type_name.clone());
        }
    };
    TypeName { kind, position: type_name.position }
}

/// How a statement would name a type; `None` if it contains a custom type, or a user-defined type, whose class brings its own fields.
fn written(cql_type: &CqlType, position: Position) -> Option<TypeName> {
    use TypeNameKind as Kind;
    // In a class name, a collection inside another type is frozen even without FrozenType.
    let inner = |inner: &CqlType| {
        let found = Box::new(written(inner, position)?);
        Some(if inner.is_multi_cell() { Box::new(TypeName { kind: Kind::Frozen(found), position }) } else { found })
    };
    let kind = match cql_type {
        CqlType::Custom(_) | CqlType::Udt { .. } => return None,
        CqlType::Frozen(of) => Kind::Frozen(inner(of)?),
        CqlType::List(element) => Kind::List(inner(element)?),
        CqlType::Set(element) => Kind::Set(inner(element)?),
        CqlType::Map(key, value) => Kind::Map(inner(key)?, inner(value)?),
        CqlType::Tuple(fields) => {
            Kind::Tuple(fields.iter().map(|field| written(field, position)).collect::<Option<_>>()?)
        }
        CqlType::Vector(element, dimension) => Kind::Vector(inner(element)?, u32::from(*dimension)),
        native => {
            let name = Identifier { name: native.to_string(), quoted: false, position };
            Kind::Named(QualifiedName { keyspace: None, name })
        }
    };
    Some(TypeName { kind, position })
}
