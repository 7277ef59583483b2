//! Decodes a consumed record to JSON with its types, and gives it the form that its sink needs.

use std::sync::Arc;

use bytes::Bytes;
use keld_client::{AbsentFields, Client, ClientError, SchemaFault, Schemas};
use keld_pipes::postgres::{COLUMNS_HEADER, may_be_event};
use keld_pipes::{Item, LatestSchema, Payload, Pipe, Transform};
use keld_schemas::avro::{AvroSchema, Field, Kind, Type, WantedFields};
use keld_schemas::change_event::leading_wrapper_parts;
use keld_schemas::json::Json;
use keld_schemas::{DecodeOptions, Leaf, Readable, Schema, TypeTree, TypedJson};
use serde::de::IgnoredAny;

use crate::declared_types::DeclaredTypes;
use crate::pipe_error::PipeError;
use crate::record_types::RecordTypes;

const UNKNOWN_FILE_COLUMNS: &str = "the column types of some change events are unknown, so their \
    times are written as counts: set logical.types=true on the pipes that have changed them, or \
    use the rows of the newest snapshot";

pub(crate) const UNTYPED_DECIMALS: &str = "the output has decimals as bytes, which its readers will \
    take for text: add the step `typed`, or set logical.types=true";

const UNION_COUNTS: &str = "a time in an Avro union is written as a count, which a reader cannot \
    distinguish from the union's other values: set logical.types=true";

const UNION_NUMBERS: &str = "an Avro union has a time and a number, which are both numbers after a \
    transform: end with the step `typed` or `convert`";

/// The kind of reader for which a record is decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Decoding {
    /// A sink that writes the plain JSON form.
    #[default]
    Json,
    /// Like `Json`, with Protobuf's zero values, and with decimals as numbers after a transform.
    JsonLines,
    /// A topic, or a lookup table of `enrich`.
    Topic,
    /// CSV cells.
    Csv,
    /// Parquet columns.
    Columns {
        /// Whether each change event replaces a row, so that the table is a copy of its source.
        is_copy: bool,
    },
    /// The rows of a database, in which an unset field replaces an earlier value.
    Rows,
}

/// Why a record cannot be decoded. Another attempt would fail too.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UndecodableRecord {
    #[error("the schema is a JSON Schema, but the value is not UTF-8")]
    NotUtf8,
    /// The schema is unknown, or does not describe the data.
    #[error(transparent)]
    Schema(SchemaFault),
}

/// The registered schema of a decoded value, if it has one.
type Decoded = Result<Option<Arc<Schema>>, UndecodableRecord>;

/// Decodes the records of one pipe.
pub(crate) struct RecordDecoder {
    pub(crate) schemas: Schemas,
    pub(crate) types: RecordTypes,
    declared: DeclaredTypes,
    decoding: Decoding,
    steps: Vec<Transform>,
    /// The last value as it was sent, if only conditions are to see zero values and defaults.
    sent_value: Option<Bytes>,
    uses_logical_types: bool,
    /// Whether the sink keeps every event, also one that a snapshot replaces.
    writes_files: bool,
}

impl RecordDecoder {
    pub(crate) fn new(client: &Client, pipe: &Pipe, decoding: Decoding) -> Self {
        let mut types = RecordTypes::new(client);
        types.is_copy = decoding == Decoding::Columns { is_copy: true };
        types.steps.clone_from(&pipe.steps);
        types.reads_undescribed = decoding == Decoding::Rows;
        Self {
            schemas: Schemas::new(client),
            types,
            declared: DeclaredTypes::default(),
            decoding,
            steps: pipe.steps.clone(),
            sent_value: None,
            uses_logical_types: pipe.uses_logical_types,
            writes_files: pipe.kind().name == "objects",
        }
    }

    /// Whether the reader gets JSON without its types.
    pub(crate) fn writes_json(&self) -> bool {
        matches!(self.decoding, Decoding::Json | Decoding::JsonLines)
    }

