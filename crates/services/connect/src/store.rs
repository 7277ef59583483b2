//! The topic of pipes: read to its end, and changed only if nobody else has written since.

use std::time::Duration;

use keld_client::{Admin, Append, Client, ClientError, NewTopic, SharedLog};
use keld_pipes::{Change, Kinds, Refused, State, TOPIC};
use keld_transport::timer;
use keld_types::{ErrorCode, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::topics::create;

/// Replicas of topics that pipes cannot do without, where there are as many brokers.
const REPLICAS: usize = 3;

/// The pause while others write, or brokers hear of a new topic.
const PAUSE: Duration = Duration::from_millis(20);

/// How often a change is decided anew because somebody else was faster.
const ATTEMPTS_MAX: u32 = 100;

/// See the module's documentation.
#[derive(Debug)]
pub struct Store {
    client: Client,
    log: SharedLog,
    state: State,
    /// The state has every record below.
    next: Offset,
}

impl Store {
    /// The pipes of the cluster that a client knows; nothing is read yet.
    pub fn new(client: &Client) -> Self {
        let partition = TopicPartition::new(TopicName::new(TOPIC), PartitionIndex::new(0));
        let log = SharedLog::new(client, partition);
        Self { client: client.clone(), log, state: State::default(), next: Offset::ZERO }
    }

    /// What was read so far.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Reads to the end; where that is reached already, waits so long for more. False if there is no such
    /// topic, for which nobody waits.
    pub async fn catch_up(&mut self, mut wait: Duration) -> Result<bool, ClientError> {
        loop {
            let read = match self.log.read(self.next, wait).await {
                // Nobody has declared a pipe yet.
                Err(ClientError::Topic { .. }) => {
                    (self.state, self.next) = (State::default(), Offset::ZERO);
                    return Ok(false);
                }
                Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                    // The topic was made anew, or its beginning was deleted.
                    (self.state, self.next) = (State::default(), self.log.start().await?);
                    continue;
                }
                read => read?,
            };
            for record in &read.records {
                let taken = self.state.apply(record.key.as_deref(), record.value.as_deref());
                if let Err(reason) = taken {
                    tracing::warn!(offset = %record.offset, reason, "a record of {TOPIC} is skipped");
                }
            }
            self.next = read.next;
            if self.next >= read.high_watermark {
                return Ok(true);
            }
            wait = Duration::ZERO;
        }
    }

    /// Makes a change. False if all is so already.
    pub async fn change(
        &mut self,
        change: &Change,
        kinds: Kinds,
    ) -> Result<bool, Refused<ClientError>> {
        for _ in 0..ATTEMPTS_MAX {
            self.catch_up(Duration::ZERO).await?;
            let records = self.state.decide(change, kinds).map_err(Refused::Invalid)?;
            if records.is_empty() {
                return Ok(false);
            }
            match self.log.append(self.next, &records).await {
                Ok(Append::Written) => {
                    self.catch_up(Duration::ZERO).await?;
                    return Ok(true);
                }
                Ok(Append::Moved) => {}
                Err(ClientError::Topic { .. }) => make_topic(&self.client, TOPIC).await?,
                Err(error) if error.is_retriable() => {
                    tracing::debug!(%error, "whether {TOPIC} was written to is not known");
                }
                Err(error) => return Err(error.into()),
            }
            timer::sleep(&*self.client.env().clock, PAUSE).await;
        }
        let text = "too many others change pipes at the same time: try again".to_owned();
        Err(Refused::Invalid(text))
    }
}

/// Makes a compacted topic of one partition, if nobody has.
pub(crate) async fn make_topic(client: &Client, name: &'static str) -> Result<(), ClientError> {
    let admin = Admin::new(client.clone());
    let brokers = admin.describe_cluster(false).await?.brokers.len();
    let topic = TopicName::new(name);
    let new = NewTopic {
        partitions: Some(1),
        replication_factor: i16::try_from(brokers.clamp(1, REPLICAS)).ok(),
        ..NewTopic::new(topic.clone()).with_config("cleanup.policy", "compact")
    };
    create(&admin, new).await?;
    // Waits until brokers have heard of it.
    client.topic(&topic, true).await.map(drop)
}
