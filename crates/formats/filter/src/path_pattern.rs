//! Paths that can select every item of an array, such as `.cards[].number`.

use serde_json::Value;

use crate::json_path::{JsonPath, JsonPathError, SEGMENTS_MAX};

/// A [`JsonPath`] in which `[]` or `[*]` stands for each item of an array.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PathPattern {
    /// The paths between the wildcards. There is at least one.
    parts: Vec<JsonPath>,
}

impl PathPattern {
    /// Parses a path with or without wildcards.
    pub fn parse(text: &str) -> Result<Self, JsonPathError> {
        let mut parts = Vec::new();
        let mut rest = Some(text);
        while let Some(part) = rest {
            if parts.len() == SEGMENTS_MAX {
                return Err(JsonPathError::TooLong(text.to_owned()));
            }
            let (path, after) = JsonPath::parse_until_wildcard(part, text)?;
            parts.push(path);
            rest = after;
        }
        Ok(Self { parts })
    }

    /// The last field name in the path.
    pub fn last_field(&self) -> Option<&str> {
        self.parts.iter().rev().find_map(JsonPath::last_field)
    }

    /// Whether `test` holds for any selected value. It gets `None` where the path leads nowhere.
    pub(crate) fn any(&self, value: &Value, test: &dyn Fn(Option<&Value>) -> bool) -> bool {
        any(&self.parts, value, test)
    }

    /// Calls `change` with each selected value. Returns whether there was one.
    pub fn change(&self, value: &mut Value, change: &mut dyn FnMut(&mut Value)) -> bool {
        let mut is_found = false;
        visit(&self.parts, value, &mut |found| {
            is_found = true;
            change(found);
        });
        is_found
    }

    /// Removes each selected value.
    pub fn remove(&self, value: &mut Value) {
        remove(&self.parts, value);
    }
}

fn any(parts: &[JsonPath], value: &Value, test: &dyn Fn(Option<&Value>) -> bool) -> bool {
    let Some((path, rest)) = parts.split_first() else { return false };
    match path.get(value) {
        found if rest.is_empty() => test(found),
        Some(Value::Array(items)) if !items.is_empty() => {
            items.iter().any(|item| any(rest, item, test))
        }
        _ => test(None),
    }
}

fn visit(parts: &[JsonPath], value: &mut Value, change: &mut dyn FnMut(&mut Value)) {
    let Some((path, rest)) = parts.split_first() else { return };
    match path.get_mut(value) {
        Some(found) if rest.is_empty() => change(found),
        Some(Value::Array(items)) => items.iter_mut().for_each(|item| visit(rest, item, change)),
        _ => {}
    }
}

fn remove(parts: &[JsonPath], value: &mut Value) {
    let Some((path, rest)) = parts.split_first() else { return };
    if rest.is_empty() {
        path.take(value);
    } else if let Some(Value::Array(items)) = path.get_mut(value) {
        match rest {
            [last] if last.is_empty() => items.clear(),
            _ => items.iter_mut().for_each(|item| remove(rest, item)),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn quoted_names_and_wildcards_select_values() {
        let pattern = |text| PathPattern::parse(text).expect(text);
        let mut value = json!({ "a b": [{ "No.": 1, "x[]": 2 }, { "No.": 3 }], "c": [4] });

        assert!(pattern(r#"."a b"[].'No.'"#).change(&mut value, &mut |it| *it = json!(0)));
        assert!(!pattern(".c[].d").change(&mut value, &mut |it| *it = json!(0)));
        pattern(r#"."a b"[*]."x[]""#).remove(&mut value);
        pattern(".c[]").remove(&mut value);
        assert_eq!(value, json!({ "a b": [{ "No.": 0 }, { "No.": 0 }], "c": [] }));

        for text in [r#"."a"#, r#"."a"b"#, r#"."""#, ".a[]b", &"[]".repeat(17)] {
            assert!(PathPattern::parse(text).is_err(), "{text}");
        }
        assert!(JsonPath::parse(".a[]").is_err());
    }
}
