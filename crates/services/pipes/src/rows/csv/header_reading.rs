//! The parser's steps for the rows that may belong to a header.

use super::{CsvParser, Outcome, Pending};
use crate::rows::header::{Header, Repetition, check_title, fits_header, trimmed};
use crate::rows::header_levels::{Levels, Likelihood};
use crate::rows::header_rows::{
    Verdict, has_header_words, judge_first_row, judge_second_row, judge_successor,
};
use crate::rows::input::Input;
use crate::rows::lookahead::Lookahead;
use crate::rows::notices::NoticeKind;
use crate::rows::numerals::is_figure;
use crate::rows::{InputState, RowError, RowOptions};

/// How many rows below the names may belong to the header, unless the user gives their number.
const LOWER_ROWS_MAX: u8 = 2;

impl CsvParser {
    /// Takes the predecessor's header if the first row is data, because a program that keeps its file
    /// open writes no header after `copytruncate`. Returns `None` while more rows are about to arrive.
    pub(super) fn continue_table(
        &mut self,
        input: &Input,
        options: &RowOptions,
        state: InputState,
    ) -> Option<()> {
        let Some(previous) = self.predecessor.clone().map(Self::new) else { return Some(()) };
        let Some(dialect) = previous.dialect(options) else { return Some(()) };
        let lookahead = Lookahead::new(input.pending(), dialect, options, state)?;
        let Some(first) = lookahead.first_row() else { return Some(()) };

        let old = &previous.header;
        let had_figures = old.survey.as_ref().is_some_and(|it| it.has_figures);
        let verdict = match old.has_row(&first) {
            true => Verdict::Names,
            false => judge_successor(&old.cells, had_figures, &first, &lookahead.following(old)),
        };
        match verdict {
            Verdict::Data => {}
            Verdict::Unlikely => self.notices.add(NoticeKind::FormerColumns, input.line()),
            verdict => {
                if verdict == Verdict::Doubtful {
                    self.notices.add(NoticeKind::ChangedHeader, input.line());
                }
                return Some(());
            }
        }
        self.header = Header { rows_left: 0, writes: self.header.writes, ..previous.header };
        self.names = previous.names;
        Some(())
    }

    pub(super) fn read_header(&mut self, row: &Pending<'_>) -> Outcome {
        let Pending { text, cells, options, .. } = *row;
        if self.header.is_missing && options.header_rows.is_none() {
            return Outcome::Reject(RowError::NoHeader);
        }
        if !fits_header(text, cells) {
            return Outcome::Reject(RowError::NotHeader);
        }
        if options.header_rows.is_none_or(|rows| rows < 2)
            && let Err(error) = check_title(text, cells)
        {
            return Outcome::Reject(error);
        }

        if options.header_rows.is_none() && cells.iter().any(|cell| is_figure(cell)) {
            let ahead = row.lookahead().map(|it| it.following(&self.header)).unwrap_or_default();
            match judge_first_row(cells, &ahead) {
                _ if ahead.is_empty() && row.state != InputState::Closed => return Outcome::Wait,
                Verdict::Doubtful => {
                    self.header.is_missing = true;
                    self.header.separator = Some(row.dialect.separator);
                    return Outcome::Reject(RowError::NoHeader);
                }
                Verdict::Unlikely => self.notices.add(NoticeKind::MayBeData, row.line),
                _ => {}
            }
        }

        let separator = row.dialect.separator;
        let written = || text.split(|byte| *byte == separator);
        let spaced = written().skip(1).filter(|name| name.starts_with(b" ")).count();
        self.header.separator = Some(separator);
        self.header.is_spaced = cells.len() > 1 && spaced >= cells.len() - 1;
        self.header.is_quoted = written().any(|name| name.starts_with(b"\""));
        self.header.rows_left =
            options.header_rows.map_or(LOWER_ROWS_MAX, |it| it.saturating_sub(1));
        self.set_names(trimmed(cells));
        Outcome::Skip
    }

