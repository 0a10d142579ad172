//! Access control of the admin API: local clients are trusted by default, and all others log in as a role that has the
//! permission.

use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::percent_decode_str;
use serde_json::json;
use starling_assembly::Platform;
use starling_assembly::client::Session;
use starling_catalog::auth::Resource;
use starling_catalog::auth::sasl::Credentials;
use starling_cql_lite::ast::Permission;
use starling_cql_lite::protocol::error::CqlError;
use starling_settings::Settings;
use starling_settings::audit::{AuditEvent, Category, Outcome};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::server::native::{NativeServer, Peer};
use crate::server::platform::refused::Refused;

/// What is answered whatever the node waits for.
const HEALTH_CHECKS: [&str; 2] = ["/livez", "/readyz"];
/// What orchestrators and metrics scrapers ask for.
const PROBES: [&str; 3] = ["/livez", "/readyz", "/metrics"];

/// So many logins may wait for their turn. That leaves half of the connections to probes and to other clients.
const WAITING_LOGINS_MAX: usize = 32;

const NO_LOGIN: &str = "log in with a role's name and password: pass -u ROLE or --profile FILE";

/// Who sends the requests of a connection.
pub struct Requester {
    pub address: IpAddr,
    /// The node's address that the client has connected to.
    pub node_address: IpAddr,
    /// Identities of the client's certificate.
    pub identities: Vec<String>,
    pub is_encrypted: bool,
}

impl Requester {
    /// Whether the client has a source address that the system gives to local programs: 127.0.0.1, ::1, or the loopback
    /// address that it connects to. Sidecar proxies forward other machines' traffic from the rest of 127.0.0.0/8, Istio
    /// from 127.0.0.6.
    fn is_local(&self) -> bool {
        self.address == Ipv4Addr::LOCALHOST
            || self.address == Ipv6Addr::LOCALHOST
            || self.address.is_loopback() && self.address == self.node_address
    }
}

/// Marks a request whose sender has logged in.
#[derive(Clone, Copy)]
pub(super) struct LoggedIn;

/// Decides who may use the admin API.
pub struct Access {
    pub(super) native: Arc<NativeServer>,
    /// Whether everybody may ask for [`PROBES`].
    has_open_probes: bool,
    /// Whether local clients need no login.
    trusts_loopback: bool,
    /// Whether the API listens on 127.0.0.1 besides its own address. Local clients are then trusted only to read, because
    /// changes on that other address need a login.
    pub(super) has_second_listener: bool,
    waiting_logins: Semaphore,
}

impl Access {
    /// Roles are those that clients of the native protocol log in as.
    pub fn new(native: Arc<NativeServer>, settings: &Settings) -> Arc<Self> {
        let (has_open_probes, trusts_loopback) = (settings.admin_open_probes, settings.admin_trust_loopback);
        let address = settings.admin_address();
        let has_second_listener =
            native.node.running_settings().admin_on_loopback && !address.is_loopback() && !address.is_unspecified();
        let waiting_logins = Semaphore::new(WAITING_LOGINS_MAX);
        Arc::new(Access { native, has_open_probes, trusts_loopback, has_second_listener, waiting_logins })
    }

    /// What accepts encrypted connections, if `client_encryption_options` has it.
    pub fn tls(&self) -> Option<TlsAcceptor> {
        self.native.tls.read().as_ref().map(|tls| tls.acceptor.clone())
    }

    /// Returns the session of the role that has logged in; `None` if the request is allowed without a login.
    ///
    /// # Errors
    /// If the request is not allowed, with the reason.
    async fn admit(
        &self,
        requester: &Requester,
        (method, uri): (&Method, &Uri),
        headers: &HeaderMap,
    ) -> Result<Option<Session>, Refused> {
        let path = uri.path();
        let is_open_probe = PROBES.contains(&path) && (self.has_open_probes || requester.address.is_loopback());
        if is_open_probe || !self.native.needs_login() {
            return Ok(None);
        }
        // Statements run with the permissions of a role, so the console always needs a login.
        let is_console = path == super::console::PATH;
        let is_reading = only_reads(method, path);
        let is_trusted =
            self.trusts_loopback && requester.is_local() && (is_reading || is_console || !self.has_second_listener);
        // A trusted client's password is checked too, unless the node is still joining and knows no roles.
        if is_trusted && !is_console && (!headers.contains_key(header::AUTHORIZATION) || !self.native.knows_roles()) {
            return Ok(None);
        }
        if !requester.is_encrypted && !requester.address.is_loopback() {
            let error = match self.tls() {
                Some(_) => {
                    "at this address the admin API is used over TLS: pass --tls-authority FILE or --profile FILE, or use https://"
                }
                None => "from other machines the admin API is used over TLS: set client_encryption_options",
            };
            return Err(Refused::new(StatusCode::FORBIDDEN, error));
        }
        let identities = requester.identities.clone();
        let peer = Peer { address: Some(requester.address), identities, port: 0, transport: Peer::ADMIN_API };
        let session = Session::closed().from(peer.address);
        match credentials(headers)? {
            Some(credentials) => self.log_in(&session, &peer, credentials).await,
            None => self.native.log_in_with_certificate(&session, &peer).and_then(|is_done| {
                let missing = || CqlError::BadCredentials(NO_LOGIN.into());
                is_done.then_some(()).ok_or_else(missing)
            }),
        }
        .map_err(|error| Refused::new(StatusCode::UNAUTHORIZED, error.to_string()))?;
        if is_trusted {
            return Ok(Some(session));
        }
        let needed = if is_reading || is_console { Permission::Select } else { Permission::Execute };
        let allowed = self.native.check_permission(&session, needed, &Resource::AllMbeans);
        allowed.map_err(|error| Refused::new(StatusCode::FORBIDDEN, error.to_string()))?;
        if super::argument(uri.query(), "roles") == Some("true") && !self.is_superuser(&session) {
            return Err(Refused::new(
                StatusCode::FORBIDDEN,
                "only a superuser may restore roles: they may be superusers",
            ));
        }
        Ok(Some(session))
    }