    /// Replaces a schema-encoded key and value with JSON, and removes the headers that described them.
    /// The outer error is a failed request, the inner one an undecodable record.
    pub(crate) async fn decode(&mut self, item: &mut Item) -> Result<Decoded, PipeError> {
        item.has_no_columns = !matches!(self.decoding, Decoding::Columns { .. } | Decoding::Rows);
        let has_steps = !self.steps.is_empty();
        let absent = match self.decoding {
            Decoding::Json if !has_steps => AbsentFields::Omitted,
            Decoding::Rows => AbsentFields::DefaultsAndNulls,
            _ => AbsentFields::Defaults,
        };
        // The `postgres` sink reads the columns of unchanged events itself.
        let reads_columns =
            has_steps || matches!(self.decoding, Decoding::Csv | Decoding::Columns { .. });
        let converts = self.steps.last().is_some_and(|step| step.subject().is_some());
        if !self.types.apply(item, reads_columns).await? {
            item.has_lost_types = true;
            if !converts && self.writes_files && self.uses_logical_types {
                item.warning = Some(UNKNOWN_FILE_COLUMNS);
            }
        }
        // JSON needs only the units, and so no lookup.
        if !reads_columns && self.writes_json() && item.types == TypeTree::Unknown {
            self.types.last_header.apply(item);
        }
        item.headers.retain(|(name, _)| name != COLUMNS_HEADER);

        // A binary key, such as a long or a UUID, may start like one with a schema. It stays as it is.
        let options = DecodeOptions { absent, ..DecodeOptions::default() };
        let header = item.header(Schemas::KEY_HEADER.as_bytes());
        if let Some(key) = &item.key
            && let Ok(Some((json, _))) =
                decode_part(&mut self.schemas, key, header, options, None).await?
        {
            item.key = Some(json.text.into());
            item.key_types = json.types;
            item.headers.retain(|(name, _)| name != Schemas::KEY_HEADER);
        }

        let decoded = self.decode_value(item, absent, converts).await?;
        if !converts
            && let Ok(Some(schema)) = &decoded
            && let Schema::Avro(schema) = &**schema
        {
            item.warning = item.warning.or(self.union_warning(schema));
        }
        Ok(decoded)
    }

    /// The warning if the output does not show which values of a union are times.
    fn union_warning(&self, schema: &AvroSchema) -> Option<&'static str> {
        if schema.shared_types().is_some() || self.steps.iter().any(Transform::is_typed) {
            return None;
        }

        let is_value = |it: &Type| !matches!(it.kind, Kind::Null);
        let is_number = |it: &Type| {
            matches!(it.kind, Kind::Int | Kind::Long | Kind::Float | Kind::Double)
                && it.leaf().is_none()
        };
        match self.decoding {
            Decoding::Csv | Decoding::Columns { .. } if !self.uses_logical_types => {
                schema.has_time_union(is_value).then_some(UNION_COUNTS)
            }
            Decoding::Topic | Decoding::Columns { .. }
                if self.steps.iter().any(Transform::changes_value) =>
            {
                schema.has_time_union(is_number).then_some(UNION_NUMBERS)
            }
            _ => None,
        }
    }

    async fn decode_value(
        &mut self,
        item: &mut Item,
        absent: AbsentFields,
        converts: bool,
    ) -> Result<Decoded, ClientError> {
        self.sent_value = None;
        let Payload::Bytes(value) = &item.value else { return Ok(Ok(None)) };
        let steps = &self.steps;
        let needs_all_fields = match self.decoding {
            Decoding::Topic => false,
            Decoding::Json | Decoding::JsonLines => self.uses_logical_types,
            Decoding::Csv | Decoding::Columns { .. } | Decoding::Rows => true,
        };
        // To a sink, a missing field is null already.
        let is_wanted = |field: &Field| {
            let has_value = field.default != Some(Json::Null) || !field.aliases.is_empty();
            converts
                || (needs_all_fields && has_value)
                || steps.iter().any(|step| step.has_path_to(&field.name))
        };
        let wanted: WantedFields<'_> = &is_wanted;
        let latest = (!steps.is_empty() || needs_all_fields).then_some((&*item.topic, wanted));

        let keeps_sent_text = self.decoding == Decoding::Json
            && !steps.is_empty()
            && !steps.iter().any(Transform::changes_value);
        let options = DecodeOptions { absent, keeps_sent_text, reader: None };
        let header = item.header(Schemas::VALUE_HEADER.as_bytes());
        let (json, schema) =
            match decode_part(&mut self.schemas, value, header, options, latest).await? {
                Ok(Some(decoded)) => decoded,
                other => return Ok(other.map(|_| None)),
            };

        item.value = Payload::Bytes(json.text.into());
        self.sent_value = json.sent_text.map(Bytes::from);
        if !json.new_fields.is_empty()
            && let Some(schema) = self.schemas.latest_value_schema(&item.topic).await?
        {
            item.latest =
                Some(LatestSchema { schema, fields: json.new_fields.into(), needs_all_fields });
            self.sent_value = item.bytes().filter(|_| keeps_sent_text && !needs_all_fields);
        }
        item.types = json.types;
        item.absent_fields = json.absent_fields;
        item.headers.retain(|(name, _)| name != Schemas::VALUE_HEADER);
        Ok(Ok(Some(schema)))
    }

    /// Prepares the last decoded record, whose value had `schema`, for the sink after `steps`.
    pub(crate) fn after_steps(
        &mut self,
        item: &mut Item,
        schema: Option<&Schema>,
        steps: &[Transform],
    ) {
        let has_columns = matches!(self.decoding, Decoding::Columns { .. });
        if let Some(sent) = self.sent_value.as_ref().filter(|_| !item.is_derived) {
            item.value = Payload::Bytes(sent.clone());
        }

        let is_wrapped =
            matches!(&item.value, Payload::Bytes(it) if it.starts_with(b"{\"schema\""));
        if is_wrapped && self.uses_logical_types && has_columns {
            // Parsing finds the types in Kafka Connect's wrapper. The sink reports invalid JSON.
            item.json().ok();
        }

        let is_changed = steps.iter().any(Transform::changes_value);
        let is_as_declared = || {
            !is_changed
                && matches!(schema, Some(Schema::Avro(it)) if it.shared_types() == Some(&item.types))
        };
        let has_decimals = item.types.has(Leaf::is_binary_decimal);
        let needs_digits = has_decimals
            && match self.decoding {
                Decoding::Topic => false,
                Decoding::Json => self.uses_logical_types && !has_wrapper(item),
                Decoding::JsonLines => {
                    (is_changed || self.uses_logical_types) && !has_wrapper(item)
                }
                Decoding::Csv => true,
                // A table decodes the decimals that its schema declares while it writes them.
                Decoding::Columns { .. } => !is_as_declared(),
                // A transform may have moved a field that Kafka Connect's wrapper declares.
                Decoding::Rows => has_wrapper(item),
            };
        let shows_times = item.types.has_leaves()
            && match self.decoding {
                Decoding::Csv => self.uses_logical_types,
                Decoding::Rows => steps.iter().any(Transform::moves_fields) && has_wrapper(item),
                _ => false,
            };

        let form =
            shows_times.then_some(Readable::All).or(needs_digits.then_some(Readable::Decimals));
        if let Some(form) = form
            && let Ok(mut root) = item.node_mut()
        {
            root.make_readable(form);
        } else if has_decimals && self.writes_json() && !has_wrapper(item) {
            item.warning = Some(UNTYPED_DECIMALS);
        }

        if has_columns {
            // `typed` has taken the value out of its schema's form.
            self.declare(item, schema.filter(|_| !steps.iter().any(Transform::is_typed)));
        }
    }

    /// Adds the declarations of `schema`, or else of the captured table, to the types of `item`.
    fn declare(&mut self, item: &mut Item, schema: Option<&Schema>) {
        let declared = match schema {
            Some(Schema::Avro(schema)) => schema.types(),
            Some(Schema::Json(schema)) => schema.types(),
            // The files of running pipes have the columns that Protobuf's values give them.
            Some(Schema::Protobuf(_)) => &TypeTree::Unknown,
            None => &self.types.declared,
        };
        if *declared == TypeTree::Unknown && item.types.is_uniform() {
            return;
        }

        let latest = match item.latest.as_ref().map(|it| &*it.schema).zip(schema) {
            Some((Schema::Avro(latest), _)) => latest.types(),
            _ => &TypeTree::Unknown,
        };
        item.types = self.declared.of(declared, latest, &item.types);
    }
}

