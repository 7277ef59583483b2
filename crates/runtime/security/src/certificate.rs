//! Parses the subject, issuer and validity period of X.509 certificates. Does not verify
//! signatures.

use jiff::SignedDuration;
use jiff::civil::DateTime;

use crate::der::{Der, Element, dotted, tag};

/// An X.509 certificate that borrows from its DER encoding.
#[derive(Clone, Copy, Debug)]
pub struct Certificate<'a> {
    issuer: &'a [u8],
    subject: &'a [u8],
    public_key: &'a [u8],
    from_ms: i64,
    until_ms: i64,
}

impl<'a> Certificate<'a> {
    /// Parses a DER certificate. Returns `None` if it is malformed.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let mut inner = Der(der).within(tag::SEQUENCE)?.within(tag::SEQUENCE)?;
        inner.maybe(tag::CONTEXT_0);
        inner.take(tag::INTEGER)?;
        inner.take(tag::SEQUENCE)?;
        let issuer = inner.take(tag::SEQUENCE)?.whole;
        let mut validity = inner.within(tag::SEQUENCE)?;
        let (from_ms, until_ms) = (time_ms(validity.any()?)?, time_ms(validity.any()?)?);
        let subject = inner.take(tag::SEQUENCE)?.whole;
        let public_key = inner.take(tag::SEQUENCE)?.whole;
        Some(Self { issuer, subject, public_key, from_ms, until_ms })
    }

    /// The subject DN in RFC 2253 form, as Java prints it: `CN=anna,OU=dev,O=Example`.
    pub fn subject(&self) -> String {
        name(self.subject).unwrap_or_default()
    }

    /// The public key with its algorithm (`SubjectPublicKeyInfo`).
    pub fn public_key(&self) -> &'a [u8] {
        self.public_key
    }

    /// Whether this certificate's issuer is the subject of `other`.
    pub fn names_as_issuer(&self, other: &Certificate<'_>) -> bool {
        self.issuer == other.subject
    }

    /// Whether the certificate is valid at `now_ms`, in Unix milliseconds.
    pub fn is_valid_at(&self, now_ms: i64) -> bool {
        (self.from_ms..=self.until_ms).contains(&now_ms)
    }

    /// The expiry time (`notAfter`) in Unix milliseconds.
    pub fn until_ms(&self) -> i64 {
        self.until_ms
    }
}

/// Orders a certificate chain: the certificate with `public_key` first, then each issuer in turn.
/// Unrelated certificates are dropped. Returns `None` if no certificate has the key.
pub fn chain_of(public_key: &[u8], mut certificates: Vec<Vec<u8>>) -> Option<Vec<Vec<u8>>> {
    let has_key = |der: &Vec<u8>| {
        Certificate::parse(der).is_some_and(|certificate| certificate.public_key == public_key)
    };
    let mut chain = vec![certificates.swap_remove(certificates.iter().position(has_key)?)];
    while let Some(last) = chain.last() {
        let issued = Certificate::parse(last)?;
        let is_issuer = |der: &Vec<u8>| {
            Certificate::parse(der).is_some_and(|issuer| issued.names_as_issuer(&issuer))
        };
        if issued.names_as_issuer(&issued) {
            break;
        }
        let Some(at) = certificates.iter().position(is_issuer) else { break };
        chain.push(certificates.swap_remove(at));
    }
    Some(chain)
}

/// The RFC 2253 short name of an attribute OID, if it has one.
fn keyword(oid: &[u8]) -> Option<&'static str> {
    Some(match oid {
        [0x55, 4, 3] => "CN",
        [0x55, 4, 6] => "C",
        [0x55, 4, 7] => "L",
        [0x55, 4, 8] => "ST",
        [0x55, 4, 9] => "STREET",
        [0x55, 4, 10] => "O",
        [0x55, 4, 11] => "OU",
        [0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25] => "DC",
        [0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1] => "UID",
        _ => return None,
    })
}

