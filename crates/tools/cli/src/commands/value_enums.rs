//! Parses option values into the enums of `keld-ops`, which does not depend on clap.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use keld_ops::json_record::Binary;
use keld_ops::schema_serde::{SchemalessFormat, ValueFormat};

/// Builds a parser for a command-line value that must be one of a fixed list of names. Each name
/// comes with its help text and the value that it stands for.
fn one_of<T: Copy + Send + Sync + 'static>(
    choices: &'static [(&'static str, &'static str, T)],
) -> impl TypedValueParser<Value = T> {
    let names = choices.iter().map(|(name, help, _)| PossibleValue::new(name).help(help));
    PossibleValuesParser::new(names).try_map(|given| {
        let choice = choices.iter().find(|(name, ..)| *name == given);
        choice.map(|(.., value)| *value).ok_or("unknown value")
    })
}

pub(super) fn value_format() -> impl TypedValueParser<Value = ValueFormat> {
    one_of(&[
        ("raw", "Raw bytes", ValueFormat::Raw),
        ("avro", "Avro with a registered schema, written as JSON", ValueFormat::Avro),
        (
            "auto",
            "Use the registered schema. Consumed values without one are printed raw",
            ValueFormat::Auto,
        ),
        ("typed", "Like auto, with decimals as numerals and bytes in Base64", ValueFormat::Typed),
    ])
}

pub(super) fn consumed_format() -> impl TypedValueParser<Value = ValueFormat> {
    one_of(&[
        ("raw", "Raw bytes", ValueFormat::Raw),
        ("avro", "Avro with a registered schema, printed as JSON", ValueFormat::Avro),
        ("auto", "Use the registered schema, or print raw bytes without one", ValueFormat::Auto),
        ("typed", "Like auto, with decimals as numbers and times in ISO 8601", ValueFormat::Typed),
        ("int", "Kafka's IntegerSerializer", ValueFormat::Schemaless(SchemalessFormat::Int)),
        ("long", "Kafka's LongSerializer", ValueFormat::Schemaless(SchemalessFormat::Long)),
        ("double", "Kafka's DoubleSerializer", ValueFormat::Schemaless(SchemalessFormat::Double)),
        ("uuid", "A UUID as text or 16 bytes", ValueFormat::Schemaless(SchemalessFormat::Uuid)),
        ("msgpack", "MessagePack, as JSON", ValueFormat::Schemaless(SchemalessFormat::MessagePack)),
    ])
}

pub(super) fn binary() -> impl TypedValueParser<Value = Binary> {
    one_of(&[
        ("base64", "In `key_base64` and `value_base64`", Binary::Base64),
        ("hex", "In `key_hex` and `value_hex`", Binary::Hex),
    ])
}
