//! Right after ALTER TYPE ADD, a coordinator can read a value with a field that its own schema lacks.

use starling_cql_lite::protocol::error::CqlError;

/// Part of the message of every decoder that finds more fields than it knows.
const MORE_FIELDS: &str = "fields but there are more bytes";

/// Turns the error for such a stored value into an error that drivers retry on another node. The statement is valid.
pub(crate) fn retryable_if_newer(error: CqlError) -> CqlError {
    match error {
        CqlError::Invalid(message) | CqlError::Server(message) if message.contains(MORE_FIELDS) => {
            CqlError::IsBootstrapping(
                "This node has not learned of an ALTER TYPE yet. Nothing was done: try again".into(),
            )
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use starling_cql_lite::collection::tuple_fields;

    use super::*;

    #[test]
    fn only_a_value_with_more_fields_is_retried() {
        let error_of =
            |wire: &[u8]| retryable_if_newer(CqlError::Invalid(tuple_fields(wire, 1).unwrap_err().to_string()));
        assert!(matches!(error_of(&[0; 8]), CqlError::IsBootstrapping(_)));
        assert!(matches!(error_of(&[0; 3]), CqlError::Invalid(_)));
    }
}
