//! Finds the topics that a record can reach through `filter` and `route`, whatever its row is.
//!
//! | a comparison of | is |
//! |---|---|
//! | the topic, the key before a `key` step, the offset or the timestamp | known |
//! | `.op` with an operation, or `value`, `.after` or `.before` with null | known: it selects a kind of record |
//! | `.source.table` or another name of the table | known, if the record or its delete event has it |
//! | a column that the table of one of Keld's sources lacks | known |
//! | anything else | unknown, so it drops no removal |

use keld_filter::{Comparison, Condition, Content, Operand, RecordView};
use keld_schemas::{Segment, TypeTree};
use serde_json::{Value, json};

use crate::change_event::is_keld_source;
use crate::pipe_record::Item;
use crate::transform::Transform;
use crate::transform::changes::Selection;

/// The fields of an event's `source` that are the same for all changes of a table.
const TABLE_NAMES: [&str; 5] = ["connector", "name", "db", "schema", "table"];

const OPERATIONS: [&str; 5] = ["c", "r", "u", "d", "t"];

/// The kind of record whose topics are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shape {
    /// A change event with this `op`.
    Event(&'static str),
    /// A row without an envelope.
    Plain,
    Tombstone,
}

/// The records of one key, or of all keys, in the topic of `record`.
pub(super) struct Reach<'a> {
    pub(super) steps: &'a [Transform],
    pub(super) record: &'a Item,
    /// The envelope of `record`, or that of the delete event before a tombstone, or null.
    pub(super) envelope: &'a Value,
    /// False if all keys are meant.
    pub(super) has_key: bool,
    /// The row in `envelope`, if it has more than the key, and so shows the table's columns.
    pub(super) columns: Option<&'a Value>,
}

impl<'a> Reach<'a> {
    /// The topics that a record of this `shape` can have after the last step.
    pub(super) fn topics(&self, shape: Shape) -> Vec<&'a str> {
        let mut outline = json!({ "source": self.envelope["source"] });
        if let Shape::Event(operation) = shape {
            outline["op"] = operation.into();
            outline["after"] = if matches!(operation, "d" | "t") { Value::Null } else { json!({}) };
        }
        // A path may name the payload of Kafka Connect's wrapper.
        outline["payload"] = outline.clone();

        let mut topics = vec![self.record.topic.as_str()];
        for (index, step) in self.steps.iter().enumerate() {
            let decide = |condition: &Condition, topic: &str| {
                let known =
                    Known { shape, outline: &outline, topic, earlier: &self.steps[..index] };
                condition.decide(&mut |comparison| self.compare(comparison, &known))
            };
            match step.selection() {
                None => {}
                Some(Selection::Filter(condition)) => {
                    topics.retain(|topic| decide(condition, topic) != Some(false));
                }
                Some(Selection::Route(target, when)) => {
                    let mut is_reached = false;
                    topics.retain(|topic| {
                        let holds = when.map_or(Some(true), |when| decide(when, topic));
                        is_reached |= holds != Some(false);
                        holds != Some(true)
                    });
                    if is_reached && !topics.contains(&target) {
                        topics.push(target);
                    }
                }
            }
        }
        topics
    }

    fn compare(&self, comparison: Comparison<'_>, known: &Known<'_>) -> Option<bool> {
        let holds = |value: Content<'_>| {
            comparison.holds(&RecordView {
                topic: known.topic,
                partition: self.record.partition,
                offset: self.record.offset,
                timestamp: self.record.timestamp_ms,
                key: self.record.key.as_deref(),
                value,
                types: [&self.record.key_types, &TypeTree::Unknown],
                header: &|_| None,
            })
        };

        let is_known = match comparison.operand() {
            Operand::Topic | Operand::Position => true,
            Operand::Partition => self.has_key,
            Operand::Key => self.has_key && !known.earlier.iter().any(Transform::changes_key),
            Operand::Header | Operand::Size => false,
            Operand::Value if known.shape == Shape::Tombstone && comparison.tests_presence() => {
                return holds(Content::Nothing);
            }
            Operand::Value => comparison.tests_presence(),
            Operand::Field(_) if known.shape == Shape::Plain => false,
            Operand::Field(path) => match &names(path.leading_segments())[..] {
                // A plain row may have a field `op` with other values.
                ["op"] if known.shape == Shape::Tombstone && !comparison.tests_presence() => {
                    OPERATIONS.iter().any(|it| {
                        let event = json!({ "op": it, "payload": { "op": it } });
                        holds(Content::Json(&event)) == Some(true)
                    })
                }
                ["op"] => true,
                ["after"] => comparison.tests_presence(),
                ["before"] => {
                    let lacks_old_row =
                        matches!(known.shape, Shape::Tombstone | Shape::Event("c" | "r" | "t"));
                    comparison.tests_presence() && lacks_old_row
                }
                ["source", name] => {
                    TABLE_NAMES.contains(name) && self.envelope["source"].get(name).is_some()
                }
                ["after", name] => self.lacks_column(name, known.earlier),
                _ => false,
            },
        };
        is_known.then(|| holds(Content::Json(known.outline)))?
    }

    /// A source applies its steps to all its tables, whose keys may be equal.
    fn lacks_column(&self, name: &str, earlier: &[Transform]) -> bool {
        let may_add = |step: &Transform| {
            step.is_parse()
                || step.moves_fields() && step.has_path_to("after")
                || step.changes_value() && step.has_path_to(name)
        };
        is_keld_source(&self.envelope["source"])
            && self.columns.is_some_and(|row| row.get(name).is_none())
            && !earlier.iter().any(may_add)
    }
}

/// A record as one step sees it.
struct Known<'a> {
    shape: Shape,
    /// The fields of its value that do not depend on the row.
    outline: &'a Value,
    topic: &'a str,
    earlier: &'a [Transform],
}

/// The names in `path` within Kafka Connect's wrapper. An index has an empty one.
fn names(path: &[Segment]) -> Vec<&str> {
    let names = path.iter().map(|segment| match segment {
        Segment::Field(name) => name.as_str(),
        Segment::Item(_) => "",
    });
    names.skip_while(|name| *name == "payload").collect()
}
