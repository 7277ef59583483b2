//! Decides which fields of its topic's latest schema an older Avro value, or row of `enrich`, gets.
//!
//! A field is supplied if a transform names it, or the sink or the schema of `convert` needs it. One
//! that only a condition names is withdrawn again, so that a filter changes no value.

use keld_filter::JsonPath;
use keld_schemas::avro::NewField;
use keld_schemas::{NodeMut, Readable, Segment};

use crate::avro_paths::ITEMS;
use crate::pipe_record::{Item, LatestSchema};
use crate::schema_serializer::RegisteredSchema;
use crate::transform::Transform;

/// Supplies and withdraws the fields of one record.
pub(crate) struct Evolution<'a> {
    /// The schema of `convert`.
    target: Option<&'a RegisteredSchema>,
    /// The path of each field that only conditions need, and that of its alias.
    temporary: Vec<(JsonPath, Option<JsonPath>)>,
}

impl<'a> Evolution<'a> {
    pub(crate) fn new(target: Option<&'a RegisteredSchema>) -> Self {
        Self { target, temporary: Vec::new() }
    }

    pub(crate) fn complete_record(
        &mut self,
        item: &mut Item,
        latest: &LatestSchema,
        steps: &[Transform],
    ) {
        let is_named = |name: &str| steps.iter().any(|step| step.has_path_to(name));
        for new in latest.fields.iter() {
            let is_for_steps = self.is_needed(new, steps, None);
            // To a sink, a missing field is null already. A copy of a masked alias would show its value.
            let is_for_sink = latest.needs_all_fields
                && new.alias.as_deref().map_or(!new.default.0.is_null(), |it| !is_named(it));
            if (is_for_steps || is_for_sink)
                && let Ok(mut root) = item.node_mut()
            {
                new.add_to(&mut root, !is_for_steps);
                item.absent_fields.extend((!is_for_steps).then(|| new.name.clone()));
            }
        }
        if latest.needs_all_fields {
            self.temporary.clear();
        }
    }

    /// Completes the row at `place` for the `later` steps. Its defaults get the `form` of `typed`.
    pub(crate) fn complete_row(
        &mut self,
        item: &mut Item,
        latest: &LatestSchema,
        place: &JsonPath,
        later: &[Transform],
        form: Option<Readable>,
    ) {
        let Ok(mut root) = item.node_mut() else { return };
        for mut new in latest.fields.iter().cloned() {
            new.parent = [place.segments(), &new.parent].concat();
            if let Some(form) = form {
                NodeMut { value: &mut new.default.0, types: &mut new.default.1 }
                    .make_readable(form);
            }
            if self.is_needed(&new, later, place.last_field()) {
                new.add_to(&mut root, false);
            }
        }
    }

    /// `row` is the name of the field in which `enrich` has put the record of `new`.
    fn is_needed(&mut self, new: &NewField, steps: &[Transform], row: Option<&str>) -> bool {
        let segment_name = |segment: &Segment| match segment {
            Segment::Field(name) => name.clone(),
            Segment::Item(_) => ITEMS.to_owned(),
        };
        let parent: Vec<String> = new.parent.iter().map(segment_name).collect();
        let name = new.name.as_str();
        let alias = new.alias.as_deref();
        let is_moved = steps
            .iter()
            .any(|it| it.moves_fields() && parent.iter().any(|name| it.has_path_to(name)));
        let names = |step: &Transform, name: &str| {
            step.has_path_to(name) && (is_moved || row.is_none_or(|row| step.has_path_to(row)))
        };
        let is_named = |name: &str| steps.iter().any(|step| names(step, name));

        let is_written = self.target.is_some_and(|target| {
            target.has_field(&parent, name)
                && match alias {
                    Some(alias) => !target.has_field(&parent, alias),
                    // Avro's schema resolution gives the reader's default.
                    None => !target.has_default(&parent, name),
                }
        });
        if !(is_written || is_named(name)) || alias.is_some_and(is_named) {
            return false;
        }

        let is_changed = steps.iter().any(|step| step.changes_value() && names(step, name));
        if !is_written && !is_changed && !is_moved {
            let path = |name: &str| JsonPath::from(new.path_of(name));
            self.temporary.push((path(name), alias.map(path)));
        }
        true
    }

