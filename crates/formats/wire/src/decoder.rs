//! Decodes the Kafka protocol's primitive types.
//!
//! No memory is allocated on the basis of a declared length alone. Lengths are checked against the
//! remaining input, and arrays grow as their elements are decoded. An element can be much larger in
//! memory than on the wire (an empty string takes one byte), so all elements share a memory budget
//! proportional to the input. Nesting depth is bounded because schemas are not recursive.

use bytes::Bytes;
use keld_types::Uuid;

use crate::{Decode, DecodeError, Message, Plain, Records, Str, TaggedFields};

/// The longest string Kafka's protocol allows, in either length format.
pub(crate) const STRING_LENGTH_MAX: usize = i16::MAX as usize;

/// Maximum bytes preallocated for an array before its first element is decoded.
const RESERVE_BYTES_MAX: usize = 4096;

/// Maximum number of elements in an array, as in Kafka 4.4.
const ELEMENTS_MAX: usize = 1_000_000;

/// Maximum number of tagged fields in a struct, as in Kafka 4.4.
const TAGS_MAX: u32 = 10_000;

/// The base memory budget, in bytes, for the decoded array elements of one Kafka message. The
/// decoder adds an amount proportional to the input size. The base is enough for legitimate
/// messages of any shape.
const ELEMENT_BYTES_BASE: usize = 16 << 20;

/// The bytes of memory that decoded array elements may use per byte of input, on top of
/// `ELEMENT_BYTES_BASE`. Legitimate messages, whose elements are not empty, need less than 4 bytes
/// per input byte.
const ELEMENT_BYTES_FACTOR: usize = 8;

/// A zero-copy cursor that decodes Kafka protocol types from a buffer.
#[derive(Clone, Debug)]
pub struct Decoder {
    bytes: Bytes,
    position: usize,
    /// The position of `bytes` within the whole message, used to report positions in errors.
    base: usize,
    /// The remaining memory budget for array elements, in bytes.
    budget: usize,
}

/// The decoding state of one struct's tagged fields.
#[derive(Debug)]
pub struct Tags {
    left: u32,
}

impl Decoder {
    /// Creates a decoder at the start of `bytes`.
    pub const fn new(bytes: Bytes) -> Self {
        let budget =
            bytes.len().saturating_mul(ELEMENT_BYTES_FACTOR).saturating_add(ELEMENT_BYTES_BASE);
        Self { bytes, position: 0, base: 0, budget }
    }

    /// Lowers the memory budget for array elements to `bytes_max`. Returns whether it was higher.
    pub fn limit_elements(&mut self, bytes_max: usize) -> bool {
        let was_higher = self.budget > bytes_max;
        self.budget = self.budget.min(bytes_max);
        was_higher
    }

    /// The number of bytes left.
    pub fn remaining(&self) -> usize {
        self.bytes.len() - self.position
    }

    /// The number of bytes consumed.
    pub const fn position(&self) -> usize {
        self.base + self.position
    }

    /// Takes the bytes that are left.
    pub fn rest(&mut self) -> Bytes {
        let rest = self.bytes.slice(self.position..);
        self.position = self.bytes.len();
        rest
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        match self.bytes[self.position..].first_chunk::<N>() {
            Some(chunk) => {
                self.position += N;
                Ok(*chunk)
            }
            None => Err(DecodeError::Truncated {
                position: self.position(),
                needed: N,
                remaining: self.remaining(),
            }),
        }
    }

    /// Takes `length` bytes without copying them.
    fn slice(&mut self, length: usize, field: &'static str) -> Result<Bytes, DecodeError> {
        let remaining = self.remaining();
        if length > remaining {
            return Err(DecodeError::LengthBeyondEnd { field, length, remaining });
        }
        let begin = self.position;
        self.position += length;
        Ok(self.bytes.slice(begin..self.position))
    }

