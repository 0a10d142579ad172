use starling_driver::{DriverError, MaybeUnset, Session};

/// Changes only the fields that are given.
pub async fn edit(session: &Session, id: i64, name: Option<&str>, email: Option<&str>) -> Result<(), DriverError> {
    let update = "UPDATE users SET name = ?, email = ? WHERE id = ?";
    session.cql(update, (MaybeUnset::from(name), MaybeUnset::from(email), id)).run().await?;
    Ok(())
}