/// Formats a distinguished name with its RDNs in reverse order. The attributes of a multi-valued
/// RDN are joined with `+`.
fn name(der: &[u8]) -> Option<String> {
    let mut parts = Vec::new();
    let mut input = Der(der).within(tag::SEQUENCE)?;
    while !input.is_empty() {
        let mut part = input.within(tag::SET)?;
        let mut attributes = Vec::new();
        while !part.is_empty() {
            let mut attribute = part.within(tag::SEQUENCE)?;
            let oid = attribute.take(tag::OID)?.content;
            attributes.push(attribute_text(oid, attribute.any()?));
        }
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute_text(oid: &[u8], value: Element<'_>) -> String {
    // UTF-8, printable, T61, IA5 and general strings.
    let is_text = matches!(value.tag, 12 | 19 | 20 | 22 | 27);
    match keyword(oid).filter(|_| is_text) {
        Some(keyword) => format!("{keyword}={}", escaped(&String::from_utf8_lossy(value.content))),
        None => {
            let hex: String = value.whole.iter().map(|byte| format!("{byte:02x}")).collect();
            let keyword = keyword(oid).map_or_else(|| dotted(oid), str::to_owned);
            format!("{keyword}=#{hex}")
        }
    }
}

fn escaped(value: &str) -> String {
    let is_blank = |letter: char| matches!(letter, ' ' | '\r');
    let inner = value.trim_matches(is_blank);
    let start = value.len() - value.trim_start_matches(is_blank).len();
    let mut text = String::with_capacity(value.len());
    for (at, letter) in value.char_indices() {
        let is_outside = at < start || at >= start + inner.len();
        if is_outside || matches!(letter, ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\') {
            text.push('\\');
        }
        if letter == '\0' { text.push_str("\\00") } else { text.push(letter) }
    }
    text
}

/// Converts `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ` to Unix milliseconds.
fn time_ms(element: Element<'_>) -> Option<i64> {
    let text = std::str::from_utf8(element.content).ok()?.strip_suffix('Z')?;
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (year, rest) = match element.tag {
        tag::UTC_TIME => {
            let year: i16 = text.get(..2)?.parse().ok()?;
            (if year < 50 { 2000 + year } else { 1900 + year }, text.get(2..)?)
        }
        tag::GENERALIZED_TIME => (text.get(..4)?.parse().ok()?, text.get(4..)?),
        _ => return None,
    };
    let part = |at: usize| rest.get(2 * at..2 * at + 2)?.parse::<i8>().ok();
    // A leap second counts as the second before it.
    let second = part(4).unwrap_or(0).min(59);
    let time = DateTime::new(year, part(0)?, part(1)?, part(2)?, part(3)?, second, 0).ok()?;
    // Not through `Timestamp`, whose range ends before 9999-12-31, RFC 5280's "no expiry".
    i64::try_from(time.duration_since(UNIX_EPOCH).as_millis()).ok()
}

const UNIX_EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Converts Unix milliseconds to a UTC date and time, saturating at the years -9999 and 9999.
pub(crate) fn utc(ms: i64) -> DateTime {
    UNIX_EPOCH.saturating_add(SignedDuration::from_millis(ms))
}

/// Converts Unix milliseconds to the UTC year, month and day.
pub fn date_of(ms: i64) -> (i64, i64, i64) {
    let time = utc(ms);
    (time.year().into(), time.month().into(), time.day().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(tag: u8, value: &[u8]) -> Element<'_> {
        Element { tag, content: value, whole: value }
    }

    #[test]
    fn names_are_written_as_java_writes_them() {
        let cn = [0x55, 4, 3];
        for (value, expected) in [
            ("anna", "CN=anna"),
            ("a,b=c", "CN=a\\,b\\=c"),
            (" a b ", "CN=\\ a b\\ "),
            ("#1 <x>", "CN=\\#1 \\<x\\>"),
            ("José", "CN=José"),
        ] {
            assert_eq!(attribute_text(&cn, text(12, value.as_bytes())), expected);
        }
        // An email address has no short name, and a bit string is not text.
        let mail = [0x2a, 0x86, 0x48, 0x86, 0xf7, 13, 1, 9, 1];
        assert_eq!(attribute_text(&mail, text(22, b"\x01")), "1.2.840.113549.1.9.1=#01");
        assert_eq!(attribute_text(&cn, text(3, b"\xff")), "CN=#ff");
    }

    #[test]
    fn dates_are_in_utc_and_saturate() {
        assert_eq!(date_of(951_825_600_000), (2000, 2, 29));
        assert_eq!(date_of(-1), (1969, 12, 31));
        assert_eq!(date_of(i64::MAX), (9999, 12, 31));
    }

    #[test]
    fn times_of_both_forms_are_read() {
        let of = |tag, value: &str| time_ms(text(tag, value.as_bytes()));
        assert_eq!(of(tag::UTC_TIME, "700101000000Z"), Some(0));
        assert_eq!(of(tag::GENERALIZED_TIME, "20000229120000Z"), Some(951_825_600_000));
        assert_eq!(of(tag::UTC_TIME, "491231235959Z"), Some(2_524_607_999_000));
        assert_eq!(of(tag::GENERALIZED_TIME, "99991231235959Z"), Some(253_402_300_799_000));
        assert_eq!(of(tag::UTC_TIME, "49123123595+Z"), None);
        assert_eq!(of(tag::UTC_TIME, "490230000000Z"), None);
    }
}
