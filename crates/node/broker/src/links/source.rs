//! The source of a link, as any client sees it.

use crate::replicas::fetchers::session::{Wish, by_topic};
use keld_client::{Admin, Client, ClientConfig, ClientError};
use keld_config::LinkConfig;
use keld_env::{Address, Env};
use keld_replication::MirrorPosition;
use keld_types::{BrokerId, LeaderEpoch, TopicPartition};
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use keld_wire::messages::{FetchRequest, FetchResponse};
use std::time::Duration;

/// The version of Fetch by which topics are named and histories compared: Kafka has it since 2.7.
const FETCH_VERSION: i16 = 12;
/// How long the source may wait for records.
const WAIT: Duration = Duration::from_millis(500);
/// The most of one answer.
const BYTES_MAX: i32 = 32 << 20;
/// The most of one partition.
const PARTITION_BYTES_MAX: i32 = 8 << 20;
/// How long one call may take with its retries: then the link is said to fail, and tries on.
const PATIENCE: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) admin: Admin,
}

/// From where on a partition is wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place {
    /// In which its leader leads there.
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) position: MirrorPosition,
}

impl Source {
    pub(super) fn new(env: &Env, link: &str, config: &LinkConfig) -> Self {
        let addresses = config.bootstrap.iter();
        let addresses = addresses.map(|it| Address { host: it.host.clone(), port: it.port });
        let client = ClientConfig {
            client_id: format!("keld-link-{link}"),
            protection: config.protection.clone(),
            api_timeout: PATIENCE,
            request_timeout: PATIENCE,
            connect_timeout: PATIENCE / 2,
            ..ClientConfig::new(addresses.collect())
        };
        Self { admin: Admin::new(Client::lazy(env.clone(), client)) }
    }

    pub(super) fn client(&self) -> &Client {
        self.admin.client()
    }

    /// Asks one broker for what is new.
    pub(super) async fn fetch(
        client: &Client,
        leader: BrokerId,
        wish: &Wish<TopicPartition, Place>,
    ) -> Result<FetchResponse, ClientError> {
        let named = wish.named.iter().map(|(at, Place { leader_epoch, position })| {
            let partition = FetchPartition {
                partition: at.partition.get(),
                current_leader_epoch: leader_epoch.get(),
                fetch_offset: position.fetch_offset.get(),
                last_fetched_epoch: position.last_fetched_epoch.map_or(-1, LeaderEpoch::get),
                log_start_offset: -1,
                partition_max_bytes: PARTITION_BYTES_MAX,
                ..FetchPartition::default()
            };
            (&at.topic, partition)
        });
        let forgotten = wish.forgotten.iter().map(|at| (&at.topic, at.partition.get()));
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms: i32::try_from(WAIT.as_millis()).unwrap_or(0),
            min_bytes: 1,
            max_bytes: BYTES_MAX,
            session_id: wish.session_id,
            session_epoch: wish.epoch,
            topics: by_topic(named)
                .map(|(name, partitions)| FetchTopic {
                    topic: name.as_str().into(),
                    partitions,
                    ..FetchTopic::default()
                })
                .collect(),
            forgotten_topics_data: by_topic(forgotten)
                .map(|(name, partitions)| ForgottenTopic {
                    topic: name.as_str().into(),
                    partitions,
                    ..ForgottenTopic::default()
                })
                .collect(),
            ..FetchRequest::default()
        };
        client.call_broker(leader, request, FETCH_VERSION, WAIT + PATIENCE).await
    }
}
