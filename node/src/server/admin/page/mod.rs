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

const SCRIPT: &str = "text/javascript; charset=utf-8";
const FILES: [(&str, &str, &str); 12] = [
    ("/", "text/html; charset=utf-8", include_str!("index.html")),
    ("/page/style.css", "text/css; charset=utf-8", include_str!("style.css")),
    ("/page/main.js", SCRIPT, include_str!("main.js")),
    ("/page/api.js", SCRIPT, include_str!("api.js")),
    ("/page/parts.js", SCRIPT, include_str!("parts.js")),
    ("/page/charts.js", SCRIPT, include_str!("charts.js")),
    ("/page/views.js", SCRIPT, include_str!("views.js")),
    ("/page/banner.js", SCRIPT, include_str!("banner.js")),
    ("/page/details.js", SCRIPT, include_str!("details.js")),
    ("/page/events.js", SCRIPT, include_str!("events.js")),
    ("/page/panel.js", SCRIPT, include_str!("panel.js")),
    ("/page/console.js", SCRIPT, include_str!("console.js")),
];
/// The page may load and contact only its own origin, no text can become markup, and no other page may frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

pub(super) fn routes() -> Router {
    FILES.into_iter().fold(Router::new(), |router, (path, content_type, body)| {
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
