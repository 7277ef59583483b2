//! Chooses the name of each topic's table, so that no two topics get the same one by accident.

use keld_pipes::postgres::replacements::{truncated, with_hash};

use crate::postgres::captured_tables::CapturedTable;

/// Whether the setting `sink.table` names one table for all topics.
pub(crate) fn is_one_table(setting: &str) -> bool {
    !setting.is_empty() && !setting.contains("{topic}")
}

/// Returns the usual table for the records of `topic`, given the setting `sink.table`.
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

/// `name` as PostgreSQL stores it.
pub(super) fn stored(name: &str) -> String {
    if name.contains('"') {
        return name.to_owned();
    }
    name.split('.').map(truncated).collect::<Vec<_>>().join(".")
}

/// The stored name of the table that the sink would usually create for `topic`.
pub(super) fn usual_name(setting: &str, topic: &str, source: Option<&CapturedTable>) -> String {
    match source.and_then(source_name).filter(|_| setting.is_empty()) {
        Some(name) => stored(name),
        None => stored(&table_name(setting, topic)),
    }
}

/// Whether `topic` gets its usual name although `rivals` have the same, because only it is from the
/// default schema. The result does not depend on which topic has the first record.
pub(super) fn outranks(topic: &str, rivals: &[&str]) -> bool {
    let is_default = |topic: &str| topic.rsplit('.').nth(1).is_none_or(|it| it == "public");
    rivals.is_empty() || is_default(topic) && !rivals.iter().any(|rival| is_default(rival))
}

/// The names for the table of `topic` if it cannot have the `usual` one, best first.
pub(super) fn other_names(setting: &str, topic: &str, usual: &str) -> Vec<String> {
    let schema = topic.rsplit('.').nth(1).filter(|_| setting.is_empty());
    let qualified = schema.map(|it| format!("{it}_{usual}")).filter(|it| truncated(it) == it);

    let (prefix, name) = usual.split_at(usual.rfind('.').map_or(0, |dot| dot + 1));
    qualified.into_iter().chain([format!("{prefix}{}", with_hash(name, topic))]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_topic_of_the_default_schema_keeps_a_contested_name() {
        assert!(outranks("s.eu.orders", &[]) && outranks("s.public.orders", &["s.eu.orders"]));
        assert!(!outranks("s.eu.orders", &["s.us.orders"]));
        assert!(!outranks("a.public.orders", &["b.public.orders"]));
        assert_eq!(other_names("", "s.eu.orders", "orders")[0], "eu_orders");
    }

    #[test]
    fn names_that_postgresql_truncates_get_a_hash() {
        let setting = "copies.x{topic}";
        let topics = ["a", "b"].map(|end| "l".repeat(62) + end);
        let [one, other] = topics.each_ref().map(|it| usual_name(setting, it, None));
        assert_eq!(one, other);

        let [first, second] = topics.each_ref().map(|it| other_names(setting, it, &one).concat());
        assert!(first != second && first.starts_with("copies.xl") && stored(&first) == first);
    }

    #[test]
    fn tables_with_other_letters_are_compared_by_their_own_names() {
        let name = |end: &str| {
            let name = ("s".to_owned(), "я".repeat(31) + end);
            usual_name("", "s.s._", Some(&CapturedTable::new(name, Vec::new(), 0, None)))
        };
        assert_ne!(name("a"), name("b"));
        assert_eq!(name("ж"), name("ю"));
    }
}
