//! Subject names and schema contexts: `orders-value`, `:.dev:orders-value`.

use crate::error::RegistryError;
use std::fmt;

/// The name of the schema context that holds the subjects without a context prefix.
pub const DEFAULT_CONTEXT: &str = ".";

/// The name of the special schema context whose config is the fallback for all other contexts.
pub(crate) const GLOBAL_CONTEXT: &str = ".__GLOBAL";

/// The maximum length of a subject name, which is part of record keys.
const LENGTH_MAX: usize = 4096;

/// A Schema Registry subject name, together with the schema context (namespace) that it belongs to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Subject {
    /// The name of the subject's schema context, including its leading dot.
    context: String,
    name: String,
    /// Whether the client named the subject's schema context explicitly.
    is_qualified: bool,
}

impl Subject {
    /// Parses and validates a subject name. `context` comes from the request path.
    pub(crate) fn parse(text: &str, context: Option<&str>) -> Result<Self, RegistryError> {
        let invalid = |reason: &str| RegistryError::invalid_subject(text, reason);
        let (own, name) = split(text);
        if name.is_empty() {
            return Err(invalid("the name is empty"));
        }
        if text.len() > LENGTH_MAX {
            return Err(invalid(&format!("the name is longer than {LENGTH_MAX} bytes")));
        }
        if text.chars().any(char::is_control) {
            return Err(invalid("the name has a control character"));
        }
        if matches!(name, "__GLOBAL" | "__EMPTY") {
            return Err(invalid("the name is reserved"));
        }
        let context = own.or(context);
        Ok(Self {
            is_qualified: context.is_some(),
            context: context.unwrap_or(DEFAULT_CONTEXT).to_owned(),
            name: name.to_owned(),
        })
    }

    /// Parses a subject name from a `_schemas` record, without validation.
    pub(crate) fn of_record(text: &str) -> Self {
        let (context, name) = split(text);
        let context = context.unwrap_or(DEFAULT_CONTEXT).to_owned();
        Self { context, name: name.to_owned(), is_qualified: true }
    }

    /// Creates a `Subject` that stands for a whole schema context, for use as the scope of a config
    /// or registry mode.
    pub(crate) fn of_context(context: &str) -> Self {
        Self { context: context.to_owned(), name: String::new(), is_qualified: true }
    }

    pub(crate) fn is_context(&self) -> bool {
        self.name.is_empty()
    }

    /// Whether this scope includes the subject with the qualified name `other`. A subject includes
    /// only itself, a schema context includes its subjects, and the global context includes all
    /// subjects.
    pub(crate) fn contains(&self, other: &str) -> bool {
        let other = Self::of_record(other);
        match self.is_context() {
            true => self.context == other.context || self.context == GLOBAL_CONTEXT,
            false => self.context == other.context && self.name == other.name,
        }
    }

    /// Returns the subject's context.
    pub fn context(&self) -> &str {
        &self.context
    }

    /// Whether the subject's schema context was named explicitly, so that lookups need not search
    /// other contexts.
    pub(crate) fn is_qualified(&self) -> bool {
        self.is_qualified
    }

    /// The subject of the same name in another context.
    pub(crate) fn within(&self, context: &str) -> Self {
        Self { context: context.to_owned(), ..self.clone() }
    }

    /// Returns the subject name without its schema context prefix.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the subject name qualified with its schema context, as stored in `_schemas` records.
    pub(crate) fn key(&self) -> String {
        within(&self.context, &self.name)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key())
    }
}

/// Prefixes the subject name `name` with the schema context `context`. An empty name denotes the
/// context itself.
pub(crate) fn within(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT { name.to_owned() } else { format!(":{context}:{name}") }
}

/// Splits a qualified name into its context, if any, and the subject name.
pub(crate) fn split(text: &str) -> (Option<&str>, &str) {
    let inner =
        text.strip_prefix(':').filter(|rest| rest.starts_with('.') || rest.starts_with("*:"));
    match inner.and_then(|rest| rest.split_once(':')) {
        Some((context, name)) => (Some(context), name),
        None => (None, text),
    }
}

/// Validates a schema context name from a request path, and adds the leading dot if it is missing.
pub(crate) fn context(text: &str) -> Result<String, RegistryError> {
    let text = text.strip_prefix(':').and_then(|text| text.strip_suffix(':')).unwrap_or(text);
    let text = if text.starts_with('.') { text.to_owned() } else { format!(".{text}") };
    if text.contains(':') || text.chars().any(char::is_control) || text.len() > LENGTH_MAX {
        return Err(RegistryError::invalid_subject(
            &text,
            &format!(
                "a context name has at most {LENGTH_MAX} bytes, and no colon or control character"
            ),
        ));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::RegistryErrorKind;

    #[test]
    fn a_subject_may_name_its_context() {
        let cases = [
            ("orders", None, ".", "orders", "orders"),
            (":.dev:orders", None, ".dev", "orders", ":.dev:orders"),
            (":.:a/b:c", None, ".", "a/b:c", "a/b:c"),
            ("orders", Some(".dev"), ".dev", "orders", ":.dev:orders"),
            (":.prod:orders", Some(".dev"), ".prod", "orders", ":.prod:orders"),
            (":no", None, ".", ":no", ":no"),
            ("zażółć", None, ".", "zażółć", "zażółć"),
        ];
        for (text, path, context, name, key) in cases {
            let subject = Subject::parse(text, path).unwrap();
            assert_eq!((subject.context(), subject.name(), &*subject.key()), (context, name, key));
        }
        for text in ["", ":.dev:", "a\nb", "__EMPTY"] {
            let error = Subject::parse(text, None).unwrap_err();
            assert_eq!(error.reason, RegistryErrorKind::InvalidSubject, "{text:?}");
        }
    }
}
