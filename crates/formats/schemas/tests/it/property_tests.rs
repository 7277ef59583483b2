//! Property tests: Protobuf messages survive JSON, and every schema is compatible with itself.
//! A failure prints the smallest failing input.

use keld_schemas::json::Json;
use keld_schemas::protobuf::ProtobufSchema;
use keld_schemas::{Format, Level, Policy, Schema, check};
use proptest::prelude::*;
use proptest::sample::select;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MapKey, MessageDescriptor, Value};
use std::sync::LazyLock;

const SCALARS: [&str; 15] = [
    "int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32",
    "sfixed64", "bool", "string", "bytes", "float", "double",
];

/// A message with every type as a singular, optional, repeated, map and oneof field.
static EVERYTHING: LazyLock<(ProtobufSchema, MessageDescriptor)> = LazyLock::new(|| {
    let well_known = ["Timestamp", "Duration", "UInt64Value", "BytesValue", "Struct", "Value"];
    let well_known = well_known.map(|name| format!("google.protobuf.{name}"));
    let types = SCALARS.into_iter().chain(["E", "M"]).chain(well_known.iter().map(String::as_str));
    let (mut fields, mut oneof) = (String::new(), String::new());
    for (at, name) in types.enumerate() {
        let (key, n) = (SCALARS[at % 12], at * 5);
        fields += &format!(
            "{name} one_{at} = {}; optional {name} maybe_{at} = {}; repeated {name} list_{at} = {}; map<{key}, {name}> map_{at} = {};",
            n + 1,
            n + 2,
            n + 3,
            n + 4
        );
        oneof += &format!("{name} choice_{at} = {};", n + 5);
    }
    let imports = ["duration", "struct", "timestamp", "wrappers"];
    let imports = imports.map(|name| format!(r#"import "google/protobuf/{name}.proto";"#)).concat();
    let text = format!(
        r#"syntax = "proto3"; {imports} message M {{ {fields} oneof o {{ {oneof} }} }} enum E {{ A = 0; B = -1; }}"#
    );
    let schema = ProtobufSchema::parse(&text, &[]).unwrap();
    let mut pool = DescriptorPool::global();
    let file = keld_types::base64::decode(&schema.descriptor().unwrap()).unwrap();
    pool.decode_file_descriptor_proto(&*file).unwrap();
    (schema, pool.get_message_by_name("M").unwrap())
});

/// Builds test values from a list of random numbers. Once the list is used up, every further number
/// is zero, so generation always ends.
struct Generator(std::vec::IntoIter<u64>);

impl Generator {
    fn next(&mut self) -> u64 {
        self.0.next().unwrap_or_default()
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.next() % limit as u64).unwrap()
    }

    fn message(&mut self, descriptor: &MessageDescriptor) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        if matches!(descriptor.name(), "Timestamp" | "Duration") {
            message.set_field_by_number(1, Value::I64(self.below(253_402_300_799) as i64));
            message.set_field_by_number(2, Value::I32(self.below(1_000_000_000) as i32));
            return message;
        }
        let fields: Vec<_> = descriptor.fields().collect();
        let count = if descriptor.name() == "Value" { 1 } else { self.below(8) };
        for _ in 0..count {
            let field = &fields[self.below(fields.len())];
            let value = match field.kind() {
                // A `Value` has no JSON for other constants, or for numbers that are not finite.
                Kind::Enum(_) if descriptor.name() == "Value" => Value::EnumNumber(0),
                Kind::Double if descriptor.name() == "Value" => {
                    Value::F64(self.next() as f64 / 7.0)
                }
                Kind::Message(entry) if field.is_map() => {
                    let (key, value) =
                        (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
                    let entries: Vec<(MapKey, Value)> = (0..self.below(3))
                        .map(|_| (self.value(&key).into_map_key().unwrap(), self.value(&value)))
                        .collect();
                    Value::Map(entries.into_iter().collect())
                }
                kind if field.is_list() => {
                    Value::List((0..self.below(3)).map(|_| self.value(&kind)).collect())
                }
                kind => self.value(&kind),
            };
            // An empty list or map, or a default without presence, is the same as no value.
            if field.supports_presence() || !value.is_default_for_field(field) {
                message.set_field(field, value);
            }
        }
        message
    }

    fn value(&mut self, kind: &Kind) -> Value {
        let bits = self.next();
        let bytes = bits.to_le_bytes()[..self.below(9)].to_vec();
        let special = [f64::INFINITY, f64::NEG_INFINITY, f64::MAX, f32::MAX.into()]
            .get(self.below(16))
            .copied();
        match kind {
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(bits as i32),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(bits as i64),
            Kind::Uint32 | Kind::Fixed32 => Value::U32(bits as u32),
            Kind::Uint64 | Kind::Fixed64 => Value::U64(bits),
            Kind::Bool => Value::Bool(bits % 2 == 1),
            // NaN does not equal itself, and `max` replaces it.
            Kind::Float => Value::F32(
                special.map_or(f32::from_bits(bits as u32).max(f32::MIN), |one| one as f32),
            ),
            Kind::Double => Value::F64(special.unwrap_or(f64::from_bits(bits).max(f64::MIN))),
            Kind::String => Value::String(String::from_utf8_lossy(&bytes).into_owned()),
            Kind::Bytes => Value::Bytes(bytes.into()),
            Kind::Enum(_) => Value::EnumNumber((bits % 4) as i32 - 2),
            Kind::Message(descriptor) => Value::Message(self.message(descriptor)),
        }
    }
}

fn json_schema() -> impl Strategy<Value = String> {
    let leaves = [
        "true",
        "false",
        "{}",
        r#"{"type":["string","null"],"pattern":"^a"}"#,
        r#"{"enum":[1,"a",{}]}"#,
        r#"{"minimum":1,"multipleOf":0.5}"#,
        r##"{"$ref":"#"}"##,
        r##"{"$ref":"#/$defs/a"}"##,
        r##"{"$ref":"#/$defs/b"}"##,
    ];
    let shapes = [
        r#"{"anyOf":[A,B]}"#,
        r#"{"oneOf":[A,B]}"#,
        r#"{"allOf":[A,B]}"#,
        r#"{"not":A}"#,
        r#"{"if":A,"then":B,"else":A}"#,
        r#"{"properties":{"p":A},"required":["p"],"additionalProperties":B}"#,
        r#"{"patternProperties":{"^p":A},"unevaluatedProperties":B}"#,
        r#"{"items":A,"contains":B,"maxContains":2}"#,
        r#"{"propertyNames":A,"dependencies":{"p":B}}"#,
    ];
    let schema =
        select(leaves.to_vec()).prop_map(str::to_owned).prop_recursive(4, 24, 2, move |inner| {
            (select(shapes.to_vec()), inner.clone(), inner)
                .prop_map(|(shape, a, b)| shape.replace('A', &a).replace('B', &b))
        });
    (select(vec!["draft-07", "2019-09", "2020-12"]), [schema.clone(), schema.clone(), schema])
        .prop_map(|(draft, [root, a, b])| {
            format!(r#"{{"$schema":"{draft}","allOf":[{root}],"$defs":{{"a":{a},"b":{b}}}}}"#)
        })
}

fn avro_schema() -> impl Strategy<Value = String> {
    let leaves = [
        r#""int""#,
        r#""bytes""#,
        r#""Root""#,
        r#"{"type":"enum","name":"N#","symbols":["X"]}"#,
        r#"{"type":"fixed","name":"N#","size":1}"#,
    ];
    let shapes = [
        r#"{"type":"array","items":["null",{"type":"map","values":A}]}"#,
        r#"{"type":"record","name":"N#","fields":[{"name":"a","type":A},{"name":"b","type":B,"aliases":["c"]}]}"#,
    ];
    let schema =
        select(leaves.to_vec()).prop_map(str::to_owned).prop_recursive(4, 24, 2, move |inner| {
            (select(shapes.to_vec()), inner.clone(), inner)
                .prop_map(|(shape, a, b)| shape.replace('A', &a).replace('B', &b))
        });
    schema.prop_map(|inner| {
        let text = format!(
            r#"{{"type":"record","name":"Root","fields":[{{"name":"f","type":{inner}}}]}}"#
        );
        text.split('#')
            .enumerate()
            .map(|(at, part)| if at == 0 { part.to_owned() } else { format!("{at}{part}") })
            .collect()
    })
}

fn protobuf_schema() -> impl Strategy<Value = String> {
    let shapes = [
        "optional T f# = #;",
        "required T f# = #;",
        "repeated T f# = #;",
        "map<int32, T> f# = #;",
        "oneof o# { T f# = #; T g# = #00; }",
    ];
    let field = (select(shapes.to_vec()), select([&SCALARS[..], &["A", "B", "A.E"]].concat()));
    let fields = prop::collection::vec(field, 0..8).prop_map(|fields| {
        let fields = (1..).zip(fields).map(|(number, (shape, name))| {
            shape.replace('#', &number.to_string()).replace('T', name)
        });
        fields.collect::<String>()
    });
    [fields.clone(), fields]
        .prop_map(|[a, b]| format!("message A {{ {a} enum E {{ X = 0; }} }} message B {{ {b} }}"))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_protobuf_message_survives_both_json_forms(
        numbers in prop::collection::vec(prop_oneof![9 => any::<u64>(), 1 => select(vec![0, u64::MAX, 1 << 63])], 0..120),
    ) {
        let (schema, descriptor) = &*EVERYTHING;
        let bytes = Generator(numbers.into_iter()).message(descriptor).encode_to_vec();
        let message = DynamicMessage::decode(descriptor.clone(), &*bytes).unwrap();
        schema.check_data(&[0], &bytes).unwrap();
        let typed = schema.decode(&[0], &bytes).unwrap().to_json(|value| match value {
            keld_schemas::TypedValue::Bytes(bytes) => Some(Json::String(keld_types::base64::encode(bytes))),
            _ => None,
        });
        let typed = schema.write(&typed).unwrap();
        let typed = DynamicMessage::decode(descriptor.clone(), &*typed).unwrap().encode_to_vec();
        prop_assert!(DynamicMessage::decode(descriptor.clone(), &*typed).unwrap() == message);
        for json in [schema.read(&[0], &bytes).unwrap(), schema.read_standard(&[0], &bytes).unwrap()] {
            let text = json.to_text();
            let written = schema.write(&Json::parse(&text).unwrap()).unwrap();
            // Encoding again drops explicit defaults, which `prost-reflect` would compare.
            let written = DynamicMessage::decode(descriptor.clone(), &*written).unwrap().encode_to_vec();
            prop_assert!(DynamicMessage::decode(descriptor.clone(), &*written).unwrap() == message, "{}", text);
        }
    }

    #[test]
    fn every_schema_is_compatible_with_itself(json in json_schema(), avro in avro_schema(), protobuf in protobuf_schema()) {
        for (format, text) in [(Format::Json, json), (Format::Avro, avro), (Format::Protobuf, protobuf)] {
            let schema = Schema::parse(format, &text, &[]).unwrap();
            let mut spellings = vec![schema.canonical(), schema.normalized()];
            if let Schema::Protobuf(schema) = &schema {
                spellings.push(schema.descriptor().unwrap());
            }
            for spelling in spellings {
                let again = Schema::parse_stored(format, &spelling, &[]).unwrap();
                prop_assert_eq!(check(&again, &[&schema], Level::Full, Policy::Strict), [], "{}", spelling);
            }
        }
    }
}
