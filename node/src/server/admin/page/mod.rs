//! The web page. Its files are part of the binary, and its scripts get all figures from the admin API.

use std::net::IpAddr;

use axum::Router;
use axum::extract::Request;
use axum::http::{StatusCode, Version, header};
use axum::middleware::Next;
use axum::response::Response;
use axum::routing::get;

use super::refused;
use crate::server::platform::refused::Refused;

/// The path, the type and the text of a script.
macro_rules! script {
    ($name:literal) => {
        (concat!("/page/", $name), "text/javascript; charset=utf-8", include_str!($name))
    };
}

const FILES: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("index.html")),
    ("/page/style.css", "text/css; charset=utf-8", include_str!("style.css")),
    script!("api.js"),
    script!("banner.js"),
    script!("charts.js"),
    script!("history.js"),
    script!("main.js"),
    script!("panel.js"),
    script!("parts.js"),
    script!("table.js"),
    script!("console/console.js"),
    script!("console/editor.js"),
    script!("console/examples.js"),
    script!("console/history.js"),
    script!("console/result.js"),
    script!("console/rows.js"),
    script!("console/schema.js"),
    script!("console/script.js"),
    script!("views/clients.js"),
    script!("views/copies.js"),
    script!("views/events.js"),
    script!("views/maintenance.js"),
    script!("views/node.js"),
    script!("views/overview.js"),
    script!("views/requests.js"),
    script!("views/resources.js"),
    script!("views/settings.js"),
    script!("views/streams.js"),
    script!("views/table.js"),
    script!("views/tables.js"),
];
/// The page may load and contact only its own origin, no text can become markup, and no other page may frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

pub(super) fn routes() -> Router {
    FILES.iter().fold(Router::new(), |router, &(path, content_type, body)| {
        let headers = [
            (header::CONTENT_TYPE, content_type),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::CACHE_CONTROL, "no-cache"),
        ];
        router.route(path, get(move || async move { (headers, body) }))
    })
}

/// Protects the routes that show users' data from DNS rebinding. Another site can point its own host name at this node, and is then
/// of the same origin. But it has no password, and it cannot make a browser send an IP address as the host, or speak HTTP/1.0.
pub(super) async fn refuse_rebinding(request: Request, next: Next) -> Response {
    let (path, headers) = (request.uri().path(), request.headers());
    let shows_data = ["/v1/reports/", "/v1/cluster/", "/v1/schema", "/v1/health", "/v1/events", super::console::PATH]
        .iter()
        .any(|prefix| path.starts_with(prefix));
    let has_logged_in = request.extensions().get::<super::access::LoggedIn>().is_some();
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    if shows_data && !has_logged_in && request.version() != Version::HTTP_10 && !is_address(host) {
        let error = "without a login, this is answered only if the URL has the node's IP address or localhost";
        return refused(&Refused::new(StatusCode::FORBIDDEN, error));
    }
    next.run(request).await
}

fn is_address(host: &str) -> bool {
    let (name, _) = starling_settings::seed_with_port(host);
    name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}
