//! Statements about roles and permissions: changes are proposed to the epoch log, and lists answered from it.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_catalog::auth::change::{self, RolesContext, RolesOutcome};
use starling_catalog::auth::listing;
use starling_cluster::{ChangeError, ChangeRequest, Metadata};
use starling_cql_lite::ast::Statement;
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{Page, ResultColumn};

use super::processor::QueryProcessor;
use super::schema_change::refusal;
use crate::coordinator::call::ClientCall;
use crate::shared::client::{ClientResponse, ColumnMetadata, RowsMetadata, Session};
use crate::shared::cluster_state::ClusterState;

/// A change of roles by a client.
struct RolesStatement {
    statement: Arc<Statement>,
    actor: String,
    keyspace: Option<Arc<str>>,
}

impl RolesStatement {
    fn apply(&self, metadata: &Metadata, password_hash: Option<&str>) -> Result<RolesOutcome, CqlError> {
        let datacenters: BTreeSet<String> = metadata.members.iter().map(|member| member.datacenter.clone()).collect();
        let context = RolesContext {
            roles: &metadata.roles,
            schema: &metadata.schema,
            position: metadata.position.next(),
            datacenters: &datacenters,
            actor: &self.actor,
            keyspace: self.keyspace.as_deref(),
            password_hash,
        };
        change::apply(&context, &self.statement)
    }
}

/// The request for a change of roles that is only rehearsed, so that no password is hashed.
pub(super) fn rehearsed_request(
    cluster: &ClusterState,
    session: &Session,
    statement: Arc<Statement>,
) -> Result<ChangeRequest, CqlError> {
    let change = RolesStatement { actor: logged_in(cluster, session)?, keyspace: session.keyspace(), statement };
    change::plain_password(&change.statement)?;
    Ok(ChangeRequest::roles("", false, move |metadata: &Metadata| Ok(change.apply(metadata, Some(""))?.roles)))
}

impl QueryProcessor {
    /// Proposes a change of roles to the log. The client is answered once all live nodes know of it, and learns of those
    /// that do not, if something was taken away.
    pub(super) fn change_roles(
        &self,
        cluster: &ClusterState,
        call: &mut ClientCall,
        session: &Session,
        keyspace: Option<Arc<str>>,
        statement: Arc<Statement>,
    ) -> Result<(), CqlError> {
        let change = RolesStatement { actor: logged_in(cluster, session)?, keyspace, statement };
        let password = change::plain_password(&change.statement)?.map(str::to_owned);
        // What fails now would fail later too, and nobody makes this node hash passwords who may not set them.
        change.apply(&cluster.metadata, Some(""))?;
        let password_warning = match &password {
            Some(password) => self.check_password(&change, password)?,
            None => None,
        };
        let (epoch_log, context, call) = (self.epoch_log.clone(), self.context.clone(), call.take());
        let propose = move |password_hash: Result<Option<String>, CqlError>| {
            let password_hash = match password_hash {
                Ok(hash) => hash,
                Err(error) => return call.respond(&context, ClientResponse::Error(error)),
            };
            // Warnings of the change, as last computed: it is computed again if other changes come first.
            let warnings = Arc::new(Mutex::new(Vec::new()));
            let slot = warnings.clone();
            let (summary, takes_away) = (change::summary(&change.statement), change::takes_away(&change.statement));
            let request = ChangeRequest::roles(&summary, takes_away, move |metadata: &Metadata| {
                let outcome = change.apply(metadata, password_hash.as_deref())?;
                *slot.lock() = outcome.warnings;
                Ok(outcome.roles)
            });
            let listener = move |outcome: Result<Arc<Metadata>, ChangeError>| {
                let mut warnings = std::mem::take(&mut *warnings.lock());
                warnings.extend(password_warning);
                let response = match outcome {
                    Ok(_) => ClientResponse::Void.with_warnings(warnings),
                    Err(ChangeError::Unconfirmed { away }) => {
                        warnings.push(format!(
                            "This is done, but {away} did not confirm it: until that node learns of it, clients that reach \
                             it may still do what they could do before"
                        ));
                        ClientResponse::Void.with_warnings(warnings)
                    }
                    Err(error) => ClientResponse::Error(refusal(error)),
                };
                call.respond(&context, response);
            };
            epoch_log.change(request, Box::new(listener));
        };
        match password {
            Some(password) => {
                self.context.platform.hash_password(password, Box::new(|hashed| propose(hashed.map(Some))));
            }
            None => propose(Ok(None)),
        }
        Ok(())
    }

    /// Checks a new password by this node's settings; returns a warning if it is weak.
    fn check_password(&self, change: &RolesStatement, password: &str) -> Result<Option<String>, CqlError> {
        let settings = &self.context.settings;
        let (length, fails, warns) = (
            password.chars().count(),
            usize::from(settings.password_length_fail_threshold.get()),
            usize::from(settings.password_length_warn_threshold.get()),
        );
        if length < fails {
            return Err(CqlError::invalid(format!("A password needs at least {fails} characters")));
        }
        let is_weak =
            length < warns || warns > 0 && change::summary(&change.statement).ends_with(&format!(" {password}"));
        Ok(is_weak.then(|| {
            format!("The password is easy to guess: use at least {warns} characters, and not the role's name")
        }))
    }

    /// Answers LIST.
    pub(super) fn list_roles(
        &self,
        cluster: &ClusterState,
        session: &Session,
        keyspace: Option<&str>,
        statement: &Statement,
    ) -> Result<ClientResponse, CqlError> {
        logged_in(cluster, session)?;
        let roles = &cluster.metadata.roles;
        let list = session
            .with_grants(cluster, |grants| listing::list(roles, cluster.schema(), grants, statement, keyspace))?;
        if list.rows.is_empty() {
            return Ok(ClientResponse::Void);
        }
        let column = |(name, cql_type): (&str, _)| ResultColumn { name: name.to_owned(), cql_type };
        let columns: Vec<ResultColumn> = list.columns.into_iter().map(column).collect();
        let page = Page {
            width: columns.len(),
            cells: list.rows.into_iter().flatten().map(Some).collect(),
            paging_state: None,
        };
        let metadata = RowsMetadata::List(list.table, columns);
        Ok(ClientResponse::Rows { metadata, page, descriptions: ColumnMetadata::Full })
    }
}

/// The role that has logged in.
pub(super) fn logged_in(cluster: &ClusterState, session: &Session) -> Result<String, CqlError> {
    let role = session.with_grants(cluster, |grants| Ok(grants.role.clone()))?;
    if role.is_empty() {
        let message = "You have to be logged in and not anonymous to perform this request";
        return Err(CqlError::Unauthorized(message.into()));
    }
    Ok(role)
}
