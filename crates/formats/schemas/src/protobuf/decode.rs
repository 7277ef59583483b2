//! Decodes Protobuf messages to typed values, from which the plain JSON form is printed.
//!
//! | | plain form | typed value | standard mapping |
//! |---|---|---|---|
//! | field names | as in the `.proto` file | as in the `.proto` file | `json_name`, or lower camel case |
//! | field order | as on the wire | by number | by name |
//! | fields that are not on the wire | see [`AbsentFields`] | default values | default values |
//! | 64-bit integers in JSON | numbers | strings | strings |
//! | well-known types | ordinary messages | their own forms | their own forms |
//!
//! The plain form is a released output format, and works for files that `protoc` rejects.

use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};

use keld_types::base64;
use prost_reflect::{MessageDescriptor, prost_types};

use super::name_resolution::{MapType, Names, ResolvedType, within};
use super::wire::{Malformed, Raw, fields, varints};
use super::{
    Definition, Field, FieldType, Label, Message, ProtobufSchema, is_scalar, json_mapping,
};
use crate::json::{DEPTH_MAX, Json};
use crate::typed_value::{TIMESTAMP_SECONDS, widen};
use crate::{DecodeOptions, Entries, FieldFilter, SchemaError, TypedJson, TypedValue};

/// The seconds of a valid `Duration`: 10,000 years in either direction.
const DURATION_SECONDS: RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;

/// How the plain form shows the fields of a message that are not on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AbsentFields {
    /// They are left out.
    #[default]
    Omitted,
    /// A field without presence has the value that every reader sees: zero, false or empty. An
    /// unset message, `optional` field or member of a `oneof` is left out.
    Defaults,
    /// Like `Defaults`, but an unset field is null, so that it replaces an earlier value.
    DefaultsAndNulls,
}

#[derive(Clone, Copy)]
struct Decoder<'a> {
    schema: &'a ProtobufSchema,
    absent: AbsentFields,
    /// Whether the result is printed in the plain form.
    is_plain: bool,
}

type Decoded<'a> = Result<TypedValue<'a>, SchemaError>;

impl From<Malformed> for SchemaError {
    fn from(error: Malformed) -> Self {
        Self::at("", error)
    }
}

impl ProtobufSchema {
    /// Decodes `bytes` as the message type that the Confluent message indexes `indexes` select. A
    /// field without presence has its default. An unset message or `optional` field is absent.
    pub fn decode<'a>(&'a self, indexes: &[usize], bytes: &'a [u8]) -> Decoded<'a> {
        self.decode_fields(indexes, bytes, &|_| true)
    }

