//! Sends records to a Kafka topic, and waits until all in-sync replicas have them.

mod login;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use rskafka::BackoffConfig;
use rskafka::client::error::{Error, ProtocolError};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, SaslConfig};
use rskafka::record::Record as Message;
use tokio::time::Instant;
use tokio_rustls::rustls::ClientConfig;

use super::StreamCommand;
use super::events::{Encoder, Record, now_ms};

const SCHEME: &str = "kafka://";
const DEFAULT_PORT: u16 = 9092;
/// Size of the records in one request, in bytes. A broker takes 1 MB by default.
const REQUEST_BYTES: usize = 512 << 10;
/// Time limit of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_secs(1);
/// Time between two records with `complete_until`, at least.
const MARK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Kafka {
    brokers: Vec<String>,
    topic: String,
    tls: Option<Arc<ClientConfig>>,
    sasl: Option<SaslConfig>,
    retry_for: Duration,
    connection: Option<Connection>,
    /// The last `complete_until` that was sent, and when it was.
    mark: Option<(i64, Instant)>,
}

struct Connection {
    partitions: Vec<PartitionClient>,
    marks: PartitionClient,
}

/// The failure of an attempt.
struct Failure {
    reason: String,
    /// Whether another attempt would fail too.
    is_final: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        use ProtocolError::{
            InvalidRecord, InvalidTopicException, MessageTooLarge, PolicyViolation, RecordListTooLarge,
            TopicAuthorizationFailed,
        };
        let reason = match &error {
            Error::ServerError { protocol_error: MessageTooLarge | RecordListTooLarge, .. } => {
                "a row is larger than the topic takes. Raise its max.message.bytes".to_owned()
            }
            Error::ServerError {
                protocol_error: InvalidRecord | InvalidTopicException | PolicyViolation | TopicAuthorizationFailed,
                ..
            } => error.to_string(),
            _ => {
                return Failure {
                    reason: error.to_string(),
                    is_final: error.to_string().contains("Sasl handshake failed"),
                };
            }
        };
        Failure { reason, is_final: true }
    }
}

async fn in_time<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Failure> {
    Ok(tokio::time::timeout(REQUEST_TIMEOUT, request).await.unwrap_or(Err(Error::Timeout))?)
}

/// The brokers and the topic in the rest of a `kafka://` address.
fn parse(address: &str) -> Result<(Vec<String>, Option<&str>), String> {
    let (brokers, topic) = address.split_once('/').unwrap_or((address, ""));
    let is_topic = topic.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter));
    if !is_topic || brokers.contains('@') || brokers.split(',').any(|broker| broker.trim().is_empty()) {
        return Err(
            "--to is not of the form kafka://HOST:PORT[,HOST:PORT...][/TOPIC]. For a login, see --kafka-username"
                .into(),
        );
    }
    let with_port = |broker: &str| {
        if broker.contains(':') && !broker.ends_with(']') {
            broker.to_owned()
        } else {
            format!("{broker}:{DEFAULT_PORT}")
        }
    };
    Ok((brokers.split(',').map(str::trim).map(with_port).collect(), Some(topic).filter(|topic| !topic.is_empty())))
}

/// The partition that Kafka's Java producer chooses for a key.
fn partition_of(key: &[u8], partitions: usize) -> usize {
    (murmur2::murmur2(key, murmur2::KAFKA_SEED) & 0x7FFF_FFFF) as usize % partitions
}

fn message(key: &str, value: Option<&str>, headers: BTreeMap<String, Vec<u8>>) -> Message {
    let timestamp = chrono::DateTime::from_timestamp_millis(now_ms()).unwrap_or_default();
    Message { key: Some(key.into()), value: value.map(Into::into), headers, timestamp }
}

impl Kafka {
    /// The target of a command; `None` if that is not Kafka. Nothing is connected yet.
    pub fn of(
        command: &StreamCommand,
        (keyspace, table): (&str, &str),
        retry_for: Duration,
    ) -> Result<Option<Kafka>, String> {
        let Some((_, address)) =
            command.to.split_at_checked(SCHEME.len()).filter(|(scheme, _)| scheme.eq_ignore_ascii_case(SCHEME))
        else {
            let has_options = command.kafka.uses_tls() || command.kafka.kafka_username.is_some();
            return if has_options {
                Err("the options for Kafka need --to kafka://HOST:PORT".into())
            } else {
                Ok(None)
            };
        };
        let (brokers, topic) = parse(address)?;
        let topic = topic.map_or_else(|| format!("starling.{keyspace}.{table}"), str::to_owned);
        let (tls, sasl) = (command.kafka.tls()?, command.kafka.sasl()?);
        Ok(Some(Kafka { brokers, topic, tls, sasl, retry_for, connection: None, mark: None }))
    }

