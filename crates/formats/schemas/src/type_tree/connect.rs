//! Builds the [`TypeTree`] of a Kafka Connect schema.

use std::sync::Arc;

use serde_json::Value;

use super::{BinaryForm, DataType, Detail, Leaf, Origin, RecordField, TypeTree, Zone};
use crate::LogicalType::{Date, LocalTimestamp, Time, Timestamp};
use crate::TimeUnit::{Micros, Millis, Nanos};
use crate::change_event::leading_wrapper_parts;

/// The encoding of Kafka Connect's `Timestamp`, and of Debezium's.
const UNSTATED: Leaf = Leaf::Count(LocalTimestamp(Millis));

impl Leaf {
    /// The encoding of a name such as `io.debezium.time.MicroTime`, in a format whose bytes have `form`.
    pub(crate) fn of_connect_name(name: &str, form: BinaryForm) -> Option<Self> {
        let packages = ["org.apache.kafka.connect.data.", "io.debezium.time.", "io.debezium.data."];
        Some(match packages.into_iter().find_map(|it| name.strip_prefix(it))? {
            "Date" => Self::Count(Date),
            "Time" => Self::Count(Time(Millis)),
            "MicroTime" => Self::Count(Time(Micros)),
            "NanoTime" => Self::Count(Time(Nanos)),
            "Timestamp" => Self::Count(LocalTimestamp(Millis)),
            "MicroTimestamp" => Self::Count(LocalTimestamp(Micros)),
            "NanoTimestamp" => Self::Count(LocalTimestamp(Nanos)),
            "MicroDuration" => Self::DurationCount(Micros),
            "NanoDuration" => Self::DurationCount(Nanos),
            "VariableScaleDecimal" => Self::VariableDecimal(form),
            _ => return None,
        })
    }
}

impl DataType {
    /// The type of a name of Kafka Connect or Debezium, which Avro has in `connect.name`. A `Decimal`
    /// needs its parameters too.
    pub(crate) fn of_connect_name(name: &str) -> Option<Self> {
        Some(match name {
            "org.apache.kafka.connect.data.Timestamp" => Self::Timestamp(Zone::Unstated),
            "io.debezium.time.ZonedTimestamp" => Self::Timestamp(Zone::Utc),
            "io.debezium.time.ZonedTime" => Self::ZonedTime,
            "io.debezium.data.Uuid" => Self::Uuid,
            "io.debezium.data.Json" => Self::Json,
            _ => Leaf::of_connect_name(name, BinaryForm::Base64)?.data_type(),
        })
    }
}

impl TypeTree {
    /// The encodings of `value`, if it has Kafka Connect's `schema` and `payload` wrapper.
    pub fn of_wrapper(value: &Value) -> Option<Self> {
        let (schema, _) = leading_wrapper_parts(value).filter(|(schema, _)| !schema.is_null())?;
        Some(Self::object([("payload", Self::of_connect(schema, Detail::Encodings))], &Self::Plain))
    }

    /// These types with Kafka Connect's `Timestamp` as an instant, if `value` has a wrapper with one.
    /// Only Debezium uses that type for a time without a zone.
    pub(crate) fn with_instants(&self, value: &Value) -> Option<Self> {
        let (schema, _) = leading_wrapper_parts(value)?;
        (self.has(|it| it == UNSTATED) && !has_debezium_type(schema)).then(|| self.as_instants())
    }

    fn as_instants(&self) -> Self {
        let mut types = self.clone();
        match types.encoding_mut() {
            Self::Leaf(leaf) if *leaf == UNSTATED => *leaf = Leaf::Count(Timestamp(Millis)),
            Self::Object(fields) => Arc::make_mut(fields).replace_each(Self::as_instants),
            Self::Array(items) => Arc::make_mut(items).replace_each(Self::as_instants),
            _ => {}
        }
        types
    }

    /// The types of a Kafka Connect schema. The JSON parser's depth limit bounds the recursion.
    pub fn of_connect(schema: &Value, detail: Detail) -> Self {
        let is_declared = detail == Detail::Declarations;
        let kind = schema["type"].as_str().unwrap_or_default();
        let leaf = connect_leaf(schema, kind);
        if is_declared && let Some(of) = connect_type(schema, kind, leaf) {
            return Self::declared(of, Origin::Connect, leaf);
        }
        if let Some(leaf) = leaf {
            return Self::Leaf(leaf);
        }

        let inner = |name: &str| Self::of_connect(&schema[name], detail);
        match kind {
            "array" if is_declared => Self::list(inner("items")),
            "array" => Self::array([inner("items")]),
            // A map whose keys are not strings is an array of pairs.
            "map" if schema["keys"]["type"].as_str().is_some_and(|it| it != "string") => {
                let pair =
                    ["keys", "values"].map(|it| Self::of_connect(&schema[it], Detail::Encodings));
                Self::array([Self::array(pair)])
            }
            "map" if is_declared => Self::map(inner("values")),
            "map" => Self::object([], &inner("values")),
            _ => connect_struct(schema, detail),
        }
    }
}

/// The JSON parser's depth limit bounds the recursion.
fn has_debezium_type(schema: &Value) -> bool {
    let fields = schema["fields"].as_array().into_iter().flatten();
    let mut children =
        fields.chain(["items", "values"].into_iter().filter_map(|it| schema.get(it)));
    schema["name"].as_str().is_some_and(|it| it.starts_with("io.debezium."))
        || children.any(has_debezium_type)
}

fn connect_struct(schema: &Value, detail: Detail) -> TypeTree {
    let Some(fields) = schema["fields"].as_array() else { return TypeTree::Plain };
    let fields = fields.iter().filter_map(|it| Some((it["field"].as_str()?, it)));
    if detail == Detail::Encodings {
        let fields = fields.map(|(name, it)| (name, TypeTree::of_connect(it, detail)));
        return TypeTree::object(fields, &TypeTree::Plain);
    }

    let fields = fields.map(|(name, it)| {
        (RecordField::new(name, it["optional"] == true), TypeTree::of_connect(it, detail))
    });
    TypeTree::record(fields.collect(), TypeTree::Plain, false)
}

fn connect_leaf(schema: &Value, kind: &str) -> Option<Leaf> {
    let form = BinaryForm::Base64;
    let named = schema["name"].as_str().and_then(|name| match name {
        "org.apache.kafka.connect.data.Decimal" => {
            Some(Leaf::decimal(schema["parameters"]["scale"].as_str()?.parse().ok()?, form))
        }
        _ => Leaf::of_connect_name(name, form),
    });
    named.or((kind == "bytes").then_some(Leaf::Bytes(form)))
}

fn connect_type(schema: &Value, kind: &str, leaf: Option<Leaf>) -> Option<DataType> {
    if let Some(Leaf::Decimal { scale, .. }) = leaf {
        let precision = schema["parameters"]["connect.decimal.precision"].as_str();
        return Some(DataType::Decimal {
            precision: precision.and_then(|it| it.parse().ok()),
            scale,
        });
    }

    let named = schema["name"].as_str().and_then(DataType::of_connect_name);
    named.or(match kind {
        "boolean" => Some(DataType::Boolean),
        "int8" | "int16" => Some(DataType::Int16),
        "int32" => Some(DataType::Int32),
        "int64" => Some(DataType::Int64),
        "float" => Some(DataType::Float32),
        "double" => Some(DataType::Float64),
        "string" => Some(DataType::Text),
        "bytes" => Some(DataType::Bytes),
        _ => None,
    })
}
