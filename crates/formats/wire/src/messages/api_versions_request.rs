// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `ApiVersionsRequest` schema. Versions: 0-5. Flexible versions: 3+.

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `ApiVersionsRequest` structure of Kafka's protocol, in schema versions 0-5.
#[derive(Clone, Debug, PartialEq)]
pub struct ApiVersionsRequest {
    /// This field is encoded in schema versions 3-5.
    pub client_software_name: Str,
    /// This field is encoded in schema versions 3-5.
    pub client_software_version: Str,
    /// This field is encoded in schema versions 5, may be null in versions 5, defaults to null.
    pub cluster_id: Option<Str>,
    /// This field is encoded in schema versions 5, defaults to -1.
    pub node_id: i32,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for ApiVersionsRequest {
    fn default() -> Self {
        Self {
            client_software_name: Str::default(),
            client_software_version: Str::default(),
            cluster_id: None,
            node_id: -1,
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Message for ApiVersionsRequest {
    const NAME: &'static str = "ApiVersionsRequest";
    const KEY: Option<i16> = Some(18);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 5);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(3, 5);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for ApiVersionsRequest {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 3;
        if version >= 3 {
            out.string(
                &self.client_software_name,
                flexible,
                "ApiVersionsRequest.ClientSoftwareName",
            )?;
        }
        if version >= 3 {
            out.string(
                &self.client_software_version,
                flexible,
                "ApiVersionsRequest.ClientSoftwareVersion",
            )?;
        }
        if version >= 5 {
            out.string_or_null(
                self.cluster_id.as_ref(),
                flexible,
                true,
                "ApiVersionsRequest.ClusterId",
            )?;
        }
        if version >= 5 {
            out.i32(self.node_id);
        }
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "ApiVersionsRequest", version)
    }
}

impl Decode for ApiVersionsRequest {
    const MIN_LENGTH: usize = 1;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 3;
        Ok(Self {
            client_software_name: if version >= 3 {
                input.string(flexible, "ApiVersionsRequest.ClientSoftwareName")?
            } else {
                Str::default()
            },
            client_software_version: if version >= 3 {
                input.string(flexible, "ApiVersionsRequest.ClientSoftwareVersion")?
            } else {
                Str::default()
            },
            cluster_id: if version >= 5 {
                input.string_or_null(flexible, true, "ApiVersionsRequest.ClusterId")?
            } else {
                None
            },
            node_id: if version >= 5 { input.i32()? } else { -1 },
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
