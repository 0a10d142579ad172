//! Converts protocol requests to the node's request type. Values are not copied: they refer to the frame's buffer.

use std::sync::Arc;

use bytes::Bytes;
use starling_assembly::client::{BatchStatement, ClientRequest, ColumnMetadata, Parameters};
use starling_cql_lite::ast::BatchKind;
use starling_cql_lite::protocol::payload::Payload;
use starling_cql_lite::protocol::request as wire;
use starling_cql_lite::protocol::request::{BatchQuery, QueryParameters, Request};
use starling_query::plan::{BoundValue, BoundValues};
use starling_ring::ConsistencyLevel;

/// Whether the node handles a request, rather than the connection.
pub fn is_for_node(request: &Request<'_>) -> bool {
    matches!(request, Request::Query { .. } | Request::Prepare { .. } | Request::Execute { .. } | Request::Batch(_))
}

/// Converts a request; `None` if the connection handles the request itself. A PREPARE ignores `payload`.
pub fn to_client_request(version: u8, body: &Bytes, payload: Payload, request: Request<'_>) -> Option<ClientRequest> {
    Some(match request {
        Request::Query { query, parameters: given } => {
            ClientRequest::Query { text: query.to_owned(), parameters: parameters(body, payload, given) }
        }
        Request::Prepare { query, keyspace } => {
            ClientRequest::Prepare { text: query.to_owned(), keyspace: keyspace.map(Arc::from) }
        }
        Request::Execute { id, result_metadata_id, parameters: given } => ClientRequest::Execute {
            id: body.slice_ref(id),
            metadata_id: (version >= 5).then(|| body.slice_ref(result_metadata_id)),
            parameters: parameters(body, payload, given),
        },
        Request::Batch(batch) => self::batch(body, payload, batch),
        Request::Startup(_) | Request::Options | Request::Register(_) | Request::AuthResponse(_) => return None,
    })
}

fn parameters(body: &Bytes, payload: Payload, given: QueryParameters<'_>) -> Parameters {
    let values = given.values.into_iter().map(|value| bound(body, value));
    let values = if given.names.is_empty() {
        BoundValues::Positional(values.collect())
    } else {
        BoundValues::Named(given.names.into_iter().map(str::to_owned).zip(values).collect())
    };
    Parameters {
        consistency: given.consistency,
        serial_consistency: given.serial_consistency.unwrap_or(ConsistencyLevel::Serial),
        values,
        page_size: given.page_size.and_then(|size| u32::try_from(size).ok()),
        paging_state: given.paging_state.map(|state| body.slice_ref(state)),
        timestamp_us: given.timestamp_us,
        descriptions: if given.skip_metadata { ColumnMetadata::Omitted } else { ColumnMetadata::Full },
        keyspace: given.keyspace.map(Arc::from),
        now_s: given.now_s.map(i64::from),
        stamp: payload.stamp,
        request_id: payload.request_id,
    }
}

fn bound(body: &Bytes, value: wire::BoundValue<'_>) -> BoundValue {
    match value {
        wire::BoundValue::Null => BoundValue::Null,
        wire::BoundValue::Unset => BoundValue::Unset,
        wire::BoundValue::Bytes(bytes) => BoundValue::Value(body.slice_ref(bytes)),
    }
}

fn batch(body: &Bytes, payload: Payload, batch: wire::Batch<'_>) -> ClientRequest {
    let kind = match batch.kind {
        wire::BatchKind::Logged => BatchKind::Logged,
        wire::BatchKind::Unlogged => BatchKind::Unlogged,
        wire::BatchKind::Counter => BatchKind::Counter,
    };
    let statements = batch.statements.into_iter().map(|part| {
        let statement = match part.query {
            BatchQuery::Text(text) => BatchStatement::Text(text.to_owned()),
            BatchQuery::Prepared(id) => BatchStatement::Prepared(body.slice_ref(id)),
        };
        (statement, part.values.into_iter().map(|value| bound(body, value)).collect())
    });
    ClientRequest::Batch {
        kind,
        statements: statements.collect(),
        parameters: Parameters {
            consistency: batch.consistency,
            serial_consistency: batch.serial_consistency.unwrap_or(ConsistencyLevel::Serial),
            values: BoundValues::NONE,
            page_size: None,
            paging_state: None,
            timestamp_us: batch.timestamp_us,
            descriptions: ColumnMetadata::Full,
            keyspace: batch.keyspace.map(Arc::from),
            now_s: batch.now_s.map(i64::from),
            stamp: payload.stamp,
            request_id: payload.request_id,
        },
    }
}
