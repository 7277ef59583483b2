//! Decoding and encoding errors.

/// An error decoding a message. Malformed input always yields one of these and never a panic.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends within a value of fixed width.
    #[error("input ends at byte {position}: {needed} bytes needed, {remaining} left")]
    Truncated {
        /// The position in the input at which the truncated value begins.
        position: usize,
        /// The number of bytes that the truncated value needs.
        needed: usize,
        /// The number of bytes left in the input.
        remaining: usize,
    },
    /// The length that the input declares for a field is larger than the rest of the input.
    #[error("{field} has length {length}, but only {remaining} bytes are left")]
    LengthBeyondEnd {
        /// The name of the field being decoded, as `Struct.Field`.
        field: &'static str,
        /// The length that the input declares for the field.
        length: usize,
        /// The number of bytes left in the input.
        remaining: usize,
    },
    /// A string is longer than the protocol allows.
    #[error("{field} has length {length}, more than a string's 32767")]
    StringTooLong {
        /// The name of the field being decoded, as `Struct.Field`.
        field: &'static str,
        /// The length that the input declares for the string.
        length: usize,
    },
    /// An array declares more elements than the rest of the input can hold.
    #[error(
        "{field} counts {count} elements of at least {element} bytes, but only {remaining} bytes are left"
    )]
    CountBeyondEnd {
        /// The name of the array being decoded, as `Struct.Field`.
        field: &'static str,
        /// The number of elements that the input declares for the array.
        count: usize,
        /// The minimum encoded length of one element.
        element: usize,
        /// The number of bytes left in the input.
        remaining: usize,
    },
    /// An array exceeds Kafka's element limit, or its elements would use far more memory than their
    /// encoded size.
    #[error("{field} has too many elements ({count})")]
    TooManyElements {
        /// The name of the array being decoded, as `Struct.Field`.
        field: &'static str,
        /// The number of elements that the input declares for the array.
        count: usize,
    },
    /// A non-nullable field is null.
    #[error("non-nullable field {field} is null")]
    UnexpectedNull {
        /// The name of the field that is null, as `Struct.Field`.
        field: &'static str,
    },
    /// A string is not UTF-8.
    #[error("{field} is not UTF-8 after its first {valid} bytes")]
    InvalidUtf8 {
        /// The name of the field with invalid UTF-8, as `Struct.Field`.
        field: &'static str,
        /// The length of the valid UTF-8 prefix.
        valid: usize,
    },
    /// A variable-length integer does not end within five bytes.
    #[error("variable-length integer at byte {position} is longer than 32 bits")]
    VarintTooLong {
        /// The position of the varint.
        position: usize,
    },
    /// More tagged fields are announced than the rest of the input can hold.
    #[error("{count} tagged fields announced, but only {remaining} bytes are left")]
    TagCountBeyondEnd {
        /// The number of tagged fields that the input declares.
        count: u32,
        /// The number of bytes left in the input.
        remaining: usize,
    },
    /// The input has a tagged field that the schema defines, but not for the message version being
    /// decoded.
    #[error("tag {tag} is not valid in version {version} of {message}")]
    TagNotInVersion {
        /// The name of the struct that contains the tagged field.
        message: &'static str,
        /// The number of the tagged field.
        tag: u32,
        /// The message version that was being decoded.
        version: i16,
    },
    /// A tagged field's declared length is larger than its decoded value.
    #[error("tagged field {tag} has {left} bytes after its value")]
    TagLength {
        /// The number of the tagged field.
        tag: u32,
        /// The number of bytes of the tagged field that were left over after its value was decoded.
        left: usize,
    },
    /// The Kafka message type does not support the version being decoded.
    #[error("version {version} of {message} is not supported")]
    UnsupportedVersion {
        /// The name of the message type.
        message: &'static str,
        /// The unsupported message version.
        version: i16,
    },
    /// The API key is unknown to this release.
    #[error("unknown API key {api_key}")]
    UnknownApi {
        /// The unknown API key.
        api_key: i16,
    },
}

/// Why a message cannot be written at a version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The Kafka message type does not support the version being encoded.
    #[error("version {version} of {message} is not supported")]
    UnsupportedVersion {
        /// The name of the message type.
        message: &'static str,
        /// The unsupported message version.
        version: i16,
    },
    /// A field has a non-default value, but the message version being encoded lacks the field and
    /// the schema does not mark it `ignorable`.
    #[error("{field} is set, but does not exist in version {version}")]
    NotInVersion {
        /// The name of the field that this message version lacks, as `Struct.Field`.
        field: &'static str,
        /// The message version that was being encoded.
        version: i16,
    },
    /// A field is null where it may not be.
    #[error("non-nullable field {field} is null")]
    Null {
        /// The name of the field that is null, as `Struct.Field`.
        field: &'static str,
    },
    /// A string, array or byte sequence does not fit its length field.
    #[error("{field} has length {length}, more than {limit}")]
    TooLong {
        /// The name of the field that is too long, as `Struct.Field`.
        field: &'static str,
        /// The value's length.
        length: usize,
        /// The largest length that can be written.
        limit: usize,
    },
    /// A struct holds unknown tagged fields, but the message version being encoded does not support
    /// tagged fields.
    #[error("{message} has unknown tagged fields, which version {version} cannot carry")]
    TagsNotSupported {
        /// The name of the struct that has the unknown tagged fields.
        message: &'static str,
        /// The message version that was being encoded.
        version: i16,
    },
    /// An unknown tagged field uses the tag of a known one.
    #[error("unknown tagged field {tag} has the tag of a known field")]
    TagTaken {
        /// The tag number that both an unknown and a known tagged field use.
        tag: u32,
    },
    /// The message cannot be encoded as a single buffer, because some of its records are file
    /// ranges instead of bytes in memory.
    #[error("external records in a message that must be plain bytes")]
    External,
}
