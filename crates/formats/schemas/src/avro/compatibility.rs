//! Avro reader/writer compatibility, following Apache Avro's `SchemaCompatibility`.
//!
//! Unlike that class, it also compares logical types, as the specification requires for decimals.

use super::promotion::count_type;
use super::{AvroSchema, Enum, Field, Kind, Record, Type, TypeId};
use crate::LogicalType;
use crate::compatibility::{Incompatibility, Rule};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The maximum recursion depth when two Avro schemas are compared for compatibility. Deeper schemas
/// are reported as too complex.
const DEPTH_MAX: usize = 500;

/// The number of incompatibilities of one record or union at which the search for more stops. A
/// type that is used twice at each level would otherwise double the list per level.
const FINDINGS_MAX: usize = 100;

/// The number of missing enum symbols that a message names.
const SYMBOLS_SHOWN_MAX: usize = 100;

/// The maximum number of pairs of types that are compared. Schemas that need more, such as unions
/// of thousands of records with one name, are reported as too complex.
const PAIRS_MAX: usize = 500_000;

/// The branches of a reader's union, by the unqualified names that they can read. Branches without a
/// name are under the empty string.
type Branches<'a> = BTreeMap<&'a str, Vec<TypeId>>;

/// Lists why `reader` cannot read data written with `writer`. Empty if it can.
pub fn incompatibilities(reader: &AvroSchema, writer: &AvroSchema) -> Vec<Incompatibility> {
    let mut comparison =
        Comparison { reader, writer, known: BTreeMap::new(), unions: BTreeMap::new(), depth: 0 };
    let path = reader.name().unwrap_or_default();
    let found = comparison.compare(reader.root(), writer.root(), &path);
    if comparison.known.len() >= PAIRS_MAX {
        let reason = format!("the schemas have more than {PAIRS_MAX} pairs of types to compare");
        return vec![Incompatibility::new(Rule::TooComplex, &path, reason)];
    }
    found
}

struct Comparison<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    /// The incompatibilities of each pair of reader and writer types compared so far. A pair still
    /// being compared counts as compatible, which ends the recursion of recursive types.
    known: BTreeMap<(TypeId, TypeId), Vec<Incompatibility>>,
    unions: BTreeMap<TypeId, Rc<Branches<'a>>>,
    depth: usize,
}

impl<'a> Comparison<'a> {
    fn compare(&mut self, reader: TypeId, writer: TypeId, path: &str) -> Vec<Incompatibility> {
        if let Some(known) = self.known.get(&(reader, writer)) {
            return known.clone();
        }
        if self.known.len() >= PAIRS_MAX {
            // The result no longer matters, and a compatible pair ends every search.
            return Vec::new();
        }
        if self.depth > DEPTH_MAX {
            let reason = format!("types are nested more than {DEPTH_MAX} levels deep");
            return vec![Incompatibility::new(Rule::TooComplex, path, reason)];
        }
        self.known.insert((reader, writer), Vec::new());
        self.depth += 1;
        let mut found = self.compare_new(reader, writer, path);
        found.truncate(FINDINGS_MAX);
        self.depth -= 1;
        self.known.insert((reader, writer), found.clone());
        found
    }

