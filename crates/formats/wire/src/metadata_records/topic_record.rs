// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `TopicRecord` schema. Versions: 0. Flexible versions: 0+.

use keld_types::Uuid;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `TopicRecord` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TopicRecord {
    /// This field is encoded in schema versions 0.
    pub name: Str,
    /// This field is encoded in schema versions 0.
    pub topic_id: Uuid,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for TopicRecord {
    const NAME: &'static str = "TopicRecord";
    const KEY: Option<i16> = Some(2);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 0);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(0, 0);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for TopicRecord {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.string(&self.name, true, "TopicRecord.Name")?;
        out.uuid(self.topic_id);
        out.tagged_fields(&self.unknown_tagged_fields, true, "TopicRecord", version)
    }
}

impl Decode for TopicRecord {
    const MIN_LENGTH: usize = 18;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            name: input.string(true, "TopicRecord.Name")?,
            topic_id: input.uuid()?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}
