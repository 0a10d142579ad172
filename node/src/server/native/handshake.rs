//! The start of a client connection: the messages OPTIONS and STARTUP.

use bytes::BytesMut;
use starling_cql_lite::protocol::compression::Compression;
use starling_cql_lite::protocol::payload::{
    CLOSE_NOTICE_OPTION, CLOSE_NOTICE_VERSION, REQUEST_ID_OPTION, REQUEST_ID_VERSION, STAMP_OPTION, STAMP_VERSION,
};
use starling_cql_lite::protocol::response::{ResponseHead, write_supported};
use starling_cql_lite::protocol::segment::SegmentFormat;

use super::closing::{self, LastRequests};
use super::outgoing::Framing;

/// The options of the SUPPORTED message. The protocol has no Snappy compression from version 5 on. The last three
/// options announce Starling's extensions; clients that do not know them ignore them.
fn supported(version: u8) -> [(&'static str, &'static [&'static str]); 6] {
    let compression: &[&str] = if version >= 5 { &["lz4"] } else { &["lz4", "snappy"] };
    [
        ("CQL_VERSION", &["3.4.7"]),
        ("COMPRESSION", compression),
        ("PROTOCOL_VERSIONS", &["4/v4", "5/v5"]),
        (STAMP_OPTION, &[STAMP_VERSION]),
        (REQUEST_ID_OPTION, &[REQUEST_ID_VERSION]),
        (CLOSE_NOTICE_OPTION, &[CLOSE_NOTICE_VERSION]),
    ]
}

/// Answers OPTIONS. A client that has logged in by its certificate learns its role in this way.
pub(super) fn write_options(out: &mut BytesMut, head: &ResponseHead<'_>, role: Option<&str>) {
    let mut options: Vec<(&str, &[&str])> = supported(head.version).into();
    options.extend(role.is_some().then_some(("STARLING_ROLE", role.as_slice())));
    write_supported(out, head, &options);
}

/// What the client has chosen in STARTUP.
pub(super) struct StartupOptions {
    /// Encoding of all further frames, in both directions.
    pub(super) framing: Framing,
    /// Whether to refuse requests that exceed the limits with OVERLOADED, instead of applying backpressure.
    pub(super) throws_on_overload: bool,
    pub(super) wants_close_notice: bool,
    pub(super) last_requests: LastRequests,
    pub(super) leaves_removed_nodes: bool,
}

/// Checks the options of STARTUP.
pub(super) fn negotiate(version: u8, options: &[(&str, &str)]) -> Result<StartupOptions, String> {
    let option = |name: &str| options.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| *value);
    match option("CQL_VERSION") {
        None => return Err("Missing value CQL_VERSION in STARTUP message".to_owned()),
        Some(asked) if !(asked.starts_with("3.") || asked == "4.0.0") => {
            return Err(format!("Provided version {asked} is not supported by this server (supported: 3.x, 4.0.0)"));
        }
        Some(_) => {}
    }
    let compression = match option("COMPRESSION").filter(|name| !name.is_empty()) {
        None => None,
        Some(name) => match Compression::from_name(name) {
            Some(Compression::Snappy) if version >= 5 => {
                return Err("Snappy compression is not supported from protocol version 5 on; use lz4".to_owned());
            }
            Some(compression) => Some(compression),
            None => return Err(format!("Unknown compression algorithm: {name}")),
        },
    };
    let framing = match compression {
        Some(_) if version >= 5 => Framing::Segments(SegmentFormat::Lz4),
        None if version >= 5 => Framing::Segments(SegmentFormat::Plain),
        Some(compression) => Framing::Compressed(compression),
        None => Framing::Plain,
    };
    let throws_on_overload =
        option("THROW_ON_OVERLOAD").is_some_and(|value| value == "1" || value.eq_ignore_ascii_case("true"));
    let wants_close_notice = option(CLOSE_NOTICE_OPTION) == Some(CLOSE_NOTICE_VERSION);
    let [driver, driver_version] = ["DRIVER_NAME", "DRIVER_VERSION"].map(|name| option(name).unwrap_or_default());
    let last_requests = LastRequests::for_driver(driver);
    let leaves_removed_nodes = closing::leaves_removed_nodes(driver, driver_version);
    Ok(StartupOptions { framing, throws_on_overload, wants_close_notice, last_requests, leaves_removed_nodes })
}