    /// Like [`Self::decode`], but skips the top-level fields that are not `wanted`.
    pub fn decode_fields<'a>(
        &'a self,
        indexes: &[usize],
        bytes: &'a [u8],
        wanted: FieldFilter<'_>,
    ) -> Decoded<'a> {
        self.decoder(false).root(indexes, bytes, wanted)
    }

    /// Adds to `value`, which is the message `name` as another version of the schema has decoded it
    /// from `bytes`, the fields that only this version has: renamed ones, and defaults.
    pub fn resolve<'a>(&'a self, name: &str, bytes: &'a [u8], value: &mut TypedValue<'a>) {
        self.decoder(false).resolve(name, bytes, value);
    }

    /// The text of the plain form with default values, and with the fields that only `reader` has.
    pub(crate) fn read_resolved(
        &self,
        reader: &Self,
        indexes: &[usize],
        bytes: &[u8],
    ) -> Result<String, SchemaError> {
        let mut value = self.decoder(true).root(indexes, bytes, &|_| true)?;
        reader.decoder(true).resolve(&self.name_of(indexes)?, bytes, &mut value);
        Ok(value.to_json_text(plain))
    }

    fn decoder(&self, is_plain: bool) -> Decoder<'_> {
        Decoder { schema: self, absent: AbsentFields::Defaults, is_plain }
    }

    /// Decodes Protobuf `bytes` to JSON, using the field names of the `.proto` file. `indexes` are
    /// the Confluent message indexes that select the message type. Absent fields are omitted, and
    /// 64-bit integers become JSON numbers.
    pub fn read(&self, indexes: &[usize], bytes: &[u8]) -> Result<Json, SchemaError> {
        Ok(self.decode_plain(indexes, bytes, AbsentFields::Omitted)?.to_json(plain))
    }

    /// The text of [`Self::read`], with the fields that are not on the wire as `absent` says.
    pub(crate) fn read_text(
        &self,
        indexes: &[usize],
        bytes: &[u8],
        absent: AbsentFields,
    ) -> Result<String, SchemaError> {
        Ok(self.decode_plain(indexes, bytes, absent)?.to_json_text(plain))
    }

    /// Like [`Self::read_text`], with the types.
    pub(crate) fn read_typed(
        &self,
        indexes: &[usize],
        bytes: &[u8],
        options: DecodeOptions<'_>,
    ) -> Result<TypedJson, SchemaError> {
        let (message, scope) = self.message(indexes)?;
        let decoder = Decoder { absent: options.absent, ..self.decoder(true) };
        let value = decoder.message(message, &scope, &[bytes], 0, &|_| true);
        let mut value = value.map_err(|error| SchemaError::at(&scope, error))?;

        let types = self.message_types(message, &scope, &value);
        let mut json = TypedJson { text: value.to_json_text(plain), types, ..TypedJson::default() };
        if options.absent == AbsentFields::DefaultsAndNulls {
            let unsent = value.entries().unwrap_or_default().iter().filter(|it| is_unsent(&it.1));
            json.absent_fields.extend(unsent.map(|(name, _)| name.to_string()));
        }
        if options.keeps_sent_text && remove_unsent(&mut value) > 0 {
            json.sent_text = Some(value.to_json_text(plain));
        }
        Ok(json)
    }

    fn decode_plain<'a>(
        &'a self,
        indexes: &[usize],
        bytes: &'a [u8],
        absent: AbsentFields,
    ) -> Decoded<'a> {
        Decoder { absent, ..self.decoder(true) }.root(indexes, bytes, &|_| true)
    }

    /// Decodes Protobuf `bytes` with the standard JSON mapping, including default values, as
    /// Confluent's REST Proxy does. `indexes` are the Confluent message indexes that select the
    /// message type.
    pub fn read_standard(&self, indexes: &[usize], bytes: &[u8]) -> Result<Json, SchemaError> {
        json_mapping::decode(self.descriptor_of(indexes)?, bytes)
    }

    /// Returns the descriptor of the message type that the Confluent message indexes `indexes`
    /// select.
    pub fn descriptor_of(&self, indexes: &[usize]) -> Result<MessageDescriptor, SchemaError> {
        self.message_descriptor(&self.name_of(indexes)?)
    }

    /// Returns the full name of the Protobuf message type that the Confluent message indexes
    /// `indexes` select in the `.proto` file.
    pub fn name_of(&self, indexes: &[usize]) -> Result<String, SchemaError> {
        self.message(indexes).map(|(_, name)| name)
    }

    pub(super) fn message(&self, indexes: &[usize]) -> Result<(&Message, String), SchemaError> {
        let mut types = &self.file.types;
        let mut scope = self.file.package.clone().unwrap_or_default();
        let mut found = None;
        for index in indexes {
            let mut messages = types.iter().filter_map(|definition| match definition {
                Definition::Message(message) => Some(message),
                Definition::Enum(_) => None,
            });
            let message = messages.nth(*index);
            let reason = || SchemaError::new(&scope, format!("no message has index {index}"));
            let message = message.ok_or_else(reason)?;
            scope = within(&scope, &message.name);
            types = &message.types;
            found = Some(message);
        }
        let found = found.ok_or_else(|| SchemaError::new("", "the message indexes are empty"))?;
        Ok((found, scope))
    }
}

