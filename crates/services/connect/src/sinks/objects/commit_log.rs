//! Commits the files of one partition together with its offset.
//!
//! A commit is the object `_keld/PIPE/TOPIC/PARTITION/NUMBER`, which is created exclusively.
//!
//! | bytes | content |
//! |---|---|
//! | up to the first line feed | a [`Header`] as JSON |
//! | the rest | the contents of the header's files, in order |
//!
//! Publishing copies the files to their paths, and then adds a commit without them. Any writer can
//! repeat that, and does so before it commits its own files and deletes the earlier commits. No
//! commit is replaced, because some stores allow only one write per second to a name.
//!
//! A stalled writer can therefore create a commit whose number was used and deleted. Only the
//! commit with the highest number is ever published, so that one has no effect.

use std::sync::Arc;

use bytes::Bytes;
use keld_object_store::ObjectStore;
use keld_types::TopicPartition;
use serde::{Deserialize, Serialize};

use super::ATTEMPTS_MAX;
use crate::pipe_error::PipeError;
use crate::sink_positions::{PartitionIdentity, position_note};
use crate::source_offsets::to_value;
use crate::term_fence::TermFence;

/// The directory of all commits. Query engines skip names that start with an underscore.
pub(super) const ROOT: &str = "_keld";

/// A file's path below the sink's location, and its content.
pub(super) type OutputFile = (String, Vec<u8>);

#[derive(Serialize, Deserialize)]
struct Header {
    position: String,
    /// The term of the pipe's cluster, once one has taken over.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    claim: String,
    /// The path and the size in bytes of each unpublished file.
    files: Vec<(String, usize)>,
}

/// The newest commit of a partition.
#[derive(Default)]
pub(super) struct Head {
    number: u64,
    /// The topic's ID and the next offset, or empty before the first commit.
    pub(super) position: String,
    pub(super) claim: String,
}

pub(super) struct CommitLog {
    store: Arc<dyn ObjectStore>,
    directory: String,
}

fn encode(position: String, claim: String, files: Vec<OutputFile>) -> Bytes {
    let sizes = files.iter().map(|(path, content)| (path.clone(), content.len())).collect();
    let mut bytes =
        format!("{}\n", to_value(&Header { position, claim, files: sizes })).into_bytes();
    for (_, content) in files {
        bytes.extend(content);
    }
    bytes.into()
}

fn decode(mut bytes: Bytes) -> Option<(Header, Bytes)> {
    let line = bytes.split_to(bytes.iter().position(|byte| *byte == b'\n')? + 1);
    let header: Header = serde_json::from_slice(&line).ok()?;
    let size = header.files.iter().try_fold(0_usize, |sum, (_, size)| sum.checked_add(*size))?;
    let is_inside = |path: &str| path.split('/').all(|part| !matches!(part, "" | "." | ".."));
    let is_valid = size == bytes.len() && header.files.iter().all(|(path, _)| is_inside(path));
    is_valid.then_some((header, bytes))
}

impl CommitLog {
    pub(super) fn new(
        store: &Arc<dyn ObjectStore>,
        pipe: &str,
        partition: &TopicPartition,
    ) -> Self {
        let directory = format!("{ROOT}/{pipe}/{}/{}", partition.topic, partition.partition);
        Self { store: Arc::clone(store), directory }
    }

    fn key(&self, number: u64) -> String {
        format!("{}/{number:020}", self.directory)
    }

    /// The numbers of the stored commits, in ascending order.
    async fn numbers(&self) -> Result<Vec<u64>, PipeError> {
        let objects = self.store.list(&self.directory, "").await?;
        Ok(objects.iter().filter_map(|object| object.name.parse().ok()).collect())
    }