    /// A login that has to wait needs one of [`WAITING_LOGINS_MAX`] places. A known password seldom waits.
    async fn log_in(&self, session: &Session, peer: &Peer, credentials: Credentials) -> Result<(), CqlError> {
        let mut login = pin!(self.native.log_in_with_password(session, peer, credentials));
        if let Poll::Ready(outcome) = poll_fn(|context| Poll::Ready(login.as_mut().poll(context))).await {
            return outcome;
        }
        let too_many = |_| CqlError::Overloaded("Too many logins are waiting: try again in some seconds".into());
        let _place = self.waiting_logins.try_acquire().map_err(too_many)?;
        login.await
    }

    fn is_superuser(&self, session: &Session) -> bool {
        let grants =
            session.role().zip(self.native.node.cluster_state()).and_then(|(role, cluster)| cluster.grants(&role));
        grants.is_some_and(|grants| grants.is_superuser)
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

/// The console's editor sends its text with POST, because the text may be long or hold a password.
fn only_reads(method: &Method, path: &str) -> bool {
    *method == Method::GET || super::console::EDITOR_PATHS.contains(&path)
}

/// Answers requests that are allowed.
pub async fn check(
    State(access): State<Arc<Access>>,
    Extension(requester): Extension<Arc<Requester>>,
    mut request: Request,
    next: Next,
) -> Response {
    let asked = (request.method(), request.uri());
    if !HEALTH_CHECKS.contains(&asked.1.path()) {
        // Nothing can be said of a cluster that is not founded yet.
        access.native.wait_for_cluster_creation().await;
    }
    let operation = format!("{} {}", request.method(), without_passwords(request.uri()));
    let refusal = match access.admit(&requester, asked, request.headers()).await {
        Ok(session) => {
            let role = session.as_ref().and_then(Session::role);
            if role.is_some() {
                request.extensions_mut().insert(LoggedIn);
            }
            let anonymous = || {
                if access.native.needs_login() { Session::closed() } else { Session::default() }
                    .from(Some(requester.address))
            };
            request.extensions_mut().insert(Arc::new(session.unwrap_or_else(anonymous)));
            if only_reads(request.method(), request.uri().path()) {
                return next.run(request).await;
            }
            let response = next.run(request).await;
            let failure = (!response.status().is_success()).then(|| response.status().to_string());
            let outcome = if failure.is_some() { Outcome::Failed } else { Outcome::Done };
            access.audit(&requester, operation, role, outcome, failure);
            return response;
        }
        Err(refusal) => refusal,
    };
    access.audit(&requester, operation, None, Outcome::Refused, Some(refusal.error.clone()));
    tracing::warn!(from = %requester.address, "refused through the admin API: {}", refusal.error);
    let mut response = (refusal.status, axum::Json(json!({ "error": refusal.error }))).into_response();
    if refusal.status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"Starling\", charset=\"UTF-8\"");
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Path and query of a request for the audit log. A parameter's value is hidden if it is a password, or a URL that has a
/// password or a query, which may be a signature.
fn without_passwords(uri: &Uri) -> String {
    let Some(query) = uri.query() else { return uri.path().to_owned() };
    let parameters = query.split('&').map(|parameter| {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let value = percent_decode_str(value).decode_utf8_lossy();
        let is_secret_url = value.split_once("://").is_some_and(|(_, rest)| {
            rest.contains('?') || rest.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'))
        });
        let is_secret = is_secret_url || name.to_ascii_lowercase().contains("password");
        if is_secret { format!("{name}=?") } else { parameter.to_owned() }
    });
    format!("{}?{}", uri.path(), parameters.collect::<Vec<_>>().join("&"))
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
    fn passwords_in_a_request_line_are_hidden() {
        for (given, shown) in [
            ("http://ann:secret@node/v1/status", "/v1/status"),
            ("/v1/status?user=ann&password=secret", "/v1/status?user=ann&password=?"),
            ("/v1/snapshots?to=s3%3A%2F%2Fkey%3Asecret%40bucket&name=n", "/v1/snapshots?to=?&name=n"),
            ("/v1/snapshots?to=abfss://container@account/x", "/v1/snapshots?to=abfss://container@account/x"),
        ] {
            assert_eq!(without_passwords(&given.parse().unwrap()), shown);
        }
    }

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
