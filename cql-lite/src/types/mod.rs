//! The types of CQL: parsing, formatting, their ids in the protocol, and validation of values.

mod class;
pub(crate) mod display;
mod native;
mod option;
mod parse;
mod validate;

pub use parse::TypeParseError;

/// Maximum nesting depth of types from clients or statements; deeper ones are refused, which bounds the stack.
pub const MAX_TYPE_DEPTH: usize = 32;

/// The memory that a part of a type and a field count for, without their names. These do not follow the real sizes, because a
/// stored schema must stay within the limits on its types in later releases.
const PART_BYTES: usize = 72;
const FIELD_BYTES: usize = 24;

/// A CQL type.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CqlType {
    /// `ascii`: text of 7-bit characters.
    Ascii,
    /// `bigint`: 64-bit signed.
    BigInt,
    /// `blob`: any bytes.
    Blob,
    /// `boolean`.
    Boolean,
    /// `counter`: a 64-bit integer that is only ever incremented or decremented.
    Counter,
    /// `date`: days as an unsigned 32-bit integer, where 1970-01-01 is 2^31.
    Date,
    /// `decimal`: an integer of any size with a scale of 32 bits.
    Decimal,
    /// `double`: IEEE 754 binary64.
    Double,
    /// `duration`: months, days and nanoseconds; cannot be ordered.
    Duration,
    /// `float`: IEEE 754 binary32.
    Float,
    /// `inet`: an IPv4 or IPv6 address.
    Inet,
    /// `int`: 32-bit signed.
    Int,
    /// `smallint`: 16-bit signed.
    SmallInt,
    /// `text`, also written `varchar`: UTF-8.
    Text,
    /// `time`: nanoseconds since midnight.
    Time,
    /// `timestamp`: milliseconds since 1970.
    Timestamp,
    /// `timeuuid`: a version 1 UUID.
    TimeUuid,
    /// `tinyint`: 8-bit signed.
    TinyInt,
    /// `uuid`.
    Uuid,
    /// `varint`: a signed integer of any size.
    Varint,
    /// `list<T>`.
    List(Box<CqlType>),
    /// `set<T>`.
    Set(Box<CqlType>),
    /// `map<K, V>`.
    Map(Box<CqlType>, Box<CqlType>),
    /// `tuple<...>`.
    Tuple(Vec<CqlType>),
    /// `vector<T, n>`: n elements of a type.
    Vector(Box<CqlType>, u16),
    /// A user-defined type.
    Udt {
        /// Keyspace of the type.
        keyspace: String,
        /// Name of the type.
        name: String,
        /// Names and types of the fields, in order.
        fields: Vec<(String, CqlType)>,
    },
    /// `frozen<T>`: stored and compared as a single value.
    Frozen(Box<CqlType>),
    /// A custom type, by its Java class name.
    Custom(String),
}

impl CqlType {
    /// The type without `frozen<>` around it.
    pub fn unfrozen(&self) -> &CqlType {
        let mut ty = self;
        while let CqlType::Frozen(inner) = ty {
            ty = inner;
        }
        ty
    }

    /// Wraps the type in `frozen<>`, unless it is frozen already.
    pub fn freeze(self) -> CqlType {
        match self {
            CqlType::Frozen(_) => self,
            other => CqlType::Frozen(Box::new(other)),
        }
    }

