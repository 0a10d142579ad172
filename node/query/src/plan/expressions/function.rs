//! Scalar functions: their names, types and evaluation.

use bytes::Bytes;
use starling_cql_lite::ast::QualifiedName;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::Value;
use starling_ring::Token;

use super::cast;
use super::collection_function::CollectionFunction;
use super::composite::BUILT_BYTES_MAX;
use super::floor;
use super::json_document;
use super::json_value;
use super::mask::Mask;
use super::term::assignable;
use super::timeuuid;
use crate::plan::errors::{invalid, unsupported};
use crate::plan::keys;
use crate::plan::names::TableInfo;
use crate::plan::values::Entropy;

const US_PER_MS: i64 = 1000;
const NS_PER_US: i64 = 1000;
const US_PER_DAY: i64 = 86_400_000_000;

/// A function with resolved types.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Function {
    /// Name for error messages and column titles.
    pub name: String,
    /// Types of the arguments.
    pub arguments: Vec<CqlType>,
    /// Type of the result.
    pub returns: CqlType,
    kind: Kind,
}

#[derive(Clone, Debug, PartialEq)]
enum Kind {
    TimeUuid,
    Uuid,
    CurrentTimestamp,
    CurrentDate,
    CurrentTime,
    ToTimestamp,
    ToDate,
    ToUnixTimestamp,
    MinTimeUuid,
    MaxTimeUuid,
    Token,
    ToBlob,
    FromBlob,
    ToJson,
    FromJson,
    Math(cast::Math),
    Collection(CollectionFunction),
    Mask(Mask),
    Floor,
    Cast,
}

/// The function that a timestamp `'now'` calls.
pub(crate) fn current_timestamp() -> Function {
    let name = "current_timestamp".to_owned();
    Function { name, arguments: Vec::new(), returns: CqlType::Timestamp, kind: Kind::CurrentTimestamp }
}

/// A function that returns its argument if that is a valid value of the type, and fails otherwise.
pub(crate) fn validation(to: &CqlType) -> Function {
    Function {
        name: format!("blob_as_{to}"),
        arguments: vec![CqlType::Blob],
        returns: to.clone(),
        kind: Kind::FromBlob,
    }
}

/// Finds the function with this name for arguments of these types. `None` stands for a bind marker or null, which can
/// have any type.
pub(crate) fn resolve(
    name: &QualifiedName,
    types: &[Option<CqlType>],
    wanted: Option<&CqlType>,
    info: &TableInfo,
) -> Result<Function, CqlError> {
    let written = name.name.name.as_str();
    if name.keyspace.as_ref().is_some_and(|keyspace| keyspace.name != "system") {
        return Err(invalid(format!("Unknown function '{name}'")));
    }
    let plain = written.to_ascii_lowercase();
    let function = |kind, arguments: Vec<CqlType>, returns| Function { name: plain.clone(), arguments, returns, kind };
    let found = match plain.as_str() {
        "now" | "currenttimeuuid" | "current_timeuuid" => function(Kind::TimeUuid, vec![], CqlType::TimeUuid),
        "uuid" => function(Kind::Uuid, vec![], CqlType::Uuid),
        "currenttimestamp" | "current_timestamp" => function(Kind::CurrentTimestamp, vec![], CqlType::Timestamp),
        "currentdate" | "current_date" => function(Kind::CurrentDate, vec![], CqlType::Date),
        "currenttime" | "current_time" => function(Kind::CurrentTime, vec![], CqlType::Time),
        "totimestamp" | "to_timestamp" | "dateof" => {
            function(Kind::ToTimestamp, vec![moment(types)], CqlType::Timestamp)
        }
        "todate" | "to_date" => function(Kind::ToDate, vec![moment_or_number(types)], CqlType::Date),
        "tounixtimestamp" | "to_unix_timestamp" | "unixtimestampof" => {
            function(Kind::ToUnixTimestamp, vec![moment_or_number(types)], CqlType::BigInt)
        }
        "mintimeuuid" | "min_timeuuid" => function(Kind::MinTimeUuid, vec![CqlType::Timestamp], CqlType::TimeUuid),
        "maxtimeuuid" | "max_timeuuid" => function(Kind::MaxTimeUuid, vec![CqlType::Timestamp], CqlType::TimeUuid),
        "tojson" | "to_json" => {
            let own = types.first().cloned().flatten().or_else(|| types.first().map(|_| CqlType::Text));
            function(Kind::ToJson, own.into_iter().collect(), CqlType::Text)
        }
        "fromjson" | "from_json" => {
            let Some(receiver) = wanted else {
                return Err(invalid(format!("{plain}() cannot be used in the selection clause of a SELECT statement")));
            };
            function(Kind::FromJson, vec![CqlType::Text], receiver.clone())
        }
        "token" => {
            let key = info.partition_key.iter().map(|&index| info.column(index).cql_type.clone()).collect();
            function(Kind::Token, key, CqlType::BigInt)
        }
        "floor" => {
            let (arguments, returns) = floor::signature(types)?;
            function(Kind::Floor, arguments, returns)
        }
        other => match blob_conversion(other) {
            Some((true, from)) => function(Kind::ToBlob, vec![from], CqlType::Blob),
            Some((false, to)) => function(Kind::FromBlob, vec![CqlType::Blob], to),
            None => {
                let (kind, arguments, returns) =
                    by_own_type(other, types, wanted)?.ok_or_else(|| invalid(format!("Unknown function '{name}'")))?;
                function(kind, arguments, returns)
            }
        },
    };
    check_arguments(&found, types)?;
    Ok(found)
}

