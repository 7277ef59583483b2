//! Paths that can select every item of an array, such as `.cards[].number`.

use keld_schemas::{Node, NodeMut, Segment, TypeTree};
use serde_json::Value;

use crate::json_path::{JsonPath, JsonPathError, SEGMENTS_MAX, remove};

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

    /// The field name with which the path starts.
    pub(crate) fn first_field(&self) -> Option<&str> {
        self.parts.first()?.first_field()
    }

    /// The segments before the first wildcard.
    pub fn leading_segments(&self) -> &[Segment] {
        self.parts.first().map(JsonPath::segments).unwrap_or_default()
    }

    /// Whether the path has `[]`.
    pub fn has_wildcard(&self) -> bool {
        self.parts.len() > 1
    }

    /// Whether each array whose items this path selects is one whose items `outer` selects.
    pub fn is_within(&self, outer: &Self) -> bool {
        outer.arrays().starts_with(self.arrays())
    }

    /// Whether `value` has this field, or an item of its arrays does.
    pub fn is_in(&self, value: &Value) -> bool {
        self.any(Node::untyped(value), &|found| found.is_some())
    }

    /// The indexes that the wildcards can stand for in `value`. Without wildcards, one empty list.
    pub fn items(&self, value: &Value) -> Vec<Vec<usize>> {
        if !self.has_wildcard() {
            return vec![Vec::new()];
        }
        let mut found = vec![(Vec::<usize>::new(), value)];
        for path in self.arrays() {
            let mut inner = Vec::new();
            for (indexes, value) in found {
                let items = path.get(value).and_then(Value::as_array).into_iter().flatten();
                inner
                    .extend(items.enumerate().map(|(at, it)| ([&indexes[..], &[at]].concat(), it)));
            }
            found = inner;
        }
        found.into_iter().map(|(indexes, _)| indexes).collect()
    }

    /// The value that the path selects if its wildcards stand for the first of `indexes`.
    pub fn get<'a>(&self, mut node: Node<'a>, indexes: &[usize]) -> Option<Node<'a>> {
        for (position, path) in self.arrays().iter().enumerate() {
            node = path.node(node)?.item(*indexes.get(position)?)?;
        }
        self.parts.last()?.node(node)
    }

    /// Like [`JsonPath::put_node`], in the item that `indexes`, a result of [`Self::items`], select.
    pub fn put(
        &self,
        root: &mut NodeMut<'_>,
        indexes: &[usize],
        new: (Value, TypeTree),
    ) -> Result<(), JsonPathError> {
        match &self.parts[..] {
            [only] => only.put_node(root, new),
            _ => self
                .position(root.value, indexes, false)
                .map_or(Ok(()), |it| JsonPath::from(it).put_node(root, new)),
        }
    }

    /// The exact position that the path selects with `indexes`.
    fn position(
        &self,
        mut value: &Value,
        indexes: &[usize],
        must_exist: bool,
    ) -> Option<Vec<Segment>> {
        let mut position = Vec::new();
        for (path, index) in self.arrays().iter().zip(indexes) {
            position.extend(path.locate(value)?);
            position.push(Segment::Item(*index));
            value = path.get(value)?.get(index)?;
        }

        let last = self.parts.last()?;
        position.extend(if must_exist { last.locate(value)? } else { last.segments().to_vec() });
        Some(position)
    }

    fn positions(&self, value: &Value) -> Vec<Vec<Segment>> {
        self.items(value).iter().filter_map(|it| self.position(value, it, true)).collect()
    }

    /// The paths that lead to the wildcards.
    fn arrays(&self) -> &[JsonPath] {
        &self.parts[..self.parts.len().saturating_sub(1)]
    }

    /// Whether `test` holds for any selected value. It gets `None` where the path leads nowhere.
    pub(crate) fn any(&self, root: Node<'_>, test: &dyn Fn(Option<Node<'_>>) -> bool) -> bool {
        any(&self.parts, root, test)
    }

    /// Calls `change` with each selected value, which it may strip of a logical type but not give
    /// one. Returns whether there was a value.
    pub fn change(&self, root: &mut NodeMut<'_>, change: &mut dyn FnMut(NodeMut<'_>)) -> bool {
        let is_typed = |found: Option<Node<'_>>| found.is_some_and(|it| !it.types.is_uniform());
        if root.types.is_uniform() || !self.any(root.as_node(), &is_typed) {
            let mut is_found = false;
            visit(&self.parts, root.value, &mut |value| {
                is_found = true;
                change(NodeMut { value, types: &mut TypeTree::Unknown });
            });
            return is_found;
        }

        for position in self.positions(root.value) {
            let Some(value) = Segment::follow(root.value, &position) else { continue };
            let mut types = root.types.at(&position).clone();
            change(NodeMut { value, types: &mut types });
            root.types.set(&position, types);
        }
        true
    }

    /// Removes each selected value. Returns whether there was one.
    pub fn remove(&self, root: &mut NodeMut<'_>) -> bool {
        // From the end, so that the indexes of the remaining positions stay valid.
        let positions = self.positions(root.value);
        for position in positions.iter().rev() {
            remove(root.value, position);
            root.types.take(position);
        }
        !positions.is_empty()
    }
}

fn any(parts: &[JsonPath], node: Node<'_>, test: &dyn Fn(Option<Node<'_>>) -> bool) -> bool {
    let Some((path, rest)) = parts.split_first() else { return false };
    match path.node(node) {
        found if rest.is_empty() => test(found),
        Some(array) if array.item(0).is_some() => array.items().any(|item| any(rest, item, test)),
        _ => test(None),
    }
}

fn visit(parts: &[JsonPath], value: &mut Value, change: &mut dyn FnMut(&mut Value)) {
    let Some((path, rest)) = parts.split_first() else { return };
    match path.get_mut(path.start(value)) {
        Some(found) if rest.is_empty() => change(found),
        Some(Value::Array(items)) => items.iter_mut().for_each(|item| visit(rest, item, change)),
        _ => {}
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
        let mut root = NodeMut { value: &mut value, types: &mut TypeTree::Unknown };

        assert!(pattern(r#"."a b"[].'No.'"#).change(&mut root, &mut |it| *it.value = json!(0)));
        assert!(!pattern(".c[].d").change(&mut root, &mut |it| *it.value = json!(0)));
        pattern(r#"."a b"[*]."x[]""#).remove(&mut root);
        pattern(".c[]").remove(&mut root);
        assert_eq!(value, json!({ "a b": [{ "No.": 0 }, { "No.": 0 }], "c": [] }));

        for text in [r#"."a"#, r#"."a"b"#, r#"."""#, ".a[]b", &"[]".repeat(17)] {
            assert!(PathPattern::parse(text).is_err(), "{text}");
        }
        assert!(JsonPath::parse(".a[]").is_err());
    }
}