    /// Handles the header of a further file that was appended to this one.
    pub(super) fn check_repetition(&mut self, row: &Pending<'_>) -> Option<Outcome> {
        let has_header = row.options.columns.is_empty();
        let has_figures = self.header.survey.as_ref().map(|it| it.has_figures);
        let repetition = match has_figures {
            Some(has_figures) if has_header => self.header.repetition(row.cells, has_figures)?,
            _ if self.header.rows_left > 0 && row.options.header_rows.is_some() => return None,
            None if has_header => self
                .header
                .repetition(row.cells, false)
                .filter(|it| matches!(it, Repetition::Same))?,
            _ => self.header.has_row(row.cells).then_some(Repetition::Same)?,
        };

        match repetition {
            // A list of words may well contain its own heading.
            Repetition::Same
                if has_header && self.names.len() == 1 && has_figures != Some(true) =>
            {
                self.notices.add(NoticeKind::RepeatedName, row.line);
                return None;
            }
            Repetition::Same => {}
            Repetition::OtherCase => {
                self.notices.add(NoticeKind::OtherCase, row.line);
                return None;
            }
            Repetition::Changed(_) if !fits_header(row.text, row.cells) => return None,
            Repetition::Changed(names) => {
                self.notices.add(NoticeKind::ChangedHeader, row.line);
                self.set_names(names);
            }
        }
        if has_header && row.options.header_rows.is_none() {
            self.header.rows_left = LOWER_ROWS_MAX;
        }
        Some(Outcome::Skip)
    }

    /// Handles the first row below the names, if R or pandas has left a column unnamed.
    pub(super) fn check_data_frame(&mut self, row: &Pending<'_>) -> Option<Outcome> {
        let is_first = self.header.survey.is_none() && self.header.other_rows.is_empty();
        if !is_first || !row.options.columns.is_empty() {
            return None;
        }
        let Some(lookahead) = row.lookahead() else { return Some(Outcome::Wait) };

        if self.header.is_quoted && lookahead.has_row_names(&self.header) {
            let names = std::iter::once(String::new()).chain(self.header.cells.clone()).collect();
            self.notices.add(NoticeKind::RowNames, row.line);
            self.header.other_rows.push(self.header.cells.clone());
            self.set_names(names);
            return Some(Outcome::Again);
        }

        let mut rows = lookahead.following(&self.header);
        rows.insert(0, row.cells.to_vec());
        let levels = Levels::find(&self.header.cells, &rows)?;
        match (row.options.header_rows, levels.likelihood) {
            _ if self.header.rows_left == 0 || !fits_header(row.text, row.cells) => return None,
            (Some(count), _) if usize::from(count) == levels.lower_rows + 1 => {}
            (None, Likelihood::High) => {
                self.notices.add(NoticeKind::IndexNames, row.line + levels.lower_rows as u64 - 1);
            }
            (None, Likelihood::Even) => {
                self.header.rows_left = 0;
                return Some(Outcome::Reject(RowError::SecondHeader));
            }
            _ => return None,
        }

        // The lower rows are then skipped as repetitions of the header.
        self.header.other_rows.push(self.header.cells.clone());
        self.header.other_rows.extend(rows.iter().take(levels.lower_rows).map(|it| trimmed(it)));
        self.header.rows_left = 0;
        self.set_names(trimmed(&levels.names));
        Some(Outcome::Again)
    }

    /// Handles a row directly below the header. Returns `None` if it is data.
    pub(super) fn check_lower_row(&mut self, row: &Pending<'_>) -> Option<Outcome> {
        let rows_left = self.header.rows_left.checked_sub(1)?;
        let verdict = if self.has_excess(row.cells) || !fits_header(row.text, row.cells) {
            Verdict::Data
        } else if row.options.header_rows.is_some() {
            Verdict::Names
        } else {
            let Some(lookahead) = row.lookahead() else { return Some(Outcome::Wait) };
            let ahead = lookahead.following(&self.header);
            let may_wait = row.state == InputState::Paused && lookahead.is_last_row();
            if may_wait && has_header_words(row.cells) && !row.cells.iter().any(|it| is_figure(it))
            {
                return Some(Outcome::Wait);
            }

            let verdict = judge_second_row(&self.header.cells, row.cells, &ahead);
            // The evidence is too weak to skip the row, even if the user asks for that.
            if verdict == Verdict::Unlikely && lookahead.has_only_words(row.cells, &self.header) {
                self.header.rows_left = 0;
                return Some(Outcome::Reject(RowError::SecondHeader));
            }
            verdict
        };

        self.header.rows_left = rows_left;
        let kind = match verdict {
            Verdict::Data | Verdict::Unlikely => {
                if verdict == Verdict::Unlikely {
                    self.notices.add(NoticeKind::MayBeHeader, row.line);
                }
                self.header.rows_left = 0;
                return None;
            }
            Verdict::Doubtful if !row.options.skips_non_data => {
                return Some(Outcome::Reject(RowError::SecondHeader));
            }
            Verdict::Units => NoticeKind::Units,
            Verdict::Doubtful | Verdict::Names => NoticeKind::SecondHeader,
        };
        if row.options.header_rows.is_none() {
            self.notices.add(kind, row.line);
        }

        self.header.add_row(row.cells, verdict == Verdict::Units);
        self.set_names(self.header.cells.clone());
        Some(Outcome::Skip)
    }
}
