//! The lost lines and the unreadable files that the pipe's status names.

use std::time::Duration;

use super::catalog::{Catalog, Generation, GenerationId, IgnoreReason, Now};
use super::patterns::{Problem, Severity};
use super::position::{FilePosition, Gap};

/// How long a file must be gone before its rest counts as lost, in milliseconds.
const LOSS_DELAY_MS: i64 = 3000;

/// How many failures the pipe's status names.
const FAILURES_MAX: usize = 3;

/// Describes what is lost of the file at `position`.
fn describe_loss(position: &FilePosition) -> String {
    let (path, end) = (position.real_path(), position.cursor.end());
    match position.unread {
        0 => format!(
            "{path} was replaced while the pipe was not reading, and any lines after byte {end} are lost"
        ),
        bytes => {
            format!("{bytes} bytes of {path} after byte {end} are lost, because the file is gone")
        }
    }
}

/// The first of `failures`, and the number of the others.
fn summary(mut failures: Vec<String>) -> Option<String> {
    let others = failures.len().saturating_sub(FAILURES_MAX);
    failures.sort_unstable();
    failures.truncate(FAILURES_MAX);
    failures.extend((others > 0).then(|| format!("and {others} more such files")));
    (!failures.is_empty()).then(|| failures.join("; "))
}

impl Catalog {
    /// Whether the rest of the generation `id` is gone, or may be.
    fn has_lost_rest(&self, id: GenerationId, position: &FilePosition, now: Now) -> bool {
        position.gone_ms.is_some_and(|it| position.is_reported || now.wall_ms - it >= LOSS_DELAY_MS)
            && (position.unread > 0 || position.went_unseen && position.is_rotated)
            && !self.readers.contains_key(&id)
    }

    /// Describes what may be lost with the deleted generation `id`. An open file may yet be found
    /// in its archive.
    fn deletion_loss(&self, id: GenerationId) -> Option<String> {
        let next = self.file_after_deletion(id).filter(|_| !self.readers.contains_key(&id))?;
        Some(format!(
            "the files before {next} were deleted while the pipe was not reading, and any unread \
             lines in them are lost"
        ))
    }

    /// The generations that have lost their rest, or that a gap follows.
    pub(super) fn losses(&self, now: Now) -> impl Iterator<Item = (GenerationId, &Generation)> {
        // A rotation in progress leaves a gap for a moment.
        let delay = Duration::from_millis(LOSS_DELAY_MS.unsigned_abs());
        self.generations.iter().map(|(id, generation)| (*id, generation)).filter(
            move |(id, generation)| {
                let position = &generation.position;
                let follows_deletion =
                    position.newest_until.is_some() && self.deletion_loss(*id).is_some();
                let has_gap = (position.gap.is_some() || follows_deletion)
                    && (position.is_reported || now.monotonic >= generation.moved_at + delay);
                (has_gap || self.has_lost_rest(*id, position, now))
                    && self.patterns.matches(&position.path)
            },
        )
    }

    /// Marks the losses as reported, or forgets the reported ones if the user has accepted them.
    pub(super) fn settle_losses(&mut self, is_accepted: bool, now: Now) {
        let unsettled = self.losses(now).filter(|(_, it)| it.position.is_reported == is_accepted);
        for id in unsettled.map(|(id, _)| id).collect::<Vec<_>>() {
            let Some(Generation { position, log, .. }) = self.generations.get_mut(&id) else {
                continue;
            };
            position.is_reported = !is_accepted;
            self.unsaved.insert(id);
            if is_accepted && position.gone_ms.is_some() {
                (position.unread, position.went_unseen) = (0, false);
                (position.newest_until, position.has_archive) = (None, false);
            }
            if is_accepted && position.gap.take().is_some() {
                let log = log.clone();
                for (_, id) in self.by_log.range((log.clone(), 0)..=(log, GenerationId::MAX)) {
                    let generation = self.generations.get_mut(id);
                    let until = generation.and_then(|it| it.position.current_until.take());
                    self.unsaved.extend(until.map(|_| *id));
                }
            }
        }
    }

    fn all_problems(&self) -> impl Iterator<Item = &Problem> {
        let refused = self.ignored.values().filter_map(|file| match &file.reason {
            IgnoreReason::Refused(problem) => Some(problem),
            _ => None,
        });
        let unreadable =
            self.generations.values().filter_map(|generation| generation.problem.as_ref());
        unreadable.chain(refused).chain(&self.problems)
    }

    pub(super) fn warning(&self) -> Option<&str> {
        let warnings = self.all_problems().filter(|it| it.severity == Severity::Warning);
        warnings.map(|it| it.text.as_str()).min()
    }

    /// Why the output of `pipe` lacks lines, if it does.
    pub(super) fn failure(&self, pipe: &str, now: Now) -> Option<String> {
        let (mut losses, mut doubts) = (Vec::new(), Vec::new());
        for (id, generation) in self.losses(now) {
            let position = &generation.position;
            losses.extend(self.has_lost_rest(id, position, now).then(|| describe_loss(position)));
            losses.extend(self.deletion_loss(id));
            match &position.gap {
                Some(Gap::Deleted(path)) => {
                    losses.push(format!("the lines of {path} are lost, because the file is gone"));
                }
                Some(Gap::Uncertain(paths)) => {
                    let (paths, log) = (paths.join(", "), generation.log.path());
                    doubts.push(format!("{paths} may have been rotated from {log}"));
                }
                None => {}
            }
        }

        let accept = format!("run `keld pipe resume {pipe} --accept-gaps`");
        let losses = summary(losses).map(|losses| {
            format!("{losses}: put the file back or add its new path to source.paths, or {accept}")
        });
        let doubts = summary(doubts).map(|doubts| {
            format!("{doubts}: add each such file to source.paths, or {accept} to skip it")
        });
        let failures = self.all_problems().filter(|it| it.severity != Severity::Warning);
        let failures = summary(failures.map(|it| it.text.clone()).collect());
        losses.into_iter().chain(doubts).chain(failures).reduce(|all, it| format!("{all}; {it}"))
    }
}
