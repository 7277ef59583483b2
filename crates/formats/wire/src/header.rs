//! Request and response headers, and the header version for each API version.
//!
//! | API version | request header | response header |
//! |---|---|---|
//! | not flexible | 1 | 0 |
//! | flexible | 2 | 1 |
//! | ApiVersions | 1 or 2 | always 0: the client does not know the server's versions yet |

use crate::{ApiKey, Decode as _, DecodeError, Decoder, RequestHeader};

impl ApiKey {
    /// Whether `version` has tagged fields; also true above the known versions.
    pub const fn is_flexible(self, version: i16) -> bool {
        self.flexible_versions().contains(version)
    }

    /// The version of the header of a request at `version`.
    pub const fn request_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) { 2 } else { 1 }
    }

    /// The version of the header of a response at `version`.
    pub const fn response_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) && !matches!(self, Self::ApiVersions) { 1 } else { 0 }
    }
}

/// A decoded request header, with its numeric API key converted to an `ApiKey`.
#[derive(Clone, Debug, PartialEq)]
pub struct RequestPreamble {
    /// The Kafka API that the request calls.
    pub api_key: ApiKey,
    /// The header as received. Its API version may be unsupported.
    pub header: RequestHeader,
}

impl RequestPreamble {
    /// Decodes a request header. The version is not checked, because ApiVersions must be answered
    /// at any version.
    pub fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        let mut ahead = input.clone();
        let code = ahead.i16()?;
        let version = ahead.i16()?;
        let api_key = ApiKey::from_code(code).ok_or(DecodeError::UnknownApi { api_key: code })?;
        let header = RequestHeader::decode(input, api_key.request_header_version(version))?;
        Ok(Self { api_key, header })
    }

    /// The version of the request's body.
    pub const fn version(&self) -> i16 {
        self.header.request_api_version
    }

    /// Whether this release supports the request's version.
    pub const fn is_supported(&self) -> bool {
        self.api_key.versions().contains(self.header.request_api_version)
    }
}
