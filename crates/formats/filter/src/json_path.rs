//! Paths into JSON values, such as `.customer.orders[0]` or `."unit price"`.
//!
//! Field names may contain dots, as in OpenTelemetry. If there is no object `http` with a field
//! `method`, then `.http.method` selects the field named `http.method`. A path that finds nothing in
//! Kafka Connect's `schema` and `payload` wrapper is looked up in the payload.

use keld_schemas::change_event::leading_wrapper_parts;
use keld_schemas::{Node, NodeMut, Segment, TypeTree};
use serde_json::{Map, Value};

/// A path into a JSON value. The empty path selects the whole value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JsonPath(Vec<Segment>);

impl From<Vec<Segment>> for JsonPath {
    fn from(segments: Vec<Segment>) -> Self {
        Self(segments)
    }
}

/// The maximum number of segments in a JSON path. Field names may contain dots, so this bounds the
/// number of candidate names that a lookup tries.
pub(crate) const SEGMENTS_MAX: usize = 16;

/// The reason why a JSON path cannot be parsed, or a value cannot be stored at it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum JsonPathError {
    /// The given text is not a JSON path.
    #[error("invalid path `{0}`: expected .name or [0], or .\"any name\" in quotes")]
    Syntax(String),
    /// The given path has too many field names and array indexes.
    #[error("`{0}` has more than {SEGMENTS_MAX} segments")]
    TooLong(String),
    /// The JSON path leads through a value of the wrong type, or past the end of an array.
    #[error("cannot set {segment}: {reason}")]
    Blocked {
        /// The field name or array index that cannot be set, as it is written in a path.
        segment: String,
        /// Why the field or array item cannot be set.
        reason: &'static str,
    },
}

impl JsonPath {
    /// Parses a JSON path of dotted field names and array indexes. A name may be in single or double
    /// quotes, which have no escapes.
    pub fn parse(text: &str) -> Result<Self, JsonPathError> {
        match Self::parse_until_wildcard(text, text)? {
            (path, None) => Ok(path),
            (_, Some(_)) => Err(JsonPathError::Syntax(text.to_owned())),
        }
    }

