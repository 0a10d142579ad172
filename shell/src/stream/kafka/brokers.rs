//! The brokers of a Kafka cluster: the connections to them, the leaders of partitions, new topics and producer ids.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError::{TopicAlreadyExists, UnknownTopicOrPartition};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, CreateTopicsResponse, InitProducerIdRequest, InitProducerIdResponse, MetadataRequest,
    MetadataResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message};

use super::connection::{BROKER_TIMEOUT_MS, Connection, Failure};
use super::login::Login;
use super::partition::Identity;

/// The newest version of Produce that has the names of topics.
const PRODUCE_VERSION: i16 = 12;

pub(super) struct Brokers {
    /// The addresses of the command line, as `HOST:PORT`.
    pub bootstrap: Vec<String>,
    login: Login,
    /// The address of each broker id.
    addresses: BTreeMap<i32, String>,
    /// The open connections that have no request in flight, by their addresses.
    idle: BTreeMap<String, Connection>,
}

/// Sends a request over a connection, or else over a new one. Returns the connection too.
async fn ask<Q: Message + Encodable + HeaderVersion, R: Decodable + HeaderVersion>(
    open: Option<Connection>,
    (address, login): (&str, &Login),
    (key, version_max): (ApiKey, i16),
    request: &Q,
) -> Result<(R, Connection), Failure> {
    let mut connection = match open {
        Some(connection) => connection,
        None => Connection::open(address, login).await?,
    };
    Ok((connection.request(key, version_max, request).await.map_err(|failure| failure.within(address))?, connection))
}

impl Brokers {
    pub fn new(bootstrap: Vec<String>, login: Login) -> Self {
        Brokers { bootstrap, login, addresses: BTreeMap::new(), idle: BTreeMap::new() }
    }

    /// Asks one broker after the other until one answers. The broker with the id `preferred` comes first.
    async fn ask_any<Q: Message + Encodable + HeaderVersion, R: Decodable + HeaderVersion>(
        &mut self,
        preferred: Option<i32>,
        kind: (ApiKey, i16),
        request: &Q,
    ) -> Result<R, Failure> {
        let preferred = preferred.and_then(|id| self.addresses.get(&id));
        let all = preferred.into_iter().chain(self.idle.keys()).chain(&self.bootstrap).chain(self.addresses.values());
        let (all, mut last) = (Vec::from_iter(all.cloned()), Failure::temporary("no broker is known"));
        for (_, address) in all.iter().enumerate().filter(|(index, address)| !all[..*index].contains(address)) {
            match ask(self.idle.remove(address), (address, &self.login), kind, request).await {
                Ok((response, connection)) => {
                    self.idle.insert(address.clone(), connection);
                    return Ok(response);
                }
                Err(failure) if failure.is_final => return Err(failure),
                Err(failure) => last = failure,
            }
        }
        Err(last)
    }

    /// The id of each partition's leader. A missing topic is created with so many partitions; -1 is the broker's default.
    pub async fn leaders(&mut self, name: &TopicName, partitions: i32) -> Result<Vec<i32>, Failure> {
        let wanted = vec![MetadataRequestTopic::default().with_name(Some(name.clone()))];
        let request = MetadataRequest::default().with_topics(Some(wanted)).with_allow_auto_topic_creation(false);
        let mut response: MetadataResponse = self.ask_any(None, (ApiKey::Metadata, 12), &request).await?;
        let address =
            |host: &str, port| if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        self.addresses =
            response.brokers.iter().map(|broker| (broker.node_id.0, address(&broker.host, broker.port))).collect();
        let mut topic = response.topics.pop().unwrap_or_default();
        if topic.error_code == UnknownTopicOrPartition.code() {
            self.create(name, partitions, response.controller_id.0)
                .await
                .map_err(|failure| failure.within("cannot create it"))?;
        }
        Failure::check(topic.error_code, None)?;
        topic.partitions.sort_by_key(|partition| partition.partition_index);
        let leaders = Vec::from_iter(topic.partitions.iter().map(|partition| partition.leader_id.0));
        if leaders.is_empty() { Err(Failure::temporary("the brokers list no partitions")) } else { Ok(leaders) }
    }

    async fn create(&mut self, name: &TopicName, partitions: i32, controller: i32) -> Result<(), Failure> {
        let topic = CreatableTopic::default()
            .with_name(name.clone())
            .with_num_partitions(partitions)
            .with_replication_factor(-1);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(BROKER_TIMEOUT_MS);
        let response: CreateTopicsResponse =
            self.ask_any(Some(controller), (ApiKey::CreateTopics, 7), &request).await?;
        let mut new = response.topics.iter().filter(|topic| topic.error_code != TopicAlreadyExists.code());
        new.try_for_each(|topic| Failure::check(topic.error_code, topic.error_message.as_deref()))
    }

    /// A new producer id. Brokers before Kafka 2.8 refuse it without the permission IdempotentWrite.
    pub async fn new_identity(&mut self) -> Result<Identity, Failure> {
        let request =
            InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(i32::MAX);
        let response: Result<InitProducerIdResponse, _> =
            match self.idle.values().all(|open| open.offers(ApiKey::InitProducerId)) {
                true => Ok(self.ask_any(None, (ApiKey::InitProducerId, 4), &request).await?),
                false => Err(Failure::lasting("a broker lacks the request InitProducerId")),
            };
        match response.and_then(|response| Failure::check(response.error_code, None).map(|()| response)) {
            Ok(response) => Ok(Identity { id: response.producer_id.0, epoch: response.producer_epoch, sequence: 0 }),
            Err(Failure { reason, is_final: true }) => {
                eprintln!(
                    "starling stream: Kafka allows no idempotent producer, so a retry may repeat events: {reason}"
                );
                Ok(Identity::NONE)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Sends one request to each of some brokers, in parallel.
    pub async fn produce(&mut self, requests: Vec<(i32, ProduceRequest)>) -> Vec<Result<ProduceResponse, Failure>> {
        let asking = requests.into_iter().map(|(leader, request)| {
            let (address, login) = (self.addresses.get(&leader), &self.login);
            let open = address.and_then(|address| self.idle.remove(address));
            async move {
                let address = address.ok_or_else(|| Failure::temporary("a partition has no leader"))?;
                Ok((address.clone(), ask(open, (address, login), (ApiKey::Produce, PRODUCE_VERSION), &request).await?))
            }
        });
        let answers: Vec<Result<_, Failure>> = futures_util::future::join_all(asking).await;
        let mut keep = |(address, (response, mut connection)): (String, (ProduceResponse, Connection))| {
            connection.throttle(response.throttle_time_ms);
            self.idle.insert(address, connection);
            response
        };
        answers.into_iter().map(|answer| answer.map(&mut keep)).collect()
    }
}