impl<'a> Decoder<'a> {
    fn names(self) -> &'a Names {
        &self.schema.names
    }

    fn root(self, indexes: &[usize], bytes: &'a [u8], wanted: FieldFilter<'_>) -> Decoded<'a> {
        let (message, scope) = self.schema.message(indexes)?;
        let value = self.message(message, &scope, &[bytes], 0, wanted);
        value.map_err(|error| SchemaError::at(&scope, error))
    }

    fn resolve(self, name: &str, bytes: &'a [u8], value: &mut TypedValue<'a>) {
        if let Some(ResolvedType::Message(message)) = self.names().get(name)
            && let Ok(read) = self.message(message, name, &[bytes], 0, &|_| true)
        {
            add_missing(value, read);
        }
    }

    /// Decodes a message. One that is on the wire several times has several `parts`, which merge.
    fn message(
        self,
        message: &'a Message,
        scope: &str,
        parts: &[&'a [u8]],
        depth: usize,
        wanted: FieldFilter<'_>,
    ) -> Decoded<'a> {
        let Some(name) = scope.strip_prefix("google.protobuf.").filter(|_| !self.is_plain) else {
            return self.entries(message, scope, parts, depth, wanted).map(TypedValue::Record);
        };

        // A wrapper such as `Int64Value` stands for its only field.
        let is_wrapper = name.ends_with("Value")
            && matches!(&message.fields[..], [only] if only.name == "value");
        if is_wrapper || matches!(name, "Timestamp" | "Duration") {
            let mut entries = self.entries(message, scope, parts, depth, &|_| true)?;
            let value =
                if is_wrapper { entries.pop().map(|it| it.1) } else { time(name, &entries) };
            if let Some(value) = value {
                return Ok(value);
            }
        }

        // `Struct`, `Any` and the others are defined by their JSON.
        let descriptor = self.schema.message_descriptor(scope)?;
        json_mapping::decode(descriptor, &parts.concat()).map(TypedValue::Json)
    }

    fn entries(
        self,
        message: &'a Message,
        scope: &str,
        parts: &[&'a [u8]],
        depth: usize,
        wanted: FieldFilter<'_>,
    ) -> Result<Entries<'a>, SchemaError> {
        let mut parts = parts.iter();
        let mut sent = parts.next().map_or(Ok(Vec::new()), |part| fields(part))?;
        for part in parts {
            sent.append(&mut fields(part)?);
        }
        if depth > DEPTH_MAX || sent.iter().any(|(number, _)| *number == 0) {
            return Err(Malformed.into());
        }

        // Serializers write fields by number, so one pass usually finds them in their final order.
        let is_ordered = sent.is_sorted_by_key(|it| it.0)
            && message.oneofs.is_empty()
            && message.fields.is_sorted_by_key(|it| it.number);
        let mut range = 0..0;
        let mut ranks = Vec::new();
        let mut by_number: Vec<(u32, usize)> = Vec::new();
        if !is_ordered {
            by_number.extend(sent.iter().enumerate().map(|(position, it)| (it.0, position)));
            by_number.sort_unstable();
        }

        let no_rivals: &[Field] = &[];
        let outside = message.fields.iter().map(|field| (field, no_rivals));
        let oneofs = message.oneofs.iter().map(|oneof| oneof.fields.as_slice());
        let inside = oneofs.flat_map(|rivals| rivals.iter().map(move |field| (field, rivals)));
        let mut entries: Entries<'a> = Vec::with_capacity(sent.len().min(message.fields.len()));
        for (field, rivals) in outside.chain(inside) {
            if !wanted(&field.name) {
                continue;
            }

            range = if is_ordered {
                sorted_range(&sent, range.start, field)
            } else {
                // Unsent fields share the last rank, so that they keep their declared order.
                unordered_range(&by_number, field, rivals).unwrap_or(sent.len()..sent.len())
            };
            let value = match (&sent[range.clone()], &field.of) {
                ([], _) => match self.unsent(field, scope, rivals, depth)? {
                    Some(value) => value,
                    None => continue,
                },
                ([(_, raw)], FieldType::Plain(of))
                    if field.label != Some(Label::Repeated) && is_scalar(of) =>
                {
                    self.scalar(of, *raw)?
                }
                (values, _) => self.field(field, scope, values_of(values, field.number), depth)?,
            };
            entries.push((Cow::Borrowed(field.name.as_str()), value));
            if !is_ordered {
                ranks.push(if self.is_plain { (0, range.start) } else { (field.number, 0) });
            }
        }

        if !ranks.is_sorted() {
            let mut ranked: Vec<_> = ranks.into_iter().zip(entries).collect();
            ranked.sort_by_key(|(rank, _)| *rank);
            entries = ranked.into_iter().map(|(_, entry)| entry).collect();
        }
        // The plain form has the sent fields first, then defaults, then nulls.
        entries.sort_by_key(|(_, value)| match value {
            TypedValue::Unsent(default) => 1 + u8::from(matches!(**default, TypedValue::Null)),
            _ => 0,
        });
        Ok(entries)
    }

    /// The value of a field that is not on the wire, or `None` if it is left out.
    fn unsent(
        self,
        field: &'a Field,
        scope: &str,
        rivals: &[Field],
        depth: usize,
    ) -> Result<Option<TypedValue<'a>>, SchemaError> {
        let value = match self.absent {
            AbsentFields::Omitted => return Ok(None),
            _ if rivals.is_empty() && self.has_default(field, scope) => {
                self.field(field, scope, std::iter::empty(), depth)?
            }
            AbsentFields::Defaults => return Ok(None),
            AbsentFields::DefaultsAndNulls => TypedValue::Null,
        };
        Ok(Some(if self.is_plain { TypedValue::Unsent(value.into()) } else { value }))
    }

    /// Whether a field outside a `oneof` has a value even if it is not on the wire.
    fn has_default(self, field: &Field, scope: &str) -> bool {
        match (&field.of, field.label) {
            (FieldType::Map(..), _) | (_, Some(Label::Repeated)) => true,
            // Only proto3 has such fields without a label.
            (FieldType::Plain(of), None) => is_scalar(of) || is_packed(self.names(), of, scope),
            _ => false,
        }
    }

    /// Decodes a field from its values on the wire. Without any, it has its default.
    fn field(
        self,
        field: &'a Field,
        scope: &str,
        values: impl Iterator<Item = Raw<'a>>,
        depth: usize,
    ) -> Decoded<'a> {
        // The plain form shows a map that is declared with its entry type as a list.
        if (!self.is_plain || matches!(field.of, FieldType::Map(..)))
            && let Some(map) = self.names().map_type(field, scope)
        {
            return self.map(&map, values, depth);
        }
        let of = field.type_name();
        if field.label != Some(Label::Repeated) {
            return self.single(of, scope, values, depth);
        }

        let mut items = Vec::new();
        for raw in values {
            match raw {
                Raw::Bytes(packed) if is_packed(self.names(), of, scope) => {
                    for raw in unpacked(of, packed)? {
                        items.push(self.single(of, scope, std::iter::once(raw), depth)?);
                    }
                }
                raw => items.push(self.single(of, scope, std::iter::once(raw), depth)?),
            }
        }
        Ok(TypedValue::Array(items))
    }

    fn map(
        self,
        map: &MapType<'_>,
        values: impl Iterator<Item = Raw<'a>>,
        depth: usize,
    ) -> Decoded<'a> {
        let mut entries: Entries<'a> = Vec::new();
        for raw in values {
            let entry = fields(raw.bytes()?)?;
            let key = match self.single(map.key, &map.scope, values_of(&entry, 1), depth)? {
                TypedValue::Text(text) => text,
                other => Cow::Owned(other.to_json(plain).to_text()),
            };
            entries.push((key, self.single(map.value, &map.scope, values_of(&entry, 2), depth)?));
        }

        if !self.is_plain {
            entries.sort_by(|one, other| one.0.cmp(&other.0));
        }
        Ok(TypedValue::Map(entries))
    }

    /// Decodes one value of the type `of`. The last scalar wins.
    fn single(
        self,
        of: &str,
        scope: &str,
        values: impl Iterator<Item = Raw<'a>>,
        depth: usize,
    ) -> Decoded<'a> {
        if is_scalar(of) {
            return Ok(self.scalar(of, values.last().unwrap_or_else(|| zero(of)))?);
        }

        match self.names().find(of, scope).ok_or(Malformed)? {
            (name, ResolvedType::Message(message)) => {
                let parts: Vec<&'a [u8]> = values.map(Raw::bytes).collect::<Result<_, _>>()?;
                self.message(message, &name, &parts, depth + 1, &|_| true)
            }
            (name, ResolvedType::Enum) => {
                let number = values.last().map_or(Ok(0), Raw::int)?;
                Ok(match self.names().constant(&name, number) {
                    _ if !self.is_plain && name == "google.protobuf.NullValue" => TypedValue::Null,
                    Some(symbol) => TypedValue::Text(Cow::Borrowed(symbol)),
                    None => TypedValue::Integer(number.into()),
                })
            }
        }
    }

    #[inline]
    fn scalar(self, of: &str, raw: Raw<'a>) -> Result<TypedValue<'a>, Malformed> {
        let long = || match raw {
            Raw::Number(value) => Ok(value),
            Raw::Bytes(_) => Err(Malformed),
        };
        let zigzag = |value: u64| (value >> 1).cast_signed() ^ -(value & 1).cast_signed();
        let four = || <[u8; 4]>::try_from(raw.bytes()?).map_err(|_| Malformed);
        let eight = || <[u8; 8]>::try_from(raw.bytes()?).map_err(|_| Malformed);

        Ok(match of {
            "int32" => TypedValue::Integer(raw.int()?.into()),
            "uint32" => TypedValue::Integer(raw.int()?.cast_unsigned().into()),
            "sint32" => TypedValue::Integer(zigzag(raw.int()?.cast_unsigned().into())),
            "fixed32" => TypedValue::Integer(u32::from_le_bytes(four()?).into()),
            "sfixed32" => TypedValue::Integer(i32::from_le_bytes(four()?).into()),
            "int64" => self.wide(long()?.cast_signed().into()),
            "uint64" => self.wide(long()?.into()),
            "sint64" => self.wide(zigzag(long()?).into()),
            "fixed64" => self.wide(u64::from_le_bytes(eight()?).into()),
            "sfixed64" => self.wide(i64::from_le_bytes(eight()?).into()),
            "bool" => TypedValue::Boolean(long()? != 0),
            "float" => {
                // The shortest form of the largest float would be out of range if it were encoded.
                let float = f32::from_le_bytes(four()?);
                let is_largest = !self.is_plain && float.abs() == f32::MAX;
                self.double(if is_largest { float.into() } else { widen(float) })
            }
            "double" => self.double(f64::from_le_bytes(eight()?)),
            "string" => {
                let text = std::str::from_utf8(raw.bytes()?).map_err(|_| Malformed)?;
                TypedValue::Text(Cow::Borrowed(text))
            }
            _ => TypedValue::Bytes(Cow::Borrowed(raw.bytes()?)),
        })
    }

    /// The plain form does not quote 64-bit integers, and an `Integer` prints without allocating.
    fn wide(self, number: i128) -> TypedValue<'a> {
        match i64::try_from(number) {
            Ok(number) if self.is_plain => TypedValue::Integer(number),
            _ => TypedValue::WideInteger(number),
        }
    }

    /// The JSON mapping has its own spelling of infinity.
    fn double(self, number: f64) -> TypedValue<'a> {
        if self.is_plain || !number.is_infinite() {
            return TypedValue::Double(number);
        }
        TypedValue::Text(Cow::Borrowed(if number > 0.0 { "Infinity" } else { "-Infinity" }))
    }
}

