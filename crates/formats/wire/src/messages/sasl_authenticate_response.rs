// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `SaslAuthenticateResponse` schema. Versions: 0-2. Flexible versions: 2+.

use bytes::Bytes;
use keld_types::ErrorCode;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `SaslAuthenticateResponse` structure of Kafka's protocol, in schema versions 0-2.
#[derive(Clone, Debug, PartialEq)]
pub struct SaslAuthenticateResponse {
    /// This field is encoded in schema versions 0-2.
    pub error_code: ErrorCode,
    /// This field is encoded in schema versions 0-2, may be null in versions 0-2.
    pub error_message: Option<Str>,
    /// This field is encoded in schema versions 0-2.
    pub auth_bytes: Bytes,
    /// This field is encoded in schema versions 1-2.
    pub session_lifetime_ms: i64,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for SaslAuthenticateResponse {
    fn default() -> Self {
        Self {
            error_code: ErrorCode::NONE,
            error_message: Some(Str::default()),
            auth_bytes: Bytes::new(),
            session_lifetime_ms: 0,
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Message for SaslAuthenticateResponse {
    const NAME: &'static str = "SaslAuthenticateResponse";
    const KEY: Option<i16> = Some(36);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 2);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(2, 2);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for SaslAuthenticateResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 2;
        out.i16(self.error_code.code());
        out.string_or_null(
            self.error_message.as_ref(),
            flexible,
            true,
            "SaslAuthenticateResponse.ErrorMessage",
        )?;
        out.bytes(&self.auth_bytes, flexible, "SaslAuthenticateResponse.AuthBytes")?;
        if version >= 1 {
            out.i64(self.session_lifetime_ms);
        }
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "SaslAuthenticateResponse",
            version,
        )
    }
}

impl Decode for SaslAuthenticateResponse {
    const MIN_LENGTH: usize = 8;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 2;
        Ok(Self {
            error_code: ErrorCode::from_code(input.i16()?),
            error_message: input.string_or_null(
                flexible,
                true,
                "SaslAuthenticateResponse.ErrorMessage",
            )?,
            auth_bytes: input.bytes(flexible, "SaslAuthenticateResponse.AuthBytes")?,
            session_lifetime_ms: if version >= 1 { input.i64()? } else { 0 },
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
