//! Notices that retention may have deleted unread files while the pipe was not looking.
//!
//! Retention deletes a log's oldest files first. No later file is missing as long as the newest one
//! that the pipe knew is in sight.

use std::collections::BTreeMap;

use super::catalog::{Catalog, Generation, GenerationId, LogKey};

impl Catalog {
    /// The newest generation with content of each log, or else its empty one. A log with content
    /// under its own name is left out, because `went_unseen` covers it.
    pub(super) fn newest_generations(&self) -> Vec<GenerationId> {
        let mut newest: BTreeMap<&LogKey, (bool, bool, GenerationId)> = BTreeMap::new();
        for (id, Generation { position, log, .. }) in &self.generations {
            if position.gone_ms.is_none() || position.has_archive {
                let rank = (position.print.head > 0, position.was_written(), *id);
                newest.entry(log).and_modify(|it| *it = rank.max(*it)).or_insert(rank);
            }
        }
        let is_covered = |rank: &(bool, bool, GenerationId)| matches!(rank, (true, true, _));
        newest.into_values().filter(|it| !is_covered(it)).map(|(_, _, id)| id).collect()
    }

    /// Marks those of the `newest` generations that have gone since the last scan.
    pub(super) fn note_deletions(&mut self, newest: Vec<GenerationId>) {
        let seen = self.looked_ms.saturating_mul(1_000_000);
        for id in newest {
            let Some(Generation { position, .. }) = self.generations.get_mut(&id) else { continue };
            if position.gone_ms.is_some() && position.newest_until.is_none() {
                position.newest_until = Some(seen);
                self.unsaved.insert(id);
            }
        }
    }

    /// The oldest rotated file after the deleted generation `id`, if lines before it may be lost.
    pub(super) fn file_after_deletion(&self, id: GenerationId) -> Option<&str> {
        let Generation { position, log, .. } = self.generations.get(&id)?;
        let seen = position.newest_until.filter(|_| !position.is_continued)?;
        let later = || {
            let later = self.generations_of(log).filter(move |(other, _)| *other > id);
            later.map(|(_, it)| it).filter(|it| {
                it.is_rotated_file() || !it.position.was_written() && it.position.print.head > 0
            })
        };
        let next = &later().next()?.position;

        // A file that existed at that time is the direct successor. The archive of an empty log
        // looks the same as a later one, and an empty log alone does not indicate retention.
        let has_successor = later().any(|it| (1..=seen).contains(&it.position.stat.created));
        let may_be_archived = position.is_blank() && next.is_archive;
        (!has_successor && !may_be_archived).then(|| next.real_path())
    }

    /// Forgets the deletions of `log` that have lost nothing. All its files must be identified.
    pub(super) fn dismiss_deletions(&mut self, log: &LogKey) {
        // The volume may not be mounted yet.
        if self.generations_of(log).all(|(_, it)| it.location.is_none()) {
            return;
        }
        let harmless = self.generations_of(log).filter(|(id, it)| {
            it.position.newest_until.is_some() && self.file_after_deletion(*id).is_none()
        });
        for id in harmless.map(|(id, _)| id).collect::<Vec<_>>() {
            let Some(Generation { position, .. }) = self.generations.get_mut(&id) else { continue };
            (position.newest_until, position.has_archive) = (None, false);
            self.unsaved.insert(id);
        }
    }
}
