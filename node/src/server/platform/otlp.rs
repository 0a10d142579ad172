//! Exports spans to an OpenTelemetry collector, by OTLP over HTTP with protocol buffers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{
    self as wire, ResourceSpans, ScopeSpans, Status, span::SpanKind, status::StatusCode,
};
use percent_encoding::percent_decode_str;
use prost::Message;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use reqwest::redirect::Policy;
use starling_assembly::Depth;
use starling_assembly::traces::Span;
use starling_query::system::Fact;
use starling_settings::Settings;
use tokio::sync::mpsc;

/// Maximum number of spans that wait to be sent. A further span is dropped.
const QUEUE_MAX: usize = 8_192;
/// Maximum number of spans in one request to the collector.
const BATCH_MAX: usize = 512;
/// Pause after a batch that was not full, in which further spans gather.
const BATCH_PAUSE: Duration = Duration::from_millis(200);
/// Time limit for one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The HTTP statuses after which OTLP lets a batch be sent again, and how often that is done.
const RETRIED_STATUSES: [u16; 4] = [429, 502, 503, 504];
const RETRIES_MAX: u32 = 4;
/// The first pause before a retry, which then doubles, and the longest pause that `Retry-After` can ask for.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
const PATH: &str = "/v1/traces";

#[derive(Default)]
pub struct SpanCounts {
    pub exported: AtomicU64,
    /// Spans that found the queue full, or that the collector did not accept.
    pub dropped: AtomicU64,
}

pub struct SpanExporter {
    queue: mpsc::Sender<Span>,
    pub counts: Arc<SpanCounts>,
}

impl SpanExporter {
    /// Starts a task that sends the spans, if `otlp_endpoint` is set. The task ends when the exporter is dropped.
    pub fn start(settings: &Settings) -> Result<SpanExporter> {
        let ((queue, spans), counts) = (mpsc::channel(QUEUE_MAX), Arc::<SpanCounts>::default());
        if let Some(endpoint) = &settings.otlp_endpoint {
            // An error only means that the process has a provider already.
            #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
            let _ = rustls::crypto::ring::default_provider().install_default();
            let url = reqwest::Url::parse(&format!("{}{PATH}", endpoint.trim_end_matches(PATH).trim_end_matches('/')));
            let url = url.context("otlp_endpoint")?;
            let client = client(&url, settings.otlp_headers.as_ref().map_or("", |headers| &headers.0))?;
            let attributes = [
                ("service.name", "starling".into()),
                ("service.namespace", settings.cluster_name.as_str().into()),
                ("service.instance.id", settings.told_address().into()),
                ("service.version", env!("CARGO_PKG_VERSION").into()),
            ];
            let resource = Resource { attributes: key_values(attributes), ..Resource::default() };
            tokio::spawn(Collector { client, url, resource }.run(spans, counts.clone()));
        }
        Ok(SpanExporter { queue, counts })
    }

    pub fn export(&self, span: Span) {
        // Without an endpoint the queue is closed. Other nodes may still ask for spans.
        if let Err(mpsc::error::TrySendError::Full(_)) = self.queue.try_send(span) {
            self.counts.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub fn depth(&self) -> Depth {
        Depth::new(QUEUE_MAX - self.queue.capacity(), QUEUE_MAX)
    }
}

/// The errors do not quote the headers, which are secret.
fn client(url: &reqwest::Url, headers: &str) -> Result<reqwest::Client> {
    let parse = |header: &str| {
        let (name, value) = header.split_once('=')?;
        let mut value = HeaderValue::from_bytes(&percent_decode_str(value.trim()).collect::<Vec<u8>>()).ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse::<HeaderName>().ok()?, value))
    };
    let headers: Option<HeaderMap> = headers.split(',').filter(|header| !header.trim().is_empty()).map(parse).collect();
    let headers = headers.context("otlp_headers has to be a list such as name=value,name=value")?;
    let has_two_logins = !url.username().is_empty() && headers.contains_key("authorization");
    ensure!(!has_two_logins, "otlp_endpoint and otlp_headers both have a login: remove one of them");
    // A redirect mostly leads to a login page, and would take the headers there.
    let builder =
        reqwest::Client::builder().timeout(TIMEOUT).no_proxy().redirect(Policy::none()).default_headers(headers);
    // Plain HTTP must work on a machine without CA certificates.
    let builder = if url.scheme() == "http" { builder.tls_certs_only([]) } else { builder };
    builder.build().context("otlp_endpoint")
}

struct Collector {
    client: reqwest::Client,
    url: reqwest::Url,
    resource: Resource,
}

