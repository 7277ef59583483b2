//! Runs the range through the corrected transforms without writing, compares the result with the
//! topics, and checks that the timestamps identify the old output.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, OffsetSpec};
use keld_connect::KINDS;
use keld_connect::replay::{DryRun, ScannedRecord, StepResult, TimeOrderedScan};
use keld_pipes::replay::{PartitionRanges, ReplayPlan, StageRole};
use keld_pipes::{Item, Pipe, RecordKind, lossless_text};
use serde_json::Value;

use super::keyed_rows::{KeyedReaders, hash};
use super::positions::{self, MonitoredScan};
use super::report::{Findings, ReplayedObject, pipe_failure};
use crate::command_error::{Failure, Outcome};
use crate::pipes::Pipes;
use crate::progress_reporter::Monitor;
use crate::text_formatting::grouped_plural;
use crate::topics::erase::erasure_status;

/// The most records of the range in all topics together. The command keeps about 40 bytes for each.
const RECORDS_MAX: u64 = 20_000_000;

/// The most old and the most new records that the preview shows of a topic, and their length.
const SAMPLES_MAX: usize = 2;
const SAMPLE_CHARS_MAX: usize = 200;

/// The old and the new records of one topic in the range.
#[derive(Default)]
struct TopicDifference {
    /// The number of old records that no new one equals, by their timestamp and hash.
    old: BTreeMap<(i64, u64), u64>,
    old_count: u64,
    /// The number of new records that equal no old one, by their timestamp.
    new: BTreeMap<i64, u64>,
    samples: Vec<String>,
}

struct Comparison<'a> {
    admin: &'a Admin,
    plan: &'a ReplayPlan,
    findings: &'a mut Findings,
    /// The transforms of each topic-to-topic pipe with its target, by the index of its stage.
    copiers: BTreeMap<usize, (DryRun, String)>,
    /// A pipe without transforms, which only decodes.
    decoder: DryRun,
    topics: BTreeMap<String, TopicDifference>,
    keyed: KeyedReaders,
    record_count: u64,
}

/// The value of a decoded record, with JSON in one form.
fn text(item: &Item) -> String {
    let bytes = item.bytes().unwrap_or_default();
    serde_json::from_slice::<Value>(&bytes)
        .map_or_else(|_| lossless_text(&bytes).into_owned(), |it| it.to_string())
}

fn sample(topic: &str, sign: char, item: &Item, text: &str) -> String {
    let key = item.key.as_ref().map(|key| format!("{}: ", lossless_text(key)));
    let text = key.unwrap_or_default().replace(char::is_control, " ") + text;
    format!("{topic} {sign} {}", text.chars().take(SAMPLE_CHARS_MAX).collect::<String>())
}

/// Adds the counts, samples and obstacles of the records in the scope of `plan` to `findings`.
pub(super) async fn check(
    admin: &Admin,
    plan: &ReplayPlan,
    findings: &mut Findings,
    monitor: &mut dyn Monitor,
) -> Outcome {
    let state = Pipes::of(admin).state().await?;
    let mut pipes = BTreeMap::new();
    let mut copiers = BTreeMap::new();
    for (index, stage) in plan.stages.iter().enumerate() {
        if !stage.is_pipe() {
            continue;
        }
        let pipe = state.pipes.get(&stage.name).and_then(|it| it.parse(&stage.name, KINDS).ok());
        let pipe =
            pipe.ok_or_else(|| Failure::failed(format!("{} no longer exists", stage.label())))?;
        if let Some(target) = pipe.target_topic() {
            let steps = DryRun::new(admin.client(), &pipe).await.map_err(pipe_failure)?;
            copiers.insert(index, (steps, target.to_owned()));
        }
        pipes.insert(index, pipe);
    }

    let settings =
        [("from", "in"), ("to", "out")].map(|(name, it)| (name.to_owned(), it.to_owned()));
    let plain = Pipe::parse("replay", &settings.into(), KINDS).expect("the settings are valid");
    let mut comparison = Comparison {
        admin,
        plan,
        findings,
        copiers,
        decoder: DryRun::new(admin.client(), &plain).await.map_err(pipe_failure)?,
        topics: BTreeMap::new(),
        keyed: Box::pin(KeyedReaders::find(admin, plan, (&state, &pipes))).await?,
        record_count: 0,
    };
    Box::pin(comparison.run(monitor)).await
}

