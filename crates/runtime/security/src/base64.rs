//! Base64 (RFC 4648): the standard alphabet with padding, and the URL-safe alphabet without.

const STANDARD_ALPHABET: &[u8; 64] =
    b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Encodes `bytes` as standard padded Base64.
pub fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for group in bytes.chunks(3) {
        let mut word = [0; 4];
        for (to, from) in word[1..].iter_mut().zip(group) {
            *to = *from;
        }
        let bits = u32::from_be_bytes(word);
        for at in 0..4 {
            let letter = STANDARD_ALPHABET.get((bits >> (18 - 6 * at)) as usize & 63);
            text.push(if at > group.len() {
                '='
            } else {
                letter.map_or('=', |at| char::from(*at))
            });
        }
    }
    text
}

/// Decodes standard padded Base64. Returns `None` if `text` is invalid.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    if !text.len().is_multiple_of(4) {
        return None;
    }
    let letters = text.strip_suffix("==").or_else(|| text.strip_suffix('=')).unwrap_or(text);
    decode_unpadded(letters, [b'+', b'/'])
}

/// Decodes unpadded URL-safe Base64, as used in JWTs. Returns `None` if `text` is invalid.
pub fn decode_url(text: &str) -> Option<Vec<u8>> {
    decode_unpadded(text, [b'-', b'_'])
}

fn decode_unpadded(letters: &str, last_two: [u8; 2]) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(letters.len() / 4 * 3 + 2);
    for group in letters.as_bytes().chunks(4) {
        let mut bits = 0_u32;
        for letter in group {
            let value = match letter {
                b'A'..=b'Z' => letter - b'A',
                b'a'..=b'z' => letter - b'a' + 26,
                b'0'..=b'9' => letter - b'0' + 52,
                other if *other == last_two[0] => 62,
                other if *other == last_two[1] => 63,
                _ => return None,
            };
            bits = bits << 6 | u32::from(value);
        }
        let word = (bits << (6 * (4 - group.len()))).to_be_bytes();
        // A single character encodes no byte, and the trailing bits must be zero.
        let (whole, rest) = word.get(1..)?.split_at(group.len() - 1);
        if whole.is_empty() || rest.iter().any(|byte| *byte != 0) {
            return None;
        }
        bytes.extend_from_slice(whole);
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_every_length_come_back() {
        for (bytes, text) in [
            (&b""[..], ""),
            (b"f", "Zg=="),
            (b"fo", "Zm8="),
            (b"foo", "Zm9v"),
            (b"foobar", "Zm9vYmFy"),
            (b"\xfb\xff", "+/8="),
        ] {
            assert_eq!(encode(bytes), text);
            assert_eq!(decode(text).as_deref(), Some(bytes));
        }
        assert_eq!(decode_url("-_8").as_deref(), Some(&b"\xfb\xff"[..]));
    }

    #[test]
    fn anything_else_is_refused() {
        for bad in ["Z", "Zg", "Zg=", "Zh==", "Zm9", "Zg==Zg==", "Zm9v\n", "Zm 9", "-_8="] {
            assert_eq!(decode(bad), None, "{bad}");
        }
        for bad in ["Z", "Zg==", "+/8", "Zh"] {
            assert_eq!(decode_url(bad), None, "{bad}");
        }
    }
}
