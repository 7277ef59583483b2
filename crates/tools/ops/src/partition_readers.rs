//! Lends connections to commands that read many partitions, a few at a time.
//!
//! [`SharedLog::new`] would open new connections for each partition.

use keld_client::{Client, SharedLog};
use keld_types::TopicPartition;
use parking_lot::Mutex;

/// The size limit of one fetch in bytes.
const FETCH_BYTES_MAX: i32 = 8 << 20;

/// One set of connections for each partition that is read at the same time. They are apart from
/// those of the client, whose requests must not wait behind a fetch.
pub(crate) struct PartitionReaders {
    client: Client,
    idle: Mutex<Vec<Client>>,
}

/// The log of one partition. Dropping this passes its connections on to another partition.
pub(crate) struct PartitionReader<'a> {
    pub(crate) log: SharedLog,
    connections: Client,
    readers: &'a PartitionReaders,
}

impl PartitionReaders {
    pub(crate) fn new(client: &Client) -> Self {
        Self { client: client.clone(), idle: Mutex::default() }
    }

    pub(crate) fn open(&self, partition: &TopicPartition) -> PartitionReader<'_> {
        let idle = self.idle.lock().pop();
        let connections = idle.unwrap_or_else(|| self.client.separate());
        let log = SharedLog::sharing(&connections, partition.clone(), FETCH_BYTES_MAX);
        PartitionReader { log, connections, readers: self }
    }
}

impl Drop for PartitionReader<'_> {
    fn drop(&mut self) {
        self.readers.idle.lock().push(self.connections.clone());
    }
}
