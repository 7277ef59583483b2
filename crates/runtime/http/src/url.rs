//! Percent-decoding of URL paths and query strings.

/// Percent-decodes `text`. Set `plus_is_space` for query strings, where `+` encodes a space.
pub fn unescaped(text: &str, plus_is_space: bool) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let digit = |place: usize| after.get(place).and_then(|byte| char::from(*byte).to_digit(16));
        let (byte, left) = match (first, digit(0), digit(1)) {
            (b'%', Some(high), Some(low)) => {
                (u8::try_from(high * 16 + low).unwrap_or_default(), after.get(2..))
            }
            (b'+', ..) if plus_is_space => (b' ', Some(after)),
            _ => (*first, Some(after)),
        };
        bytes.push(byte);
        rest = left.unwrap_or_default();
    }
    String::from_utf8_lossy(&bytes).into_owned()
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
    fn pairs_keep_their_order_and_may_come_twice() {
        let found: Vec<_> = pairs("b=1%262&&a&b=x+y").collect();
        let wanted = [("b", "1&2"), ("a", ""), ("b", "x y")];
        assert_eq!(found, wanted.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    #[test]
    fn slashes_colons_and_letters_of_all_kinds_pass_through_addresses() {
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
