// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `DeleteGroupsResponse` schema. Versions: 0-3. Flexible versions: 2+.

use keld_types::ErrorCode;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `DeleteGroupsResponse` structure of Kafka's protocol, in schema versions 0-3.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteGroupsResponse {
    /// This field is encoded in schema versions 0-3.
    pub throttle_time_ms: i32,
    /// This field is encoded in schema versions 0-3.
    pub results: Vec<DeletableGroupResult>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for DeleteGroupsResponse {
    const NAME: &'static str = "DeleteGroupsResponse";
    const KEY: Option<i16> = Some(42);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 3);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(2, 3);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for DeleteGroupsResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 2;
        out.i32(self.throttle_time_ms);
        out.structs(&self.results, version, flexible, "DeleteGroupsResponse.Results")?;
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "DeleteGroupsResponse", version)
    }
}

impl Decode for DeleteGroupsResponse {
    const MIN_LENGTH: usize = 6;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 2;
        Ok(Self {
            throttle_time_ms: input.i32()?,
            results: input.structs(version, flexible, "DeleteGroupsResponse.Results")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `DeletableGroupResult` structure of Kafka's protocol, in schema versions 0-3.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeletableGroupResult {
    /// This field is encoded in schema versions 0-3.
    pub group_id: Str,
    /// This field is encoded in schema versions 0-3.
    pub error_code: ErrorCode,
    /// This field is encoded in schema versions 3, may be null in versions 3, defaults to null.
    pub error_message: Option<Str>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for DeletableGroupResult {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 2;
        out.string(&self.group_id, flexible, "DeletableGroupResult.GroupId")?;
        out.i16(self.error_code.code());
        if version >= 3 {
            out.string_or_null(
                self.error_message.as_ref(),
                flexible,
                true,
                "DeletableGroupResult.ErrorMessage",
            )?;
        }
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "DeletableGroupResult", version)
    }
}

impl Decode for DeletableGroupResult {
    const MIN_LENGTH: usize = 4;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 2;
        Ok(Self {
            group_id: input.string(flexible, "DeletableGroupResult.GroupId")?,
            error_code: ErrorCode::from_code(input.i16()?),
            error_message: if version >= 3 {
                input.string_or_null(flexible, true, "DeletableGroupResult.ErrorMessage")?
            } else {
                None
            },
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