/// Whether this is `from_json`, whose result has the type that its context expects.
pub(crate) fn is_from_json(name: &QualifiedName) -> bool {
    ["fromjson", "from_json"].iter().any(|known| name.name.name.eq_ignore_ascii_case(known))
}

/// The type of a literal such as `[1, 2]` with this many elements, if the function takes it as a vector instead of a list.
pub(crate) fn vector_argument(name: &QualifiedName, elements: usize) -> Option<CqlType> {
    let function = CollectionFunction::named(&name.name.name.to_ascii_lowercase())?;
    let dimension = u16::try_from(elements).ok().filter(|dimension| *dimension > 0)?;
    matches!(function, CollectionFunction::Similarity(_)).then(|| CqlType::Vector(Box::new(CqlType::Float), dimension))
}

/// Functions whose types depend on the type of their first argument.
fn by_own_type(
    name: &str,
    types: &[Option<CqlType>],
    wanted: Option<&CqlType>,
) -> Result<Option<(Kind, Vec<CqlType>, CqlType)>, CqlError> {
    let (kind, arguments) = if let Some(math) = cast::Math::named(name) {
        let own = types.first().cloned().flatten().or_else(|| wanted.cloned());
        (Kind::Math(math), vec![own.unwrap_or(CqlType::Int)])
    } else if let Some(mask) = Mask::named(name) {
        (Kind::Mask(mask), mask.arguments(name, types, wanted)?)
    } else if let Some(function) = CollectionFunction::named(name) {
        let (arguments, returns) = function.resolve(name, types)?;
        return Ok(Some((Kind::Collection(function), arguments, returns)));
    } else {
        return Ok(None);
    };
    let own = match kind {
        Kind::Mask(Mask::Hash) => CqlType::Blob,
        _ => arguments.first().cloned().unwrap_or(CqlType::Int),
    };
    Ok(Some((kind, arguments, own)))
}

/// The conversion function of `CAST(... AS ...)`.
pub(crate) fn cast_function(from: &CqlType, to: &CqlType) -> Result<Function, CqlError> {
    if !cast::exists(from, to) {
        return Err(invalid(format!("{from} cannot be cast to {to}")));
    }
    Ok(Function { name: "cast".into(), arguments: vec![from.clone()], returns: to.clone(), kind: Kind::Cast })
}

/// The type of the argument of a time conversion. A string literal is read as a timestamp.
fn moment(types: &[Option<CqlType>]) -> CqlType {
    match types.first() {
        Some(Some(CqlType::Date)) => CqlType::Date,
        Some(Some(CqlType::Timestamp | CqlType::Text)) => CqlType::Timestamp,
        _ => CqlType::TimeUuid,
    }
}

