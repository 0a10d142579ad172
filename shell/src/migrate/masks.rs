//! Checks that the source shows the real values of masked columns. Otherwise the copy would store the masked values as data.

use starling_driver::{CqlError, DriverError, Session};

use super::MigrateCommand;
use super::layout::TableName;
use super::roles::literal;

pub(super) async fn check(source: &Session, command: &MigrateCommand, masked: &[&TableName]) -> Result<(), String> {
    let failed = |error: DriverError| format!("cannot check whether the source masks values: {error}");
    if masked.is_empty() {
        return Ok(());
    }
    // A server that knows the certificate ignores the password.
    let mut roles =
        if command.has_source_certificate() { roles_of_certificate(source).await.map_err(failed)? } else { Vec::new() };
    roles.extend(command.source_role().filter(|role| !roles.iter().any(|known| known == role)).map(str::to_owned));
    for role in &roles {
        let Some(table) = first_masked_for(source, &literal(role), masked).await.map_err(failed)? else { continue };
        let other_way = if roles.len() > 1 {
            ". If the certificate is not that role's, log in with --from-username and without a certificate"
        } else {
            ""
        };
        return Err(format!(
            "{table} has masked columns, so the role {} needs the UNMASK permission on it{other_way}",
            literal(role)
        ));
    }
    Ok(())
}

/// The roles that a login by certificate can have led to. CQL has no statement that returns the present role.
async fn roles_of_certificate(source: &Session) -> Result<Vec<String>, DriverError> {
    let listed = match source.query("LIST ROLES", &[], &Default::default()).await {
        // The certificate has secured the connection, but nobody is logged in, so nothing is masked.
        Err(DriverError::Server(CqlError::Unauthorized(reason))) if reason.contains("logged in") => {
            return Ok(Vec::new());
        }
        listed => listed?,
    };
    // An ordinary role sees only itself and the roles that it has. A superuser sees all roles, and also which of them have certificates.
    let mut roles: Vec<String> = Vec::new();
    for row in listed.rows().iter().filter(|row| row.get("login").unwrap_or(true)) {
        roles.push(row.get("role")?);
    }
    if let Ok(mapped) = source.cql("SELECT role FROM system_auth.identity_to_role", ()).all::<(String,)>().await {
        roles.retain(|role| mapped.iter().any(|(other,)| other == role));
    }
    Ok(roles)
}

async fn first_masked_for<'t>(
    source: &Session,
    role: &str,
    tables: &[&'t TableName],
) -> Result<Option<&'t TableName>, DriverError> {
    let roles = source.query(&format!("LIST ROLES OF {role}"), &[], &Default::default()).await?;
    if roles.rows().iter().any(|row| row.get("super").unwrap_or(false)) {
        return Ok(None);
    }
    for table in tables {
        let query = format!("LIST UNMASK ON {} OF {role}", table.cql());
        if source.query(&query, &[], &Default::default()).await?.rows().is_empty() {
            return Ok(Some(table));
        }
    }
    Ok(None)
}
