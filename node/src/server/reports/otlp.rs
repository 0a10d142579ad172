//! Exports spans to an OpenTelemetry collector, by OTLP over HTTP with protocol buffers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{
    self as wire, ResourceSpans, ScopeSpans, Status, span::SpanKind, status::StatusCode,
};
use prost::Message;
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
/// Time limit for one request. A batch is not sent again.
const TIMEOUT: Duration = Duration::from_secs(10);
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
            let _ = rustls::crypto::ring::default_provider().install_default();
            let url = reqwest::Url::parse(&format!("{}{PATH}", endpoint.trim_end_matches(PATH).trim_end_matches('/')));
            let client = reqwest::Client::builder().timeout(TIMEOUT).no_proxy().build()?;
            let attributes = [
                ("service.name", "starling".into()),
                ("service.namespace", settings.cluster_name.as_str().into()),
                ("service.instance.id", settings.told_address().into()),
                ("service.version", env!("CARGO_PKG_VERSION").into()),
            ];
            let resource = Resource { attributes: key_values(attributes), ..Resource::default() };
            tokio::spawn(Collector { client, url: url.context("otlp_endpoint")?, resource }.run(spans, counts.clone()));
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
        let request = self.client.post(self.url.clone()).header("content-type", "application/x-protobuf");
        let response = request.body(ExportTraceServiceRequest { resource_spans }.encode_to_vec()).send().await;
        let mut response =
            response.and_then(reqwest::Response::error_for_status).map_err(reqwest::Error::without_url)?;
        // The answer has a few bytes at most, so its first chunk is all of it.
        let answer =
            ExportTraceServiceResponse::decode(response.chunk().await?.unwrap_or_default()).unwrap_or_default();
        Ok(answer.partial_success.map_or(0, |partial| partial.rejected_spans.unsigned_abs()))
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
