//! Builds an example value of a JSON Schema. It may miss constraints such as `pattern`.

use super::JsonSchema;
use super::ref_resolution::Node;
use crate::json::{Json, Object};
use crate::template::{DATE_TIME, TemplateWalk, UUID};

impl JsonSchema {
    pub(crate) fn template(&self) -> Option<Json> {
        example(&self.node(), &mut TemplateWalk::new())
    }
}

fn example(node: &Node<'_>, walk: &mut TemplateWalk<usize>) -> Option<Json> {
    walk.enter(node.address(), |walk| {
        let listed = node.listed_values().or_else(|| node.keyword("examples")?.as_array());
        if let Some(value) = node.keyword("default").or_else(|| listed?.first()) {
            return Some(value.clone());
        }

        let mut parts = Vec::from_iter(of_type(node, walk));
        let referenced = node.reference().and_then(|it| node.resolve(it));
        parts.extend(
            referenced.into_iter().chain(node.schemas("allOf")).filter_map(|it| example(&it, walk)),
        );
        let branches = node.schemas("oneOf").into_iter().chain(node.schemas("anyOf"));
        parts.extend(branches.filter_map(|it| example(&it, walk)).next());

        parts.into_iter().reduce(|all, part| match (all, part) {
            (Json::Object(all), Json::Object(part)) => {
                Json::Object(all.into_iter().chain(part).collect())
            }
            (_, part) => part,
        })
    })
}

fn of_type(node: &Node<'_>, walk: &mut TemplateWalk<usize>) -> Option<Json> {
    let properties = node.keyword("properties").and_then(Json::as_object);
    let name = match node.keyword("type") {
        Some(Json::Array(names)) => {
            names.iter().filter_map(Json::as_str).find(|it| *it != "null")?
        }
        Some(name) => name.as_str()?,
        None => properties.map(|_| "object")?,
    };

    Some(match name {
        "boolean" => Json::Bool(false),
        "integer" | "number" => {
            node.keyword("minimum").cloned().unwrap_or_else(|| Json::from(0_i64))
        }
        "string" => Json::from(match node.keyword("format").and_then(Json::as_str) {
            Some("date-time") => DATE_TIME,
            Some("date") => "1970-01-01",
            Some("uuid") => UUID,
            Some("email") => "name@example.com",
            _ => "",
        }),
        "array" => {
            let (first, rest) = node.items();
            Json::Array(first.into_iter().chain(rest).filter_map(|it| example(&it, walk)).collect())
        }
        "object" => {
            let fields = properties.into_iter().flatten();
            let fields = fields
                .filter_map(|(name, it)| Some((name.clone(), example(&node.inner(it), walk)?)));
            Json::Object(fields.collect::<Object>())
        }
        _ => return None,
    })
}