    fn compare_new(&mut self, reader: TypeId, writer: TypeId, path: &str) -> Vec<Incompatibility> {
        let (new, old) = (&self.reader.get(reader).kind, &self.writer.get(writer).kind);
        match (new, old) {
            (Kind::Union(_), Kind::Union(branches)) => {
                let mut found = Vec::new();
                for branch in branches {
                    found.extend(self.compare(reader, *branch, path).into_iter().take(1).map(
                        |it| match it.rule {
                            Rule::LogicalTypeMismatch => {
                                Incompatibility { path: path.to_owned(), ..it }
                            }
                            _ => self.missing_branch(*branch, path),
                        },
                    ));
                }
                found
            }
            (_, Kind::Union(branches)) => {
                let found = branches.iter().flat_map(|branch| self.compare(reader, *branch, path));
                found.take(FINDINGS_MAX).collect()
            }
            (Kind::Union(branches), _) => {
                let by_name = self.branches_by_name(reader, branches);
                let name = old.named().map_or("", |named| named.name.name.as_str());
                let mut candidates = by_name.get(name).into_iter().flatten();

                // A reader takes the branch of the writer's own type, even if another would fit.
                let schema = self.reader;
                let own = candidates.clone().find(|it| schema.get(**it).kind.word() == old.word());
                let written = self.writer.get(writer);
                if let Some(found) =
                    own.and_then(|it| logical_types(schema.get(*it), written, path))
                {
                    return vec![found];
                }

                let is_read =
                    candidates.any(|branch| self.compare(*branch, writer, path).is_empty());
                if is_read { Vec::new() } else { vec![self.missing_branch(writer, path)] }
            }
            (Kind::Array(new), Kind::Array(old)) => self.compare(*new, *old, &format!("{path}[]")),
            (Kind::Map(new), Kind::Map(old)) => self.compare(*new, *old, &format!("{path}{{}}")),
            (Kind::Record(_, new_fields), Kind::Record(_, old_fields)) => {
                let mut found = names(new, old, path);
                found.extend(self.compare_fields(new_fields, old_fields, writer, path));
                found
            }
            (Kind::Enum(_, new_symbols), Kind::Enum(_, old_symbols)) => {
                let mut found = names(new, old, path);
                found.extend(symbols(new_symbols, old_symbols, path));
                found
            }
            (Kind::Fixed(_, new_size), Kind::Fixed(_, old_size)) => {
                let mut found = names(new, old, path);
                if new_size != old_size {
                    let reason = format!(
                        "the size is {new_size} in the reader but {old_size} in the writer"
                    );
                    found.push(Incompatibility::new(Rule::FixedSizeMismatch, path, reason));
                }
                found.extend(logical_types(self.reader.get(reader), self.writer.get(writer), path));
                found
            }
            (new, old) if is_read_as(old, new) => Vec::from_iter(logical_types(
                self.reader.get(reader),
                self.writer.get(writer),
                path,
            )),
            (new, old) => {
                let reason =
                    format!("the reader expects {} but the writer has {}", new.word(), old.word());
                vec![Incompatibility::new(Rule::TypeMismatch, path, reason)]
            }
        }
    }

    fn branches_by_name(&mut self, union: TypeId, branches: &[TypeId]) -> Rc<Branches<'a>> {
        let reader = self.reader;
        let index = || {
            let mut by_name = Branches::new();
            for branch in branches {
                let Some(named) = reader.get(*branch).kind.named() else {
                    by_name.entry("").or_default().push(*branch);
                    continue;
                };
                for name in std::iter::once(&named.name).chain(&named.aliases) {
                    by_name.entry(name.name.as_str()).or_default().push(*branch);
                }
            }
            Rc::new(by_name)
        };
        Rc::clone(self.unions.entry(union).or_insert_with(index))
    }

    fn missing_branch(&self, writer: TypeId, path: &str) -> Incompatibility {
        let kind = &self.writer.get(writer).kind;
        let name = kind.named().map_or_else(|| kind.word().to_owned(), |named| named.name.full());
        let reason = format!("the reader's union has no branch for {name}");
        Incompatibility::new(Rule::MissingUnionBranch, path, reason)
    }

    fn compare_fields(
        &mut self,
        reader: &Record,
        writer: &Record,
        writer_id: TypeId,
        path: &str,
    ) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let by_name: BTreeMap<&str, &Field> =
            writer.fields.iter().map(|field| (field.name.as_str(), field)).collect();
        for field in &reader.fields {
            if found.len() >= FINDINGS_MAX {
                break;
            }
            let path = format!("{path}.{}", field.name);
            let names = std::iter::once(&field.name).chain(&field.aliases);
            let written = names.filter_map(|name| by_name.get(name.as_str())).next();
            if let Some(written) = written {
                found.extend(self.compare(field.of, written.of, &path));
            } else if field.default.is_none() {
                let has_fallback = matches!(
                    &self.reader.get(field.of).kind,
                    Kind::Enum(_, Enum { default: Some(_), .. })
                );
                if has_fallback {
                    // Apache Avro compares the enum with the whole record here, so this does too.
                    found.extend(self.compare(field.of, writer_id, &path));
                } else {
                    let reason = "the writer lacks this field and the reader has no default";
                    found.push(Incompatibility::new(Rule::FieldWithoutDefault, &path, reason));
                }
            }
        }
        found
    }
}

