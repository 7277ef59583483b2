//! Asks pipes to process their dead letters again, and waits for them.
//!
//! The pipe does the work, because only it has the destination's credentials, and no other consumer
//! of its input may get the records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use keld_client::Admin;
use keld_connect::LetterOrigin;
use keld_connect::database_copy::admin::Resync;
use keld_pipes::replay::ReplayPlan;
use keld_pipes::{Change, RedriveCounts, RedriveRequest, State};
use keld_transport::timer;
use keld_types::{IsolationLevel, Offset, TopicName, TopicPartition};
use serde::Serialize;

use super::{POLL_INTERVAL, Pipes, live_state};
use crate::command_error::Failure;
use crate::decoded_batches;
use crate::gaps::Gaps;
use crate::text_formatting::plural;

/// How long a command waits for a pipe that has failed or runs on no node. A failed pipe restarts
/// within a minute.
const STALL_TIMEOUT: Duration = Duration::from_secs(70);

/// The offsets of a dead-letter topic that no redrive has passed.
pub(crate) type PendingOffsets = BTreeMap<TopicPartition, Range<i64>>;

/// The options of a redrive.
#[derive(Clone, Copy, Debug, Default)]
pub struct RedriveOptions {
    /// Whether to process the records. Otherwise they are only counted.
    pub executes: bool,
    /// Whether to process a record even if it is unknown whether its key has a newer one.
    pub is_forced: bool,
}

/// The dead letters that one pipe has got again, or would get.
#[derive(Clone, Debug, Serialize)]
pub struct RedrivenPipe {
    /// The pipe's name.
    pub pipe: String,
    /// The number of dead letters, by the pipe's input topic. That is empty for most of a source's.
    pub topics: BTreeMap<String, u64>,
    /// The outcomes, or `None` in a preview. A database source has none, because it reads its tables.
    pub counts: Option<RedriveCounts>,
    /// Whether the pipe is a database source.
    pub reads_tables: bool,
}

impl RedrivenPipe {
    /// One line that says what the pipe has done, or would do.
    pub fn summary(&self) -> String {
        let pipe = &self.pipe;
        let records = plural(self.topics.values().sum::<u64>(), "record");
        let tables = Vec::from_iter(self.topics.keys().map(String::as_str)).join(", ");
        match self.counts {
            None if self.reads_tables => {
                format!("pipe {pipe} would read the tables of {tables} again")
            }
            None => format!("pipe {pipe} would get {records} again"),
            Some(_) if self.reads_tables => {
                format!("pipe {pipe} reads the tables of {tables} again")
            }
            Some(RedriveCounts { processed, superseded: 0, .. }) => {
                format!("pipe {pipe} processed {}", plural(processed, "record"))
            }
            Some(RedriveCounts { processed, superseded, .. }) => format!(
                "pipe {pipe} processed {}, and left out {superseded} whose key has a newer record",
                plural(processed, "record")
            ),
        }
    }

    /// The records that the pipe has not processed, although it should have.
    pub(crate) fn incomplete(&self, topic: &TopicName) -> Gaps {
        let counts = self.counts.unwrap_or_default();
        let read = format!("`keld consume {topic} -o beginning -e -J`");
        let mut gaps = Gaps::default();
        for (count, outcome, next) in [
            (
                counts.rejected,
                "rejected {} again",
                format!("{read} shows the reasons; correct them, and run the command again"),
            ),
            (
                counts.undecided,
                "kept back {} whose key may have had a newer record that has expired",
                "if that may be overwritten, run the command again with --force".to_owned(),
            ),
            (
                counts.missing,
                "skipped {} without an original",
                format!("a redrive passes them only once, so read them with {read}"),
            ),
        ] {
            if count > 0 {
                let outcome = outcome.replace("{}", &plural(count, "record"));
                gaps.add(format!("pipe {} {outcome}", self.pipe), next);
            }
        }
        gaps
    }
}

/// Has each stored pipe process its own records among the `pending` ones of `topic`. Also returns
/// the names of the pipes that have records, but are not stored.
pub(crate) async fn redrive_pipes(
    admin: &Admin,
    topic: &TopicName,
    pending: &PendingOffsets,
    options: RedriveOptions,
) -> Result<(Vec<RedrivenPipe>, Vec<String>), Failure> {
    let letters = letters_by_pipe(admin, pending).await?;
    if letters.is_empty() {
        return Ok(Default::default());
    }

    let state = Pipes::of(admin).state().await?;
    let topic_id = admin.client().topic(topic, false).await?.id.to_string();
    let (mut redriven, mut unknown) = (Vec::new(), Vec::new());
    for (pipe, letters) in letters {
        let Some(definition) = state.pipes.get(&pipe) else {
            unknown.push(pipe);
            continue;
        };
        state.check_owner(&pipe, None).map_err(|error| Failure::failed(error.to_string()))?;
        if let Some(replay) = options.executes.then(|| replay_of(&state, &pipe)).flatten() {
            return Err(Failure::failed(format!(
                "pipe {pipe} takes part in the replay of {replay}, which replaces dead letters"
            ))
            .with_hint("run the command again when that has ended"));
        }
        let mut request = RedriveRequest {
            topic: topic.to_string(),
            topic_id: topic_id.clone(),
            offsets: pending.iter().map(|(at, it)| (at.partition.get(), it.clone())).collect(),
            is_forced: options.is_forced,
            is_pending: true,
            ..RedriveRequest::default()
        };
        follow(&mut request, state.redrives.get(&pipe));

        let mut topics: BTreeMap<String, u64> = BTreeMap::new();
        for (origin, partition, offset) in letters {
            if request.offsets.get(&partition).is_some_and(|it| it.contains(&offset)) {
                *topics.entry(origin).or_default() += 1;
            }
        }
        if topics.is_empty() {
            continue;
        }

        let source = definition.chosen().get("source").unwrap_or_default().to_ascii_lowercase();
        let reads_tables = matches!(source.as_str(), "postgres" | "mysql");
        let mut counts = None;
        if options.executes && reads_tables {
            // An old change would break the commit order, and the table has the current row.
            for table in topics.keys() {
                let requested = Box::pin(Resync::request(admin.client(), table, Some(&pipe))).await;
                requested.map_err(|error| Failure::failed(error.to_string()))?;
            }
            counts = Some(RedriveCounts::default());
        } else if options.executes {
            counts = Some(Box::pin(execute(admin, &pipe, request)).await?);
        }
        redriven.push(RedrivenPipe { pipe, topics, counts, reads_tables });
    }
    Ok((redriven, unknown))
}