/// Whether `item` is a JSON object without any source of types, so that it needs no decoding.
pub(crate) fn is_untyped_json(item: &Item) -> bool {
    let Payload::Bytes(value) = &item.value else { return false };
    item.headers.is_empty()
        && value.starts_with(b"{\"")
        && !value.starts_with(b"{\"schema\"")
        && !value.starts_with(b"{\"payload\"")
        && !may_be_event(value)
        && item.key.as_ref().is_none_or(|key| Schemas::id_of(key).is_none())
}

/// Decodes a key or a value, if its prefix or its `header` names a schema.
async fn decode_part(
    schemas: &mut Schemas,
    bytes: &[u8],
    header: Option<&[u8]>,
    options: DecodeOptions<'_>,
    latest: Option<(&str, WantedFields<'_>)>,
) -> Result<Result<Option<(TypedJson, Arc<Schema>)>, UndecodableRecord>, ClientError> {
    if header.is_none() && Schemas::id_of(bytes).is_none() {
        return Ok(Ok(None));
    }
    match schemas.decode_typed(bytes, header, options, latest).await {
        // The decoder has replaced invalid UTF-8.
        Ok((json, schema, _))
            if matches!(*schema, Schema::Json(_)) && !bytes.ends_with(json.text.as_bytes()) =>
        {
            Ok(Err(UndecodableRecord::NotUtf8))
        }
        Ok((json, schema, _)) => Ok(Ok(Some((json, schema)))),
        // JSON is readable without its schema, which another registry may have.
        Err(SchemaFault::Value(_)) if serde_json::from_slice::<IgnoredAny>(bytes).is_ok() => {
            Ok(Ok(None))
        }
        Err(fault @ SchemaFault::Value(_)) => Ok(Err(UndecodableRecord::Schema(fault))),
        Err(SchemaFault::Client(error)) => Err(error),
    }
}

pub(crate) fn has_wrapper(item: &Item) -> bool {
    matches!(&item.value, Payload::Json(value) if leading_wrapper_parts(value).is_some())
}
