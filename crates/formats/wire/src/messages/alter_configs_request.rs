// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `AlterConfigsRequest` schema. Versions: 0-2. Flexible versions: 2+.

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `AlterConfigsRequest` structure of Kafka's protocol, in schema versions 0-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsRequest {
    /// This field is encoded in schema versions 0-2.
    pub resources: Vec<AlterConfigsResource>,
    /// This field is encoded in schema versions 0-2.
    pub validate_only: bool,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for AlterConfigsRequest {
    const NAME: &'static str = "AlterConfigsRequest";
    const KEY: Option<i16> = Some(33);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 2);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(2, 2);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for AlterConfigsRequest {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 2;
        out.structs(&self.resources, version, flexible, "AlterConfigsRequest.Resources")?;
        out.bool(self.validate_only);
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "AlterConfigsRequest", version)
    }
}

impl Decode for AlterConfigsRequest {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 2;
        Ok(Self {
            resources: input.structs(version, flexible, "AlterConfigsRequest.Resources")?,
            validate_only: input.bool()?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `AlterConfigsResource` structure of Kafka's protocol, in schema versions 0-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsResource {
    /// This field is encoded in schema versions 0-2.
    pub resource_type: i8,
    /// This field is encoded in schema versions 0-2.
    pub resource_name: Str,
    /// This field is encoded in schema versions 0-2.
    pub configs: Vec<AlterableConfig>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for AlterConfigsResource {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 2;
        out.i8(self.resource_type);
        out.string(&self.resource_name, flexible, "AlterConfigsResource.ResourceName")?;
        out.structs(&self.configs, version, flexible, "AlterConfigsResource.Configs")?;
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "AlterConfigsResource", version)
    }
}

impl Decode for AlterConfigsResource {
    const MIN_LENGTH: usize = 4;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 2;
        Ok(Self {
            resource_type: input.i8()?,
            resource_name: input.string(flexible, "AlterConfigsResource.ResourceName")?,
            configs: input.structs(version, flexible, "AlterConfigsResource.Configs")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `AlterableConfig` structure of Kafka's protocol, in schema versions 0-2.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterableConfig {
    /// This field is encoded in schema versions 0-2.
    pub name: Str,
    /// This field is encoded in schema versions 0-2, may be null in versions 0-2.
    pub value: Option<Str>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for AlterableConfig {
    fn default() -> Self {
        Self {
            name: Str::default(),
            value: Some(Str::default()),
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Encode for AlterableConfig {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 2;
        out.string(&self.name, flexible, "AlterableConfig.Name")?;
        out.string_or_null(self.value.as_ref(), flexible, true, "AlterableConfig.Value")?;
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "AlterableConfig", version)
    }
}

impl Decode for AlterableConfig {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 2;
        Ok(Self {
            name: input.string(flexible, "AlterableConfig.Name")?,
            value: input.string_or_null(flexible, true, "AlterableConfig.Value")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
