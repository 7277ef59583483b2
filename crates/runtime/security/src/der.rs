//! A minimal sequential DER reader for certificates and keys.

/// The ASN.1 tags in use.
pub(crate) mod tag {
    pub(crate) const INTEGER: u8 = 0x02;
    pub(crate) const OCTETS: u8 = 0x04;
    pub(crate) const OID: u8 = 0x06;
    pub(crate) const UTC_TIME: u8 = 0x17;
    pub(crate) const GENERALIZED_TIME: u8 = 0x18;
    pub(crate) const SEQUENCE: u8 = 0x30;
    pub(crate) const SET: u8 = 0x31;
    /// Context-specific tag `[0]`, constructed.
    pub(crate) const CONTEXT_0: u8 = 0xa0;
    /// Context-specific tag `[0]`, primitive.
    pub(crate) const CONTEXT_0_PRIMITIVE: u8 = 0x80;
}

/// A DER tag-length-value element.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Element<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// The full encoding, including the tag and length.
    pub(crate) whole: &'a [u8],
}

/// A cursor over the remaining DER input.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Der<'a>(pub(crate) &'a [u8]);

impl<'a> Der<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the next element.
    pub(crate) fn any(&mut self) -> Option<Element<'a>> {
        let (tag, first) = (*self.0.first()?, *self.0.get(1)?);
        let (head, length) = if first < 0x80 {
            (2, usize::from(first))
        } else {
            let count = usize::from(first & 0x7f);
            if count == 0 || count > 4 {
                return None;
            }
            let digits = self.0.get(2..2 + count)?;
            (2 + count, digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit)))
        };
        let end = head.checked_add(length)?;
        let whole = self.0.get(..end)?;
        self.0 = self.0.get(end..)?;
        Some(Element { tag, content: whole.get(head..)?, whole })
    }

    /// Reads the next element, which must have `tag`.
    pub(crate) fn take(&mut self, tag: u8) -> Option<Element<'a>> {
        self.any().filter(|element| element.tag == tag)
    }

    /// Reads the next element only if it has `tag`.
    pub(crate) fn maybe(&mut self, tag: u8) -> Option<Element<'a>> {
        if self.0.first() == Some(&tag) { self.any() } else { None }
    }

    /// Returns a reader for the contents of the next element, which must have `tag`.
    pub(crate) fn within(&mut self, tag: u8) -> Option<Der<'a>> {
        self.take(tag).map(|element| Der(element.content))
    }

    /// Reads a non-negative `INTEGER`.
    pub(crate) fn number(&mut self) -> Option<u32> {
        let digits = self.take(tag::INTEGER)?.content;
        if digits.is_empty() || digits.len() > 5 || digits[0] >= 0x80 {
            return None;
        }
        let value = digits.iter().fold(0_u64, |sum, digit| sum << 8 | u64::from(*digit));
        u32::try_from(value).ok()
    }
}

/// Formats an OID in dotted notation.
pub(crate) fn dotted(oid: &[u8]) -> String {
    let mut parts = Vec::new();
    let mut value = 0_u64;
    for byte in oid {
        value = value << 7 | u64::from(byte & 0x7f);
        if *byte < 0x80 {
            parts.push(value);
            value = 0;
        }
    }
    let first = parts.first().copied().unwrap_or(0);
    let head = (first / 40).min(2);
    let mut text = format!("{head}.{}", first - head * 40);
    for part in parts.iter().skip(1) {
        text.push('.');
        text.push_str(&part.to_string());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_checked_against_what_is_there() {
        let mut input = Der(&[0x30, 3, 2, 1, 5, 4]);
        let mut inner = input.within(tag::SEQUENCE).expect("a sequence");
        assert_eq!(inner.number(), Some(5));
        assert!(inner.is_empty() && input.any().is_none());
        for bad in [&[0x30_u8, 0x84, 0xff, 0xff, 0xff, 0xff][..], &[0x30, 0x80], &[0x30, 2, 0]] {
            assert!(Der(bad).any().is_none(), "{bad:?}");
        }
        let long = [&[4, 0x81, 200][..], &[7; 200]].concat();
        assert_eq!(Der(&long).any().map(|element| element.content.len()), Some(200));
    }

    #[test]
    fn identifiers_are_written_with_dots() {
        assert_eq!(dotted(&[0x55, 4, 3]), "2.5.4.3");
        assert_eq!(dotted(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 13, 1, 9, 1]), "1.2.840.113549.1.9.1");
    }
}
