// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `IncrementalAlterConfigsResponse` schema. Versions: 0-1. Flexible versions: 1+.

use keld_types::ErrorCode;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `IncrementalAlterConfigsResponse` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterConfigsResponse {
    /// This field is encoded in schema versions 0-1.
    pub throttle_time_ms: i32,
    /// This field is encoded in schema versions 0-1.
    pub responses: Vec<AlterConfigsResourceResponse>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for IncrementalAlterConfigsResponse {
    const NAME: &'static str = "IncrementalAlterConfigsResponse";
    const KEY: Option<i16> = Some(44);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 1);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(1, 1);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for IncrementalAlterConfigsResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 1;
        out.i32(self.throttle_time_ms);
        out.structs(
            &self.responses,
            version,
            flexible,
            "IncrementalAlterConfigsResponse.Responses",
        )?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "IncrementalAlterConfigsResponse",
            version,
        )
    }
}

impl Decode for IncrementalAlterConfigsResponse {
    const MIN_LENGTH: usize = 6;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 1;
        Ok(Self {
            throttle_time_ms: input.i32()?,
            responses: input.structs(
                version,
                flexible,
                "IncrementalAlterConfigsResponse.Responses",
            )?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `AlterConfigsResourceResponse` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterConfigsResourceResponse {
    /// This field is encoded in schema versions 0-1.
    pub error_code: ErrorCode,
    /// This field is encoded in schema versions 0-1, may be null in versions 0-1.
    pub error_message: Option<Str>,
    /// This field is encoded in schema versions 0-1.
    pub resource_type: i8,
    /// This field is encoded in schema versions 0-1.
    pub resource_name: Str,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for AlterConfigsResourceResponse {
    fn default() -> Self {
        Self {
            error_code: ErrorCode::NONE,
            error_message: Some(Str::default()),
            resource_type: 0,
            resource_name: Str::default(),
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Encode for AlterConfigsResourceResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 1;
        out.i16(self.error_code.code());
        out.string_or_null(
            self.error_message.as_ref(),
            flexible,
            true,
            "AlterConfigsResourceResponse.ErrorMessage",
        )?;
        out.i8(self.resource_type);
        out.string(&self.resource_name, flexible, "AlterConfigsResourceResponse.ResourceName")?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "AlterConfigsResourceResponse",
            version,
        )
    }
}

impl Decode for AlterConfigsResourceResponse {
    const MIN_LENGTH: usize = 6;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 1;
        Ok(Self {
            error_code: ErrorCode::from_code(input.i16()?),
            error_message: input.string_or_null(
                flexible,
                true,
                "AlterConfigsResourceResponse.ErrorMessage",
            )?,
            resource_type: input.i8()?,
            resource_name: input.string(flexible, "AlterConfigsResourceResponse.ResourceName")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