/// The name of the unfinished replay in which `pipe` takes part.
fn replay_of<'a>(state: &'a State, pipe: &str) -> Option<&'a String> {
    let has_pipe = |plan: &ReplayPlan| plan.stages.iter().any(|it| it.is_pipe() && it.name == pipe);
    state.replays.iter().find(|(_, plan)| has_pipe(plan)).map(|(name, _)| name)
}

/// The origin topic, the partition and the offset of each dead letter, by pipe.
async fn letters_by_pipe(
    admin: &Admin,
    pending: &PendingOffsets,
) -> Result<BTreeMap<String, Vec<(String, i32, i64)>>, Failure> {
    let mut letters: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (partition, offsets) in pending {
        let mut next = Offset::new(offsets.start);
        while next.get() < offsets.end {
            let committed = IsolationLevel::ReadCommitted;
            let (batches, after) = decoded_batches::read(admin, partition, next, committed).await?;
            if after <= next {
                return Err(Failure::failed(format!(
                    "{partition} ends at {next}, before {}",
                    offsets.end
                ))
                .with_hint("its leader may have changed; run the command again"));
            }
            next = after;

            let records = batches.iter().flat_map(|batch| &batch.records);
            for record in records.filter(|it| offsets.contains(&it.offset.get())) {
                let Some(origin) = LetterOrigin::of(record) else { continue };
                let place =
                    (origin.topic.to_owned(), partition.partition.get(), record.offset.get());
                letters.entry(origin.pipe.to_owned()).or_default().push(place);
            }
        }
    }
    Ok(letters)
}

/// Makes `request` the one after `previous`, without the offsets that are done.
fn follow(request: &mut RedriveRequest, previous: Option<&RedriveRequest>) {
    request.id = previous.map_or(0, |it| it.id) + 1;
    let done = previous.filter(|it| it.topic_id == request.topic_id);
    for (partition, earlier) in done.into_iter().flat_map(|it| &it.offsets) {
        let offsets = request.offsets.entry(*partition).or_insert(earlier.start..earlier.start);
        offsets.start = offsets.start.max(earlier.start);
    }
}

/// Stores `request` once no other is pending, and waits for the pipe to finish it.
async fn execute(
    admin: &Admin,
    pipe: &str,
    mut request: RedriveRequest,
) -> Result<RedriveCounts, Failure> {
    let mut counts = RedriveCounts::default();
    let mut state = await_idle(admin, pipe, &mut counts).await?;
    loop {
        follow(&mut request, state.redrives.get(pipe));
        if request.offsets.values().all(Range::is_empty) {
            return Ok(counts);
        }

        // A concurrent command may store its own request first.
        let change = Change::Redrive { pipe: pipe.to_owned(), request: Box::new(request.clone()) };
        Pipes::of(admin).change(change).await?;
        state = await_idle(admin, pipe, &mut counts).await?;
        let result = state.redrives.get(pipe).filter(|it| it.id >= request.id);
        let result =
            result.ok_or_else(|| Failure::failed(format!("pipe {pipe} has lost the request")))?;
        counts = result.counts;
        if let Some(error) = &result.error {
            return Err(Failure::failed(format!(
                "pipe {pipe} cannot process its dead letters: {error}"
            ))
            .with_hint("the remaining ones stay pending, so run the command again"));
        }
    }
}

/// Waits until `pipe` has no pending request. Sets `counts` to the result of one that it waited for.
async fn await_idle(
    admin: &Admin,
    pipe: &str,
    counts: &mut RedriveCounts,
) -> Result<State, Failure> {
    let clock = &*admin.client().env().clock;
    let mut deadline = clock.monotonic() + STALL_TIMEOUT;
    let mut has_waited = false;
    loop {
        let state = live_state(&Pipes::of(admin), admin).await?;
        if state.pipes.get(pipe).is_none_or(|it| it.is_paused) {
            return Err(Failure::failed(format!(
                "pipe {pipe} is paused, so it cannot process its dead letters"
            ))
            .with_hint(format!("run `keld pipe resume {pipe}`, and then this command again")));
        }
        let request = state.redrives.get(pipe);
        if !request.is_some_and(|it| it.is_pending) {
            *counts = request.filter(|_| has_waited).map_or(*counts, |it| it.counts);
            return Ok(state);
        }

        if state.statuses.iter().any(|((name, _), status)| name == pipe && status.state != "failed")
        {
            deadline = clock.monotonic() + STALL_TIMEOUT;
        } else if clock.monotonic() >= deadline {
            return Err(Failure::failed(format!(
                "pipe {pipe} is not running, and processes its dead letters once it does"
            ))
            .with_hint(format!("`keld pipe describe {pipe}` shows the cause")));
        }
        has_waited = true;
        timer::sleep(clock, POLL_INTERVAL * 3).await;
    }
}
