//! Prints an Avro schema as the Java library does. A named type is defined at its first use and
//! referenced by name afterwards. Attributes have a fixed order, followed by properties in input
//! order.

use super::{AvroSchema, Field, Kind, Named, Order, TypeId};
use crate::json::{Json, Object, write_string};
use std::collections::BTreeSet;

pub(super) fn canonical(schema: &AvroSchema) -> String {
    let mut writer = Writer { schema, out: String::new(), known: schema.referenced.clone() };
    writer.write(schema.root, None);
    writer.out
}

struct Writer<'a> {
    schema: &'a AvroSchema,
    out: String,
    /// The named types whose definitions were already written. Later uses write only the name.
    known: BTreeSet<TypeId>,
}

impl Writer<'_> {
    fn write(&mut self, id: TypeId, namespace: Option<&str>) {
        let schema = self.schema;
        let one = schema.get(id);
        let word = one.kind.word();
        match &one.kind {
            Kind::Union(branches) => {
                self.out.push('[');
                for (place, branch) in branches.iter().enumerate() {
                    self.comma(place);
                    self.write(*branch, namespace);
                }
                self.out.push(']');
            }
            Kind::Array(of) | Kind::Map(of) => {
                let name = if matches!(one.kind, Kind::Array(_)) { "items" } else { "values" };
                self.begin(word);
                self.name(name);
                self.write(*of, namespace);
                self.end(&one.properties);
            }
            Kind::Record(named, record) => {
                if self.begin_named(id, word, named, namespace) {
                    self.doc(named.doc.as_ref());
                    self.name("fields");
                    self.out.push('[');
                    for (place, field) in record.fields.iter().enumerate() {
                        self.comma(place);
                        self.field(field, named.name.namespace.as_deref());
                    }
                    self.out.push(']');
                    self.end_named(named, &one.properties);
                }
            }
            Kind::Enum(named, symbols) => {
                if self.begin_named(id, word, named, namespace) {
                    self.doc(named.doc.as_ref());
                    self.texts("symbols", &symbols.symbols);
                    if let Some(default) = &symbols.default {
                        self.text("default", default);
                    }
                    self.end_named(named, &one.properties);
                }
            }
            Kind::Fixed(named, size) => {
                if self.begin_named(id, word, named, namespace) {
                    self.doc(named.doc.as_ref());
                    self.name("size");
                    self.out.push_str(&size.to_string());
                    self.end_named(named, &one.properties);
                }
            }
            _ if one.properties.is_empty() => write_string(word, &mut self.out),
            _ => {
                self.begin(word);
                self.end(&one.properties);
            }
        }
    }

    fn field(&mut self, field: &Field, namespace: Option<&str>) {
        self.out.push_str("{\"name\":");
        write_string(&field.name, &mut self.out);
        self.name("type");
        self.write(field.of, namespace);
        self.doc(field.doc.as_ref());
        if let Some(default) = &field.default {
            self.name("default");
            default.write(&mut self.out);
        }
        if field.order != Order::Ascending {
            self.text("order", field.order.word());
        }
        if !field.aliases.is_empty() {
            self.texts("aliases", &field.aliases);
        }
        self.end(&field.properties);
    }

    fn begin(&mut self, word: &str) {
        self.out.push_str("{\"type\":");
        write_string(word, &mut self.out);
    }

    /// Writes the start of a named Avro type's definition and returns `true`. If the type has
    /// already been defined in the output, writes only its name and returns `false`.
    fn begin_named(
        &mut self,
        id: TypeId,
        word: &str,
        named: &Named,
        namespace: Option<&str>,
    ) -> bool {
        if !self.known.insert(id) {
            write_string(&named.name.within(namespace), &mut self.out);
            return false;
        }
        self.begin(word);
        self.text("name", &named.name.name);
        let own = named.name.namespace.as_deref();
        if own != namespace {
            self.text("namespace", own.unwrap_or_default());
        }
        true
    }

    fn end_named(&mut self, named: &Named, properties: &Object) {
        self.properties(properties);
        if !named.aliases.is_empty() {
            let namespace = named.name.namespace.as_deref();
            let aliases: Vec<String> =
                named.aliases.iter().map(|alias| alias.within(namespace)).collect();
            self.texts("aliases", &aliases);
        }
        self.out.push('}');
    }

    fn end(&mut self, properties: &Object) {
        self.properties(properties);
        self.out.push('}');
    }

    fn properties(&mut self, properties: &Object) {
        for (name, value) in properties {
            self.name(name);
            value.write(&mut self.out);
        }
    }

    fn comma(&mut self, place: usize) {
        if place > 0 {
            self.out.push(',');
        }
    }

    /// Writes a comma and an object key.
    fn name(&mut self, name: &str) {
        self.out.push(',');
        write_string(name, &mut self.out);
        self.out.push(':');
    }

    fn text(&mut self, name: &str, text: &str) {
        self.name(name);
        write_string(text, &mut self.out);
    }

    fn doc(&mut self, doc: Option<&String>) {
        if let Some(doc) = doc {
            self.text("doc", doc);
        }
    }

    fn texts(&mut self, name: &str, texts: &[String]) {
        self.name(name);
        Json::Array(texts.iter().map(|text| Json::String(text.clone())).collect())
            .write(&mut self.out);
    }
}