fn plain(value: &TypedValue<'_>) -> Option<Json> {
    match value {
        TypedValue::WideInteger(number) => Some(Json::Integer(number.to_string())),
        TypedValue::Bytes(bytes) => Some(Json::String(base64::encode(bytes))),
        _ => None,
    }
}

fn is_unsent(value: &TypedValue<'_>) -> bool {
    matches!(value, TypedValue::Unsent(_))
}

/// Removes the fields that were not on the wire, and returns their number.
fn remove_unsent(value: &mut TypedValue<'_>) -> usize {
    match value {
        TypedValue::Array(items) => items.iter_mut().map(remove_unsent).sum(),
        TypedValue::Record(fields) | TypedValue::Map(fields) => {
            let removed = fields.extract_if(.., |(_, it)| is_unsent(it)).count();
            removed + fields.iter_mut().map(|(_, it)| remove_unsent(it)).sum::<usize>()
        }
        _ => 0,
    }
}

/// The value of a `Timestamp` or a `Duration`, unless it is out of range.
fn time(name: &str, entries: &Entries<'_>) -> Option<TypedValue<'static>> {
    let [(_, TypedValue::WideInteger(seconds)), (_, TypedValue::Integer(nanos))] = &entries[..]
    else {
        return None;
    };
    let seconds = i64::try_from(*seconds).ok()?;
    let nanos = i32::try_from(*nanos).ok().filter(|it| it.unsigned_abs() < 1_000_000_000)?;

    if name == "Timestamp" {
        let is_valid = TIMESTAMP_SECONDS.contains(&seconds) && nanos >= 0;
        return is_valid.then_some(TypedValue::EpochTime(seconds, nanos));
    }
    let duration = prost_types::Duration { seconds, nanos };
    DURATION_SECONDS.contains(&seconds).then(|| TypedValue::Text(duration.to_string().into()))
}

/// Adds to `value` the fields that only `read` has. Both were decoded from the same bytes.
fn add_missing<'a>(value: &mut TypedValue<'a>, read: TypedValue<'a>) {
    match (value, read) {
        (TypedValue::Record(fields), TypedValue::Record(read)) => {
            // Both have their common fields in nearly the same order.
            let mut start = 0;
            for (name, read) in read {
                match (start..fields.len()).chain(0..start).find(|it| fields[*it].0 == name) {
                    Some(index) => {
                        add_missing(&mut fields[index].1, read);
                        start = index;
                    }
                    None => fields.push((name, read)),
                }
            }
        }
        (TypedValue::Array(items), TypedValue::Array(read)) => {
            items.iter_mut().zip(read).for_each(|(item, read)| add_missing(item, read));
        }
        (TypedValue::Map(entries), TypedValue::Map(read)) => {
            entries
                .iter_mut()
                .zip(read)
                .for_each(|(entry, read)| add_missing(&mut entry.1, read.1));
        }
        _ => {}
    }
}