/// As [`moment`], and a bigint or an integer literal is read as a timestamp.
fn moment_or_number(types: &[Option<CqlType>]) -> CqlType {
    match types.first() {
        Some(Some(CqlType::Int | CqlType::BigInt)) => CqlType::Timestamp,
        _ => moment(types),
    }
}

/// Parses the names of blob conversions, in both spellings: `(true, t)` for `t_as_blob`, `(false, t)` for `blob_as_t`.
fn blob_conversion(name: &str) -> Option<(bool, CqlType)> {
    let native = |text: &str| {
        let known = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_lowercase());
        known.then(|| CqlType::parse(text).ok()).flatten().filter(|found| *found != CqlType::Blob)
    };
    let to_blob = name.strip_suffix("_as_blob").or_else(|| name.strip_suffix("asblob"));
    let from_blob = name.strip_prefix("blob_as_").or_else(|| name.strip_prefix("blobas"));
    to_blob
        .and_then(native)
        .map(|found| (true, found))
        .or_else(|| from_blob.and_then(native).map(|found| (false, found)))
}

fn check_arguments(function: &Function, types: &[Option<CqlType>]) -> Result<(), CqlError> {
    if types.len() != function.arguments.len() {
        return Err(invalid(format!(
            "Invalid number of arguments in call to function system.{}: {} required but {} provided",
            function.name,
            function.arguments.len(),
            types.len()
        )));
    }
    if matches!(function.kind, Kind::Math(_)) && !super::number::is_numeric(&function.returns) {
        return Err(unsupported(format!("{} of {}", function.name, function.returns)));
    }
    Ok(())
}

impl Function {
    /// Whether an argument of this type is allowed at this position.
    pub fn accepts(&self, position: usize, cql_type: &CqlType) -> bool {
        self.arguments.get(position).is_some_and(|wanted| assignable(cql_type, wanted))
    }

    /// The error for an argument of the wrong type.
    pub fn wrong_argument(&self, argument: &str, position: usize) -> CqlError {
        invalid(format!(
            "Type error: {argument} cannot be passed as argument {position} of function system.{} of type {}",
            self.name,
            self.arguments.get(position).map(ToString::to_string).unwrap_or_default()
        ))
    }

    /// Whether the results ascend with the first argument while the others are constant. GROUP BY needs this.
    pub fn is_monotonic(&self) -> bool {
        matches!(self.kind, Kind::Floor | Kind::ToTimestamp | Kind::ToDate | Kind::ToUnixTimestamp)
    }

    /// Evaluates the function for arguments in wire format. Most functions return null if an argument is null.
    pub fn evaluate(
        &self,
        arguments: &[Option<Bytes>],
        now_us: i64,
        entropy: &Entropy,
    ) -> Result<Option<Bytes>, CqlError> {
        match self.kind {
            Kind::TimeUuid => return Ok(Some(timeuuid::unique(now_us, entropy.draw()))),
            Kind::Uuid => return Ok(Some(timeuuid::random(entropy.draw()))),
            Kind::CurrentTimestamp => return Ok(Some(timestamp(now_us.div_euclid(US_PER_MS)))),
            Kind::CurrentDate => return date(now_us.div_euclid(US_PER_MS)).map(Some),
            Kind::CurrentTime => {
                let of_day_ns = now_us.rem_euclid(US_PER_DAY) * NS_PER_US;
                return Ok(Some(timestamp(of_day_ns)));
            }
            Kind::Token => return self.token(arguments),
            Kind::ToJson => return self.to_json(arguments),
            Kind::Mask(mask) => return mask.evaluate(&self.name, &self.returns, arguments),
            Kind::Floor => return floor::evaluate(&self.arguments, arguments),
            Kind::Collection(function) => {
                let Some(known) = arguments.iter().cloned().collect::<Option<Vec<Bytes>>>() else { return Ok(None) };
                return function.evaluate(self.arguments.first().unwrap_or(&CqlType::Blob), &known);
            }
            Kind::FromJson => {
                let Some(Some(document)) = arguments.first() else { return Ok(None) };
                let document = String::from_utf8_lossy(document);
                // A document beyond the size limit is an invalid request, as in INSERT JSON.
                json_document::check_length(&document)?;
                let value = json_value::from_json(&self.returns, &document, now_us.div_euclid(US_PER_MS));
                return value.map_err(|error| self.failure(&error));
            }
            _ => {}
        }
        let Some(Some(argument)) = arguments.first() else {
            return Ok(None);
        };
        let from = self.arguments.first().unwrap_or(&CqlType::Blob);
        Ok(match self.kind {
            // An empty number or point in time counts as null. Conversions keep the empty value.
            _ if argument.is_empty() && !matches!(self.kind, Kind::ToBlob | Kind::FromBlob | Kind::Cast) => None,
            Kind::ToTimestamp => Some(timestamp(ms_of(from, argument)?)),
            Kind::ToDate => Some(date(ms_of(from, argument)?)?),
            Kind::ToUnixTimestamp => Some(timestamp(ms_of(from, argument)?)),
            Kind::MinTimeUuid => Some(timeuuid::lowest(ms_of(from, argument)?)),
            Kind::MaxTimeUuid => Some(timeuuid::highest(ms_of(from, argument)?)),
            Kind::ToBlob => Some(argument.clone()),
            Kind::FromBlob => {
                self.returns.validate(argument).map_err(|_| {
                    invalid(format!(
                        "In call to function system.{}, value 0x{} is not a valid binary representation for type {}",
                        self.name,
                        argument.iter().map(|byte| format!("{byte:02x}")).collect::<String>(),
                        self.returns
                    ))
                })?;
                Some(argument.clone())
            }
            Kind::Math(math) => Some(math.evaluate(from, argument)?),
            Kind::Cast => cast::evaluate(from, &self.returns, argument)?,
            _ => None,
        })
    }