    /// Publishes the newest commit unless that is done, and returns it.
    pub(super) async fn recover(&self) -> Result<Head, PipeError> {
        for _ in 0..ATTEMPTS_MAX {
            let mut numbers = self.numbers().await?;
            let Some(mut number) = numbers.pop() else { return Ok(Head::default()) };
            let key = self.key(number);
            let bytes = self.store.get(&key, None).await?;
            // Since the listing, the commit may have been deleted and created by a stalled writer.
            if self.numbers().await?.last() != Some(&number) {
                continue;
            }

            let (header, mut contents) = bytes.and_then(decode).ok_or_else(|| {
                PipeError::data(format!("{} is damaged: restore it", self.store.location(&key)))
            })?;
            for (path, size) in &header.files {
                self.store.put(path, contents.split_to(*size)).await?;
            }
            if !header.files.is_empty() {
                numbers.push(number);
                number = number.saturating_add(1);
                let published = encode(header.position.clone(), header.claim.clone(), Vec::new());
                if !self.store.put_if_absent(&self.key(number), published).await? {
                    continue;
                }
            }
            for earlier in numbers {
                self.store.delete(&self.key(earlier)).await?;
            }
            return Ok(Head { number, position: header.position, claim: header.claim });
        }
        Err(PipeError::unavailable(format!("{} keeps changing", self.location())))
    }

    /// Like [`Self::recover`], but fails if a successor has claimed the partition, and otherwise
    /// claims it. A stale commit has the number of the claim or a lower one, and so has no effect.
    pub(super) async fn claim(
        &self,
        fence: &TermFence,
        (partition, identity): (&TopicPartition, &PartitionIdentity),
    ) -> Result<Head, PipeError> {
        for _ in 0..ATTEMPTS_MAX {
            let head = self.recover().await?;
            let release = || format!("remove `claim` from the commits in {}", self.location());
            fence.check(&head.claim, release).await?;
            let Some(claim) = fence.claim(&head.claim) else { return Ok(head) };

            let note = identity.before_failback(&head.position);
            let note = note.as_deref().unwrap_or(&head.position);
            if let Some(surplus) = identity.surplus(note) {
                fence.report_surplus(partition, surplus).await?;
            }
            let position = position_note(&identity.topic_id, identity.position(note));
            self.append(&Head { claim, ..head }, position, Vec::new()).await?;
        }
        Err(PipeError::unavailable(format!("{} keeps changing", self.location())))
    }

    fn location(&self) -> String {
        self.store.location(&self.directory)
    }

    /// Tries to commit `files` after `head`, and publishes the newest commit. Returns false if that
    /// does not have `position`, because another writer has committed.
    pub(super) async fn append(
        &self,
        head: &Head,
        position: String,
        files: Vec<OutputFile>,
    ) -> Result<bool, PipeError> {
        let key = self.key(head.number.saturating_add(1));
        self.store.put_if_absent(&key, encode(position.clone(), head.claim.clone(), files)).await?;
        Ok(self.recover().await?.position == position)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use keld_config::SslOptions;
    use keld_env::os::OsRuntime;
    use keld_object_store::{Backend, StoreConfig};
    use keld_types::{PartitionIndex, TopicName};

    use super::*;

    #[test]
    fn an_interrupted_commit_is_published_and_a_stalled_writer_publishes_nothing() {
        let root = tempfile::tempdir().expect("a directory");
        let runtime = OsRuntime::start(1, 1).expect("a runtime");
        let config = StoreConfig {
            backend: Backend::Directory(root.path().into()),
            prefix: String::new(),
            tls: SslOptions::default(),
            timeout: Duration::from_secs(60),
        };
        let store = keld_object_store::open(&runtime.env(), &config).expect("a store");
        let run = async move {
            let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
            let log = CommitLog::new(&store, "p", &partition);
            let file = |name: &str| vec![(format!("t/{name}"), name.as_bytes().to_vec())];
            let stalled = log.recover().await.expect("no commit");

            // A writer dies after its commit, and before it has published anything.
            store
                .put(&log.key(1), encode("id 5".into(), String::new(), file("first")))
                .await
                .expect("stored");
            assert_eq!(log.append(&stalled, "id 7".into(), file("loser")).await, Ok(false));
            let head = log.recover().await.expect("a commit");
            assert_eq!(head.position, "id 5");
            assert_eq!(log.append(&head, "id 9".into(), file("second")).await, Ok(true));

            // The first commit is deleted now, so its number is free.
            assert_eq!(log.append(&stalled, "id 7".into(), file("zombie")).await, Ok(false));
            let files = store.list("t", "").await.expect("listed");
            let files: Vec<_> = files.iter().map(|it| (it.name.as_str(), it.bytes)).collect();
            assert_eq!(files, [("first", 5), ("second", 6)]);
            assert_eq!(log.numbers().await, Ok(vec![4]));
        };
        runtime.block_on(run).expect("the test passes");
    }
}