impl Collector {
    async fn run(self, mut spans: mpsc::Receiver<Span>, counts: Arc<SpanCounts>) {
        let (mut batch, mut is_failing) = (Vec::new(), false);
        while spans.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let count = batch.len() as u64;
            let sent = self.send(batch.drain(..).map(encode).collect()).await;
            if let (Err(error), false) = (&sent, is_failing) {
                tracing::warn!("spans are dropped until otlp_endpoint accepts them: {error:#}");
            }
            is_failing = sent.is_err();
            let rejected = sent.unwrap_or(count).min(count);
            counts.exported.fetch_add(count - rejected, Ordering::Relaxed);
            counts.dropped.fetch_add(rejected, Ordering::Relaxed);
            if count < BATCH_MAX as u64 || is_failing {
                tokio::time::sleep(BATCH_PAUSE).await;
            }
        }
    }

    /// Returns the number of spans that the collector has rejected.
    async fn send(&self, spans: Vec<wire::Span>) -> Result<u64> {
        let scope_spans = vec![ScopeSpans { spans, ..ScopeSpans::default() }];
        let resource_spans =
            vec![ResourceSpans { resource: Some(self.resource.clone()), scope_spans, ..ResourceSpans::default() }];
        let mut response = self.post(ExportTraceServiceRequest { resource_spans }.encode_to_vec().into()).await?;
        let is_page =
            response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        ensure!(response.status().is_success(), "it answers with the status {}", response.status());
        ensure!(!is_page, "it answers with a web page");
        // The answer has a few bytes at most, so its first chunk is all of it.
        let answer =
            ExportTraceServiceResponse::decode(response.chunk().await?.unwrap_or_default()).unwrap_or_default();
        Ok(answer.partial_success.map_or(0, |partial| partial.rejected_spans.unsigned_abs()))
    }

    /// Sends a request, and repeats it a few times while the collector is busy.
    async fn post(&self, body: Bytes) -> Result<reqwest::Response> {
        let mut retries = 0;
        loop {
            let request = self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/x-protobuf");
            let response = request.body(body.clone()).send().await.map_err(reqwest::Error::without_url)?;
            if retries == RETRIES_MAX || !RETRIED_STATUSES.contains(&response.status().as_u16()) {
                return Ok(response);
            }
            let asked_s = response.headers().get(RETRY_AFTER).and_then(|seconds| seconds.to_str().ok()?.parse().ok());
            tokio::time::sleep(
                asked_s.map_or(RETRY_PAUSE_MIN * (1 << retries), Duration::from_secs).min(RETRY_PAUSE_MAX),
            )
            .await;
            retries += 1;
        }
    }
}

fn encode(span: Span) -> wire::Span {
    let began_ns = span.began_us.unsigned_abs() * 1_000;
    wire::Span {
        trace_id: span.trace_id.to_be_bytes().into(),
        span_id: span.id.to_be_bytes().into(),
        parent_span_id: span.parent_id.map(|id| id.to_be_bytes().into()).unwrap_or_default(),
        name: span.name,
        kind: SpanKind::Server.into(),
        start_time_unix_nano: began_ns,
        end_time_unix_nano: began_ns + span.duration_us * 1_000,
        attributes: key_values(span.attributes),
        status: span.error.map(|error| Status { message: error.to_owned(), code: StatusCode::Error.into() }),
        ..wire::Span::default()
    }
}

fn key_values(facts: impl IntoIterator<Item = (&'static str, Fact)>) -> Vec<KeyValue> {
    let key_value = |(key, fact): (&str, Fact)| {
        let value = match fact {
            Fact::Text(text) => Value::StringValue(text),
            Fact::Address(address) => Value::StringValue(address.to_string()),
            Fact::Count(count) => Value::IntValue(count.cast_signed()),
            _ => return None,
        };
        Some(KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() })
    };
    facts.into_iter().filter_map(key_value).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use axum::response::{IntoResponse, Redirect, Response};

    use super::*;

    /// Sends a batch to a collector that gives these answers in turn, if the request has the token. Its login page answers 200.
    async fn send_to(answers: Vec<Response>) -> Result<u64> {
        let answers = Arc::new(parking_lot::Mutex::new(answers.into_iter()));
        let answer = move |headers: HeaderMap| async move {
            assert_eq!(headers["authorization"], "Bearer a=");
            answers.lock().next().unwrap()
        };
        let routes = axum::Router::new().route(PATH, axum::routing::post(answer)).fallback(async || "");
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = reqwest::Url::parse(&format!("http://{}{PATH}", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(axum::serve(listener, routes).into_future());
        #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = client(&url, "x-team=shop, authorization=Bearer%20a=").unwrap();
        Collector { client, url, resource: Resource::default() }.send(Vec::new()).await
    }

    fn status(code: u16) -> Response {
        (reqwest::StatusCode::from_u16(code).unwrap(), [(RETRY_AFTER, "0")]).into_response()
    }

    #[tokio::test]
    async fn a_busy_collector_is_asked_again_a_few_times() {
        assert_eq!(send_to(vec![status(429), status(503), status(200)]).await.unwrap(), 0);
        let error = send_to((0..=RETRIES_MAX).map(|_| status(503)).collect()).await.unwrap_err();
        assert!(error.to_string().contains("503"), "{error}");
    }

    #[tokio::test]
    async fn a_login_page_has_not_accepted_the_spans() {
        for answer in [Redirect::to("/login").into_response(), axum::response::Html("Log in").into_response()] {
            assert!(send_to(vec![answer]).await.unwrap_err().to_string().starts_with("it answers with"));
        }
    }
}