    /// Parses `rest`, a part of the path `text`, up to its first `[]` or `[*]`. Also returns what
    /// follows that wildcard, if there is one.
    pub(crate) fn parse_until_wildcard<'a>(
        mut rest: &'a str,
        text: &str,
    ) -> Result<(Self, Option<&'a str>), JsonPathError> {
        let mut steps = Vec::new();
        let mut after_wildcard = None;
        while !rest.is_empty() {
            let wrong = || JsonPathError::Syntax(text.to_owned());
            if let Some(after) = rest.strip_prefix("[]").or_else(|| rest.strip_prefix("[*]")) {
                after_wildcard = Some(after);
                break;
            }
            if let Some(item) = rest.strip_prefix('[') {
                let (index, after) = item.split_once(']').ok_or_else(wrong)?;
                steps.push(Segment::Item(index.parse().map_err(|_| wrong())?));
                rest = after;
            } else {
                let field = rest.strip_prefix('.').ok_or_else(wrong)?;
                let (name, after) = match field.chars().next() {
                    Some(quote @ ('"' | '\'')) => field[1..].split_once(quote).ok_or_else(wrong)?,
                    _ => field.split_at(field.find(['.', '[']).unwrap_or(field.len())),
                };
                if name.is_empty() {
                    return Err(wrong());
                }
                steps.push(Segment::Field(name.to_owned()));
                rest = after;
            }
        }
        if steps.len() > SEGMENTS_MAX {
            return Err(JsonPathError::TooLong(text.to_owned()));
        }
        Ok((Self(steps), after_wildcard))
    }

    /// The field names and array indexes, as they are written.
    pub fn segments(&self) -> &[Segment] {
        &self.0
    }

    /// The field name with which the path starts.
    pub(crate) fn first_field(&self) -> Option<&str> {
        if let Segment::Field(name) = self.0.first()? { Some(name) } else { None }
    }

    /// The last field name in the path.
    pub fn last_field(&self) -> Option<&str> {
        self.0.iter().rev().find_map(|step| match step {
            Segment::Field(name) => Some(name.as_str()),
            Segment::Item(_) => None,
        })
    }

    /// The value at this path.
    pub fn get<'a>(&self, value: &'a Value) -> Option<&'a Value> {
        self.node(Node::untyped(value)).map(|found| found.value)
    }

    /// The value at this path, with its types.
    pub fn node<'a>(&self, root: Node<'a>) -> Option<Node<'a>> {
        find(root, &self.0).or_else(|| {
            leading_wrapper_parts(root.value)?;
            find(root.field("payload")?, &self.0)
        })
    }

    /// The exact position of the value that [`Self::get`] finds.
    pub(crate) fn locate(&self, value: &Value) -> Option<Vec<Segment>> {
        located(value, &self.0).or_else(|| {
            let inner = located(leading_wrapper_parts(value)?.1, &self.0)?;
            Some([vec![Segment::Field("payload".to_owned())], inner].concat())
        })
    }

    /// The payload of Connect's wrapper, if this path finds nothing outside it, and else `value`.
    pub(crate) fn start<'a>(&self, value: &'a mut Value) -> &'a mut Value {
        match leading_wrapper_parts(value).is_some()
            && find(Node::untyped(value), &self.0).is_none()
        {
            true => &mut value["payload"],
            false => value,
        }
    }

    /// Removes and returns the value at this path.
    pub fn take(&self, value: &mut Value) -> Option<Value> {
        let steps = located(value, &self.0)?;
        remove(value, &steps)
    }

    /// Like [`Self::take`], with the value's types.
    pub fn take_node(&self, root: &mut NodeMut<'_>) -> Option<(Value, TypeTree)> {
        let steps = located(root.value, &self.0)?;
        Some((remove(root.value, &steps)?, root.types.take(&steps)))
    }

    /// Like [`Self::put`], with the value's types.
    pub fn put_node(
        &self,
        root: &mut NodeMut<'_>,
        (value, types): (Value, TypeTree),
    ) -> Result<(), JsonPathError> {
        self.put(root.value, value)?;
        root.types.set(&self.0, types);
        Ok(())
    }

    /// Moves the value at this path from `from` to the same path in `to`.
    pub fn move_to(
        &self,
        from: &mut NodeMut<'_>,
        to: &mut NodeMut<'_>,
    ) -> Result<(), JsonPathError> {
        let Some(steps) = located(from.value, &self.0) else { return Ok(()) };
        let exact = Self(steps);
        exact.take_node(from).map_or(Ok(()), |taken| exact.put_node(to, taken))
    }

    /// Whether the path has an array index.
    pub fn has_items(&self) -> bool {
        self.0.iter().any(|step| matches!(step, Segment::Item(_)))
    }

    /// The mutable value at this path.
    pub fn get_mut<'a>(&self, value: &'a mut Value) -> Option<&'a mut Value> {
        // One segment has only one reading.
        if self.0.len() == 1 {
            return Segment::follow(value, &self.0);
        }
        let steps = located(value, &self.0)?;
        Segment::follow(value, &steps)
    }

    /// Stores `new` at this path in `value`, creating missing objects. Fails if the path leads
    /// through a value of the wrong type or past the end of an array.
    pub fn put(&self, value: &mut Value, new: Value) -> Result<(), JsonPathError> {
        let mut place = value;
        for step in &self.0 {
            let in_the_way = |reason| JsonPathError::Blocked { segment: shown(step), reason };
            if place.is_null() && matches!(step, Segment::Field(_)) {
                *place = Map::new().into();
            }
            place = match (step, place) {
                (Segment::Field(name), Value::Object(members)) => {
                    members.entry(name.clone()).or_insert(Value::Null)
                }
                (Segment::Item(index), Value::Array(items)) => {
                    items.get_mut(*index).ok_or_else(|| in_the_way("the index is out of range"))?
                }
                (Segment::Field(_), _) => {
                    return Err(in_the_way("its parent is not an object"));
                }
                (Segment::Item(_), _) => return Err(in_the_way("its parent is not an array")),
            };
        }
        *place = new;
        Ok(())
    }
}

fn shown(step: &Segment) -> String {
    match step {
        Segment::Field(name) => format!(".{name}"),
        Segment::Item(index) => format!("[{index}]"),
    }
}

