//! The tokens of a login with OAUTHBEARER: from a file, or from an OAuth 2 server by the client credentials grant.

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::StatusCode;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use serde_json::Value as Json;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_rustls::rustls::crypto;

use super::connection::Failure;

/// Shorter than the time for opening a connection, so that the error names the server.
const TIMEOUT: Duration = Duration::from_secs(8);
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// The lifetime of a token whose server names none, and the longest lifetime that is believed, in seconds.
const DEFAULT_LIFETIME_S: u64 = 60;
const LIFETIME_S_MAX: u64 = 86_400;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(super) enum Tokens {
    /// The file is read for each login, so another program can renew it.
    File(PathBuf),
    Server(Box<Server>),
}

pub(super) struct Server {
    client: reqwest::Client,
    url: reqwest::Url,
    authorization: HeaderValue,
    form: String,
    last: Mutex<Option<Token>>,
}

struct Token {
    text: String,
    asked_at: Instant,
    lifetime: Duration,
}

/// A token goes into a message whose parts are separated by control characters.
fn checked(token: &str) -> Option<String> {
    (!token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic())).then(|| token.to_owned())
}

impl Tokens {
    pub fn of_server(url: &str, (id, secret): (&str, &str), scope: Option<&str>) -> Result<Tokens, String> {
        let url = reqwest::Url::parse(url).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
        let url = url.ok_or("--kafka-token-url is not of the form https://HOST/PATH")?;
        #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
        let _ = crypto::ring::default_provider().install_default();
        // A redirect would take the secret elsewhere.
        let builder = reqwest::Client::builder().timeout(TIMEOUT).redirect(reqwest::redirect::Policy::none());
        // Plain HTTP must work on a machine without CA certificates, and must not show the secret to a proxy.
        let builder = if url.scheme() == "http" { builder.tls_certs_only([]).no_proxy() } else { builder };
        let client = builder.build().map_err(|error| format!("cannot use --kafka-token-url: {}", cause(&error)))?;
        let escaped = |text| utf8_percent_encode(text, ESCAPED).to_string();
        let basic = BASE64_STANDARD.encode(format!("{}:{}", escaped(id), escaped(secret)));
        let mut authorization = HeaderValue::try_from(format!("Basic {basic}")).map_err(|error| error.to_string())?;
        authorization.set_sensitive(true);
        let scope = scope.map(|scope| format!("&scope={}", escaped(scope))).unwrap_or_default();
        let form = format!("grant_type=client_credentials{scope}");
        Ok(Tokens::Server(Box::new(Server { client, url, authorization, form, last: Mutex::default() })))
    }

    pub async fn current(&self) -> Result<String, Failure> {
        match self {
            Tokens::Server(server) => server.current().await,
            Tokens::File(path) => {
                let own = path.clone();
                let text = tokio::task::spawn_blocking(move || std::fs::read_to_string(own)).await;
                let text = text.unwrap_or_else(|error| Err(error.into()));
                let text =
                    text.map_err(|error| Failure::lasting(format!("cannot read {}: {error}", path.display())))?;
                checked(text.trim())
                    .ok_or_else(|| Failure::lasting(format!("{} must have one token and nothing else", path.display())))
            }
        }
    }

    /// Takes note that a broker has refused the last token.
    pub async fn forget(&self) {
        if let Tokens::Server(server) = self {
            *server.last.lock().await = None;
        }
    }
}

/// The innermost error. The outer ones only repeat the URL.
fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

impl Server {
    /// Renews a token after half of its lifetime, and keeps it for the other half while the server fails.
    async fn current(&self) -> Result<String, Failure> {
        let mut last = self.last.lock().await;
        if let Some(token) = last.as_ref().filter(|token| token.asked_at.elapsed() < token.lifetime / 2) {
            return Ok(token.text.clone());
        }
        match self.ask().await {
            Ok(token) => Ok(last.insert(token).text.clone()),
            Err(failure) => {
                let valid = last.as_ref().filter(|token| token.asked_at.elapsed() < token.lifetime);
                let context = format!("no token from {}", self.url.host_str().unwrap_or_default());
                valid.map(|token| token.text.clone()).ok_or_else(|| failure.within(&context))
            }
        }
    }

    async fn ask(&self) -> Result<Token, Failure> {
        let (asked_at, broken) =
            (Instant::now(), |error: reqwest::Error| Failure::temporary(cause(&error.without_url())));
        let request = self.client.post(self.url.clone()).header(AUTHORIZATION, self.authorization.clone());
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(self.form.clone());
        let (mut response, mut body) = (request.send().await.map_err(broken)?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(broken)?.filter(|_| body.len() < ANSWER_BYTES_MAX) {
            body.extend_from_slice(&chunk);
        }
        let (status, answer) = (response.status(), serde_json::from_slice::<Json>(&body).unwrap_or_default());
        if !status.is_success() {
            let reason = format!("HTTP {status} {:.200}", answer["error"].as_str().unwrap_or_default());
            let may_pass = status.is_server_error()
                || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT);
            return Err(Failure { is_final: !may_pass, ..Failure::temporary(reason.trim_end()) });
        }
        let text = answer["access_token"].as_str().and_then(checked);
        let text = text.ok_or_else(|| Failure::lasting("the answer has no access_token"))?;
        let lifetime_s = answer["expires_in"].as_u64().or_else(|| answer["expires_in"].as_str()?.parse().ok());
        let lifetime = Duration::from_secs(lifetime_s.unwrap_or(DEFAULT_LIFETIME_S).min(LIFETIME_S_MAX));
        Ok(Token { text, asked_at, lifetime })
    }
}
