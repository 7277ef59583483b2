//! Percent-decoding of URL paths and query strings.

use percent_encoding::percent_decode_str;

/// Percent-decodes `text`. Set `plus_is_space` for query strings, where `+` encodes a space.
pub fn unescaped(text: &str, plus_is_space: bool) -> String {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    if plus_is_space { decode(&text.replace('+', " ")) } else { decode(text) }
}

/// Parses a query string into decoded name-value pairs, in order.
pub fn pairs(query: &str) -> impl Iterator<Item = (String, String)> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (unescaped(name, true), unescaped(value, true))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_keep_their_order_and_duplicates() {
        let found: Vec<_> = pairs("b=1%262&&a&b=x+y").collect();
        let wanted = [("b", "1&2"), ("a", ""), ("b", "x y")];
        assert_eq!(found, wanted.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    #[test]
    fn valid_escapes_are_decoded_and_invalid_ones_are_kept() {
        for (text, expected) in [
            ("a%2Fb%3Ac", "a/b:c"),
            ("za%C5%BC", "zaż"),
            ("a+b", "a+b"),
            ("100%", "100%"),
            ("%zz", "%zz"),
        ] {
            assert_eq!(unescaped(text, false), expected);
        }
        assert_eq!(unescaped("a+b", true), "a b");
    }
}