fn has_number(field: &Field, number: u32) -> bool {
    u32::try_from(field.number) == Ok(number)
}

/// The positions of `field` in `sent`, which is sorted by number. The search starts at `from`.
fn sorted_range(sent: &[(u32, Raw<'_>)], from: usize, field: &Field) -> Range<usize> {
    let number = i64::from(field.number);
    let start = from + sent[from..].iter().take_while(|it| i64::from(it.0) < number).count();
    let length = sent[start..].iter().take_while(|it| has_number(field, it.0)).count();
    start..start + length
}

/// The wire positions from the first value of `field` that no later field of its `oneof`, `rivals`,
/// clears to its last value. `by_number` has the number and the position of each value, sorted.
fn unordered_range(
    by_number: &[(u32, usize)],
    field: &Field,
    rivals: &[Field],
) -> Option<Range<usize>> {
    let values = |number: i32| {
        let start = by_number.partition_point(|it| i64::from(it.0) < i64::from(number));
        let end = by_number.partition_point(|it| i64::from(it.0) <= i64::from(number));
        &by_number[start..end]
    };
    let own = values(field.number);
    let last = own.last()?.1;

    let others = rivals.iter().filter(|it| it.number != field.number);
    let cleared = others.filter_map(|it| values(it.number).last()).map(|it| it.1).max();
    let first = own.iter().find(|it| cleared.is_none_or(|cleared| it.1 > cleared))?.1;
    Some(first..last + 1)
}

fn values_of<'a>(sent: &[(u32, Raw<'a>)], number: i32) -> impl Iterator<Item = Raw<'a>> {
    sent.iter().filter(move |it| u32::try_from(number) == Ok(it.0)).map(|it| it.1)
}

/// The default value of the scalar type `of` in its wire form.
fn zero(of: &str) -> Raw<'static> {
    match of {
        "double" | "fixed64" | "sfixed64" => Raw::Bytes(&[0; 8]),
        "float" | "fixed32" | "sfixed32" => Raw::Bytes(&[0; 4]),
        "string" | "bytes" => Raw::Bytes(&[]),
        _ => Raw::Number(0),
    }
}

/// Whether a repeated field of this type may use packed encoding.
fn is_packed(names: &Names, of: &str, scope: &str) -> bool {
    match of {
        "string" | "bytes" => false,
        scalar if is_scalar(scalar) => true,
        name => matches!(names.find(name, scope), Some((_, ResolvedType::Enum))),
    }
}

fn unpacked<'a>(of: &str, packed: &'a [u8]) -> Result<Vec<Raw<'a>>, Malformed> {
    let size = match of {
        "double" | "fixed64" | "sfixed64" => 8,
        "float" | "fixed32" | "sfixed32" => 4,
        _ => return varints(packed),
    };
    if !packed.len().is_multiple_of(size) {
        return Err(Malformed);
    }
    Ok(packed.chunks(size).map(Raw::Bytes).collect())
}