/// Returns the ways to read the start of the JSON path `steps` as one field name, because names may
/// contain dots. For `a.b.c` the names are `a`, `a.b` and `a.b.c`. Each name comes with the rest of
/// the path.
fn members(steps: &[Segment]) -> impl Iterator<Item = (String, &[Segment])> {
    let mut name = String::new();
    let fields = steps.iter().enumerate().map_while(|(at, step)| match step {
        Segment::Field(field) => Some((at, field)),
        Segment::Item(_) => None,
    });
    fields.map(move |(at, field)| {
        if at > 0 {
            name.push('.');
        }
        name.push_str(field);
        (name.clone(), steps.get(at + 1..).unwrap_or_default())
    })
}

fn find<'a>(node: Node<'a>, steps: &[Segment]) -> Option<Node<'a>> {
    match steps.split_first() {
        None => Some(node),
        Some((Segment::Item(index), rest)) => find(node.item(*index)?, rest),
        Some((Segment::Field(name), rest)) => {
            node.value.as_object()?;
            let direct = node.field(name).and_then(|inner| find(inner, rest));
            direct.or_else(|| {
                members(steps).skip(1).find_map(|(name, rest)| find(node.field(&name)?, rest))
            })
        }
    }
}

/// Removes the value at the exact position `steps`.
pub(crate) fn remove(value: &mut Value, steps: &[Segment]) -> Option<Value> {
    let (last, parent) = steps.split_last()?;
    match (last, Segment::follow(value, parent)?) {
        (Segment::Field(name), Value::Object(members)) => members.shift_remove(name),
        (Segment::Item(index), Value::Array(items)) if *index < items.len() => {
            Some(items.remove(*index))
        }
        _ => None,
    }
}

/// Resolves a dotted JSON path against `value`, whose field names may themselves contain dots.
/// Returns the path with one segment per actual field or array index.
fn located(value: &Value, steps: &[Segment]) -> Option<Vec<Segment>> {
    let before = |step: Segment, mut rest: Vec<Segment>| {
        rest.insert(0, step);
        rest
    };
    match steps.split_first() {
        None => Some(Vec::new()),
        Some((Segment::Item(index), rest)) => {
            located(value.get(index)?, rest).map(|rest| before(Segment::Item(*index), rest))
        }
        Some((Segment::Field(_), _)) => members(steps).find_map(|(name, rest)| {
            let rest = located(value.get(&name)?, rest)?;
            Some(before(Segment::Field(name), rest))
        }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn path(text: &str) -> JsonPath {
        JsonPath::parse(text).expect(text)
    }

    #[test]
    fn keys_with_dots_can_be_read_updated_and_removed() {
        let mut value = json!({ "a": { "b.c": [1, { "d": 2 }] }, "a.x": 3 });
        assert_eq!(path(".a.b.c[1].d").get(&value), Some(&json!(2)));
        assert_eq!(path(".a.x").get(&value), Some(&json!(3)));
        assert_eq!(path(".a.y").get(&value), None);
        *path(".a.b.c[0]").get_mut(&mut value).expect("there") = json!("one");
        assert_eq!(path(".a.b.c[1]").take(&mut value), Some(json!({ "d": 2 })));
        assert_eq!(path(".a.x").take(&mut value), Some(json!(3)));
        assert_eq!(value, json!({ "a": { "b.c": ["one"] } }));
        assert_eq!(path(".a.b.c[7]").take(&mut value), None);
    }

    #[test]
    fn put_creates_missing_parents_and_rejects_parents_of_the_wrong_type() {
        let mut value = json!({ "a": 1 });
        path(".b.c").put(&mut value, json!(2)).expect("made");
        assert_eq!(value, json!({ "a": 1, "b": { "c": 2 } }));
        let refused = path(".a.b").put(&mut value, json!(2)).expect_err("in the way").to_string();
        assert!(refused.contains("cannot set .b"), "{refused}");
        assert!(path(".b[0]").put(&mut value, json!(2)).is_err());
        assert_eq!(value, json!({ "a": 1, "b": { "c": 2 } }));
        assert!(JsonPath::parse(&".a".repeat(17)).is_err());
    }
}
