//! Checks that a consumer sees the real keys of its table.

use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::request::Request;

use super::tables::{Tables, quoted};
use super::{ChangeError, Settings};
use crate::{DriverError, Row, Session};

impl Tables {
    /// Refuses a role that sees masked keys. It could not read the changed rows again, and would take them for deleted.
    pub async fn check_masks(&self, Settings { keyspace, table, .. }: &Settings) -> Result<(), ChangeError> {
        let Tables { session, name, key_names, .. } = self;
        if session.inner.connection_settings.credentials.is_none() && session.inner.connection_settings.tls.is_none() {
            return Ok(());
        }
        let select = "SELECT column_name FROM system_schema.column_masks WHERE keyspace_name = ? AND table_name = ?";
        let masked: Vec<(String,)> = session.cql(select, (keyspace, table)).all().await?;
        let Some((column,)) = masked.iter().find(|(column,)| key_names.contains(column)) else { return Ok(()) };
        let Some(role) = own_role(session).await?.map(|role| quoted(&role)) else { return Ok(()) };
        let roles: Vec<Row> = session.cql(&format!("LIST ROLES OF {role}"), ()).all().await?;
        let is_superuser = roles.iter().any(|role| role.get("super").unwrap_or(false));
        let list = format!("LIST UNMASK PERMISSION ON TABLE {}.{} OF {role}", quoted(keyspace), quoted(table));
        if is_superuser || session.cql(&list, ()).optional::<Row>().await?.is_some() {
            return Ok(());
        }
        Err(ChangeError::Refused(format!(
            "the key column {column} of {name} is masked, so a consumer needs the permission UNMASK"
        )))
    }
}

/// The session's role; `None` if it needs no permissions. After a login by certificate, only the nodes know that role.
async fn own_role(session: &Session) -> Result<Option<String>, DriverError> {
    let settings = &session.inner.connection_settings;
    if let Some(credentials) = &settings.credentials {
        return Ok(Some(credentials.user.clone()));
    }
    for host in session.inner.cluster_state().hosts().filter(|host| !host.is_suspect()).cloned().collect::<Vec<_>>() {
        let ask = async { Some(host.connection(None).await.ok()?.request(&Request::Options).await.ok()?.response) };
        if let Ok(Some(Response::Supported(options))) = tokio::time::timeout(settings.timeout, ask).await {
            return Ok(options
                .into_iter()
                .find(|(name, _)| name == "STARLING_ROLE")
                .and_then(|(_, mut values)| values.pop()));
        }
    }
    Err(DriverError::NoHostAvailable { attempts: Vec::new() })
}