    /// Removes the fields that only conditions needed.
    pub(crate) fn withdraw(&mut self, item: &mut Item) {
        while let Some((path, alias)) = self.temporary.pop() {
            let Ok(mut root) = item.node_mut() else { return };
            if let Some((taken, alias)) = path.take_node(&mut root).zip(alias) {
                // Cannot fail: the parent is the object from which the field was just taken.
                alias.put_node(&mut root, taken).ok();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use keld_schemas::{DecodeOptions, Format, Framed, Schema};
    use serde_json::json;

    use super::*;
    use crate::{LookupTables, Payload};

    fn record(fields: &str) -> Arc<Schema> {
        let text = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
        Schema::parse(Format::Avro, &text, &[]).expect("a schema").into()
    }

    fn old_record() -> Item {
        let writer = record(r#"{"name":"n","type":"int"}"#);
        let latest = record(
            r#"{"name":"name","type":"int","aliases":["n"]},{"name":"tier","type":"int","default":7}"#,
        );
        let options = DecodeOptions { reader: Some((&latest, &|_| true)), ..Default::default() };
        let framed = Framed::split(&[0, 0, 0, 0, 1, 2], None).expect("a prefix");
        let fields = framed.to_typed_json(&writer, options).expect("valid").new_fields.into();
        let latest = Some(LatestSchema { schema: latest, fields, needs_all_fields: false });
        Item { latest, ..Item::new(json!({ "n": 1 }), 0) }
    }

    fn carried(mut item: Item, steps: &[&str], tables: &LookupTables) -> Item {
        let steps: Vec<_> = steps.iter().map(|it| Transform::parse(it).expect(it)).collect();
        let kept = tables.run_steps(&mut item, &steps, |_, step, item| step.apply(item, tables));
        assert!(kept.expect("valid"));
        item
    }

    #[test]
    fn convert_gets_the_latest_defaults_and_aliases_with_and_without_a_filter() {
        for (target, expected) in [
            (r#"{"name":"name","type":"int"},{"name":"tier","type":"int"}"#, &[2, 14][..]),
            (r#"{"name":"name","type":"int"},{"name":"tier","type":"int","default":0}"#, &[2, 0]),
            (r#"{"name":"n","type":"int"}"#, &[2]),
        ] {
            let mut tables = LookupTables::new(std::iter::empty(), 0);
            tables.schema = Some(RegisteredSchema::new(1, record(target)));
            for steps in [&["convert s"][..], &["filter .tier = 7 and .name = 1", "convert s"]] {
                let data = carried(old_record(), steps, &tables).bytes().expect("a value");
                assert_eq!(&data[5..], expected, "{steps:?}");
            }
        }
    }

    #[test]
    fn the_fields_of_protobuf_and_json_schemas_are_found() {
        for (format, text) in [
            (Format::Protobuf, r#"syntax = "proto3"; message R { int32 tier = 1; }"#),
            (Format::Json, r#"{"properties":{"tier":{"type":"integer"}}}"#),
        ] {
            let schema = Schema::parse(format, text, &[]).expect("a schema");
            let target = RegisteredSchema::new(1, schema.into());
            assert!(target.has_field(&[], "tier") && !target.has_field(&[], "name"), "{text}");
        }
    }

    #[test]
    fn a_row_of_enrich_gets_the_fields_that_later_steps_name() {
        for (step, expected) in [
            ("filter .r.tier = 7 and .r.name = 1", json!({ "id": 1, "r": { "n": 1 } })),
            ("compute .id = .r.tier", json!({ "id": 7, "r": { "n": 1, "tier": 7 } })),
            ("compute .tier = 2", json!({ "id": 1, "r": { "n": 1 }, "tier": 2 })),
        ] {
            // Each pipe has its own tables.
            let mut tables = LookupTables::new(["v"].into_iter(), 1000);
            let row = Item { topic: "v".into(), key: Some("1".into()), ..old_record() };
            tables.put_decoded(row).expect("room");

            let item = Item::new(json!({ "id": 1 }), 0);
            let item = carried(item, &["enrich v by .id as .r", step], &tables);
            assert_eq!(item.value, Payload::Json(expected), "{step}");
        }
    }
}
