//! Sends the messages of one topic to the leaders of its partitions, and tries again until they have arrived.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use kafka_protocol::records::Compression;
use tokio::time::Instant;

use super::brokers::Brokers;
use super::connection::{BROKER_TIMEOUT_MS, Failure};
use super::partition::{Partition, Refusal};
use crate::stream::events::now_ms;

/// A request takes no further batch once it has this many bytes.
const REQUEST_BYTES: usize = 1 << 20;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Shorter failures get no warning. Leaders change, and brokers close idle connections, in any healthy cluster.
const WARNING_AFTER: Duration = Duration::from_secs(3);

pub(super) struct Topic {
    name: TopicName,
    /// The number of partitions if the topic has to be created; -1 is the broker's default.
    new_partitions: i32,
    compression: Compression,
    /// Empty before the first [`Topic::flush`].
    pub partitions: Vec<Partition>,
    /// The broker id of each partition's leader; empty if the brokers have to be asked.
    leaders: Vec<i32>,
    asked_at: Instant,
}

impl Topic {
    pub fn new(name: String, new_partitions: i32, compression: Compression) -> Self {
        Topic {
            name: TopicName(name.into()),
            new_partitions,
            compression,
            partitions: Vec::new(),
            leaders: Vec::new(),
            asked_at: Instant::now(),
        }
    }

    /// Has the next flush ask for the partitions again, if the last answer has this age.
    pub fn expire_leaders(&mut self, age: Duration) {
        if self.asked_at.elapsed() >= age {
            self.leaders.clear();
        }
    }

    fn waiting(&self) -> usize {
        self.partitions.iter().map(|partition| partition.waiting.len()).sum()
    }

    /// Returns once all in-sync replicas have the waiting messages, except for the refused ones. Gives up after `retry_for` without progress.
    pub async fn flush(&mut self, brokers: &mut Brokers, retry_for: Duration) -> Result<Vec<Refusal>, String> {
        let (mut refusals, mut failing_since, mut has_warned) = (Vec::new(), None, false);
        while self.leaders.is_empty() || self.waiting() > 0 {
            let before = self.waiting();
            let outcome = self.send_round(brokers, &mut refusals).await;
            failing_since.take_if(|_| self.waiting() < before);
            let Err(Failure { reason, is_final }) = outcome else { continue };
            self.leaders.clear();
            let failing_for = failing_since.get_or_insert_with(Instant::now).elapsed();
            let problem =
                format!("cannot write to the topic {} at {}: {reason}", self.name.0, brokers.bootstrap.join(","));
            if is_final || failing_for >= retry_for {
                return Err(format!(
                    "{problem}. Nothing is lost: the group continues here when it is started again within the stream's ttl"
                ));
            }
            if failing_for >= WARNING_AFTER && !std::mem::replace(&mut has_warned, true) {
                eprintln!("starling stream: {problem}. Trying again for {} s", retry_for.as_secs());
            }
            tokio::time::sleep(failing_for.clamp(FIRST_PAUSE, PAUSE_MAX)).await;
        }
        Ok(refusals)
    }

    /// Finds the leaders and a producer id, if those are missing.
    async fn prepare(&mut self, brokers: &mut Brokers) -> Result<(), Failure> {
        if self.leaders.is_empty() {
            self.leaders = brokers.leaders(&self.name, self.new_partitions).await?;
            self.asked_at = Instant::now();
        }
        if self.leaders.len() < self.partitions.len() {
            return Err(Failure::temporary("it has fewer partitions than before"));
        } else if (1..self.leaders.len()).contains(&self.partitions.len()) {
            eprintln!(
                "starling stream: the topic {} has got more partitions, so keys move to other partitions",
                self.name.0
            );
        }
        self.partitions.resize_with(self.leaders.len(), Partition::new);
        if self.partitions.iter().any(|partition| partition.identity.is_none()) {
            let identity = brokers.new_identity().await?;
            self.partitions.iter_mut().for_each(|partition| _ = partition.identity.get_or_insert(identity));
        }
        Ok(())
    }

    /// Sends one request to each leader for which messages wait.
    async fn send_round(&mut self, brokers: &mut Brokers, refusals: &mut Vec<Refusal>) -> Result<(), Failure> {
        self.prepare(brokers).await?;
        let mut batches: BTreeMap<i32, (usize, Vec<PartitionProduceData>)> = BTreeMap::new();
        for ((index, partition), leader) in (0..).zip(&mut self.partitions).zip(&self.leaders) {
            if batches.get(leader).is_none_or(|(size_bytes, _)| *size_bytes < REQUEST_BYTES)
                && let Some(batch) = partition.batch(self.compression, now_ms())?
            {
                let (size_bytes, parts) = batches.entry(*leader).or_default();
                *size_bytes += batch.len();
                parts.push(PartitionProduceData::default().with_index(index).with_records(Some(batch)));
            }
        }
        let request = |(leader, (_, parts))| {
            let topic = TopicProduceData::default().with_name(self.name.clone()).with_partition_data(parts);
            (
                leader,
                ProduceRequest::default().with_acks(-1).with_timeout_ms(BROKER_TIMEOUT_MS).with_topic_data(vec![topic]),
            )
        };
        let mut failures = Vec::new();
        for response in brokers.produce(batches.into_iter().map(request).collect()).await {
            let topics = response.map(|response| response.responses).map_err(|failure| failures.push(failure));
            for answer in topics.into_iter().flatten().flat_map(|topic| topic.partition_responses) {
                let Some(partition) = self.partitions.get_mut(answer.index as usize) else { continue };
                match partition.on_answer(answer.error_code, answer.error_message.as_deref()) {
                    Ok(refusal) => refusals.extend(refusal),
                    Err(failure) => failures.push(failure),
                }
            }
        }
        failures.into_iter().max_by_key(|failure| failure.is_final).map_or(Ok(()), Err)
    }
}
