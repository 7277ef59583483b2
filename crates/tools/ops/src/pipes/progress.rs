//! The progress of a pipe, which outlives the pipe itself, and `keld pipe reset`, which deletes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_client::{Admin, ClientError, OffsetSpec};
use keld_connect::{KINDS, pipe_offsets};
use keld_pipes::{Change, InputStart, InputStarts, Pipe, PipeDirection, State};
use keld_transport::timer;
use keld_types::{GroupId, IsolationLevel, TopicName, TopicPartition};
use serde::Serialize;

use super::config_store::Pipes;
use crate::command_error::Failure;
use crate::group_backlog::backlog;
use crate::text_formatting::{plural, shell_quote};

/// How long a report waits for a pipe's offsets. It is most needed while their brokers are down.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a reset waits for the nodes to stop the pipe. A node that is down never confirms.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How many inputs a sentence names.
const NAMED_MAX: usize = 3;

/// Where a pipe continues in one of its inputs.
#[derive(Clone, Debug, Serialize)]
pub struct InputPosition {
    /// A partition, or a file with its node.
    input: String,
    /// The offset in a partition, or the byte in a file.
    position: i64,
}

/// The progress that `keld pipe reset` deletes.
#[derive(Debug)]
pub struct PipeReset {
    name: String,
    /// `None` if the pipe is not stored in the cluster.
    is_paused: Option<bool>,
    /// Where the pipe would continue without the reset.
    pub positions: Vec<InputPosition>,
    reads_topics: bool,
    reads_files: bool,
}

pub(super) fn group(pipe: &str) -> GroupId {
    GroupId::new(format!("keld-pipe-{pipe}"))
}

pub(crate) async fn in_time<T>(
    admin: &Admin,
    read: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    let clock = &*admin.client().env().clock;
    let result = timer::until(clock, clock.monotonic() + READ_TIMEOUT, read).await;
    let what = "reading the pipe's offsets".to_owned();
    result.unwrap_or(Err(ClientError::Timeout { what, after: READ_TIMEOUT }))
}

/// The offsets that `pipe` has not processed. `None` for a source, and if they are unknown.
pub(crate) async fn lag(admin: &Admin, pipe: &Pipe) -> Option<i64> {
    let PipeDirection::Out { .. } = pipe.way else { return None };
    let read = async {
        let mut topics: BTreeSet<_> = pipe.consumed_topics().map(TopicName::new).collect();
        if pipe.topic_patterns().next().is_some() {
            let listed = admin.list_topics(false).await?.into_iter().map(|topic| topic.name);
            topics.extend(listed.filter(|name| pipe.consumes(name.as_str())));
        }
        backlog(admin, &group(&pipe.name), topics, &[]).await
    };
    in_time(admin, Box::pin(read)).await.ok()
}

/// The current log start offsets of the topics that the pipe `name` consumes. A paused pipe has yet
/// to find its gaps, and the gap of a stopped one can have grown.
pub(super) async fn log_starts(
    admin: &Admin,
    state: &State,
    name: &str,
) -> Result<InputStarts, Failure> {
    let mut starts = InputStarts::new();
    let pipe = state.pipes.get(name).and_then(|it| it.parse(name, KINDS).ok());
    let Some(pipe) = pipe.filter(|it| matches!(it.way, PipeDirection::Out { .. })) else {
        return Ok(starts);
    };

    let listed = admin.list_topics(true).await?.into_iter().map(|topic| topic.name);
    let names: Vec<TopicName> = listed.filter(|it| pipe.consumes(it.as_str())).collect();
    let metadata = admin.client().refresh_topics(names.clone(), false).await?;
    let mut wanted = BTreeMap::new();
    for name in names {
        let Some(topic) = metadata.topics.get(&name) else { continue };
        let partitions =
            topic.partitions.iter().map(|it| TopicPartition::new(name.clone(), it.index));
        wanted.extend(partitions.map(|partition| (partition, OffsetSpec::Earliest)));
        starts.insert(
            name.to_string(),
            InputStart { topic_id: topic.id.to_string(), ..InputStart::default() },
        );
    }

    for (partition, listed) in admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await? {
        let listed =
            listed.map_err(|error| ClientError::Api { what: partition.to_string(), error })?;
        if let Some(start) =
            starts.get_mut(partition.topic.as_str()).filter(|_| listed.offset.get() > 0)
        {
            start.offsets.insert(partition.partition.get(), listed.offset.get());
        }
    }
    Ok(starts)
}

/// The committed offsets of the pipe `name`, in the topics of `pipe` if that is given.
async fn topic_positions(
    admin: &Admin,
    name: &str,
    pipe: Option<&Pipe>,
) -> Result<Vec<InputPosition>, ClientError> {
    let committed = admin.list_group_offsets(&group(name), None).await?.into_iter();
    let read = committed.filter(|(at, _)| pipe.is_none_or(|pipe| pipe.consumes(at.topic.as_str())));
    let positions = read.filter_map(|(partition, offset)| {
        Some(InputPosition { input: partition.to_string(), position: offset.ok()?.offset.get() })
    });
    Ok(positions.collect())
}

async fn file_positions(admin: &Admin, name: &str) -> Result<Vec<InputPosition>, ClientError> {
    let stored = pipe_offsets::positions(admin.client(), name).await?;
    let positions = stored.iter().filter_map(|(key, stored)| {
        let input =
            format!("{} (node {})", stored["path"].as_str()?, pipe_offsets::worker_of(key)?);
        Some(InputPosition { input, position: stored["end"].as_i64()? })
    });
    Ok(positions.collect())
}

