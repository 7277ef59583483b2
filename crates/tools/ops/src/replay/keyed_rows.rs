//! Checks the readers that keep the latest record of each key. The corrected records land at the
//! end of their topic, where they would replace later values (`docs/design/replay.md#keys`).

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use keld_client::{Admin, OffsetSpec};
use keld_connect::replay::{DryRun, SinkRows};
use keld_pipes::replay::{ReplayPlan, RowIdentity, StageRole};
use keld_pipes::{Item, Pipe, RecordKind, State, Transform};

use super::positions::{self, MonitoredScan};
use super::report::{Findings, pipe_failure};
use crate::command_error::{Failure, Outcome};
use crate::progress_reporter::Monitor;
use crate::sql_definitions::{inputs, read_views};
use crate::text_formatting::grouped_plural;
use crate::topics::erase::erasure_status;

/// The most keys of the range for one sink. Its node keeps about 200 bytes for each.
const SINK_KEYS_MAX: usize = 1_000_000;

/// The readers of all topics in a replay that go by key.
pub(super) struct KeyedReaders {
    readers: Vec<KeyedReader>,
    /// The sinks that cannot find the rows of records that compaction has removed.
    blind_sinks: Vec<(String, String)>,
}

struct KeyedReader {
    /// Its kind and name.
    label: String,
    topic: String,
    /// `None` if it goes by the record key.
    sink: Option<SinkRows>,
    has_key_step: bool,
    /// Whether it is the corrected sink, which gets its records under their own offsets.
    is_root: bool,
    is_compacted: bool,
    /// The hashes of the keys in the range, before and after the replay.
    old_keys: BTreeSet<u64>,
    new_keys: BTreeSet<u64>,
}

/// A collision only makes a check refuse, or a count inexact.
pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl KeyedReader {
    async fn key(&mut self, item: &Item, decoder: &mut DryRun) -> Result<Option<u64>, Failure> {
        if let Some(sink) = &mut self.sink {
            return Ok(sink.key(item).await.map_err(pipe_failure)?.map(|it| hash(it.bytes)));
        }
        let mut item = item.clone();
        decoder.decode(&mut item).await.map_err(pipe_failure)?;
        Ok(item.key.map(hash))
    }
}

impl KeyedReaders {
    /// `pipes` has the definitions by the index of their stage.
    pub(super) async fn find(
        admin: &Admin,
        plan: &ReplayPlan,
        (state, pipes): (&State, &BTreeMap<usize, Pipe>),
    ) -> Result<Self, Failure> {
        let mut compacted = BTreeSet::new();
        for topic in plan.topic_ids.keys() {
            if erasure_status(admin, topic).await?.is_compacted {
                compacted.insert(topic);
            }
        }
        let reader = |label: String, topic: &String| KeyedReader {
            label,
            topic: topic.clone(),
            sink: None,
            has_key_step: false,
            is_root: false,
            is_compacted: compacted.contains(topic),
            old_keys: BTreeSet::new(),
            new_keys: BTreeSet::new(),
        };

        let mut found = Self { readers: Vec::new(), blind_sinks: Vec::new() };
        let views = read_views(admin).await?;
        for (index, stage) in plan.stages.iter().enumerate() {
            let own = stage.outputs.iter().filter(|it| compacted.contains(it));
            found.readers.extend(own.map(|topic| reader("its compaction".to_owned(), topic)));

            let view = views.get(&stage.name).filter(|_| stage.role == StageRole::View);
            for topic in &stage.inputs {
                let is_latest =
                    |it: &&serde_json::Value| it["topic"] == *topic && it["rows"] != "records";
                if view.is_some_and(|view| inputs(view).iter().any(is_latest)) {
                    found.readers.push(reader(stage.label(), topic));
                }

                let Some((pipe, identity)) = pipes.get(&index).zip(stage.identities.get(topic))
                else {
                    continue;
                };
                let has_key_step = pipe.steps.iter().any(Transform::changes_key);
                if compacted.contains(topic) && (has_key_step || *identity == RowIdentity::Position)
                {
                    found.blind_sinks.push((stage.label(), topic.clone()));
                }
                if *identity != RowIdentity::Position && plan.topic_ids.contains_key(topic) {
                    let rows =
                        SinkRows::new(admin.client(), (state, pipe), topic, identity.clone());
                    let sink = Some(Box::pin(rows).await.map_err(pipe_failure)?);
                    let is_root = index == 0;
                    found.readers.push(KeyedReader {
                        sink,
                        has_key_step,
                        is_root,
                        ..reader(stage.label(), topic)
                    });
                }
            }
        }
        Ok(found)
    }

    fn readers_of(&mut self, topic: &str) -> Vec<&mut KeyedReader> {
        self.readers.iter_mut().filter(|it| it.topic == topic).collect()
    }