/// Returns an incompatibility if the reader's and the writer's Avro types have different names.
/// Namespaces are ignored. A reader's alias that equals the writer's full name also counts as a
/// match.
fn names(reader: &Kind, writer: &Kind, path: &str) -> Vec<Incompatibility> {
    match (reader.named(), writer.named()) {
        (Some(new), Some(old))
            if new.name.name != old.name.name && !new.aliases.contains(&old.name) =>
        {
            let reason = format!(
                "the reader expects {} but the writer has {}",
                new.name.full(),
                old.name.full()
            );
            vec![Incompatibility::new(Rule::NameMismatch, path, reason)]
        }
        _ => Vec::new(),
    }
}

/// Returns an incompatibility if two decimals differ, or if two counts are different kinds of time.
/// The specification has no rule for a time's unit, so a changed unit is compatible.
fn logical_types(reader: &Type, writer: &Type, path: &str) -> Option<Incompatibility> {
    let describe = |of: &Type| match (of.decimal(), count_type(of)) {
        (Some(it), _) => Some(format!("decimal({}, {})", it.precision.unwrap_or(0), it.scale)),
        (_, Some(LogicalType::Date)) => Some("a date".to_owned()),
        (_, Some(LogicalType::Time(_))) => Some("a time of day or a duration".to_owned()),
        (_, Some(_)) => Some("a timestamp".to_owned()),
        (None, None) => None,
    };
    let (new, old) = describe(reader).zip(describe(writer)).filter(|(new, old)| new != old)?;
    let reason = format!("the reader expects {new} but the writer has {old}");
    Some(Incompatibility::new(Rule::LogicalTypeMismatch, path, reason))
}

fn symbols(reader: &Enum, writer: &Enum, path: &str) -> Vec<Incompatibility> {
    if reader.default.is_some() {
        return Vec::new();
    }
    let known: BTreeSet<&String> = reader.symbols.iter().collect();
    let unknown = writer.symbols.iter().filter(|symbol| !known.contains(symbol));
    let mut unknown: Vec<&str> = unknown.map(String::as_str).collect();
    if unknown.is_empty() {
        return Vec::new();
    }
    let more = match unknown.len().saturating_sub(SYMBOLS_SHOWN_MAX) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    unknown.truncate(SYMBOLS_SHOWN_MAX);
    let reason = format!("the reader's enum lacks {}{more}", unknown.join(", "));
    vec![Incompatibility::new(Rule::MissingEnumSymbols, path, reason)]
}

/// Whether the primitive types are equal or `written` can be promoted to `expected`.
fn is_read_as(written: &Kind, expected: &Kind) -> bool {
    matches!(
        (written, expected),
        (Kind::Null, Kind::Null)
            | (Kind::Boolean, Kind::Boolean)
            | (Kind::Int, Kind::Int | Kind::Long | Kind::Float | Kind::Double)
            | (Kind::Long, Kind::Long | Kind::Float | Kind::Double)
            | (Kind::Float, Kind::Float | Kind::Double)
            | (Kind::Double, Kind::Double)
            | (Kind::Bytes | Kind::String, Kind::Bytes | Kind::String)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_match_only_with_equal_precision_and_scale() {
        let decimal = |precision: u8, scale: u8| {
            format!(
                r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#
            )
        };
        let time = |of: &str, name: &str| format!(r#"{{"type":"{of}","logicalType":"{name}"}}"#);
        let union = |of: String| format!(r#"["null","string",{of}]"#);
        let millis = time("long", "timestamp-millis");
        for (writer, reader, is_compatible) in [
            (decimal(9, 2), decimal(9, 2), true),
            (decimal(9, 2), decimal(9, 4), false),
            (decimal(9, 2), decimal(12, 2), false),
            (decimal(9, 2), union(decimal(9, 4)), false),
            (union(decimal(9, 2)), union(decimal(9, 4)), false),
            (r#""bytes""#.to_owned(), decimal(9, 2), true),
            (r#""long""#.to_owned(), millis.clone(), true),
            (millis.clone(), time("long", "timestamp-micros"), true),
            (time("int", "date"), millis.clone(), false),
            (time("long", "time-micros"), millis, false),
        ] {
            let parse = |text: &str| AvroSchema::parse(text, &[], true).expect(text);
            let found = incompatibilities(&parse(&reader), &parse(&writer));
            let rules: Vec<Rule> = found.iter().map(|it| it.rule).collect();
            let expected = if is_compatible { &[][..] } else { &[Rule::LogicalTypeMismatch] };
            assert_eq!(rules, expected, "{writer} as {reader}");
        }
    }
}