/// Says where each of `pipes` resumes, if a pipe of its name has read some of its input already.
pub fn resume_notes<'a>(admin: &'a Admin, pipes: &'a [Pipe]) -> BoxFuture<'a, Vec<String>> {
    Box::pin(async move {
        let mut notes = Vec::new();
        if !pipes.is_empty() {
            let state = in_time(admin, Pipes::of(admin).state()).await.unwrap_or_default();
            for pipe in pipes {
                notes.extend(resume_note(admin, &state, pipe).await);
            }
        }
        notes
    })
}

fn resume_note<'a>(
    admin: &'a Admin,
    state: &'a State,
    pipe: &'a Pipe,
) -> BoxFuture<'a, Option<String>> {
    Box::pin(async move {
        let name = &pipe.name;
        let is_sink = matches!(pipe.way, PipeDirection::Out { .. });
        if is_sink && state.progress_of(name).has_other_target(&pipe.settings) {
            return Some(format!(
                "note: pipe {name} has another target, so it reads its input from the start"
            ));
        }

        let (unit, read) = match &pipe.way {
            PipeDirection::Out { .. } => {
                ("offset", in_time(admin, topic_positions(admin, name, Some(pipe))).await)
            }
            _ if pipe.kind().name == "file" => {
                ("byte", in_time(admin, file_positions(admin, name)).await)
            }
            PipeDirection::In { .. } => return None,
        };
        let mut positions = match read {
            Ok(positions) => positions,
            Err(error) => {
                return Some(format!(
                    "note: cannot tell whether pipe {name} resumes at earlier offsets: {error}"
                ));
            }
        };
        positions.retain(|it| it.position > 0);

        let named = positions
            .iter()
            .take(NAMED_MAX)
            .map(|it| format!("{} at {unit} {}", it.input, it.position));
        let others = positions.len().saturating_sub(NAMED_MAX);
        let inputs: Vec<_> =
            named.chain((others > 0).then(|| plural(others, "other input"))).collect();
        (!inputs.is_empty()).then(|| {
            format!(
                "note: pipe {name} resumes {}; to read the input again, run `keld pipe reset {} --execute`, \
                 which keeps the records that the pipe has written",
                inputs.join(", "),
                shell_quote(name)
            )
        })
    })
}

impl PipeReset {
    /// Reads the progress of the pipe `name`, which may be deleted or belong to `keld pipe run`.
    pub fn plan<'a>(admin: &'a Admin, name: &'a str) -> BoxFuture<'a, Result<Self, Failure>> {
        Box::pin(async move {
            let mut state = Pipes::of(admin).state().await?;
            state.check_owner(name, None).map_err(Failure::failed)?;
            let definition = state.pipes.remove(name);
            let pipe = definition.as_ref().map(|it| it.parse(name, KINDS));
            let source = match pipe.transpose().map_err(Failure::failed)?.map(|pipe| pipe.way) {
                Some(PipeDirection::In { kind, .. }) => Some(kind.name),
                _ => None,
            };
            if let Some(source) = source.filter(|source| *source != "file") {
                return Err(Failure::failed(format!(
                    "pipe {name} has the source {source}, which cannot be reset"
                ))
                .with_hint("for a database, `keld pipe resync` reads a table again"));
            }

            let reads_topics = source.is_none();
            let reads_files = source.is_some() || definition.is_none();
            let mut positions = Vec::new();
            if reads_topics {
                positions.extend(topic_positions(admin, name, None).await?);
            }
            if reads_files {
                positions.extend(file_positions(admin, name).await?);
            }
            if definition.is_none() && positions.is_empty() {
                return Err(Failure::failed(format!(
                    "there is no pipe {name}, and no progress under that name"
                ))
                .with_hint("`keld pipe list` shows all pipes"));
            }

            let is_paused = definition.map(|it| it.is_paused);
            Ok(Self { name: name.to_owned(), is_paused, positions, reads_topics, reads_files })
        })
    }

    /// Deletes the progress, and pauses a running pipe meanwhile. Returns a sentence for the user.
    pub fn execute<'a>(&'a self, admin: &'a Admin) -> BoxFuture<'a, Result<String, Failure>> {
        Box::pin(async move {
            let name = &self.name;
            let pipes = Pipes::of(admin);
            let is_running = self.is_paused == Some(false);
            if is_running {
                pipes.change(Change::Pause(name.clone())).await?;
            }
            let deleted = self.delete(admin, &pipes).await;
            if is_running {
                pipes.change(Change::Resume(name.clone())).await?;
            }
            deleted?;

            Ok(match self.is_paused {
                Some(true) => format!("pipe {name} is reset, and is still paused"),
                Some(false) => format!("pipe {name} is reset, and reads its input again"),
                None => format!("the progress of pipe {name} is deleted"),
            })
        })
    }

    async fn delete(&self, admin: &Admin, pipes: &Pipes) -> Result<(), Failure> {
        // A node that reads the pause and the resumption at once would keep the pipe running.
        let client = admin.client();
        let clock = &*client.env().clock;
        let deadline = clock.monotonic() + STOP_TIMEOUT;
        while clock.monotonic() < deadline
            && pipes.state().await?.statuses.keys().any(|(pipe, _)| *pipe == self.name)
        {
            timer::sleep(clock, POLL_INTERVAL).await;
        }

        let failed = |error| Failure::failed(format!("cannot reset pipe {}: {error}", self.name));
        if self.reads_topics {
            pipe_offsets::reset_sink(client, &self.name, &group(&self.name))
                .await
                .map_err(failed)?;
        }
        if self.reads_files {
            pipe_offsets::rewind_files(client, &self.name).await.map_err(failed)?;
        }
        Ok(())
    }
}