    /// The error for a call that fails while it runs.
    fn failure(&self, reason: &CqlError) -> CqlError {
        CqlError::FunctionFailure {
            message: format!("execution of 'system.{}' failed: {reason}", self.name),
            keyspace: "system".to_owned(),
            function: self.name.clone(),
            argument_types: self.arguments.iter().map(ToString::to_string).collect(),
        }
    }

    /// Null becomes the JSON value `null`, and so does the empty value of types other than strings and blobs.
    fn to_json(&self, arguments: &[Option<Bytes>]) -> Result<Option<Bytes>, CqlError> {
        let cql_type = self.arguments.first().unwrap_or(&CqlType::Text);
        let wire = arguments.first().and_then(Option::as_deref);
        super::number::check_printable(cql_type, wire.unwrap_or_default())?;
        let value = match Value::decode_shown(cql_type, wire).map_err(|error| invalid(error.to_string()))? {
            Value::Empty => Value::Null,
            value => value,
        };
        value.to_json(BUILT_BYTES_MAX).map(|json| Some(json.into())).map_err(|error| invalid(error.to_string()))
    }

    fn token(&self, arguments: &[Option<Bytes>]) -> Result<Option<Bytes>, CqlError> {
        let components: Option<Vec<&[u8]>> = arguments.iter().map(Option::as_deref).collect();
        let Some(components) = components else { return Ok(None) };
        // No partition has the empty key. Its token is the lowest, so `token(k) > token('')` selects all partitions.
        let Token(token) = match components[..] {
            [[]] => Token::MIN,
            _ => Token::from_key(&keys::partition_key(&components)?),
        };
        Ok(Some(timestamp(token)))
    }
}

/// Encodes eight bytes, as bigint, timestamp and time have.
fn timestamp(value: i64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

fn date(ms: i64) -> Result<Bytes, CqlError> {
    let date = timeuuid::date_of_ms(ms).ok_or_else(|| invalid("timestamp out of the range of dates"))?;
    Ok(Bytes::copy_from_slice(&date.to_be_bytes()))
}

/// Converts a timeuuid, date or timestamp to milliseconds since 1970.
pub(crate) fn ms_of(cql_type: &CqlType, wire: &[u8]) -> Result<i64, CqlError> {
    let ms = match cql_type {
        CqlType::Date => wire.try_into().ok().map(|bytes| timeuuid::ms_of_date(u32::from_be_bytes(bytes))),
        CqlType::Timestamp => wire.try_into().ok().map(i64::from_be_bytes),
        _ => timeuuid::ms(wire),
    };
    ms.ok_or_else(|| invalid(format!("Not a valid {cql_type}")))
}
