//! Request ids: which requests carry one, and how an application sets one or turns them off.

use starling_cql_lite::protocol::CqlError;
use starling_cql_lite::protocol::payload::{REQUEST_ID_OPTION, REQUEST_ID_VERSION};
use starling_cql_lite::value::Value;
use uuid::Uuid;

use crate::{Batch, DriverError, PreparedStatement, Query, QueryOptions, QueryResult, Session, Statement, Values};

/// The id of a transaction, conditional write or counter update. For 10 minutes, the cluster answers another request with the same
/// id for the same partition with the first outcome, and does not execute it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestId(pub u128);

impl RequestId {
    /// A new id from the operating system's random numbers.
    pub fn random() -> RequestId {
        Uuid::new_v4().into()
    }
}

impl From<Uuid> for RequestId {
    fn from(uuid: Uuid) -> RequestId {
        RequestId(uuid.as_u128())
    }
}

/// Where the requests of a session get their ids from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IdSource {
    /// Each conditional write and counter update gets a random id.
    Random,
    /// No request carries an id.
    Off,
    /// The application has chosen the id of a single request.
    Given(RequestId),
}

/// The id of one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AttachedId {
    pub id: RequestId,
    /// Whether the application has chosen the id. It may have sent the request before, so the request must never go to
    /// a node that ignores ids.
    pub is_given: bool,
}

impl IdSource {
    /// The id for a request; `is_deduplicated` tells whether it is a conditional write or a counter update.
    pub fn attach(self, is_deduplicated: impl FnOnce() -> bool) -> Result<Option<AttachedId>, DriverError> {
        match self {
            IdSource::Off => Ok(None),
            IdSource::Random => Ok(is_deduplicated().then(|| AttachedId { id: RequestId::random(), is_given: false })),
            IdSource::Given(id) if is_deduplicated() => Ok(Some(AttachedId { id, is_given: true })),
            IdSource::Given(_) => Err(CqlError::invalid(
                "only transactions, conditional writes and counter updates can have a request id",
            )
            .into()),
        }
    }
}

/// Whether the server supports request ids, by its answer to OPTIONS.
pub(crate) fn takes_request_ids(options: &[(String, Vec<String>)]) -> bool {
    let is_known = |versions: &[String]| versions.iter().any(|version| version == REQUEST_ID_VERSION);
    options.iter().any(|(name, versions)| name == REQUEST_ID_OPTION && is_known(versions))
}

impl Session {
    /// A clone of this session that attaches no request ids, and so never retries a conditional write or a counter update
    /// of unknown outcome. Use it for counter updates that have to work without a quorum of all replicas. The clone shares
    /// the connections, and this session keeps attaching ids.
    #[must_use]
    pub fn without_request_ids(&self) -> Session {
        self.with_id_source(IdSource::Off)
    }

    /// Begins a transaction, conditional write or counter update with an id of the application's choice. The application can then
    /// repeat the request itself: after [`DriverError::OutcomeUnknown`], after its own restart, or from another process.
    ///
    /// Use each id for one request only, and repeat it within 10 minutes of the first attempt. An error such as
    /// `Unavailable` tells only that this call did nothing; an earlier call with the id may have taken effect.
    pub fn with_request_id(&self, id: RequestId) -> RequestWithId {
        RequestWithId { session: self.with_id_source(IdSource::Given(id)) }
    }
}

/// A single request with a given id, from [`Session::with_request_id`].
///
/// Its methods fail with [`CqlError::Invalid`] if the request is no transaction, conditional write or counter update, and
/// with [`DriverError::NoHostAvailable`] if no node supports request ids. In both cases the request is not sent.
#[derive(Debug)]
#[must_use = "nothing is sent before `cql`, `query`, `execute` or `batch` is called"]
pub struct RequestWithId {
    session: Session,
}

impl RequestWithId {
    /// Begins a statement with typed values, as [`Session::cql`] does.
    pub fn cql<'a, V: Values>(&'a self, statement: impl Into<Statement<'a>>, values: V) -> Query<'a, V> {
        self.session.cql(statement, values)
    }

    /// Runs a statement given as text.
    ///
    /// # Errors
    /// As [`Session::query`].
    pub async fn query(self, cql: &str, values: &[Value], options: &QueryOptions) -> Result<QueryResult, DriverError> {
        self.session.query(cql, values, options).await
    }

    /// Runs a prepared statement.
    ///
    /// # Errors
    /// As [`Session::execute`].
    pub async fn execute(
        self,
        statement: &PreparedStatement,
        values: &[Value],
        options: &QueryOptions,
    ) -> Result<QueryResult, DriverError> {
        self.session.execute(statement, values, options).await
    }

    /// Runs a batch.
    ///
    /// # Errors
    /// As [`Session::batch`].
    pub async fn batch(self, batch: &Batch, options: &QueryOptions) -> Result<QueryResult, DriverError> {
        self.session.batch(batch, options).await
    }
}
