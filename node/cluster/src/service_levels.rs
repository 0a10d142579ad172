//! The service levels in the epoch log.

use starling_catalog::auth::service_levels::ServiceLevels;
use starling_catalog::auth::{Roles, RolesDelta};
use starling_cql_lite::protocol::error::CqlError;

use super::Metadata;
use super::change::{Adoption, ChangeRequest, Refusal, TOO_OLD};
use super::entry::{Change, RolesChange};

impl Metadata {
    #[doc(hidden)]
    pub fn service_levels(&self) -> &ServiceLevels {
        &self.accepted_clocks.1.service_levels
    }
}

impl ChangeRequest {
    /// A change of the service levels, and perhaps of the roles. `make` computes both.
    #[doc(hidden)]
    pub fn service_levels(
        summary: &str,
        make: impl Fn(&Metadata) -> Result<(Roles, ServiceLevels), CqlError> + Send + 'static,
    ) -> Self {
        let mut request = ChangeRequest::new(summary.to_owned(), move |metadata| {
            if metadata.format_version.number() < 8 {
                return Err(Refusal::Invalid(CqlError::Invalid(format!(
                    "Service levels cannot be used yet: {TOO_OLD}"
                ))));
            }
            let (roles, levels) = make(metadata).map_err(Refusal::Invalid)?;
            // An empty change is logged too. This node may not know yet of an entry that the statement has to undo.
            let roles =
                RolesDelta::between(&metadata.roles, &roles).with_service_levels(metadata.service_levels(), &levels);
            Ok(Some(Change::Roles(RolesChange { roles, ..RolesChange::default() })))
        });
        request.adoption = Adoption::ByLive;
        request
    }
}
