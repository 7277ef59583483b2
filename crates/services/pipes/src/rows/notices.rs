//! The warnings about rows that were read, with the next step for a command or for a pipe.

/// The most warnings of one reader. A wide table could have one for each column.
const NOTICES_MAX: usize = 20;

/// Chooses between the advice for a command and that for a pipe.
type Pick = fn(&'static str, &'static str) -> &'static str;

/// Why a cell is not written as a value of its column's type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ColumnProblem {
    /// The cell is not a number, so the column is text.
    Text,
    /// The same, but the cell would be a number with a decimal comma.
    DecimalComma,
    /// The same, because the cell's mark may separate thousands or a fraction.
    Thousands,
    /// The cell is a date that is not in ISO 8601, so the column is text.
    Date,
    /// The cell does not have the column's type.
    Misfit,
    /// The cell has a leading zero, which a number would lose.
    Code,
    FormulaError,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum NoticeKind {
    ShortRow,
    EmptyRow,
    UnnamedColumn,
    DoubtfulQuote,
    Unfinished,
    Units,
    SecondHeader,
    IndexNames,
    RowNames,
    ChangedHeader,
    FormerColumns,
    RepeatedName,
    OtherCase,
    MayBeHeader,
    MayBeData,
    SkippedTotals,
    Totals,
    TotalsLabel,
    Column(String, ColumnProblem),
}

/// A warning about one or more rows. It quotes no cell, because a transform may have to mask it.
#[derive(Debug)]
pub struct Notice {
    kind: NoticeKind,
    /// The line of the first such row.
    line: u64,
    rows: u64,
}

/// The warnings of one reader, each kind once.
#[derive(Debug, Default)]
pub(super) struct Notices {
    pub(super) all: Vec<Notice>,
    /// How many of them a pipe has reported.
    pub(super) reported: usize,
}

impl Notices {
    pub(super) fn add(&mut self, kind: NoticeKind, line: u64) {
        let has_room = self.all.len() < NOTICES_MAX || !matches!(kind, NoticeKind::Column(..));
        match self.all.iter_mut().find(|notice| notice.kind == kind) {
            Some(notice) => notice.rows += 1,
            None if has_room => self.all.push(Notice { kind, line, rows: 1 }),
            None => {}
        }
    }
}

impl Notice {
    /// The warning with the flags of `keld produce`.
    pub fn for_command(&self) -> String {
        let text = self.text(|flag, _| flag);
        if self.rows > 1 { format!("{text} ({} such rows)", self.rows) } else { text }
    }

    /// The warning with the settings of the `file` source.
    pub(super) fn for_pipe(&self) -> String {
        self.text(|_, setting| setting)
    }

    fn text(&self, pick: Pick) -> String {
        let one_header = pick("pass --header-rows 1", "set source.header.rows=1");
        let what = match &self.kind {
            NoticeKind::ShortRow => {
                "has fewer fields than the header: the missing ones are null".to_owned()
            }
            NoticeKind::EmptyRow => "has only empty cells, and is skipped".to_owned(),
            NoticeKind::UnnamedColumn => format!(
                "has values in unnamed columns, which are written as column_N: {} if the names are \
                 in a later row",
                pick("pass --skip-lines N", "set source.skip.lines")
            ),
            NoticeKind::DoubtfulQuote => "has a quote that is read as text, because the line with \
                the next quote has all columns too: if they enclose one cell, save the file as CSV"
                .to_owned(),
            NoticeKind::Unfinished => {
                "is not read yet, because it has no line break or no closing \
                quote: add that if the file is complete"
                    .to_owned()
            }
            NoticeKind::Units => {
                format!("is skipped as a row of units: {one_header} if it is data")
            }
            NoticeKind::SecondHeader => {
                format!("is read as a second header row: {one_header} if it is data")
            }
            NoticeKind::IndexNames => format!(
                "is read as the names of the index, below a header with several levels: {} if it \
                 is data",
                pick("pass the number of levels as --header-rows", "set source.header.rows")
            ),
            NoticeKind::RowNames => format!(
                "and the next rows have one more cell than the header, so the first is read as R's \
                 row name, in column_1: {} if another name is missing",
                pick(
                    "pass --columns and --skip-lines 1",
                    "set source.columns and source.skip.lines"
                )
            ),
            NoticeKind::ChangedHeader => {
                "is a header with other columns, which apply from there on".to_owned()
            }
            NoticeKind::FormerColumns => format!(
                "is read as data, with the columns of the previous file: {one_header} if every \
                 file has a header"
            ),
            NoticeKind::RepeatedName => format!(
                "equals the only column's name, and is read as data: {} to skip such rows",
                pick("pass that name as --columns", "set source.columns to that name")
            ),
            NoticeKind::OtherCase => "has the header's names in another case, and is read as \
                data: remove it if it is a header"
                .to_owned(),
            NoticeKind::MayBeHeader => format!(
                "has a word above numbers, and is read as data: {} if it is a second header row",
                pick("pass --header-rows 2", "set source.header.rows=2")
            ),
            NoticeKind::MayBeData => format!(
                "has numbers, and is read as the header: {} if it is data",
                pick("pass --columns", "set source.columns")
            ),
            NoticeKind::SkippedTotals => "looks like a row of totals, and is skipped".to_owned(),
            NoticeKind::Totals => format!(
                "looks like a row of totals, but is read as data: {}",
                pick("pass --skip-non-data to skip it", "a `filter` step can drop it")
            ),
            NoticeKind::TotalsLabel => "has the label of totals, but not the sums of the rows \
                above, and is read as data"
                .to_owned(),
            NoticeKind::Column(name, problem) => problem.text(name, pick),
        };
        format!("line {} {what}", self.line)
    }
}

impl ColumnProblem {
    fn text(self, name: &str, pick: Pick) -> String {
        let comma = pick("pass --decimal-comma", "set source.decimal=comma");
        let is_text = format!("so column `{name:.40}` is written as text");
        match self {
            Self::Text => format!(
                "has a cell that is not a plain number, {is_text}: correct it, or save the numbers \
                 without a format"
            ),
            Self::DecimalComma => format!("has a decimal comma, {is_text}: {comma}"),
            Self::Thousands => format!(
                "has a mark that may separate thousands or decimals, {is_text}: save the numbers \
                 without thousands separators, or {comma} if 1,234 is less than 2"
            ),
            Self::Date => format!(
                "has a date that is not in ISO 8601, {is_text}: {}",
                pick("pass --date-format COLUMN=FORMAT", "set source.date.format.COLUMN")
            ),
            Self::Misfit | Self::Code => format!(
                "has text in column `{name:.40}`, whose other cells have another type: the cell \
                 is written as a string; register a schema to give the column one type"
            ),
            Self::FormulaError => {
                format!("has a spreadsheet error in column `{name:.40}`, which is written as null")
            }
        }
    }
}