    /// Whether the types have the same wire format: they are the same apart from `frozen<>`.
    pub fn is_same_unfrozen(&self, other: &CqlType) -> bool {
        use CqlType as T;
        match (self.unfrozen(), other.unfrozen()) {
            (T::List(a), T::List(b)) | (T::Set(a), T::Set(b)) => a.is_same_unfrozen(b),
            (T::Map(a, x), T::Map(b, y)) => a.is_same_unfrozen(b) && x.is_same_unfrozen(y),
            (T::Vector(a, n), T::Vector(b, m)) => n == m && a.is_same_unfrozen(b),
            (T::Tuple(a), T::Tuple(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.is_same_unfrozen(b)),
            (
                T::Udt { keyspace, name, fields },
                T::Udt { keyspace: other_keyspace, name: other_name, fields: others },
            ) => {
                (keyspace, name, fields.len()) == (other_keyspace, other_name, others.len())
                    && fields.iter().zip(others).all(|(a, b)| a.0 == b.0 && a.1.is_same_unfrozen(&b.1))
            }
            (a, b) => a == b,
        }
    }

    /// The types of the elements or fields, or the type inside `frozen<>`.
    pub fn inner_types(&self) -> Vec<&CqlType> {
        use CqlType as T;
        match self {
            T::List(inner) | T::Set(inner) | T::Vector(inner, _) | T::Frozen(inner) => vec![inner],
            T::Map(key, value) => vec![key, value],
            T::Tuple(types) => types.iter().collect(),
            T::Udt { fields, .. } => fields.iter().map(|(_, ty)| ty).collect(),
            _ => Vec::new(),
        }
    }

    /// The fields of a user-defined type, frozen or not; `None` for other types.
    pub fn fields(&self) -> Option<&[(String, CqlType)]> {
        match self.unfrozen() {
            CqlType::Udt { fields, .. } => Some(fields),
            _ => None,
        }
    }

    /// The position and the type of a field of a user-defined type.
    pub fn field(&self, name: &str) -> Option<(usize, &CqlType)> {
        self.fields()?.iter().enumerate().find(|(_, (own, _))| own == name).map(|(position, (_, ty))| (position, ty))
    }

    /// Whether this is the user-defined type with this name, or has that type anywhere inside.
    pub fn uses_type(&self, wanted: &str) -> bool {
        matches!(self, CqlType::Udt { name, .. } if name == wanted)
            || self.inner_types().into_iter().any(|inner| inner.uses_type(wanted))
    }

    /// Number of levels of the type; 1 for a native type.
    pub fn depth(&self) -> usize {
        1 + self.inner_types().into_iter().map(CqlType::depth).max().unwrap_or(0)
    }

    /// Number of nodes in the type's tree; 1 for a native type.
    pub fn part_count(&self) -> usize {
        1 + self.inner_types().into_iter().map(CqlType::part_count).sum::<usize>()
    }

    /// Approximate memory of the type, in bytes. Each mention of a user-defined type is a whole copy of that type.
    pub fn memory_bytes(&self) -> usize {
        let names = match self {
            CqlType::Udt { keyspace, name, fields } => {
                keyspace.len() + name.len() + fields.iter().map(|(name, _)| FIELD_BYTES + name.len()).sum::<usize>()
            }
            _ => 0,
        };
        PART_BYTES + names + self.inner_types().into_iter().map(CqlType::memory_bytes).sum::<usize>()
    }

    /// Whether values contain sets or maps. Clients may send their elements in any order, so these have to be sorted.
    pub fn has_sorted_parts(&self) -> bool {
        use CqlType as T;
        match self.unfrozen() {
            T::Set(_) | T::Map(..) => true,
            T::List(element) | T::Vector(element, _) => element.has_sorted_parts(),
            T::Tuple(types) => types.iter().any(T::has_sorted_parts),
            T::Udt { fields, .. } => fields.iter().any(|(_, ty)| ty.has_sorted_parts()),
            _ => false,
        }
    }

    /// Whether it is a list, set or map, frozen or not.
    pub fn is_collection(&self) -> bool {
        matches!(self.unfrozen(), CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..))
    }

    /// Whether a column of this type has a cell per element or field: collections and user-defined types that are not
    /// frozen.
    pub fn is_multi_cell(&self) -> bool {
        matches!(self, CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) | CqlType::Udt { .. })
    }

    /// Whether it is a built-in scalar type.
    pub fn is_native(&self) -> bool {
        native::entry(self).is_some()
    }

    /// Whether its values are numbers.
    pub fn is_numeric(&self) -> bool {
        use CqlType as T;
        matches!(
            self,
            T::BigInt | T::Counter | T::Decimal | T::Double | T::Float | T::Int | T::SmallInt | T::TinyInt | T::Varint
        )
    }

    /// Whether the type is allowed in a primary key: it can be ordered and is stored as a single cell.
    pub fn is_comparable(&self) -> bool {
        use CqlType as T;
        match self.unfrozen() {
            T::Counter | T::Duration | T::Custom(_) => false,
            T::List(e) | T::Set(e) | T::Vector(e, _) => e.is_comparable(),
            T::Map(k, v) => k.is_comparable() && v.is_comparable(),
            T::Tuple(elements) => elements.iter().all(T::is_comparable),
            T::Udt { fields, .. } => fields.iter().all(|(_, t)| t.is_comparable()),
            _ => true,
        }
    }

    /// Whether the type is `duration` or has a duration anywhere inside. Values of such a type have no order.
    pub fn contains_duration(&self) -> bool {
        use CqlType as T;
        match self.unfrozen() {
            T::Duration => true,
            T::List(element) | T::Set(element) | T::Vector(element, _) => element.contains_duration(),
            T::Map(key, value) => key.contains_duration() || value.contains_duration(),
            T::Tuple(types) => types.iter().any(T::contains_duration),
            T::Udt { fields, .. } => fields.iter().any(|(_, ty)| ty.contains_duration()),
            _ => false,
        }
    }

    /// Length of every value in the order-preserving encoding (see [`crate::ordered`]), in bytes; `None` if it varies.
    pub fn fixed_length(&self) -> Option<usize> {
        use CqlType as T;
        match self.unfrozen() {
            T::Boolean | T::TinyInt => Some(1),
            T::SmallInt => Some(2),
            T::Int | T::Float | T::Date => Some(4),
            T::BigInt | T::Double | T::Timestamp | T::Time => Some(8),
            T::Uuid | T::TimeUuid => Some(16),
            _ => None,
        }
    }

    /// Length of an element inside a vector, in bytes, if Cassandra writes it without a length prefix; otherwise
    /// `None`.
    pub(crate) fn vector_element_length(&self) -> Option<usize> {
        use CqlType as T;
        match self.unfrozen() {
            T::Boolean => Some(1),
            T::Int | T::Float => Some(4),
            T::BigInt | T::Double | T::Timestamp => Some(8),
            T::Uuid | T::TimeUuid => Some(16),
            T::Vector(element, dimension) => element.vector_element_length()?.checked_mul(usize::from(*dimension)),
            _ => None,
        }
    }
}
