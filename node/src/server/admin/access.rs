//! Who may use the admin side: everybody on this machine, and from others roles that have the permission.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use starling_assembly::Platform;
use starling_assembly::client::Session;
use starling_catalog::auth::Resource;
use starling_catalog::auth::sasl::Credentials;
use starling_cql_lite::ast::Permission;
use starling_cql_lite::protocol::error::CqlError;
use starling_settings::audit::{AuditEvent, Category, Outcome};
use tokio_rustls::TlsAcceptor;

use crate::server::changes::Refused;
use crate::server::native::{NativeServer, Peer};

/// What is answered whatever the node waits for.
const HEALTH_CHECKS: [&str; 2] = ["/livez", "/readyz"];
/// What orchestrators and metrics scrapers ask for.
const PROBES: [&str; 3] = ["/livez", "/readyz", "/metrics"];

/// Who sends the requests of a connection.
pub struct Requester {
    pub address: IpAddr,
    /// Identities of the client's certificate.
    pub identities: Vec<String>,
    pub is_encrypted: bool,
}

/// Decides who may use the admin side.
pub struct Access {
    pub(super) native: Arc<NativeServer>,
    /// Whether everybody may ask for [`PROBES`].
    has_open_probes: bool,
}

impl Access {
    /// Roles are those that clients of the native protocol log in as.
    pub fn new(native: Arc<NativeServer>, has_open_probes: bool) -> Arc<Self> {
        Arc::new(Access { native, has_open_probes })
    }

    /// What accepts encrypted connections, if `client_encryption_options` has it.
    pub fn tls(&self) -> Option<TlsAcceptor> {
        self.native.tls.read().as_ref().map(|tls| tls.acceptor.clone())
    }

    /// Returns the role that has logged in, if it had to.
    ///
    /// # Errors
    /// If the request is not allowed, with the reason.
    async fn admit(
        &self,
        requester: &Requester,
        request: (&Method, &str),
        headers: &HeaderMap,
    ) -> Result<Option<String>, Refused> {
        let (method, path) = request;
        let is_open = requester.address.is_loopback() || self.has_open_probes && PROBES.contains(&path);
        if is_open || !self.native.needs_login() {
            return Ok(None);
        }
        if !requester.is_encrypted {
            let error = "from other machines the admin side is used over TLS: set client_encryption_options";
            return Err(Refused::new(StatusCode::FORBIDDEN, error));
        }
        let peer = Peer { address: Some(requester.address), identities: requester.identities.clone() };
        let session = Session::closed();
        match credentials(headers)? {
            Some(credentials) => self.native.log_in_with_password(&session, &peer, credentials).await,
            None => self.native.log_in_with_certificate(&session, &peer).and_then(|is_done| {
                let missing = || CqlError::BadCredentials("log in with a role's name and password".into());
                is_done.then_some(()).ok_or_else(missing)
            }),
        }
        .map_err(|error| Refused::new(StatusCode::UNAUTHORIZED, error.to_string()))?;
        let needed = if *method == Method::GET { Permission::Select } else { Permission::Execute };
        let allowed = self.native.check_permission(&session, needed, &Resource::AllMbeans);
        allowed.map_err(|error| Refused::new(StatusCode::FORBIDDEN, error.to_string()))?;
        Ok(session.role())
    }

    /// Notes a change for the audit log, or a refusal.
    fn audit(
        &self,
        requester: &Requester,
        operation: String,
        user: Option<String>,
        outcome: Outcome,
        reason: Option<String>,
    ) {
        let category = if outcome == Outcome::Refused { Category::Auth } else { Category::Admin };
        let address = Some(requester.address);
        let event = AuditEvent::login(user.as_deref(), address, reason);
        self.native.world.audit(AuditEvent { category, operation, outcome, ..event });
    }
}

/// Answers requests that are allowed.
pub async fn check(
    State(access): State<Arc<Access>>,
    Extension(requester): Extension<Arc<Requester>>,
    request: Request,
    next: Next,
) -> Response {
    let asked = (request.method(), request.uri().path());
    if !HEALTH_CHECKS.contains(&asked.1) {
        // Nothing can be said of a cluster that is not founded yet.
        access.native.wait_for_cluster_creation().await;
    }
    let operation = format!("{} {}", request.method(), request.uri());
    let refusal = match access.admit(&requester, asked, request.headers()).await {
        Ok(_) if *request.method() == Method::GET => return next.run(request).await,
        Ok(role) => {
            let response = next.run(request).await;
            let failure = (!response.status().is_success()).then(|| response.status().to_string());
            let outcome = if failure.is_some() { Outcome::Failed } else { Outcome::Done };
            access.audit(&requester, operation, role, outcome, failure);
            return response;
        }
        Err(refusal) => refusal,
    };
    access.audit(&requester, operation, None, Outcome::Refused, Some(refusal.error.clone()));
    tracing::warn!(from = %requester.address, "refused on the admin side: {}", refusal.error);
    let mut response = (refusal.status, axum::Json(json!({ "error": refusal.error }))).into_response();
    if refusal.status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"Starling\", charset=\"UTF-8\"");
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Name and password of a request (RFC 7617), if it has them.
fn credentials(headers: &HeaderMap) -> Result<Option<Credentials>, Refused> {
    let Some(value) = headers.get(header::AUTHORIZATION) else { return Ok(None) };
    let decoded = || {
        let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
        let token = scheme.eq_ignore_ascii_case("basic").then(|| BASE64_STANDARD.decode(token.trim()).ok())??;
        let text = String::from_utf8(token).ok()?;
        let (user, password) = text.split_once(':')?;
        Some(Credentials { user: user.to_owned(), password: password.to_owned() })
    };
    let wrong = || Refused::new(StatusCode::BAD_REQUEST, "the Authorization header has to be Basic, as in RFC 7617");
    decoded().map(Some).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_of_a_header() {
        let read = |value: &str| {
            let headers = HeaderMap::from_iter([(header::AUTHORIZATION, HeaderValue::from_str(value).unwrap())]);
            credentials(&headers)
                .map(|found| found.map(|found| (found.user, found.password)))
                .map_err(|refusal| refusal.status)
        };
        let ann = Ok(Some(("ann".to_owned(), "se:cret".to_owned())));
        assert_eq!(read("Basic YW5uOnNlOmNyZXQ="), ann);
        assert_eq!(read("basic  YW5uOnNlOmNyZXQ="), ann);
        for wrong in ["", "Basic", "Basic ???", "Bearer YW5uOnNlOmNyZXQ=", "Basic YW5u", "Basic /w=="] {
            assert_eq!(read(wrong), Err(StatusCode::BAD_REQUEST), "{wrong}");
        }
        assert!(matches!(credentials(&HeaderMap::new()), Ok(None)));
    }
}