    /// Takes in a stored record of the range.
    pub(super) async fn add_old(&mut self, item: &Item, decoder: &mut DryRun) -> Outcome {
        for reader in self.readers_of(&item.topic) {
            let Some(sink) = &mut reader.sink else {
                let key = reader.key(item, decoder).await?;
                reader.old_keys.extend(key);
                continue;
            };
            let keys =
                sink.written(item).await.map_err(pipe_failure)?.into_iter().filter_map(|it| it.0);
            reader.old_keys.extend(keys.map(|it| hash(it.bytes)));
            if reader.old_keys.len() > SINK_KEYS_MAX {
                let rows = grouped_plural(SINK_KEYS_MAX as u64, "row");
                return Err(Failure::failed(format!(
                    "the range has more than {rows} of {}",
                    reader.label
                ))
                .with_hint("replay it in parts"));
            }
        }
        Ok(())
    }

    /// Takes in a corrected record.
    pub(super) async fn add_new(&mut self, item: &Item, decoder: &mut DryRun) -> Outcome {
        for reader in self.readers_of(&item.topic) {
            let key = reader.key(item, decoder).await?;
            reader.new_keys.extend(key);
        }
        Ok(())
    }

    /// Reads the records outside the range. The corrected records of the `unknown` topics were not
    /// seen.
    pub(super) async fn check(
        &mut self,
        (admin, decoder): (&Admin, &mut DryRun),
        plan: &ReplayPlan,
        unknown: &BTreeSet<&String>,
        findings: &mut Findings,
        monitor: &mut dyn Monitor,
    ) -> Outcome {
        for (label, topic) in &self.blind_sinks {
            findings.refuse(
                format!(
                    "{label} has rows of records that the compaction of {topic} may have \
                     removed, and cannot find them"
                ),
                "write to a new table or index instead, for which the pipe starts over",
            );
        }

        for reader in &mut self.readers {
            let (label, topic) = (reader.label.clone(), reader.topic.clone());
            let Some((_, partitions)) = positions::describe(admin, &topic).await? else { continue };
            let is_known = !unknown.contains(&topic);
            let overridden =
                Box::pin(reader.read_others((admin, decoder), plan, is_known, findings, monitor))
                    .await?;
            if overridden > 0 {
                findings.refuse(
                    format!(
                        "{topic} has later records of {}, which the corrected ones would \
                         override for {label}",
                        grouped_plural(overridden, "key")
                    ),
                    match plan.scope.range.until_ms {
                        Some(_) => "omit --until, to replay up to now",
                        None => "start the range earlier, so that it has those late records",
                    },
                );
            }

            // A row whose corrected records are gone goes back to its record before the range.
            let starts = positions::offsets(admin, &partitions, OffsetSpec::Earliest).await?;
            let may_lack_records = reader.is_compacted || starts.values().any(|it| *it > 0);
            let lost = reader.old_keys.difference(&reader.new_keys).count() as u64;
            if may_lack_records && lost > 0 {
                let keys = grouped_plural(lost, "key");
                let reason = format!(
                    "up to {keys} of {topic} would be removed for {label}, but may have had \
                     earlier values that the topic no longer has"
                );
                findings.warn(format!("keys:{topic}"), reason);
            }
        }
        Ok(())
    }
}

impl KeyedReader {
    /// Reads the whole topic, and counts the keys whose later records the corrected ones would
    /// follow.
    async fn read_others(
        &mut self,
        (admin, decoder): (&Admin, &mut DryRun),
        plan: &ReplayPlan,
        is_known: bool,
        findings: &mut Findings,
        monitor: &mut dyn Monitor,
    ) -> Result<u64, Failure> {
        let scope = &plan.scope;
        let topic = self.topic.clone();
        let Some(ranges) = scope.offsets.get(&topic) else { return Ok(0) };
        let whole = ranges.iter().map(|(index, range)| (*index, -1..range.end)).collect();
        let mut scan =
            MonitoredScan::open(admin, &[(topic.clone(), whole)].into(), monitor).await?;

        let mut overridden = BTreeSet::new();
        while let Some(record) = scan.next().await? {
            let item = record.item;
            let mut decoded = item.clone();
            decoder.decode(&mut decoded).await.map_err(pipe_failure)?;
            let kind = RecordKind::of(&decoded, false);
            if kind != RecordKind::Event && (kind != RecordKind::Tombstone || self.has_key_step) {
                findings.refuse(
                    format!(
                        "{topic} has change events or tombstones, so the row that {} keeps \
                         for a key is unknown",
                        self.label
                    ),
                    "write to a new table or index instead, for which the pipe starts over",
                );
                return Ok(0);
            }

            let is_after = scope.range.until_ms.is_some_and(|until| item.timestamp_ms >= until);
            let is_late = ranges.get(&item.partition).is_some_and(|it| it.contains(&item.offset));
            if self.is_root || scope.covers_item(&item) || !(is_after || is_late) {
                continue;
            }
            let Some(key) = self.key(&item, decoder).await? else { continue };
            // Behind a SQL query, any key may be among the corrected ones.
            let is_rewritten = match is_known {
                true => self.new_keys.contains(&key),
                false => is_after || self.old_keys.contains(&key),
            };
            overridden.extend(is_rewritten.then_some(key));
        }
        Ok(overridden.len() as u64)
    }
}
