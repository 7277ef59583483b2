//! Compares the text forms and compatibility of random schemas with Apache Avro, in a single JVM
//! run.

use crate::seeded_random::Seeded;
use keld_schemas::{Format, Policy, Schema};
use keld_testkit::setup;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::Write;
use std::process::Stdio;
use std::thread;

const PAIRS: u64 = 10_000;

const PRIMITIVES: [&str; 8] =
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// A generator of random Avro schemas. It draws from a small set of names, so that two generated
/// schemas are often similar.
struct Maker<'a> {
    random: &'a mut Seeded,
    /// The names of the Avro types that the generated schema has already defined, and may therefore
    /// reference.
    defined: Vec<String>,
}

impl Maker<'_> {
    fn one_of(&mut self, all: &[&str]) -> String {
        all[self.random.below(all.len())].to_owned()
    }

    fn primitive(&mut self) -> Value {
        let name = self.one_of(&PRIMITIVES);
        match self.random.below(8) {
            0 => json!({ "type": name }),
            1 => json!({ "type": name, "pii": true, "logicalType": "none-such" }),
            _ => json!(name),
        }
    }

    fn schema(&mut self, depth: usize) -> Value {
        if depth == 0 {
            return self.primitive();
        }
        match self.random.below(9) {
            0 => json!({ "type": "array", "items": self.schema(depth - 1) }),
            1 => json!({ "type": "map", "values": self.schema(depth - 1) }),
            2 => self.union(depth),
            3..=5 => self.named(depth),
            6 if !self.defined.is_empty() => {
                let place = self.random.below(self.defined.len());
                json!(self.defined[place])
            }
            _ => self.primitive(),
        }
    }

    fn union(&mut self, depth: usize) -> Value {
        let mut branches: Vec<Value> = Vec::new();
        let mut kinds = BTreeSet::new();
        for _ in 0..self.random.below(4) {
            let primitive = self.one_of(&PRIMITIVES);
            if kinds.insert(primitive.clone()) {
                branches.push(json!(primitive));
            }
        }
        if self.random.one_in(2) {
            branches.push(self.named(depth - 1));
        }
        json!(branches)
    }

    fn named(&mut self, depth: usize) -> Value {
        let short = self.one_of(&["A", "B", "C"]);
        let namespace = self.one_of(&["x", "y.z"]);
        let name = format!("{namespace}.{short}");
        if self.defined.contains(&name) {
            return json!(name);
        }
        self.defined.push(name.clone());
        let mut schema = match self.random.below(4) {
            0 => json!({ "type": "fixed", "size": self.random.below(2) + 1 }),
            1 => {
                let count = self.random.below(3) + 1;
                let mut schema = json!({ "type": "enum", "symbols": (["P", "Q", "R"][..count]) });
                if self.random.one_in(2) {
                    schema["default"] = json!("P");
                }
                schema
            }
            _ => {
                let mut fields = Vec::new();
                for name in ["f", "g", "h"] {
                    if !self.random.one_in(3) {
                        fields.push(self.field(name, depth.saturating_sub(1)));
                    }
                }
                json!({ "type": "record", "fields": fields })
            }
        };
        if self.random.one_in(2) {
            schema["name"] = json!(name);
        } else {
            schema["name"] = json!(short);
            schema["namespace"] = json!(namespace);
        }
        if self.random.one_in(4) {
            schema["doc"] = json!("a \"doc\"\u{1}é");
            schema["aliases"] = json!(["Old", "x.Older"]);
        }
        schema
    }

    fn field(&mut self, name: &str, depth: usize) -> Value {
        let of = self.schema(depth);
        let mut field = json!({ "name": name, "type": of });
        let default = match of.as_str() {
            Some("int" | "long") => Some(json!(7)),
            Some("float" | "double") => Some(json!(1.5e10)),
            Some("string" | "bytes") => Some(json!("d")),
            Some("null") => Some(Value::Null),
            _ => None,
        };
        if let Some(default) = default.filter(|_| self.random.one_in(2)) {
            field["default"] = default;
        }
        if self.random.one_in(5) {
            field["aliases"] = json!([self.one_of(&["f", "g", "i"])]);
        }
        if self.random.one_in(5) {
            field["order"] = json!(self.one_of(&["ascending", "descending", "ignore"]));
        }
        field
    }
}

fn schema(random: &mut Seeded) -> String {
    Maker { random, defined: Vec::new() }.schema(4).to_string()
}

/// Passes `lines` to a Java program that uses Apache Avro as the reference implementation, and
/// returns its result for each line.
fn ask(lines: &[String]) -> Vec<String> {
    let (jars, classes) =
        (setup::avro_jars().expect("Avro"), setup::avro_oracle().expect("the oracle"));
    let path = format!("{}:{}", classes.display(), jars.join("*").display());
    let mut java = keld_testkit::java(512, path)
        .arg("AvroOracle")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("java starts");
    let mut input = java.stdin.take().expect("a pipe");
    let text = lines.join("\n") + "\n";
    let output = thread::scope(|scope| {
        scope.spawn(move || input.write_all(text.as_bytes()).expect("java reads all"));
        java.wait_with_output().expect("java ends")
    });
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    text.lines().map(str::to_owned).collect()
}

#[test]
fn canonical_forms_and_compatibility_match_apache_avro() {
    let table = include_str!("../../../../../formats/schemas/tests/pairs/avro.txt");
    let table: Vec<&str> = table.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let mut lines: Vec<String> = Vec::new();
    for pair in table.chunks(2) {
        lines.push(format!("{}\t{}", pair[0], pair[1]));
        lines.push(format!("{}\t{}", pair[1], pair[0]));
    }
    lines.extend((0..PAIRS).map(|number| {
        let mut random = Seeded::of("avro", number);
        format!("{}\t{}", schema(&mut random), schema(&mut random))
    }));
    let answers = ask(&lines);
    assert_eq!(answers.len(), lines.len());
    let mut compatible = 0;
    for (line, answer) in lines.iter().zip(&answers) {
        let (reader, writer) = line.split_once('\t').expect("two schemas");
        let parts: Vec<&str> = answer.split('\t').collect();
        // Skip pairs where a field matches the writer's both by name and by alias, which is
        // ambiguous.
        if answer.contains("matches multiple fields") {
            continue;
        }
        let read = |text| Schema::parse(Format::Avro, text, &[]);
        let (reader, writer) = match (read(reader), read(writer)) {
            (Ok(reader), Ok(writer)) => (reader, writer),
            (reader, writer) => {
                let refusals = (reader.err(), writer.err());
                assert_eq!(parts[0], "error", "{line}\nis refused here only: {refusals:?}");
                continue;
            }
        };
        assert_ne!(parts[0], "error", "{line}\nis refused by Apache Avro only: {answer}");
        assert_eq!([reader.canonical(), writer.canonical()], parts[..2], "{line}");
        let found = reader.incompatibilities(&writer, Policy::Strict);
        let mut rules: BTreeSet<&str> = found.iter().map(|found| found.rule.name()).collect();
        // Apache Avro ignores logical types, although its specification does not. The table has
        // the expected results for those.
        if rules.remove("LOGICAL_TYPE_MISMATCH") {
            assert!(line.split('\t').all(|schema| table.contains(&schema)), "{line}");
        }
        let rules: Vec<&str> = rules.into_iter().collect();
        assert_eq!(rules.join(" "), parts.get(2).copied().unwrap_or_default(), "{line}");
        compatible += usize::from(rules.is_empty());
    }
    assert!(compatible > 500, "only {compatible} pairs are compatible: the others prove less");
}
