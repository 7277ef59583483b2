//! Tests an unsaved pipe on sample records, within limits that are safe on a broker.
//!
//! The connector does not run: the test opens no file, port or outside connection, uses no stored
//! secret and writes nothing. Topics and schemas are read with the caller's own client.

use std::collections::BTreeMap;

use keld_client::Admin;
use keld_pipes::{Item, Pipe, PipeDirection};
use serde::Serialize;

use super::config_store::Pipes;
use super::transform_preview::{Trace, TraceOutcome, trace_within};
use crate::command_error::Failure;
use crate::records::{RecordQuery, Records};

const SAMPLE_BYTES_MAX: usize = 256 * 1024;
const RECORDS_MAX: usize = 20;

/// How many of a topic's newest records a pipe is tested on if the user gives no sample.
const NEWEST_RECORDS: usize = 5;

/// The test of a record stops once the record exceeds this many bytes. The limit is needed because
/// each transform can enlarge the record.
const RECORD_BYTES_MAX: usize = 1 << 20;

/// The maximum memory in bytes for lookup tables when a pipe is tested, even if its
/// `enrich.bytes.max` is higher.
const LOOKUP_BYTES_MAX: u64 = 64 << 20;
const LOOKUP_SETTING: &str = "enrich.bytes.max";

/// The maximum number of characters of a record value that a pipe's test report shows.
const SHOWN_CHARS_MAX: usize = 4096;

/// The result of testing a pipe on sample records.
#[derive(Clone, Debug, Serialize)]
pub struct SampleTest {
    /// The number of records in the sample. It can exceed the number tested, because only the
    /// leading records are tested.
    sampled: usize,
    records: Vec<TestedRecord>,
}

#[derive(Clone, Debug, Serialize)]
struct TestedRecord {
    /// The record's value at each step of the pipe test: first the input, then the output of each
    /// transform that ran.
    steps: Vec<TestedStep>,
    outcome: TraceOutcome,
    destination: BTreeMap<&'static str, String>,
}

#[derive(Clone, Debug, Serialize)]
struct TestedStep {
    step: String,
    /// The record's value after this transform, as text. `None` if the transform did not change it.
    text: Option<String>,
    truncated: bool,
}

/// Passes `sample` through a pipe's transforms. If it is empty, a pipe that reads topics is tested
/// on the newest records of its first topic.
pub async fn test_sample(
    admin: &Admin,
    name: &str,
    mut settings: BTreeMap<String, String>,
    sample: &str,
) -> Result<SampleTest, Failure> {
    if sample.len() > SAMPLE_BYTES_MAX {
        let message = format!("the sample exceeds {SAMPLE_BYTES_MAX} bytes: use fewer records");
        return Err(Failure::usage(message));
    }
    let (pipes, env) = (Pipes::of(admin), admin.client().env());
    // Like creating a pipe, this needs permission to read the stored pipes.
    let state = pipes.state().await?;
    if let Some(limit) = settings.get_mut(LOOKUP_SETTING)
        && limit.parse::<u64>().is_ok_and(|bytes| bytes > LOOKUP_BYTES_MAX)
    {
        *limit = LOOKUP_BYTES_MAX.to_string();
    }
    let definition = state.redefined(name, &settings);
    let pipe = definition.parse(name, pipes.kinds()).map_err(Failure::failed)?;
    pipe.check_classes(&state.classes).map_err(Failure::failed)?;
    let items = match &pipe.way {
        PipeDirection::Out { .. } if sample.trim().is_empty() => {
            let topic = pipe.consumed_topics().next().map(str::to_owned).ok_or_else(|| {
                Failure::failed("`from` has only patterns").with_hint("enter a sample")
            })?;
            newest_items(admin, &pipe, &topic, NEWEST_RECORDS).await?
        }
        _ => {
            let now_ns = env.clock.wall_ms().saturating_mul(1_000_000);
            let items = pipes.sample(&pipe, sample.as_bytes(), now_ns);
            items.map_err(|reason| Failure::failed(format!("cannot parse the sample: {reason}")))?
        }
    };
    if items.is_empty() {
        return Err(Failure::failed("there are no records to test").with_hint("enter a sample"));
    }
    let latest = pipes.latest(&pipe).await.map_err(|error| Failure::failed(error.to_string()))?;
    let work = move || {
        let sampled = items.len();
        let trace = |item| trace_within(&pipe, &state.classes, &latest, item, RECORD_BYTES_MAX);
        let records = items.into_iter().take(RECORDS_MAX).map(trace).map(shorten).collect();
        SampleTest { sampled, records }
    };
    env.block("test a pipe", work).await.ok_or_else(Failure::task_lost)
}

pub(super) async fn newest_items(
    admin: &Admin,
    pipe: &Pipe,
    topic: &str,
    count: usize,
) -> Result<Vec<Item>, Failure> {
    let query = RecordQuery {
        topic: topic.to_owned(),
        from: "newest".to_owned(),
        count,
        ..RecordQuery::default()
    };
    let records = Records::open(admin.client(), &query).await?.stored_page().await?;
    let items = Box::pin(keld_connect::decode_sample(admin.client(), pipe, records)).await;
    items.map_err(|error| Failure::failed(error.to_string()))
}

fn shorten(Trace { steps, destination, outcome }: Trace) -> TestedRecord {
    let mut previous = None;
    let steps = steps.iter().map(|step| {
        let is_changed = previous.replace(&step.text) != Some(&step.text);
        let text: String = step.text.chars().take(SHOWN_CHARS_MAX).collect();
        let truncated = is_changed && text.len() < step.text.len();
        TestedStep { step: step.step.clone(), text: is_changed.then_some(text), truncated }
    });
    TestedRecord { steps: steps.collect(), outcome, destination }
}
