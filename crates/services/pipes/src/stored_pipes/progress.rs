//! The records that change a pipe's gaps, its starts and its [`PipeProgress`].

use std::collections::BTreeMap;

use super::{Record, State, encode};
use crate::chosen_settings::Settings;
use crate::input_gap::{InputGap, InputStarts};
use crate::pipe::ConnectorTypes;
use crate::pipe_definition::PipeDefinition;
use crate::pipe_progress::{PendingRename, PipeProgress, Target, Truncation};

/// The most topics whose starts a pipe keeps, so that the record fits a batch. The starts of deleted
/// topics stay, to reveal a recreation.
const STARTS_MAX: usize = 4096;

fn gap_key(pipe: &str, topic: &str) -> Vec<u8> {
    format!("gap/{pipe}/{topic}").into_bytes()
}

impl State {
    /// The progress of `pipe`, which is the default if none is stored.
    pub fn progress_of(&self, pipe: &str) -> PipeProgress {
        self.progress.get(pipe).cloned().unwrap_or_default()
    }

    pub(super) fn set_progress(&self, pipe: &str, new: &PipeProgress) -> Vec<Record> {
        let record = || (format!("progress/{pipe}").into_bytes(), encode(new));
        Vec::from_iter((self.progress_of(pipe) != *new).then(record))
    }

    pub(super) fn adopt_target(&self, pipe: &str, settings: &Settings) -> Vec<Record> {
        let known = self.progress_of(pipe);
        match known.has_other_target(settings) {
            true => self.start_over(pipe, &known.adopted(settings)),
            false => self.set_progress(pipe, &known.adopted(settings)),
        }
    }

    /// Adds the starts of topics that are new, or have another ID. The first node to store one wins.
    pub(super) fn add_starts(&self, pipe: &str, found: &InputStarts) -> Vec<Record> {
        let known = self.starts.get(pipe).filter(|it| it.len() < STARTS_MAX);
        let mut starts = known.cloned().unwrap_or_default();
        for (topic, start) in found {
            if starts.get(topic).is_none_or(|known| known.topic_id != start.topic_id) {
                starts.insert(topic.clone(), start.clone());
            }
        }
        self.set_starts(pipe, &starts)
    }

    fn set_starts(&self, pipe: &str, new: &InputStarts) -> Vec<Record> {
        let new = Some(new).filter(|it| !it.is_empty());
        let record = || (format!("checkpoints/{pipe}").into_bytes(), new.and_then(encode));
        Vec::from_iter((self.starts.get(pipe) != new).then(record))
    }

    pub(super) fn add_gap(&self, pipe: &str, topic: &str, found: &InputGap) -> Vec<Record> {
        let known = self.gaps.get(pipe).and_then(|gaps| gaps.get(topic));
        let mut gap = known.cloned().unwrap_or_default();
        gap.add(found);
        Vec::from_iter((known != Some(&gap)).then(|| (gap_key(pipe, topic), encode(&gap))))
    }

    fn delete_gaps(&self, pipe: &str) -> Vec<Record> {
        let topics = self.gaps.get(pipe).into_iter().flat_map(BTreeMap::keys);
        topics.map(|topic| (gap_key(pipe, topic), None)).collect()
    }

    pub(super) fn accept_gaps(&self, pipe: &str, starts: &InputStarts) -> Vec<Record> {
        let mut records = self.delete_gaps(pipe);
        let known = self.progress_of(pipe);
        // A source has no input topics, and accepts its gaps without a restart.
        if !starts.is_empty() && (!records.is_empty() || known.accepted != *starts) {
            let revision = known.revision + 1;
            let progress = PipeProgress { revision, accepted: starts.clone(), ..known };
            records.extend(self.set_progress(pipe, &progress));
        }
        records
    }

    pub(super) fn add_truncations(&self, pipe: &str, found: &[Truncation]) -> Vec<Record> {
        let mut progress = self.progress_of(pipe);
        for truncation in found {
            if !progress.truncations.contains(truncation) {
                progress.truncations.push(truncation.clone());
                progress.revision += 1;
            }
        }
        self.set_progress(pipe, &progress)
    }

    /// The definition and the progress of the pipe `name` at the end of its pending rename.
    pub(super) fn after_rename(
        &self,
        name: &str,
        stored: &PipeDefinition,
        has_moved: bool,
        kinds: ConnectorTypes,
    ) -> (PipeDefinition, PipeProgress) {
        let (mut definition, mut progress) = (stored.clone(), self.progress_of(name));
        let Some(PendingRename { from, to, was_paused, .. }) = progress.pending_rename.take()
        else {
            return (definition, progress);
        };
        definition.is_paused = was_paused;

        let pipe = stored.parse(name, kinds).ok().filter(|_| has_moved);
        if let Some((settings, pipe)) =
            pipe.and_then(|it| Some((it.following_rename(&from, &to)?, it)))
        {
            // The target is the same one under another name.
            if progress.target.is_some() && !progress.has_other_target(&stored.settings) {
                progress.target = Some(Target::of(&settings));
            }
            progress.renames.extend(pipe.consumes(&from).then_some((from, to)));
            definition.settings = settings;
        }
        (definition, progress)
    }

    /// The records that leave `pipe` with `progress`, and without gaps and starts.
    pub(super) fn start_over(&self, pipe: &str, progress: &PipeProgress) -> Vec<Record> {
        let starts = self.set_starts(pipe, &InputStarts::new());
        [self.delete_gaps(pipe), starts, self.set_progress(pipe, progress)].concat()
    }
}