    /// Sends records. Without records it only makes sure that there is a connection.
    pub async fn write(&mut self, records: &[Record]) -> Result<(), String> {
        self.retry(async |connection| {
            let mut messages = vec![Vec::new(); connection.partitions.len()];
            for record in records {
                let headers = [
                    ("op", record.op.to_string()),
                    ("shard", record.shard.to_string()),
                    ("fencing_token", record.fencing_token.to_string()),
                ];
                let headers: BTreeMap<String, Vec<u8>> =
                    headers.map(|(name, value)| (format!("starling.{name}"), value.into_bytes())).into();
                let own = partition_of(record.key.as_bytes(), messages.len());
                // Kafka keeps no order across partitions, so each partition needs to know where it was truncated.
                for messages in if record.op == 't' { &mut messages[..] } else { &mut messages[own..=own] } {
                    messages.push(message(&record.key, record.value.as_deref(), headers.clone()));
                    // Compaction removes a key only after a record without a value.
                    messages.extend(
                        (record.op == 'd' && record.value.is_some())
                            .then(|| message(&record.key, None, headers.clone())),
                    );
                }
            }
            try_join_all(
                connection.partitions.iter().zip(messages).map(|(partition, messages)| produce(partition, messages)),
            )
            .await
            .map(drop)
        })
        .await
    }

    /// Sends `complete_until` to its own topic, if it has changed and the last one is not too recent.
    pub async fn write_mark(&mut self, encoder: &Encoder, at_ms: i64, is_last: bool) -> Result<(), String> {
        if self.mark.is_some_and(|(last_ms, sent_at)| last_ms == at_ms || sent_at.elapsed() < MARK_INTERVAL && !is_last)
        {
            return Ok(());
        }
        let (key, value) = encoder.mark(at_ms);
        self.mark = Some((at_ms, Instant::now()));
        self.retry(async |connection| {
            produce(&connection.marks, vec![message(&key, Some(&value), BTreeMap::new())]).await
        })
        .await
    }

    /// Repeats an attempt from its start, each time over new connections. So the last record of each key is always the newest.
    async fn retry(&mut self, attempt: impl AsyncFn(&Connection) -> Result<(), Failure>) -> Result<(), String> {
        let (began, mut has_warned) = (Instant::now(), false);
        loop {
            let connection = match self.connection.take() {
                Some(connection) => Ok(connection),
                None => self.connect().await,
            };
            let outcome = match connection {
                Ok(connection) => attempt(&connection).await.map(|()| self.connection = Some(connection)),
                Err(failure) => Err(failure),
            };
            let Err(Failure { reason, is_final }) = outcome else { return Ok(()) };
            let problem = format!("cannot write to the topic {} at {}: {reason}", self.topic, self.brokers.join(","));
            if is_final || began.elapsed() >= self.retry_for {
                return Err(format!(
                    "{problem}. Nothing is lost: the group continues here when it is started again within the stream's ttl"
                ));
            }
            if !std::mem::replace(&mut has_warned, true) {
                eprintln!("starling stream: {problem}. Trying again for {} s", self.retry_for.as_secs());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let backoff =
            BackoffConfig { deadline: Some(Duration::from_secs(2)), max_backoff: PAUSE, ..BackoffConfig::default() };
        let builder = ClientBuilder::new(self.brokers.clone()).client_id("starling-stream").backoff_config(backoff);
        let builder = self.tls.iter().fold(builder, |builder, tls| builder.tls_config(tls.clone()));
        let client =
            in_time(self.sasl.iter().fold(builder, |builder, sasl| builder.sasl_config(sasl.clone())).build()).await?;
        let partitions = open_topic(&client, &self.topic, -1).await?;
        let marks = open_topic(&client, &format!("{}.complete_until", self.topic), 1).await?.swap_remove(0);
        Ok(Connection { partitions, marks })
    }
}

/// The partitions of a topic, at least one. A missing topic is created with so many partitions; -1 is the broker's default.
async fn open_topic(client: &Client, name: &str, partitions: i32) -> Result<Vec<PartitionClient>, Failure> {
    for _ in 0..20 {
        let topics = in_time(client.list_topics()).await?;
        if let Some(topic) = topics.iter().find(|topic| topic.name == name && !topic.partitions.is_empty()) {
            let open =
                |partition: &i32| in_time(client.partition_client(name, *partition, UnknownTopicHandling::Retry));
            return try_join_all(topic.partitions.iter().map(open)).await;
        }
        let create = async {
            match client.controller_client()?.create_topic(name, partitions, -1, 10_000).await {
                Err(Error::ServerError { protocol_error: ProtocolError::TopicAlreadyExists, .. }) => Ok(()),
                created => created,
            }
        };
        in_time(create).await.map_err(|failure| Failure {
            reason: format!("cannot create the topic {name}: {}", failure.reason),
            ..failure
        })?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err(Failure { reason: format!("the brokers do not list the topic {name}"), is_final: false })
}

/// Sends messages to a partition, one request at a time.
async fn produce(partition: &PartitionClient, messages: Vec<Message>) -> Result<(), Failure> {
    let mut messages = messages.into_iter().peekable();
    while let Some(first) = messages.next() {
        let (mut size_bytes, mut request) = (first.approximate_size(), vec![first]);
        while let Some(next) = messages.next_if(|next| size_bytes + next.approximate_size() <= REQUEST_BYTES) {
            size_bytes += next.approximate_size();
            request.push(next);
        }
        in_time(partition.produce(request, Compression::NoCompression)).await?;
    }
    Ok(())
}

#[test]
fn addresses_have_brokers_and_perhaps_a_topic() {
    assert_eq!(parse("a:1, b,[::1]/"), Ok((vec!["a:1".into(), "b:9092".into(), "[::1]:9092".into()], None)));
    assert_eq!(parse("a:1/shop.orders").map(|(_, topic)| topic), Ok(Some("shop.orders")));
    assert!(["", "a,", "user:secret@a", "a/t?tls=1"].iter().all(|address| parse(address).is_err()));
}
