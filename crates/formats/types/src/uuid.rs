//! Kafka's UUID: 128 bits, printed as 22 characters of base64url without padding.

use std::fmt;
use std::str::FromStr;

use crate::base64;

/// A 128-bit id in Kafka's order (most significant half first).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Uuid([u8; 16]);

impl Uuid {
    /// All zero: "no id" in every Kafka format.
    pub const ZERO: Self = Self([0; 16]);
    /// The UUID with the value 1, which Kafka reserves as the topic ID of `__cluster_metadata`.
    pub const ONE: Self = Self::from_parts(0, 1);

    /// Creates a UUID from its sixteen wire bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Creates a UUID from its most and least significant 64 bits, like Java's `UUID` constructor.
    pub const fn from_parts(most: u64, least: u64) -> Self {
        Self((((most as u128) << 64) | least as u128).to_be_bytes())
    }

    /// Creates a version 4, RFC 4122 UUID from 128 random bits. Returns `None` if it would print
    /// with a leading dash, which Kafka avoids because it looks like a flag. Callers then retry.
    pub fn from_random(bits: [u8; 16]) -> Option<Self> {
        let id = Self::version_4(bits);
        (!id.to_string().starts_with('-')).then_some(id)
    }

    /// Creates a version 4 UUID from 128 random bits, even if it prints with a leading dash.
    pub const fn version_4(bits: [u8; 16]) -> Self {
        let mut bytes = bits;
        bytes[6] = (bytes[6] & 0x0f) | 0x40;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        Self(bytes)
    }

    /// The standard 36-character form (`8-4-4-4-12` hex digits), as used in member IDs.
    pub fn hyphenated(self) -> String {
        let digits = format!("{:032x}", u128::from_be_bytes(self.0));
        let part = |from: usize, to: usize| digits.get(from..to).unwrap_or_default();
        [part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)].join("-")
    }

    /// The sixteen wire bytes.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// The first eight bytes as a number.
    pub const fn most_significant(self) -> u64 {
        (u128::from_be_bytes(self.0) >> 64) as u64
    }

    /// The last eight bytes as a number.
    pub const fn least_significant(self) -> u64 {
        u128::from_be_bytes(self.0) as u64
    }

    /// Whether this is the all-zero UUID, which Kafka uses for "no ID".
    pub fn is_zero(self) -> bool {
        self == Self::ZERO
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&base64::encode_url(&self.0))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A text that is not a base64url UUID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidUuid(String);

impl fmt::Display for InvalidUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` is not a base64url UUID of 16 bytes (22 characters)", self.0)
    }
}

impl std::error::Error for InvalidUuid {}

impl FromStr for Uuid {
    type Err = InvalidUuid;

    /// Parses a Kafka UUID from base64url text. Like Java's decoder, it accepts 22 characters, or
    /// 24 with padding.
    fn from_str(text: &str) -> Result<Self, InvalidUuid> {
        let bytes = base64::decode_url_lenient(text).filter(|_| matches!(text.len(), 22 | 24));
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or_else(|| InvalidUuid(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_as_kafka_prints() {
        // Kafka's own Uuid test vectors.
        assert_eq!(Uuid::ONE.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(Uuid::ZERO.to_string(), "AAAAAAAAAAAAAAAAAAAAAA");
        let id = Uuid::from_parts(u64::MAX, u64::MAX);
        assert_eq!(id.to_string(), "_____________________w");
    }

    proptest::proptest! {
        #[test]
        fn text_round_trips(most: u64, least: u64) {
            let id = Uuid::from_parts(most, least);
            proptest::prop_assert_eq!(id.to_string().parse::<Uuid>(), Ok(id));
            proptest::prop_assert_eq!((id.most_significant(), id.least_significant()), (most, least));
        }
    }

    #[test]
    fn hyphenated_form_shows_version_and_variant_bits() {
        let id = Uuid::version_4([0xff; 16]);
        assert_eq!(id.hyphenated(), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(Uuid::ONE.hyphenated(), "00000000-0000-0000-0000-000000000001");
    }

    #[test]
    fn rejects_invalid_uuid_strings() {
        for text in ["", "short", "AAAAAAAAAAAAAAAAAAAAA!", "AAAAAAAAAAAAAAAAAAAAAAAA"] {
            assert!(text.parse::<Uuid>().is_err(), "{text}");
        }
    }
}
