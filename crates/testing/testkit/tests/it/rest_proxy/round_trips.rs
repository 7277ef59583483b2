//! Property tests: JSON numbers and Protobuf messages survive producing and consuming over HTTP.
//!
//! Each run uses a new seed and prints it. `KELD_SEED` repeats a run.

use super::fixture::Proxy;
use keld_types::base64;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};

const CASES: usize = 200;

/// A seeded random number generator that uses the SplitMix64 algorithm.
struct Random(u64);

impl Random {
    fn seeded() -> Self {
        let given = std::env::var("KELD_SEED").ok().map(|seed| seed.parse().expect("a number"));
        let seed = given.unwrap_or_else(|| RandomState::new().hash_one(0));
        println!("KELD_SEED={seed}");
        Self(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    /// Returns a random non-zero `u64`. It favours boundary values and numbers with few significant
    /// bits, which a uniform choice would rarely produce.
    fn bits(&mut self) -> u64 {
        let shortened = self.next() >> self.below(64);
        let choices = [self.next(), shortened, shortened, u64::MAX, 1 << 63, u64::MAX >> 1];
        self.pick(&choices).max(1)
    }

    fn digits(&mut self, length_max: u64) -> String {
        (0..=self.below(length_max)).map(|_| self.below(10).to_string()).collect()
    }

    fn finite_double(&mut self) -> f64 {
        let value = f64::from_bits(self.bits());
        if value.is_finite() { value } else { f64::MAX }
    }

    fn text(&mut self) -> String {
        let letters = ['a', '"', '\\', '\n', '\0', 'ż', '☃', '😀'];
        (0..=self.below(6)).map(|_| self.pick(&letters)).collect()
    }

    /// Returns the text of a random valid JSON number, with up to `exponent_digits` digits in its
    /// exponent.
    fn json_number(&mut self, exponent_digits: u64) -> String {
        let integer = format!("{}{}", 1 + self.below(9), self.digits(40));
        let fraction = format!(".{}", self.digits(30));
        let exponent =
            format!("{}{}", self.pick(&["e", "E", "e+", "E-"]), self.digits(exponent_digits));
        let parts = [["", "-"], ["0", &integer], ["", &fraction], ["", &exponent]];
        parts.map(|choices| self.pick(&choices)).concat()
    }
}

/// Produces values, given as JSON texts, to a topic with one partition.
#[track_caller]
fn produce(proxy: &Proxy, topic: &str, (format, schema): (&str, &str), values: &[String]) -> Value {
    let records: Vec<_> = values.iter().map(|value| format!("{{\"value\": {value}}}")).collect();
    let body = format!(r#"{{"value_schema":{},"records":[{}]}}"#, json!(schema), records.join(","));
    let (status, response) = proxy.send_text(&format!("POST /topics/{topic}"), format, &body);
    assert_eq!(status, 200, "{response}");
    serde_json::from_str(&response).expect("JSON")
}

/// The JSON texts of the topic's first [`CASES`] values.
#[track_caller]
fn consume(proxy: &Proxy, topic: &str, format: &str) -> Vec<String> {
    let mut values = Vec::new();
    while values.len() < CASES {
        let offset = values.len();
        let request =
            format!("GET /topics/{topic}/partitions/0/records?offset={offset}&timeout=25000");
        let (status, response) = proxy.send_text(&request, format, "");
        assert_eq!(status, 200, "{response}");
        let records: Vec<BTreeMap<&str, &RawValue>> =
            serde_json::from_str(&response).expect("JSON");
        assert!(!records.is_empty(), "{topic} ends at offset {offset}");
        values.extend(records.iter().map(|record| record["value"].get().to_owned()));
    }
    values
}

#[track_caller]
fn assert_same(found: &[String], expected: &[String]) {
    assert_eq!(found.len(), expected.len());
    found.iter().zip(expected).for_each(|(found, expected)| assert_eq!(found, expected));
}

#[test]
fn any_json_number_survives_unchanged() {
    let (proxy, mut random) = (Proxy::start(), Random::seeded());
    proxy.keld("topic create json jsonschema avro v3", "");
    // A JSON Schema validator needs numbers within the range of a double.
    for (format, exponent_digits) in [("json", 4), ("jsonschema", 2)] {
        let mut number = || random.json_number(exponent_digits);
        let values: Vec<_> =
            (0..CASES).map(|_| format!("[{},{{\"n\":{}}}]", number(), number())).collect();
        produce(&proxy, format, (format, r#"{"type":"array"}"#), &values);
        assert_same(&consume(&proxy, format, format), &values);
    }

    let numbers: Vec<_> = (0..CASES).map(|_| random.json_number(4)).collect();
    let record = |number| format!("{{\"value\":{{\"type\":\"JSON\",\"data\":{number}}}}}");
    let body: String = numbers.iter().map(record).collect();
    let request = format!("POST {}/topics/v3/records", proxy.v3);
    assert_eq!(proxy.send_text(&request, "json", &body).0, 200);
    assert_same(&consume(&proxy, "v3", "json"), &numbers);

    let doubles: Vec<_> = (0..CASES).map(|_| format!("{:e}", random.finite_double())).collect();
    produce(&proxy, "avro", ("avro", "\"double\""), &doubles);
    let reprint = |text: &String| format!("{:e}", text.parse::<f64>().expect("a double"));
    let found: Vec<_> = consume(&proxy, "avro", "avro").iter().map(reprint).collect();
    assert_same(&found, &doubles);
}

const SCHEMA: &str = r#"syntax = "proto3";
import "google/protobuf/duration.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
message Sample {
  enum Kind { NONE = 0; ONE = 1; TWO = 2; }
  int32 an_int32 = 1; int64 an_int64 = 2; uint32 an_uint32 = 3; uint64 an_uint64 = 4;
  sint32 a_sint32 = 5; sint64 a_sint64 = 6; bool a_bool = 7; Kind a_kind = 8;
  fixed32 a_fixed32 = 9; sfixed32 a_sfixed32 = 10; fixed64 a_fixed64 = 11; sfixed64 a_sfixed64 = 12;
  float a_float = 13; double a_double = 14;
  string a_string = 15 [json_name = "text"]; bytes some_bytes = 16;
  repeated int64 numbers = 17; repeated Sample children = 18; map<string, uint64> counts = 19;
  optional int32 explicit_zero = 20;
  google.protobuf.Timestamp a_time = 21; google.protobuf.Duration a_span = 22;
  google.protobuf.Int64Value wrapped = 23;
  oneof choice { string label = 24; uint64 code = 25; }
}"#;

/// A Protobuf message in its canonical encoding: fields in order, and no default values.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn raw_varint(&mut self, mut value: u64) -> &mut Self {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
        self
    }

    fn varint(&mut self, field: u64, value: u64) -> &mut Self {
        self.raw_varint(field << 3).raw_varint(value)
    }

    fn fixed(&mut self, field: u64, bytes: &[u8]) -> &mut Self {
        let wire_type = if bytes.len() == 4 { 5 } else { 1 };
        self.raw_varint(field << 3 | wire_type).0.extend(bytes);
        self
    }

    fn bytes(&mut self, field: u64, bytes: &[u8]) -> &mut Self {
        self.raw_varint(field << 3 | 2).raw_varint(bytes.len() as u64).0.extend(bytes);
        self
    }

    /// A random `Sample`, nested at most `depth` levels deep.
    fn sample(random: &mut Random, depth: u32) -> Self {
        let mut message = Self::default();
        for field in 1..=24 {
            if random.below(2) == 0 {
                message.add_field(field, random, depth);
            }
        }
        message
    }

    fn add_field(&mut self, field: u64, random: &mut Random, depth: u32) -> &mut Self {
        let bits = random.bits();
        let low = (bits as u32).max(1);
        let mut inner = Self::default();
        match field {
            1 => self.varint(field, i64::from(low.cast_signed()).cast_unsigned()),
            2 | 4 | 6 => self.varint(field, bits),
            3 | 5 => self.varint(field, low.into()),
            7 => self.varint(field, 1),
            // Proto3 enums are open, so 7 is valid although it has no name.
            8 => self.varint(field, random.pick(&[1, 2, 7])),
            9 | 10 => self.fixed(field, &low.to_le_bytes()),
            11 | 12 => self.fixed(field, &bits.to_le_bytes()),
            // JSON has a single NaN, and encoders disagree on whether -0.0 is a default value.
            13 => {
                let value = Some(f32::from_bits(low)).filter(|it| !it.is_nan() && *it != 0.0);
                let special = random.pick(&[f32::NAN, f32::INFINITY, f32::NEG_INFINITY, f32::MAX]);
                self.fixed(field, &value.unwrap_or(special).to_le_bytes())
            }
            14 => {
                let value = Some(f64::from_bits(bits)).filter(|it| !it.is_nan() && *it != 0.0);
                let special = random.pick(&[f64::NAN, f64::INFINITY, f64::NEG_INFINITY, f64::MAX]);
                self.fixed(field, &value.unwrap_or(special).to_le_bytes())
            }
            15 => self.bytes(field, random.text().as_bytes()),
            16 => self.bytes(field, &bits.to_le_bytes()[..=random.below(8) as usize]),
            17 => {
                self.bytes(field, &inner.raw_varint(bits).raw_varint(0).raw_varint(random.bits()).0)
            }
            18 if depth == 0 => self,
            18 => self.bytes(field, &Self::sample(random, depth - 1).0).bytes(field, &[]),
            // One entry, because the order of map entries is not defined.
            19 => self.bytes(field, &inner.bytes(1, random.text().as_bytes()).varint(2, bits).0),
            20 => self.varint(field, 0),
            // Up to the end of the year 9999.
            21 | 22 => {
                inner.varint(1, 1 + random.below(253_402_300_799));
                self.bytes(field, &inner.varint(2, 1 + random.below(999_999_999)).0)
            }
            23 => self.bytes(field, &inner.varint(1, bits).0),
            _ if bits.is_multiple_of(2) => self.bytes(24, random.pick(&["", "label"]).as_bytes()),
            _ => self.varint(25, random.pick(&[0, bits])),
        }
    }
}

/// The fields of a Protobuf message by field number, normalized so that equal messages compare
/// equal regardless of field order, packed encoding and omitted default values.
type Fields = BTreeMap<u64, Vec<Field>>;

#[derive(PartialEq, Debug)]
enum Field {
    Varint(u64),
    Bytes(Vec<u8>),
    Message(Fields),
}

fn read_varint(bytes: &mut &[u8]) -> u64 {
    let length = 1 + bytes.iter().position(|byte| byte & 0x80 == 0).expect("a varint");
    let digits = bytes.split_off(..length).expect("a varint");
    digits.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f))
}

/// Decodes the Protobuf test message `Sample` if `is_sample` is true, or else one of the flat
/// messages that it contains.
fn decode_message(mut bytes: &[u8], is_sample: bool) -> Fields {
    let mut fields = Fields::new();
    while !bytes.is_empty() {
        let tag = read_varint(&mut bytes);
        let (number, wire_type) = (tag >> 3, tag & 7);
        let values = fields.entry(number).or_default();
        let may_omit_default = is_sample && number <= 16;
        if wire_type == 0 {
            let value = read_varint(&mut bytes);
            values.extend((value != 0 || !may_omit_default).then_some(Field::Varint(value)));
            continue;
        }
        let length = match wire_type {
            1 => 8,
            5 => 4,
            _ => read_varint(&mut bytes) as usize,
        };
        let mut data = bytes.split_off(..length).expect("a whole field");
        let is_default = data.is_empty() || (wire_type != 2 && data.iter().all(|byte| *byte == 0));
        match number {
            17 => {
                while !data.is_empty() {
                    values.push(Field::Varint(read_varint(&mut data)));
                }
            }
            18..=23 => values.push(Field::Message(decode_message(data, number == 18))),
            _ if is_default && may_omit_default => {}
            _ => values.push(Field::Bytes(data.to_vec())),
        }
    }
    fields.retain(|_, values| !values.is_empty());
    fields
}

/// Decodes a record value in the REST Proxy's `binary` format, a Base64 JSON string. Returns its
/// Confluent wire format header and its Protobuf fields.
fn decode_record(json: &str) -> (Vec<u8>, Fields) {
    let bytes = base64::decode(json.trim_matches('"')).expect("base64");
    (bytes[..6].to_vec(), decode_message(&bytes[6..], true))
}

#[test]
fn any_protobuf_message_survives_unchanged() {
    let (proxy, mut random) = (Proxy::start(), Random::seeded());
    proxy.keld("topic create original copy", "");
    let id = produce(&proxy, "copy", ("protobuf", SCHEMA), &[])["value_schema_id"].as_u64();
    let id = u32::try_from(id.expect("a schema ID")).expect("a small ID").to_be_bytes();
    let record = |_| {
        let framed = [&[0], &id[..], &[0], &Message::sample(&mut random, 2).0].concat();
        json!(base64::encode(&framed)).to_string()
    };
    let original: Vec<_> = (0..CASES).map(record).collect();
    produce(&proxy, "original", ("binary", ""), &original);

    let as_json = consume(&proxy, "original", "protobuf");
    produce(&proxy, "copy", ("protobuf", SCHEMA), &as_json);
    let copies = consume(&proxy, "copy", "binary");
    for ((copy, original), json) in copies.iter().zip(&original).zip(&as_json) {
        assert_eq!(decode_record(copy), decode_record(original), "{json}");
    }
}

#[test]
fn a_message_without_a_standard_json_form_is_returned_with_its_field_names() {
    let proxy = Proxy::start();
    proxy.keld("topic create clash", "");
    // `protoc` rejects this file, because both fields have the same JSON name.
    let schema = r#"syntax = "proto3"; message M { int32 a_b = 1; int32 aB = 2; }"#;
    produce(&proxy, "clash", ("protobuf", schema), &[r#"{"a_b":1,"aB":2}"#.to_owned()]);
    let request = "GET /topics/clash/partitions/0/records?offset=0&timeout=25000";
    let records = proxy.send(request, "protobuf", &Value::Null, 200);
    assert_eq!(records[0]["value"], json!({ "a_b": 1, "aB": 2 }));
}
