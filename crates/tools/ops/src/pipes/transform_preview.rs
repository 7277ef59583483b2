//! Traces sample input through a pipe's transforms, without writing anything.

use std::collections::BTreeMap;

use keld_pipes::{Classes, Item, LookupTables, Pipe, PipeDirection};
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
    let mut destination = BTreeMap::new();
    let carried = latest.run_steps(&mut item, &pipe.steps, |_, step, item| {
        if steps.last().is_some_and(|input| input.text.len() > bytes_max) {
            return Err(TraceOutcome::TooLarge);
        }
        let result = step.apply(item, latest);
        let text = match &result {
            Ok(true) => match (step.subject().and(latest.schema.as_ref()), item.bytes()) {
                (Some(schema), Some(bytes)) => {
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
    match carried {
        Ok(true) => {}
        Ok(false) => return Trace { steps, destination, outcome: TraceOutcome::Dropped },
        Err(outcome) => return Trace { steps, destination, outcome },
    }

    if let Err(conflict) = pipe.check_key(&item, false) {
        steps.push(TraceStep { step: String::new(), text: format!("stops the pipe: {conflict}") });
        return Trace { steps, destination, outcome: TraceOutcome::Stops };
    }

    match &pipe.way {
        PipeDirection::In { .. } => {
            let class = pipe.class_of(classes, &item);
            destination.insert("topic", pipe.topic_of(class, &item).0);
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
    Trace { steps, destination, outcome: TraceOutcome::Written }
}
