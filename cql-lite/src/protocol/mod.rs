//! The native protocol of CQL, versions 4 and 5: one codec for server and driver.
//!
//! Shared: [`frame`] has the headers, [`compression`] compresses bodies, [`segment`] and [`assembler`] handle the
//! segments in which version 5 sends frames, and [`payload`] the clock value that a message may carry. For the server,
//! [`request`] decodes requests without copying, and [`response`] and [`rows`] encode responses. For clients,
//! [`client`] encodes requests and decodes responses.

#[doc(hidden)]
pub mod applied;
pub mod assembler;
pub mod client;
pub mod compression;
pub mod error;
mod error_wire;
pub mod event;
pub mod frame;
pub mod metadata;
pub mod payload;
pub mod request;
pub mod response;
pub mod rows;
pub mod segment;
pub mod trace_parent;
pub mod wire;

pub use assembler::{AssemblyError, FrameAssembler};
pub use compression::{Compression, CompressionError};
pub use error::{CqlError, FailedReplica, FailureCode, WriteType};
pub use event::{Event, SchemaChange};
pub use frame::{FrameError, Header, Opcode, decode_header};
pub use metadata::ColumnSpec;
pub use request::{BoundValue, Request, RequestFrame, decode_request, decode_request_with_payload};
pub use response::ResponseHead;
pub use rows::{RowsMetadata, RowsWriter};
pub use segment::{Segment, SegmentError, SegmentFormat};