    /// Reads a `bool`. Any byte but zero is true.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? != 0)
    }

    /// Reads an `int8`.
    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        self.array().map(i8::from_be_bytes)
    }

    /// Reads a big-endian `int16`.
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.array().map(i16::from_be_bytes)
    }

    /// Reads a big-endian `uint16`.
    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        self.array().map(u16::from_be_bytes)
    }

    /// Reads a big-endian `int32`.
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads a big-endian `uint32`.
    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        self.array().map(u32::from_be_bytes)
    }

    /// Reads a big-endian `int64`.
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a big-endian `float64`.
    pub fn f64(&mut self) -> Result<f64, DecodeError> {
        self.array().map(f64::from_be_bytes)
    }

    /// Reads a 16-byte `uuid`.
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.array().map(Uuid::from_bytes)
    }

    /// Reads an unsigned varint of at most five bytes.
    pub fn unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        let position = self.position();
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            // Only four bits of the fifth byte fit. Like Kafka, ignore the rest.
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong { position })
    }

    /// Reads a length or element count, in the compact format if `flexible` and in the fixed-width
    /// one otherwise. `None` means null.
    pub(crate) fn length(&mut self, flexible: bool) -> Result<Option<usize>, DecodeError> {
        if flexible {
            Ok(self.unsigned_varint()?.checked_sub(1).map(|length| length as usize))
        } else {
            Ok(usize::try_from(self.i32()?).ok())
        }
    }

    fn string_length(&mut self, flexible: bool) -> Result<Option<usize>, DecodeError> {
        if flexible { self.length(true) } else { Ok(usize::try_from(self.i16()?).ok()) }
    }

    fn text(&mut self, length: usize, field: &'static str) -> Result<Str, DecodeError> {
        if length > STRING_LENGTH_MAX {
            return Err(DecodeError::StringTooLong { field, length });
        }
        Str::from_utf8(self.slice(length, field)?)
            .map_err(|error| DecodeError::InvalidUtf8 { field, valid: error.valid_up_to() })
    }

    /// Reads a non-null `string`, in the compact format if `flexible`. `field` names it in errors.
    pub fn string(&mut self, flexible: bool, field: &'static str) -> Result<Str, DecodeError> {
        let length = self.string_length(flexible)?;
        self.text(length.ok_or(DecodeError::UnexpectedNull { field })?, field)
    }

    /// Reads a `string` field that some API versions allow to be null.
    pub fn string_or_null(
        &mut self,
        flexible: bool,
        nullable: bool,
        field: &'static str,
    ) -> Result<Option<Str>, DecodeError> {
        let length = self.string_length(flexible)?;
        or_null(length, nullable, field)?.map(|length| self.text(length, field)).transpose()
    }

    /// Reads a non-null `bytes` field, in the compact format if `flexible`. `field` names it in
    /// errors.
    pub fn bytes(&mut self, flexible: bool, field: &'static str) -> Result<Bytes, DecodeError> {
        let length = self.length(flexible)?.ok_or(DecodeError::UnexpectedNull { field })?;
        self.slice(length, field)
    }

    /// Reads a `bytes` field that some API versions allow to be null.
    pub fn bytes_or_null(
        &mut self,
        flexible: bool,
        nullable: bool,
        field: &'static str,
    ) -> Result<Option<Bytes>, DecodeError> {
        let length = self.length(flexible)?;
        or_null(length, nullable, field)?.map(|length| self.slice(length, field)).transpose()
    }

    /// Reads a non-null `records` field as a slice of the input, without copying.
    pub fn records(&mut self, flexible: bool, field: &'static str) -> Result<Records, DecodeError> {
        self.bytes(flexible, field).map(Records::from)
    }

    /// Reads a `records` field that some API versions allow to be null.
    pub fn records_or_null(
        &mut self,
        flexible: bool,
        nullable: bool,
        field: &'static str,
    ) -> Result<Option<Records>, DecodeError> {
        Ok(self.bytes_or_null(flexible, nullable, field)?.map(Records::from))
    }

    /// Reads a nullable struct, which is encoded as a presence byte followed by the struct.
    pub fn struct_or_null<T: Decode>(
        &mut self,
        version: i16,
        nullable: bool,
        field: &'static str,
    ) -> Result<Option<T>, DecodeError> {
        // The presence byte exists only in versions where the struct is nullable.
        if !nullable {
            return T::decode(self, version).map(Some);
        }
        match or_null((self.i8()? >= 0).then_some(()), nullable, field)? {
            None => Ok(None),
            Some(()) => T::decode(self, version).map(Some),
        }
    }

    /// Reads a nullable struct inside a tagged field, where the marker for null is 0 instead of −1.
    pub fn tagged_struct_or_null<T: Decode>(
        &mut self,
        version: i16,
    ) -> Result<Option<T>, DecodeError> {
        if self.unsigned_varint()? == 0 {
            return Ok(None);
        }
        T::decode(self, version).map(Some)
    }

    /// Deducts the memory for `count` array elements of `size` bytes from the decoder's memory
    /// budget. Fails if too little is left.
    fn charge(
        &mut self,
        count: usize,
        size: usize,
        field: &'static str,
    ) -> Result<(), DecodeError> {
        match self.budget.checked_sub(count.saturating_mul(size)) {
            Some(left) => {
                self.budget = left;
                Ok(())
            }
            None => Err(DecodeError::TooManyElements { field, count }),
        }
    }

    /// Reads `count` array elements, each of which has an encoded size of at least `element` bytes.
    pub(crate) fn elements<T>(
        &mut self,
        count: usize,
        element: usize,
        field: &'static str,
        mut read: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let remaining = self.remaining();
        if count > remaining / element {
            return Err(DecodeError::CountBeyondEnd { field, count, element, remaining });
        }
        if count > ELEMENTS_MAX {
            return Err(DecodeError::TooManyElements { field, count });
        }
        self.charge(count, size_of::<T>(), field)?;
        // A struct can be much larger in memory than on the wire, so start small and grow while
        // decoding.
        let reserve = RESERVE_BYTES_MAX / size_of::<T>().max(1);
        let mut elements = Vec::with_capacity(count.min(reserve.max(1)));
        for _ in 0..count {
            elements.push(read(self)?);
        }
        Ok(elements)
    }

    /// Reads an array of structs.
    pub fn structs<T: Decode>(
        &mut self,
        version: i16,
        flexible: bool,
        field: &'static str,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.length(flexible)?.ok_or(DecodeError::UnexpectedNull { field })?;
        self.elements(count, T::MIN_LENGTH, field, |input| T::decode(input, version))
    }

    /// Reads an array of structs that some API versions allow to be null.
    pub fn structs_or_null<T: Decode>(
        &mut self,
        version: i16,
        flexible: bool,
        nullable: bool,
        field: &'static str,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let count = self.length(flexible)?;
        or_null(count, nullable, field)?
            .map(|count| {
                self.elements(count, T::MIN_LENGTH, field, |input| T::decode(input, version))
            })
            .transpose()
    }

    fn string_elements(
        &mut self,
        count: usize,
        flexible: bool,
        field: &'static str,
    ) -> Result<Vec<Str>, DecodeError> {
        let least = if flexible { 1 } else { 2 };
        self.elements(count, least, field, |input| input.string(flexible, field))
    }

    /// Reads an array of strings.
    pub fn strings(
        &mut self,
        flexible: bool,
        field: &'static str,
    ) -> Result<Vec<Str>, DecodeError> {
        let count = self.length(flexible)?.ok_or(DecodeError::UnexpectedNull { field })?;
        self.string_elements(count, flexible, field)
    }

    /// Reads an array of strings that some API versions allow to be null.
    pub fn strings_or_null(
        &mut self,
        flexible: bool,
        nullable: bool,
        field: &'static str,
    ) -> Result<Option<Vec<Str>>, DecodeError> {
        let count = self.length(flexible)?;
        or_null(count, nullable, field)?
            .map(|count| self.string_elements(count, flexible, field))
            .transpose()
    }

    /// Reads an array of fixed-width values, such as `int32`.
    pub fn plains<T: Plain>(
        &mut self,
        flexible: bool,
        field: &'static str,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.length(flexible)?.ok_or(DecodeError::UnexpectedNull { field })?;
        self.elements(count, T::LENGTH, field, T::read)
    }

    /// Reads an array of fixed-width values that some API versions allow to be null.
    pub fn plains_or_null<T: Plain>(
        &mut self,
        flexible: bool,
        nullable: bool,
        field: &'static str,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let count = self.length(flexible)?;
        or_null(count, nullable, field)?
            .map(|count| self.elements(count, T::LENGTH, field, T::read))
            .transpose()
    }

    /// Starts reading the tagged fields at the end of a struct.
    pub fn tags(&mut self, flexible: bool) -> Result<Tags, DecodeError> {
        if !flexible {
            return Ok(Tags { left: 0 });
        }
        let count = self.unsigned_varint()?;
        let remaining = self.remaining();
        // A tagged field is at least a tag and a length.
        if count as usize > remaining / 2 {
            return Err(DecodeError::TagCountBeyondEnd { count, remaining });
        }
        if count > TAGS_MAX {
            let field = "tagged fields";
            return Err(DecodeError::TooManyElements { field, count: count as usize });
        }
        self.charge(count as usize, size_of::<(u32, Bytes)>(), "tagged fields")?;
        Ok(Tags { left: count })
    }

    /// Reads a struct's next tagged field, and returns its tag and a decoder over its bytes.
    /// Returns `None` after the last tagged field.
    pub fn next_tag(&mut self, tags: &mut Tags) -> Result<Option<(u32, Self)>, DecodeError> {
        let Some(left) = tags.left.checked_sub(1) else { return Ok(None) };
        tags.left = left;
        let tag = self.unsigned_varint()?;
        let length = self.unsigned_varint()? as usize;
        let base = self.position();
        let bytes = self.slice(length, "tagged field")?;
        Ok(Some((tag, Self { bytes, position: 0, base, budget: self.budget })))
    }

    /// Finishes the tagged field `tag`. Fails unless `value`, the field's own decoder, has consumed
    /// all of its bytes.
    pub fn finish_tag(&mut self, tag: u32, value: &Self) -> Result<(), DecodeError> {
        self.budget = value.budget;
        match value.remaining() {
            0 => Ok(()),
            left => Err(DecodeError::TagLength { tag, left }),
        }
    }

    /// Decodes the tagged fields of a struct that defines none, keeping them all as unknown.
    pub fn tagged_fields(&mut self, flexible: bool) -> Result<TaggedFields, DecodeError> {
        let mut fields = TaggedFields::default();
        let mut tags = self.tags(flexible)?;
        while let Some((tag, mut value)) = self.next_tag(&mut tags)? {
            fields.insert(tag, value.rest());
        }
        Ok(fields)
    }

    /// Returns an error if the message does not support `version`.
    pub fn check_version<M: Message>(&self, version: i16) -> Result<(), DecodeError> {
        if M::VALID_VERSIONS.contains(version) {
            Ok(())
        } else {
            Err(DecodeError::UnsupportedVersion { message: M::NAME, version })
        }
    }
}

fn or_null<T>(
    value: Option<T>,
    nullable: bool,
    field: &'static str,
) -> Result<Option<T>, DecodeError> {
    if value.is_none() && !nullable {
        return Err(DecodeError::UnexpectedNull { field });
    }
    Ok(value)
}