impl Comparison<'_> {
    async fn run(&mut self, monitor: &mut dyn Monitor) -> Outcome {
        let plan = self.plan;
        let Some(root) = plan.stages.first() else { return Ok(()) };
        let outputs: BTreeSet<&String> = plan.stages.iter().flat_map(|it| &it.outputs).collect();
        // A sink finds its old rows through the records that it has read.
        let sinks = plan.stages.iter().filter(|it| it.role == StageRole::Sink);
        let needed: BTreeSet<&String> =
            sinks.flat_map(|it| &it.inputs).chain(&root.inputs).collect();
        for topic in needed {
            self.check_complete(topic).await?;
        }
        for topic in &root.inputs {
            if root.role != StageRole::Sink
                && plan.topic_ids.contains_key(topic)
                && erasure_status(self.admin, topic).await?.is_compacted
            {
                self.findings.refuse(
                    format!("{topic} is compacted, so it may have lost records of the range"),
                    "write to a new topic instead, for which the pipe starts over",
                );
            }
        }
        if self.findings.has_refusal() {
            return Ok(());
        }

        for topic in &outputs {
            Box::pin(self.read_old(topic, monitor)).await?;
        }
        let times = Box::pin(self.run_again(monitor)).await?;
        // The output of a SQL query is unknown here, and so is everything behind it.
        let mut unknown = BTreeSet::new();
        for stage in &plan.stages {
            if stage.role == StageRole::Stream || stage.inputs.iter().any(|it| unknown.contains(it))
            {
                unknown.extend(&stage.outputs);
            }
        }
        for topic in outputs {
            Box::pin(self.conclude(topic, &times, !unknown.contains(topic), monitor)).await?;
        }
        let readers = (self.admin, &mut self.decoder);
        Box::pin(self.keyed.check(readers, plan, &unknown, self.findings, monitor)).await
    }

    fn ranges_of(&self, topics: &[String]) -> BTreeMap<String, PartitionRanges> {
        let mut ranges = self.plan.scope.offsets.clone();
        ranges.retain(|topic, _| topics.contains(topic));
        ranges
    }

    /// Refuses if retention or a trim has reached the range in `topic`.
    async fn check_complete(&mut self, topic: &str) -> Outcome {
        let Some((_, partitions)) = positions::describe(self.admin, topic).await? else {
            return Ok(());
        };
        for (index, start) in
            positions::offsets(self.admin, &partitions, OffsetSpec::Earliest).await?
        {
            if start == 0 {
                continue;
            }
            let ranges = [(topic.to_owned(), [(index, -1..i64::MAX)].into())].into();
            let mut scan =
                TimeOrderedScan::open(self.admin.client(), &ranges).await.map_err(pipe_failure)?;
            let first = scan.next().await.map_err(pipe_failure)?.map(|it| it.item.timestamp_ms);
            let next = match first {
                Some(ms) if ms < self.plan.scope.range.since_ms => continue,
                Some(ms) => format!("it is complete for --since {}", ms + 1),
                None => "it has no records left".to_owned(),
            };
            let reason = format!(
                "{topic}-{index} starts at offset {start}, and may have lost records of the range"
            );
            self.findings.refuse(reason, next);
        }
        Ok(())
    }

    /// Counts a record of the range, and refuses one whose meaning depends on its place in the log.
    fn admit(&mut self, item: &Item, allows_tombstones: bool) -> Outcome {
        self.record_count += 1;
        if self.record_count > RECORDS_MAX {
            let records = grouped_plural(RECORDS_MAX, "record");
            return Err(Failure::failed(format!(
                "the range has more than {records} in all its topics"
            ))
            .with_hint("replay it in parts"));
        }
        match RecordKind::of(item, false) {
            RecordKind::Event => {}
            RecordKind::Tombstone if allows_tombstones => {}
            _ => self.findings.refuse(
                format!(
                    "{} has change events or tombstones in the range, which must stay in \
                     their order",
                    item.topic
                ),
                "have a database source read its table again instead, as \
                 docs/pipes/verify-and-resync.md describes",
            ),
        }
        Ok(())
    }

    async fn read_old(&mut self, topic: &String, monitor: &mut dyn Monitor) -> Outcome {
        let mut difference = TopicDifference::default();
        let mut scan =
            MonitoredScan::open(self.admin, &self.ranges_of(std::slice::from_ref(topic)), monitor)
                .await?;
        let mut plain_count = 0;
        while let Some(ScannedRecord { mut item, is_transactional }) = scan.next().await? {
            if !self.plan.scope.covers_item(&item) {
                continue;
            }
            self.keyed.add_old(&item, &mut self.decoder).await?;
            self.decoder.decode(&mut item).await.map_err(pipe_failure)?;
            self.admit(&item, false)?;
            plain_count += u64::from(!is_transactional);
            difference.old_count += 1;
            *difference
                .old
                .entry((item.timestamp_ms, hash((&item.key, text(&item)))))
                .or_default() += 1;
        }

        if plain_count > 0 {
            let reason = format!(
                "{topic} has {} in the range that no pipe or stream has written there, and \
                 they would be erased",
                grouped_plural(plain_count, "record")
            );
            self.findings.warn(format!("writer:{topic}"), reason);
        }
        self.topics.insert(topic.clone(), difference);
        Ok(())
    }

    /// Passes the input of the first stage on as far as its output is known. Returns its
    /// timestamps.
    async fn run_again(&mut self, monitor: &mut dyn Monitor) -> Result<BTreeSet<i64>, Failure> {
        let plan = self.plan;
        let root = &plan.stages[0];
        let mut times = BTreeSet::new();
        let mut count = 0;
        let mut earliest_ms = plan.scope.range.since_ms;
        let mut scan =
            MonitoredScan::open(self.admin, &self.ranges_of(&root.inputs), monitor).await?;
        while let Some(ScannedRecord { item, .. }) = scan.next().await? {
            earliest_ms = earliest_ms.min(item.timestamp_ms);
            if !plan.scope.covers_item(&item) {
                continue;
            }
            let mut decoded = item.clone();
            self.decoder.decode(&mut decoded).await.map_err(pipe_failure)?;
            self.admit(&decoded, root.role == StageRole::Sink)?;
            times.insert(item.timestamp_ms);
            count += 1;

            if root.role == StageRole::Sink {
                self.keyed.add_old(&item, &mut self.decoder).await?;
            }
            self.pass_on(item).await?;
        }

        if root.role == StageRole::Stream && earliest_ms < plan.scope.range.since_ms {
            self.findings.refuse(
                format!(
                    "the input of {} has earlier records behind the first one of the range, \
                     which it would write twice",
                    root.label()
                ),
                format!("try --since {earliest_ms}, or start the range in a quiet moment"),
            );
        }
        let counts = ReplayedObject { records: Some(count), ..ReplayedObject::default() };
        self.findings.counts.insert(root.label(), counts);
        Ok(times)
    }

    async fn pass_on(&mut self, input: Item) -> Outcome {
        let mut pending = vec![input];
        while let Some(item) = pending.pop() {
            self.keyed.add_new(&item, &mut self.decoder).await?;
            for (index, (steps, target)) in &mut self.copiers {
                if !self.plan.stages[*index].inputs.contains(&item.topic) {
                    continue;
                }
                let StepResult::Kept(mut output) =
                    steps.apply(&item).await.map_err(pipe_failure)?
                else {
                    continue;
                };
                // The next stage gets only what a record has.
                let topic =
                    if output.topic == item.topic { target.clone() } else { output.topic.clone() };
                let value = output.bytes().map(keld_pipes::Payload::Bytes).unwrap_or_default();
                let (key, headers) = (output.key.take(), std::mem::take(&mut output.headers));
                let record = Item {
                    topic,
                    key,
                    value,
                    headers,
                    timestamp_ms: output.timestamp_ms,
                    ..Item::default()
                };

                let mut decoded = record.clone();
                self.decoder.decode(&mut decoded).await.map_err(pipe_failure)?;
                self.topics.entry(record.topic.clone()).or_default().add_new(&decoded);
                pending.push(record);
            }
        }
        Ok(())
    }

    /// Checks that each old record of `topic` has an input record at one of `times`, and counts the
    /// differences if they are known.
    async fn conclude(
        &mut self,
        topic: &String,
        times: &BTreeSet<i64>,
        is_known: bool,
        monitor: &mut dyn Monitor,
    ) -> Outcome {
        let TopicDifference { old, old_count, mut new, samples } =
            self.topics.remove(topic).unwrap_or_default();
        let orphans: u64 =
            old.iter().filter(|((ms, _), _)| !times.contains(ms)).map(|(_, count)| count).sum();
        if orphans > 0 {
            self.findings.refuse(
                format!(
                    "{topic} has {} in the range without an input record of the same \
                     timestamp, and they would be lost",
                    grouped_plural(orphans, "record")
                ),
                "choose a range in which the input is complete, and the topic has had no \
                 other writer",
            );
        }

        let mut counts = ReplayedObject { records: Some(old_count), ..ReplayedObject::default() };
        if is_known {
            let (mut changed, mut removed) = (0, 0);
            for ((ms, _), count) in &old {
                let paired = new.get_mut(ms).map_or(0, |left| {
                    let paired = *count.min(left);
                    *left -= paired;
                    paired
                });
                changed += paired;
                removed += count - paired;
            }
            let added = Some(new.values().sum());
            counts =
                ReplayedObject { changed: Some(changed), added, removed: Some(removed), ..counts };
            self.sample_old(topic, &old, monitor).await?;
            self.findings.samples.extend(samples);
        }
        self.findings.counts.insert(format!("topic {topic}"), counts);
        Ok(())
    }

    async fn sample_old(
        &mut self,
        topic: &String,
        old: &BTreeMap<(i64, u64), u64>,
        monitor: &mut dyn Monitor,
    ) -> Outcome {
        let mut wanted = old.len().min(SAMPLES_MAX);
        let mut scan =
            MonitoredScan::open(self.admin, &self.ranges_of(std::slice::from_ref(topic)), monitor)
                .await?;
        while wanted > 0
            && let Some(ScannedRecord { mut item, .. }) = scan.next().await?
        {
            self.decoder.decode(&mut item).await.map_err(pipe_failure)?;
            let text = text(&item);
            if old.contains_key(&(item.timestamp_ms, hash((&item.key, &text)))) {
                self.findings.samples.push(sample(topic, '-', &item, &text));
                wanted -= 1;
            }
        }
        Ok(())
    }
}

impl TopicDifference {
    fn add_new(&mut self, item: &Item) {
        let text = text(item);
        let id = (item.timestamp_ms, hash((&item.key, &text)));
        match self.old.get_mut(&id) {
            Some(1) => drop(self.old.remove(&id)),
            Some(count) => *count -= 1,
            None => {
                *self.new.entry(item.timestamp_ms).or_default() += 1;
                if self.samples.len() < SAMPLES_MAX {
                    self.samples.push(sample(&item.topic, '+', item, &text));
                }
            }
        }
    }
}
