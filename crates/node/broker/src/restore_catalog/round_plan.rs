//! Extends the survey of an object partition by the records that only its rounds have.

use super::restorable_offsets::Survey;
use keld_catalog::{PartitionMark, RoundHistory, RoundName, StoredRange};

/// The part of a [`Survey`] that comes from rounds.
#[derive(Clone, Debug, Default)]
pub(super) struct RoundSurvey {
    /// The end of the records that are known to be committed, and are in the store.
    pub(super) committed_end: i64,
    /// The end of the records, if a gap or damage keeps the restore from committed ones.
    pub(super) unreached_end: Option<i64>,
    /// The damaged round before which the records end.
    pub(super) damaged: Option<RoundName>,
    /// Whether records after the last mark are in no round. The mode was then off, although the
    /// catalog has it, and commits among those records have no notes.
    pub(super) was_off: bool,
}

/// `survey` has the segments or the copy, and `limit` is the highest end that the restore may have.
/// `marked` is from the last mark.
pub(super) fn extend(
    survey: &mut Survey,
    ranges: &[StoredRange],
    marked: PartitionMark,
    limit: i64,
) -> RoundSurvey {
    let stored_end = survey.offsets.end;
    let unmarked = marked.end.max(survey.offsets.start)..stored_end;
    let history = RoundHistory::new(ranges);
    let was_off = !unmarked.is_empty() && !history.as_ref().is_some_and(|it| it.spans(unmarked));
    // Unlike a segment, a copy does not say whether it has transactions.
    survey.transactional |=
        (was_off && survey.is_copied()) || ranges.iter().any(|it| it.range.is_transactional);
    let Some(history) = history else {
        return RoundSurvey { committed_end: stored_end, was_off, ..RoundSurvey::default() };
    };
    survey.leader_epoch = survey.leader_epoch.max(history.writer_epoch());

    let mut pieces = history.pieces(stored_end..limit, survey.last_epoch);
    let reached = pieces.last().map_or(stored_end, |piece| piece.offsets.end);
    // The rounds of trimmed records can be swept before a mark has the new log start.
    if reached < history.log_start() && history.log_start() <= limit {
        survey.offsets = history.log_start()..history.log_start();
        pieces = history.pieces(history.log_start()..limit, None);
    }
    let damaged = pieces.iter().find(|piece| piece.source.is_damaged);
    for piece in pieces.iter().take_while(|piece| !piece.source.is_damaged) {
        let bytes = &piece.source.range.bytes;
        survey.add_round(piece.offsets.clone(), bytes.end.saturating_sub(bytes.start));
    }

    let committed_end = history.committed_end().min(limit);
    let needed_end = committed_end.max(damaged.map_or(0, |piece| piece.offsets.end));
    // No round says that the last one is committed, but a mark of the same leader does.
    let marked_end = if marked.leader_epoch == history.writer_epoch() { marked.end } else { 0 };
    RoundSurvey {
        committed_end: committed_end
            .max(marked_end)
            .max(stored_end)
            .clamp(survey.offsets.start, survey.offsets.end),
        unreached_end: (needed_end > survey.offsets.end)
            .then(|| needed_end.max(history.end()).min(limit)),
        damaged: damaged.map(|piece| piece.source.round),
        was_off,
    }
}
