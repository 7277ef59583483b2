//! Describes a value that cannot be decoded, and finds the type that would hold it.

use jiter::JiterError;
use keld_schemas::UnlikelyTime;

use super::{ColumnBuilder, JsonColumns, PLAIN_TIME};
use crate::decode::type_search::Misfit;
use crate::types::{ColumnType, from_json};

const QUOTED_CHARS_MAX: usize = 60;

pub(super) enum DecodeError {
    Json(JiterError),
    Field(Box<FieldError>),
}

pub(super) struct FieldError {
    path: String,
    /// The end of a sentence that starts with the field.
    problem: String,
    misfit: Option<Misfit>,
}

impl From<JiterError> for DecodeError {
    fn from(error: JiterError) -> Self {
        Self::Json(error)
    }
}

impl DecodeError {
    fn of_value(problem: String, misfit: Option<Misfit>) -> Self {
        Self::Field(Box::new(FieldError { path: String::new(), problem, misfit }))
    }

    pub(super) fn unknown_field(name: &str, value: &[u8]) -> Self {
        let found = from_json::type_of(value);
        let misfit = found.map(|found| Misfit { found, needs_text: false, numbers_path: None });
        Self::of_value("was not in the sample".to_owned(), misfit).within(name)
    }

    pub(super) fn within(mut self, field: &str) -> Self {
        if let Self::Field(error) = &mut self {
            let name = excerpt(field.as_bytes());
            error.path =
                if error.path.is_empty() { name } else { format!("{name}.{}", error.path) };
            error.misfit = error.misfit.take().map(|it| it.within(field));
        }
        self
    }

    pub(super) fn in_list(mut self) -> Self {
        if let Self::Field(error) = &mut self
            && let Some(Misfit { found, .. }) = &mut error.misfit
        {
            *found = ColumnType::List(Box::new(found.clone()));
        }
        self
    }
}

impl JsonColumns {
    /// Takes back the row after the first `rows`, and returns the message for its `error`.
    pub(super) fn reject(&mut self, rows: usize, error: DecodeError) -> String {
        self.truncate(rows);
        self.misfit = None;
        match error {
            DecodeError::Json(error) => format!("the value is not valid JSON: {error}"),
            DecodeError::Field(error) => {
                self.misfit = error.misfit;
                format!("field {} {}", error.path, error.problem)
            }
        }
    }
}

impl ColumnBuilder {
    /// The error for the JSON `value`, which the column cannot hold.
    pub(super) fn mismatch(&self, value: &[u8]) -> DecodeError {
        let text = String::from_utf8_lossy(value);
        if self.column_type == ColumnType::Timestamp
            && let Ok(count) = text.parse()
            && let Err(time) = UnlikelyTime::check(PLAIN_TIME, count)
        {
            let problem = format!(
                "is no timestamp: {time}. Declare it as BIGINT, and convert it with to_timestamp, \
                 to_timestamp_micros or to_timestamp_nanos"
            );
            return DecodeError::of_value(problem, None);
        }

        let problem =
            format!("is {}, which does not fit the type {}", excerpt(value), self.column_type);
        DecodeError::of_value(problem, self.rules.may_widen.then(|| self.misfit(&text)).flatten())
    }

    fn misfit(&self, value: &str) -> Option<Misfit> {
        let own = &self.column_type;
        let quoted = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        let numeral =
            quoted.filter(|_| own.is_number()).and_then(|it| from_json::numeral(it, true));
        let mut found = numeral.or_else(|| from_json::type_of(value.as_bytes()))?;

        let mut wider = own.clone();
        wider.widen(found.clone());
        // The number has too many digits before the point.
        if wider == *own && own.is_number() {
            found = ColumnType::Double;
        }
        // No value of a source's decimal, such as `NaN`, may round the others.
        let is_typed = self.encoding.is_some() || (self.rules.converts_texts && quoted.is_some());
        if found == ColumnType::Double && is_typed && matches!(own, ColumnType::Decimal(..)) {
            found = ColumnType::Text;
            wider = ColumnType::Text;
        }

        let needs_text = wider == ColumnType::Text && *own != ColumnType::Unknown;
        let numbers_path = (needs_text && (own.is_number() || found.is_number())).then(Vec::new);
        Some(Misfit { found, needs_text, numbers_path })
    }
}

/// The start of a value, for an error message.
pub(super) fn excerpt(value: &[u8]) -> String {
    let start = String::from_utf8_lossy(&value[..value.len().min(QUOTED_CHARS_MAX)]);
    let more = if value.len() > QUOTED_CHARS_MAX { "…" } else { "" };
    format!("{}{more}", start.replace(char::is_control, "\u{fffd}"))
}
