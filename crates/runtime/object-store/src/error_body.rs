//! Reads the code and the message of an object store's XML error response.

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;

/// The fields of an error response. A body that is not XML has neither.
#[derive(Default, PartialEq, Eq, Debug)]
pub(crate) struct ErrorBody {
    pub(crate) code: Option<String>,
    pub(crate) message: Option<String>,
}

impl ErrorBody {
    /// Takes the first `Code` and `Message` at any depth, because STS nests them deeper than S3.
    /// A syntax error keeps the fields before it, so that a request is still classified.
    pub(crate) fn parse(xml: &str) -> Self {
        let mut body = Self::default();
        let mut reader = Reader::from_str(xml);
        reader.config_mut().allow_dangling_amp = true;
        loop {
            let tag = match reader.read_event() {
                Ok(Event::Start(tag)) => tag,
                Ok(Event::Eof) | Err(_) => return body,
                Ok(_) => continue,
            };
            let field = match tag.name().into_inner() {
                "Code" => &mut body.code,
                "Message" => &mut body.message,
                _ => continue,
            };

            let Ok(text) = reader.read_text(tag.name()) else { return body };
            field.get_or_insert_with(|| match unescape(&text) {
                Ok(plain) => plain.into_owned(),
                Err(_) => text.to_string(),
            });
        }
    }

    /// The error code, such as `NoSuchBucket`. It is empty if the body has none.
    pub(crate) fn code(&self) -> &str {
        self.code.as_deref().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_in_nested_and_in_malformed_bodies() {
        for (xml, message) in [
            ("\u{feff}<?xml version=\"1.0\"?><Error><Code>A</Code></Error>", None),
            ("403 Forbidden: <Error><Code>A</Code><Message>&#34;&lt;</Message>", Some("\"<")),
            ("<R><Error><Code>A</Code><Message>a & b</Message></Error></R>", Some("a & b")),
            ("<Error><Code>A</Code><Message>cut", None),
        ] {
            let body = ErrorBody::parse(xml);
            assert_eq!((body.code(), body.message.as_deref()), ("A", message), "{xml}");
        }
        assert_eq!(ErrorBody::parse("<html>Bad<br>gateway</html>"), ErrorBody::default());
    }
}
