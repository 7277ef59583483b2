//! Names the table of each topic, and finds the topics that get the same table.

use std::collections::BTreeMap;

use keld_pipes::postgres::replacements::truncated;

use crate::postgres::captured_tables::CapturedTable;

/// Returns the table for the records of `topic`, given the setting `sink.table`.
pub(super) fn table_name(setting: &str, topic: &str) -> String {
    match setting {
        "" => topic.rsplit('.').next().unwrap_or_default().to_owned(),
        table => table.replace("{topic}", topic),
    }
}

/// Returns the name of the `source` table, if it has characters that were replaced in its topic's
/// name, as in `Order Lines`.
pub(super) fn source_name(source: &CapturedTable) -> Option<&str> {
    let is_replaced = |letter: char| !letter.is_ascii_alphanumeric() && !"_-".contains(letter);
    let (_, name) = source.name.as_ref()?;
    (name.contains(is_replaced) && !name.contains(['.', '"'])).then_some(name)
}

/// The name under which PostgreSQL stores a table that the sink creates for `topic`. Topics with the
/// same result share a table.
pub(crate) fn stored_name(setting: &str, topic: &str, source: Option<&CapturedTable>) -> String {
    match source.and_then(source_name).filter(|_| setting.is_empty()) {
        Some(name) => truncated(name).to_owned(),
        None => table_name(setting, topic).split('.').map(truncated).collect::<Vec<_>>().join("."),
    }
}

/// The warning for each topic that shares its table although `setting` does not ask for that, such as
/// those of `eu.orders` and `us.orders`.
pub(super) fn clashes<'a>(
    setting: &str,
    inputs: impl Iterator<Item = (&'a str, Option<&'a CapturedTable>)>,
) -> BTreeMap<&'a str, String> {
    let mut warnings = BTreeMap::new();
    if !setting.is_empty() && !setting.contains("{topic}") {
        return warnings;
    }

    let mut first_topics = BTreeMap::new();
    for (topic, source) in inputs {
        let table = stored_name(setting, topic, source);
        let first = *first_topics.entry(table.clone()).or_insert(topic);
        if first != topic {
            let warning = format!(
                "topics {first} and {topic} both write to table {table}, so rows with the same key \
                 overwrite each other: use one pipe for each, with its own sink.table"
            );
            warnings.entry(first).or_insert_with(|| warning.clone());
            warnings.insert(topic, warning);
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clashing(setting: &str, topics: &[&str]) -> Vec<String> {
        let found = clashes(setting, topics.iter().map(|topic| (*topic, None)));
        found.into_keys().map(str::to_owned).collect()
    }

    #[test]
    fn topics_that_share_a_default_table_get_a_warning() {
        let topics = ["s.eu.orders", "s.eu.items", "s.us.orders"];
        let found = clashes("", topics.into_iter().map(|topic| (topic, None)));
        assert!(found["s.us.orders"].contains("s.eu.orders and s.us.orders both write to"));
        assert_eq!(clashing("", &topics), ["s.eu.orders", "s.us.orders"]);
        assert!(clashing("", &topics[..2]).is_empty());
        assert!(clashing("orders", &topics).is_empty());
    }

    #[test]
    fn names_clash_if_postgresql_truncates_their_difference() {
        let topics = ["a", "b"].map(|end| "l".repeat(62) + end);
        let topics = topics.each_ref().map(String::as_str);
        assert!(clashing("", &topics).is_empty());
        assert!(clashing("copies.{topic}", &topics).is_empty());
        assert_eq!(clashing("copies.x{topic}", &topics), topics);
    }

    #[test]
    fn tables_with_other_letters_are_compared_by_their_own_names() {
        let name = |end: &str| {
            let name = ("s".to_owned(), "я".repeat(31) + end);
            stored_name("", "s.s._", Some(&CapturedTable::new(name, Vec::new(), 0, None)))
        };
        assert_ne!(name("a"), name("b"));
        assert_eq!(name("ж"), name("ю"));
    }
}
