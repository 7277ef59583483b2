//! Filters, sorts and paginates the lists in API responses.

use std::cmp::Ordering;

use serde_json::{Map, Value};

/// Default number of rows per page.
const LIMIT: usize = 100;

/// Default maximum length of a list nested in a response.
const NESTED_ITEMS_MAX: usize = 500;

/// Truncates each list nested in `value` to `most` items. A truncated field such as `partitions`
/// gets a sibling `partitions_total` with its original length.
fn shortened(value: Value, most: usize) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(|item| shortened(item, most)).collect(),
        Value::Object(members) => {
            let mut short = Map::new();
            for (name, mut value) in members {
                if let Value::Array(items) = &mut value
                    && items.len() > most
                {
                    short.insert(format!("{name}_total"), items.len().into());
                    items.truncate(most);
                }
                short.insert(name, shortened(value, most));
            }
            short.into()
        }
        other => other,
    }
}

/// The request parameters `match`, `sort`, `skip` and `limit`, which filter, sort and paginate the
/// rows of a console API response. No endpoint uses these names itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Pagination {
    /// The search words that filter the rows. Each word must occur in some string of a row.
    matching: Option<String>,
    /// The column to sort by; descending with a leading `-`.
    sort: Option<String>,
    skip: usize,
    limit: Option<usize>,
}

impl Pagination {
    /// Removes the pagination parameters from `params` and parses them.
    pub(crate) fn of(params: &mut Map<String, Value>) -> Result<Self, String> {
        let mut text = |name: &str| match params.remove(name) {
            None | Some(Value::Null) => None,
            Some(Value::String(text)) => Some(text).filter(|text| !text.is_empty()),
            Some(other) => Some(other.to_string()),
        };
        let (matching, sort, skip, limit) =
            (text("match"), text("sort"), text("skip"), text("limit"));
        let number = |name: &str, text: Option<String>| {
            let read =
                |text: String| text.parse().map_err(|_| format!("`{name}` must be a number"));
            text.map(read).transpose()
        };
        let skip = number("skip", skip)?.unwrap_or_default();
        Ok(Self { matching, sort, skip, limit: number("limit", limit)? })
    }

    /// Filters, sorts and paginates a JSON array of rows. Returns the requested page and the total
    /// number of matching rows. If `value` is not an array, only the lists nested in it are
    /// truncated, and there is no total.
    pub(crate) fn take(&self, value: Value) -> (Value, Option<usize>) {
        let Value::Array(mut rows) = value else {
            return (shortened(value, self.limit.unwrap_or(NESTED_ITEMS_MAX)), None);
        };
        if let Some(text) = &self.matching {
            let words: Vec<String> =
                text.to_lowercase().split_whitespace().map(str::to_owned).collect();
            rows.retain(|row| words.iter().all(|word| has(row, word)));
        }
        if let Some(sort) = &self.sort {
            let (column, is_descending) = match sort.strip_prefix('-') {
                Some(column) => (column, true),
                None => (&**sort, false),
            };
            rows.sort_by(|one, two| {
                // Nulls sort last in both directions.
                let (one, two) = (&one[column], &two[column]);
                match (one.is_null(), two.is_null()) {
                    (false, false) if is_descending => order(two, one),
                    (false, false) => order(one, two),
                    (is_null, other) => is_null.cmp(&other),
                }
            });
        }
        let total = rows.len();
        let page = rows.into_iter().skip(self.skip).take(self.limit.unwrap_or(LIMIT));
        (page.collect(), Some(total))
    }
}

fn has(value: &Value, word: &str) -> bool {
    match value {
        Value::String(text) => text.to_lowercase().contains(word),
        Value::Array(values) => values.iter().any(|value| has(value, word)),
        Value::Object(members) => members.values().any(|value| has(value, word)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

fn order(one: &Value, two: &Value) -> Ordering {
    match (one, two) {
        (Value::String(one), Value::String(two)) => one.cmp(two),
        (Value::Number(one), Value::Number(two)) => match (one.as_i64(), two.as_i64()) {
            (Some(one), Some(two)) => one.cmp(&two),
            _ => one.as_f64().partial_cmp(&two.as_f64()).unwrap_or(Ordering::Equal),
        },
        (one, two) => one.to_string().cmp(&two.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_are_filtered_sorted_and_paginated() {
        let rows = json!([
            { "topic": "orders", "bytes": 5 },
            { "topic": "Old-Orders", "bytes": null },
            { "topic": "payments", "bytes": 900 },
            { "topic": "orders.eu", "bytes": 70 },
        ]);
        let names = |params: Value| {
            let Value::Object(mut params) = params else { panic!("an object") };
            let part = Pagination::of(&mut params).expect("valid");
            assert!(params.is_empty(), "{params:?}");
            let (rows, total) = part.take(rows.clone());
            let names = rows.as_array().expect("rows").iter().map(|row| row["topic"].to_string());
            (names.collect::<Vec<_>>().join(" ").replace('"', ""), total.expect("a list"))
        };
        let whole = "orders Old-Orders payments orders.eu";
        assert_eq!(names(json!({})), (whole.to_owned(), 4));
        assert_eq!(names(json!({ "match": "ORDERS eu" })), ("orders.eu".to_owned(), 1));
        assert_eq!(
            names(json!({ "match": "orders", "sort": "-bytes" })),
            ("orders.eu orders Old-Orders".to_owned(), 3)
        );
        assert_eq!(
            names(json!({ "sort": "bytes", "skip": "1", "limit": 2 })),
            ("orders.eu payments".to_owned(), 4)
        );
        let found = json!({ "findings": [{ "partitions": [1, 2, 3] }], "day": [] });
        let part = Pagination { limit: Some(2), ..Pagination::default() };
        assert_eq!(
            part.take(found).0,
            json!({ "findings": [{ "partitions_total": 3, "partitions": [1, 2] }], "day": [] })
        );
        let Value::Object(mut bad) = json!({ "skip": "x" }) else { panic!("an object") };
        assert_eq!(Pagination::of(&mut bad), Err("`skip` must be a number".to_owned()));
    }
}
