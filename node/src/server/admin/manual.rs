//! Serves the manual, which is installed in `share/starling/manual` beside the binary's directory.
//!
//! That one rule fits `/usr`, `/usr/local`, an unpacked archive, and the target directory into which `make book` writes.

use std::io;
use std::path::{Path, PathBuf};

use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;

const PREFIX: &str = "/manual/";
const TEXT: &str = "text/plain; charset=utf-8";
const CONTENT_TYPES: [(&str, &str); 6] = [
    ("html", "text/html; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("png", "image/png"),
    ("svg", "image/svg+xml"),
    ("woff2", "font/woff2"),
];
/// The manual shares its origin with the admin API, so it may run only its own script files, and send no request from them.
/// Its search index is such a file. Tables and icons need inline styles.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; font-src 'self'; \
    img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(super) fn routes() -> Router {
    Router::new()
        // GET /manual: Redirects to `/manual/`.
        .route("/manual", get(|| async { Redirect::temporary("manual/") }))
        // GET /manual/: The first page of this manual, if it is installed.
        .route("/manual/", get(serve))
        // GET /manual/{*file}: Any other file of the manual.
        .route("/manual/{*file}", get(serve))
}

async fn serve(uri: Uri) -> Response {
    let answer = tokio::task::spawn_blocking(move || answer(uri.path())).await.map_err(io::Error::other).flatten();
    let (status, content_type, body) = answer.unwrap_or_else(|error| {
        (StatusCode::INTERNAL_SERVER_ERROR, TEXT, format!("The manual cannot be read: {error}\n").into_bytes())
    });
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (status, headers, body).into_response()
}

/// The status, content type and body for the path of a URL.
fn answer(path: &str) -> io::Result<(StatusCode, &'static str, Vec<u8>)> {
    let not_found = |text: String| Ok((StatusCode::NOT_FOUND, TEXT, text.into_bytes()));
    let no_such_page =
        || not_found(format!("The manual has no such page. Its contents and its search are at {PREFIX}\n"));
    let (directory, Some(file)) = (directory()?, file_of(path)) else { return no_such_page() };
    if !directory.try_exists()? {
        return not_found(not_installed(&directory, &file));
    }
    if !directory.join(&file).is_file() {
        return no_such_page();
    }
    let extension = file.rsplit('.').next();
    let content_type = CONTENT_TYPES.iter().find(|(known, _)| Some(*known) == extension).map_or(TEXT, |known| known.1);
    Ok((StatusCode::OK, content_type, std::fs::read(directory.join(file))?))
}

fn directory() -> io::Result<PathBuf> {
    let binary = std::env::current_exe()?;
    Ok(binary.ancestors().nth(2).unwrap_or(Path::new("/")).join("share/starling/manual"))
}

/// The file below the manual's directory that a URL's path names. No name in the manual begins with a dot or needs an escape,
/// so refusing such names keeps every request inside the directory.
fn file_of(path: &str) -> Option<String> {
    let index = if path.ends_with('/') { "index.html" } else { "" };
    let file = format!("{}{index}", path.strip_prefix(PREFIX)?);
    let is_plain = |name: &str| {
        name.starts_with(|first: char| first != '.')
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter))
    };
    file.split('/').all(is_plain).then_some(file)
}

fn not_installed(directory: &Path, file: &str) -> String {
    let source = file.replace("index.html", "README.html").replace(".html", ".md");
    format!(
        "The manual is not installed on this node: there is no directory {}.\n\n\
         The packages and the container image contain it. In a checkout, run `make book`, or read docs/manual/{source}.\n",
        directory.display()
    )
}
