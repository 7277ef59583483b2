//! The Base64 variants (RFC 4648) that Keld's formats use, as settings of the `base64` crate.

use ::base64::alphabet::{STANDARD, URL_SAFE};
use ::base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use ::base64::{Engine as _, prelude};

/// Base64 decoder settings that match Java's, which accept missing padding and ignore unused
/// trailing bits.
const LIKE_JAVA: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);

const LENIENT: GeneralPurpose = GeneralPurpose::new(&STANDARD, LIKE_JAVA);
const LENIENT_URL: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, LIKE_JAVA);

/// Encodes with the standard alphabet and padding.
pub fn encode(bytes: &[u8]) -> String {
    prelude::BASE64_STANDARD.encode(bytes)
}

/// Encodes with the URL-safe alphabet and no padding.
pub fn encode_url(bytes: &[u8]) -> String {
    prelude::BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes standard, padded Base64. Accepts only text that [`encode`] can produce.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    prelude::BASE64_STANDARD.decode(text).ok()
}

/// Decodes URL-safe Base64 without padding, such as the parts of a JWT. Accepts only text that
/// [`encode_url`] can produce.
pub fn decode_url(text: &str) -> Option<Vec<u8>> {
    prelude::BASE64_URL_SAFE_NO_PAD.decode(text).ok()
}

/// Decodes the standard alphabet, with or without padding, and ignores ASCII whitespace.
pub fn decode_lenient(text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    LENIENT.decode(digits).ok()
}

/// Decodes the URL-safe alphabet, with or without padding.
pub fn decode_url_lenient(text: &str) -> Option<Vec<u8>> {
    LENIENT_URL.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strict_decoders_accept_only_canonical_text() {
        assert_eq!(decode("+/8=").as_deref(), Some(&b"\xfb\xff"[..]));
        assert_eq!(decode_url("-_8").as_deref(), Some(&b"\xfb\xff"[..]));
        for bad in ["Z", "Zg", "Zg=", "Zh==", "Zg==Zg==", "Zm9v\n", "-_8="] {
            assert_eq!(decode(bad), None, "{bad}");
        }
        for bad in ["Z", "Zg==", "+/8", "Zh"] {
            assert_eq!(decode_url(bad), None, "{bad}");
        }
    }

    #[test]
    fn lenient_decoders_accept_missing_padding() {
        for text in ["Zg==", "Zg", "Zh", "Z g\n=="] {
            assert_eq!(decode_lenient(text).as_deref(), Some(&b"f"[..]), "{text}");
        }
        assert_eq!(decode_url_lenient("-_8="), decode_url_lenient("-_8"));
        for bad in ["Z", "Z===", "Zg==Zg==", "Zg-="] {
            assert_eq!(decode_lenient(bad), None, "{bad}");
        }
    }
}
