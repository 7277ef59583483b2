//! Traces sample input through a pipe's transforms, without writing anything.

use std::collections::BTreeMap;
use std::fmt::Display;

use keld_pipes::{
    Carried, Classes, Item, LookupTables, MatchCounts, Payload, Pipe, PipeDirection, RecordKind,
    StepRunner, Steps, Transform,
};
use serde::{Serialize, Serializer};
use serde_json::Value;

/// A preview of what a pipe (built-in connector) does with one input item: the result of each
/// transform, and the destination.
#[derive(Clone, Debug, Serialize)]
pub struct Trace {
    /// The input, followed by the output of each transform.
    pub steps: Vec<TraceStep>,
    /// Where the pipe would write the record. The entries are the record's `key`, and either
    /// `topic` and `class` (the priority class of the event) or `sink`. Empty if a transform
    /// dropped the record.
    #[serde(flatten)]
    pub destination: BTreeMap<&'static str, String>,
    /// The outcome of passing the record through the pipe's transforms.
    #[serde(skip)]
    pub outcome: TraceOutcome,
}

/// The outcome for a record after it has passed through the transforms of a pipe (built-in
/// connector).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TraceOutcome {
    /// The pipe would write the record to its destination.
    Written,
    /// A `filter` transform of the pipe dropped the record.
    Dropped,
    /// The record would go to the dead-letter topic.
    DeadLetter,
    /// The pipe would stop before the record.
    Stops,
    /// The pipe's transforms made the record too large for the preview to continue.
    TooLarge,
}

/// A transform and its output.
#[derive(Clone, Debug, Serialize)]
pub struct TraceStep {
    /// The transform that produced this step. Empty for the first step, which shows the unchanged
    /// input.
    pub step: String,
    /// The previewed item as text, after this step's transform has been applied.
    #[serde(rename = "value", serialize_with = "json_or_string")]
    pub text: String,
}

fn json_or_string<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    match serde_json::from_str::<Value>(text) {
        Ok(json) => json.serialize(serializer),
        Err(_) => serializer.serialize_str(text),
    }
}

/// Previews a pipe (built-in connector) by passing one item through its transforms and recording
/// each result. `latest` holds the lookup tables that the transforms use.
pub fn trace(pipe: &Pipe, classes: &Classes, latest: &LookupTables, item: Item) -> Trace {
    trace_within(pipe, classes, latest, item, usize::MAX)
}

/// Like [`trace`], but stops before a transform whose input has more than `bytes_max` bytes.
pub(super) fn trace_within(
    pipe: &Pipe,
    classes: &Classes,
    latest: &LookupTables,
    mut item: Item,
    bytes_max: usize,
) -> Trace {
    let mut steps = vec![TraceStep { step: String::new(), text: item.text().into_owned() }];
    let mut shown = item.clone();
    pipe.classify(&mut shown, false);
    let traced = latest.run_steps(&mut shown, &pipe.steps, |_, step, item| {
        if steps.last().is_some_and(|input| input.text.len() > bytes_max) {
            return Err(TraceOutcome::TooLarge);
        }
        let result = step.apply(item, latest);
        let text = match &result {
            Ok(true) => match (step.subject().and(latest.schema.as_ref()), &item.value) {
                (Some(schema), Payload::Bytes(bytes)) => {
                    format!("{} bytes by schema {}", bytes.len(), schema.id)
                }
                _ => item.text().into_owned(),
            },
            Ok(false) => "dropped".to_owned(),
            Err(reason) => format!("goes to {}: {reason}", pipe.errors),
        };
        steps.push(TraceStep { step: step.text.clone(), text });
        result.map_err(|_| TraceOutcome::DeadLetter)
    });
    let mut trace = Trace { steps, destination: BTreeMap::new(), outcome: TraceOutcome::Written };
    if let Err(outcome) = traced {
        return Trace { outcome, ..trace };
    }

    // The steps show what happens to the value. Only the runner knows where removals go.
    let steps =
        Steps { pipe, tables: latest, matches: &MatchCounts::default(), is_compacted: false };
    // The trace also shows the steps for a record that its source could not parse.
    item.parse_error = None;
    // A sample has only values, but most tables have a key.
    let is_of_row = shown.kind.is_change_event() && shown.kind != RecordKind::Truncation;
    if is_of_row && item.key.is_none() && !pipe.steps.iter().any(Transform::changes_key) {
        item.key = Some("KEY".into());
    }
    let Carried { outcome, removals } = match StepRunner::default().carry(steps, &mut item) {
        Ok(carried) => carried,
        Err(unknown) if matches!(pipe.way, PipeDirection::Out { .. }) => {
            return trace
                .stop(format!("unless the record's key or an earlier record shows it, {unknown}"));
        }
        Err(unknown) => return trace.stop(unknown),
    };
    let written = (outcome == Ok(true)).then_some(&item);
    if let Some(conflict) =
        removals.iter().chain(written).find_map(|it| pipe.check_key(it, false).err())
    {
        return trace.stop(conflict);
    }

    match outcome {
        Ok(true) if shown.kind.is_removal() && item.value != shown.value => {
            trace.note(item.text().into_owned());
        }
        Ok(false) if traced == Ok(true) => trace.note("dropped".to_owned()),
        Err(ref failure) => trace.note(format!("goes to {}: {}", pipe.errors, failure.error)),
        Ok(_) => {}
    }
    for removal in &removals {
        let place = destination(pipe, classes, removal);
        let place: Vec<_> = place.iter().map(|(name, value)| format!("{name} {value}")).collect();
        trace.note(format!("removal for {}: {}", place.join(", "), removal.text()));
    }
    match outcome {
        Ok(true) => Trace { destination: destination(pipe, classes, &item), ..trace },
        Ok(false) => Trace { outcome: TraceOutcome::Dropped, ..trace },
        Err(_) => Trace { outcome: TraceOutcome::DeadLetter, ..trace },
    }
}

impl Trace {
    /// Adds a line that is not the output of one transform.
    fn note(&mut self, text: String) {
        self.steps.push(TraceStep { step: String::new(), text });
    }

    fn stop(mut self, reason: impl Display) -> Self {
        self.note(format!("stops the pipe: {reason}"));
        Self { outcome: TraceOutcome::Stops, ..self }
    }
}

/// The entries of [`Trace::destination`] for a transformed item.
fn destination(pipe: &Pipe, classes: &Classes, item: &Item) -> BTreeMap<&'static str, String> {
    let mut destination = BTreeMap::new();
    match &pipe.way {
        PipeDirection::In { .. } => {
            let class = pipe.class_of(classes, item);
            destination.insert("topic", pipe.topic_of(class, item).0);
            destination.insert("class", class.name.clone());
        }
        PipeDirection::Out { from, .. } if pipe.target_topic().is_some() => {
            let routed = Some(&*item.topic).filter(|topic| !from.iter().any(|it| it == topic));
            destination.extend(routed.or(pipe.target_topic()).map(|to| ("topic", to.to_owned())));
        }
        PipeDirection::Out { kind, .. } => {
            destination.insert("sink", kind.name.to_owned());
        }
    }
    if let Some(key) = &item.key {
        destination.insert("key", String::from_utf8_lossy(key).into_owned());
    }
    destination
}
