//! A JSON parser and printer that match Java's Jackson. Schemas are deduplicated by their text, so
//! the spelling of a number or an escape decides whether a schema gets a new ID.
//!
//! Integers keep all their digits, other numbers are doubles, keys keep their order, and the last
//! duplicate key wins.

use indexmap::IndexMap;

/// The maximum nesting depth of arrays and objects. It bounds all recursion over values.
pub const DEPTH_MAX: usize = 200;

/// The fields for which the outermost object has room from the start. Growing it costs as much as
/// filling it. Inner objects get none, because a small text can have very many of them.
pub const ROOT_CAPACITY: usize = 14;

/// A JSON object, with its keys in insertion order.
pub type Object = IndexMap<String, Json>;

/// A JSON value.
#[derive(Clone, Debug, PartialEq)]
pub enum Json {
    /// The JSON literal `null`.
    Null,
    /// The JSON literal `true` or `false`.
    Bool(bool),
    /// A number without a fraction or an exponent, as it was written.
    Integer(String),
    /// A JSON number with a fraction or an exponent.
    Double(f64),
    /// A JSON string, with its escapes decoded.
    String(String),
    /// A JSON array, with its elements in order.
    Array(Vec<Json>),
    /// A JSON object, with its keys in insertion order.
    Object(Object),
}

/// A JSON syntax error and its position.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}, column {column}: {reason}")]
pub struct JsonError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The column in characters, starting at 1.
    pub column: usize,
    /// A description of the error.
    pub reason: String,
}

impl Json {
    /// Parses JSON text, ignoring a leading byte-order mark.
    pub fn parse(text: &str) -> Result<Self, JsonError> {
        Self::read(text, false)
    }

    /// Parses JSON text that may have `//` and `/* */` comments, as Avro schema files do.
    pub(crate) fn parse_with_comments(text: &str) -> Result<Self, JsonError> {
        Self::read(text, true)
    }

    fn read(text: &str, allows_comments: bool) -> Result<Self, JsonError> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let mut reader = Reader { text, at: 0, allows_comments };
        reader.skip_space();
        let value = reader.value(0)?;
        reader.skip_space();
        match reader.peek() {
            None => Ok(value),
            Some(_) => Err(reader.error("unexpected text after the value")),
        }
    }

    /// Returns compact JSON text, without whitespace.
    pub fn to_text(&self) -> String {
        let mut out = String::new();
        self.write(&mut out);
        out
    }

    /// Returns the start of the JSON text, for error messages.
    pub(crate) fn abbreviated(&self) -> String {
        abbreviate(self.to_text())
    }

    /// Appends the output of [`to_text`](Self::to_text) to `out`.
    pub fn write(&self, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Integer(digits) => out.push_str(digits),
            Self::Double(value) => out.push_str(&double_text(*value)),
            Self::String(text) => write_string(text, out),
            Self::Array(values) => {
                out.push('[');
                for (place, value) in values.iter().enumerate() {
                    if place > 0 {
                        out.push(',');
                    }
                    value.write(out);
                }
                out.push(']');
            }
            Self::Object(members) => {
                out.push('{');
                for (place, (name, value)) in members.iter().enumerate() {
                    if place > 0 {
                        out.push(',');
                    }
                    write_string(name, out);
                    out.push(':');
                    value.write(out);
                }
                out.push('}');
            }
        }
    }

    /// Returns a copy with the keys of every object sorted.
    #[must_use]
    pub fn sorted(&self) -> Self {
        match self {
            Self::Array(values) => Self::Array(values.iter().map(Self::sorted).collect()),
            Self::Object(members) => {
                let mut members: Object =
                    members.iter().map(|(name, value)| (name.clone(), value.sorted())).collect();
                members.sort_unstable_keys();
                Self::Object(members)
            }
            other => other.clone(),
        }
    }

    /// Returns the value of key `name`, if this is an object that has it.
    pub fn get(&self, name: &str) -> Option<&Self> {
        self.as_object()?.get(name)
    }

    /// Returns the keys and values if this JSON value is an object.
    pub fn as_object(&self) -> Option<&Object> {
        match self {
            Self::Object(members) => Some(members),
            _ => None,
        }
    }

    /// Returns the elements, if this is an array.
    pub fn as_array(&self) -> Option<&[Self]> {
        match self {
            Self::Array(values) => Some(values),
            _ => None,
        }
    }

    /// Returns the text if this JSON value is a string.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the `bool` if this JSON value is `true` or `false`.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns a number as an `f64`, possibly rounded.
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            Self::Integer(digits) => digits.parse().ok(),
            Self::Double(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns an integer that fits in an `i64`.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Integer(digits) => digits.parse().ok(),
            _ => None,
        }
    }

    /// Whether two JSON values are semantically equal: 1 equals 1.0, and the order of object keys
    /// is ignored.
    pub fn means(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => a == b,
            (Self::Integer(_) | Self::Double(_), Self::Integer(_) | Self::Double(_)) => {
                self.as_f64() == other.as_f64()
            }
            (Self::Array(a), Self::Array(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.means(b))
            }
            (Self::Object(a), Self::Object(b)) => {
                a.len() == b.len()
                    && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| a.means(b)))
            }
            _ => self == other,
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl From<i64> for Json {
    fn from(value: i64) -> Self {
        Self::Integer(value.to_string())
    }
}

/// Rounds a number to a 32-bit float. Returns `None` if a finite number would become infinite.
pub(crate) fn to_float(number: f64) -> Option<f32> {
    let float: f32 = number.to_string().parse().ok()?;
    (float.is_finite() == number.is_finite()).then_some(float)
}

/// Shortens the text of a value for an error message.
pub(crate) fn abbreviate(mut text: String) -> String {
    const LENGTH_MAX: usize = 60;
    if let Some((end, _)) = text.char_indices().nth(LENGTH_MAX) {
        text.truncate(end);
        text.push('…');
    }
    text
}

/// Writes a JSON string as Jackson does: only mandatory escapes, with upper-case hex digits.
pub fn write_string(text: &str, out: &mut String) {
    out.push('"');
    let mut rest = text;
    loop {
        let (plain, escaped) = rest.split_at(string_end(rest.as_bytes()).unwrap_or(rest.len()));
        out.push_str(plain);
        let Some(byte) = escaped.bytes().next() else { break };
        match byte {
            b'"' => out.push_str("\\\""),
            b'\\' => out.push_str("\\\\"),
            0x08 => out.push_str("\\b"),
            0x0c => out.push_str("\\f"),
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            control => {
                out.push_str(if control < 0x10 { "\\u000" } else { "\\u001" });
                out.push(char::from(b"0123456789ABCDEF"[usize::from(control & 0xf)]));
            }
        }
        rest = escaped.get(1..).unwrap_or_default();
    }
    out.push('"');
}

/// The length of the integer, decimal fraction or string without escapes at the start of `json`.
/// The caller must check the text after a number.
#[inline]
pub fn simple_length(json: &[u8]) -> Option<usize> {
    let digits = |from: usize| {
        json.get(from..).unwrap_or_default().iter().take_while(|it| it.is_ascii_digit()).count()
    };
    if *json.first()? == b'"' {
        let end = 1 + string_end(&json[1..])?;
        return (json[end] == b'"').then_some(end + 1);
    }
    let start = usize::from(json[0] == b'-');
    let mut end =
        start + Some(digits(start)).filter(|it| *it == 1 || (*it > 1 && json[start] != b'0'))?;
    if json.get(end) == Some(&b'.') {
        end += 1 + Some(digits(end + 1)).filter(|it| *it > 0)?;
    }
    (!matches!(json.get(end), Some(b'e' | b'E'))).then_some(end)
}

/// The position of the first quote, backslash or control character. It tests eight bytes at a time.
#[inline]
pub fn string_end(text: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::MAX / 255;
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES * 0x80);
    let (words, rest) = text.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        let found = equal(b'"') | equal(b'\\') | below(word, 0x20);
        if found != 0 {
            return Some(index * 8 + found.trailing_zeros() as usize / 8);
        }
    }
    rest.iter()
        .position(|byte| matches!(byte, b'"' | b'\\' | ..0x20))
        .map(|it| words.len() * 8 + it)
}

/// Formats a double as Java does: plain from 10^-3 up to 10^7, otherwise with an exponent, and
/// always with a decimal point.
fn double_text(value: f64) -> String {
    if value.is_nan() || value.is_infinite() {
        // The parser never produces these, because it rejects numbers that overflow.
        return "null".to_owned();
    }
    if value == 0.0 {
        return if value.is_sign_negative() { "-0.0".to_owned() } else { "0.0".to_owned() };
    }
    let magnitude = value.abs();
    if (1e-3..1e7).contains(&magnitude) {
        return format!("{value:?}");
    }
    let text = format!("{value:e}");
    match text.split_once('e') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        Some((digits, exponent)) => format!("{digits}E{exponent}"),
        None => text,
    }
}

/// The position of the byte `offset` in `text`, in lines and characters from 1.
pub(crate) fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or(text);
    (
        before.matches('\n').count() + 1,
        before.chars().rev().take_while(|it| *it != '\n').count() + 1,
    )
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    allows_comments: bool,
}

impl Reader<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[cold]
    fn error(&self, reason: &str) -> JsonError {
        let (line, column) = line_and_column(self.text, self.at);
        JsonError { line, column, reason: reason.to_owned() }
    }

    #[inline]
    fn skip_space(&mut self) {
        loop {
            match self.peek() {
                Some(b' ' | b'\t' | b'\r' | b'\n') => self.at += 1,
                Some(b'/') if self.allows_comments && self.skip_comment() => {}
                _ => return,
            }
        }
    }

    /// Skips the comment at the parser's position. Returns `false` if no complete comment starts
    /// there.
    #[cold]
    fn skip_comment(&mut self) -> bool {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let length = match rest.strip_prefix("/*") {
            Some(body) => body.find("*/").map(|end| end + 4),
            None => rest.starts_with("//").then(|| rest.find(['\n', '\r']).unwrap_or(rest.len())),
        };
        self.at += length.unwrap_or_default();
        length.is_some()
    }

    fn expect(&mut self, byte: u8, reason: &str) -> Result<(), JsonError> {
        if self.peek() != Some(byte) {
            return Err(self.error(reason));
        }
        self.at += 1;
        Ok(())
    }

    fn word(&mut self, word: &str, value: Json) -> Result<Json, JsonError> {
        if !self.text.get(self.at..).is_some_and(|rest| rest.starts_with(word)) {
            return Err(self.error("expected a value"));
        }
        self.at += word.len();
        Ok(value)
    }

    fn value(&mut self, depth: usize) -> Result<Json, JsonError> {
        if depth > DEPTH_MAX {
            return Err(self.error(&format!("nested more than {DEPTH_MAX} levels deep")));
        }
        match self.peek() {
            Some(b'{') => self.object(depth),
            Some(b'[') => self.array(depth),
            Some(b'"') => Ok(Json::String(self.string()?)),
            Some(b't') => self.word("true", Json::Bool(true)),
            Some(b'f') => self.word("false", Json::Bool(false)),
            Some(b'n') => self.word("null", Json::Null),
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(_) => Err(self.error("expected a value")),
            None => Err(self.error("expected a value, found the end of the text")),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json, JsonError> {
        let mut members = Object::with_capacity(if depth == 0 { ROOT_CAPACITY } else { 0 });
        while self.has_item(members.is_empty(), b'}', "expected `,` or `}`")? {
            if self.peek() != Some(b'"') {
                return Err(self.error("expected a quoted field name"));
            }
            let name = self.string()?;
            self.skip_space();
            self.expect(b':', "expected `:` after the field name")?;
            self.skip_space();
            members.insert(name, self.value(depth + 1)?);
        }
        Ok(Json::Object(members))
    }

    fn array(&mut self, depth: usize) -> Result<Json, JsonError> {
        let mut values = Vec::new();
        while self.has_item(values.is_empty(), b']', "expected `,` or `]`")? {
            values.push(self.value(depth + 1)?);
        }
        Ok(Json::Array(values))
    }

    /// Moves past the opening bracket or the comma before an item, or else past `close`.
    fn has_item(&mut self, is_first: bool, close: u8, reason: &str) -> Result<bool, JsonError> {
        self.at += usize::from(is_first);
        self.skip_space();
        if self.peek() == Some(close) {
            self.at += 1;
            return Ok(false);
        }
        if !is_first {
            self.expect(b',', reason)?;
            self.skip_space();
        }
        Ok(true)
    }

    fn string(&mut self) -> Result<String, JsonError> {
        self.at += 1;
        let mut text = String::new();
        loop {
            let rest = self.text.get(self.at..).unwrap_or_default();
            let (plain, _) = rest.split_at(string_end(rest.as_bytes()).unwrap_or(rest.len()));
            self.at += plain.len();

            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(if text.is_empty() { plain.to_owned() } else { text + plain });
                }
                Some(b'\\') => {
                    self.at += 1;
                    text.push_str(plain);
                    text.push(self.escape()?);
                }
                Some(_) => {
                    return Err(self.error("a control character in a string must be escaped"));
                }
                None => return Err(self.error("unterminated string")),
            }
        }
    }

    fn escape(&mut self) -> Result<char, JsonError> {
        let escaped = self.peek().ok_or_else(|| self.error("unterminated string"))?;
        let character = match escaped {
            b'"' => '"',
            b'\\' => '\\',
            b'/' => '/',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                self.at += 1;
                return self.unicode();
            }
            _ => return Err(self.error("invalid escape sequence")),
        };
        self.at += 1;
        Ok(character)
    }

    fn unicode(&mut self) -> Result<char, JsonError> {
        let first = self.hex()?;
        let code = if (0xd800..0xdc00).contains(&first) {
            let is_pair = self.text.get(self.at..).is_some_and(|rest| rest.starts_with("\\u"));
            if !is_pair {
                return Err(self.error("unpaired surrogate"));
            }
            self.at += 2;
            let second = self.hex()?;
            if !(0xdc00..0xe000).contains(&second) {
                return Err(self.error("unpaired surrogate"));
            }
            0x1_0000 + ((first - 0xd800) << 10) + (second - 0xdc00)
        } else {
            first
        };
        char::from_u32(code).ok_or_else(|| self.error("unpaired surrogate"))
    }

    fn hex(&mut self) -> Result<u32, JsonError> {
        let digits = self.text.get(self.at..self.at + 4);
        let digits = digits.filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let value = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
        let value = value.ok_or_else(|| self.error("\\u needs four hexadecimal digits"))?;
        self.at += 4;
        Ok(value)
    }

    fn digits(&mut self) -> usize {
        let start = self.at;
        while matches!(self.peek(), Some(b'0'..=b'9')) {
            self.at += 1;
        }
        self.at - start
    }

    fn number(&mut self) -> Result<Json, JsonError> {
        let start = self.at;
        if self.peek() == Some(b'-') {
            self.at += 1;
        }
        let first = self.peek();
        let count = self.digits();
        if count == 0 || count > 1 && first == Some(b'0') {
            return Err(self.error("invalid number"));
        }
        let mut is_integer = true;
        if self.peek() == Some(b'.') {
            is_integer = false;
            self.at += 1;
            if self.digits() == 0 {
                return Err(self.error("expected a digit after the decimal point"));
            }
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            is_integer = false;
            self.at += 1;
            if matches!(self.peek(), Some(b'+' | b'-')) {
                self.at += 1;
            }
            if self.digits() == 0 {
                return Err(self.error("expected a digit in the exponent"));
            }
        }
        let text = self.text.get(start..self.at).unwrap_or_default();
        if is_integer {
            return Ok(Json::Integer(if text == "-0" { "0" } else { text }.to_owned()));
        }
        match text.parse::<f64>() {
            Ok(value) if value.is_finite() => Ok(Json::Double(value)),
            _ => Err(self.error("the number is too large")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serialized_json_matches_jackson() {
        let cases = [
            ("\u{feff} { \"b\" : [ 1 , 2.50 ] ,\r\n\"a\":null }", r#"{"b":[1,2.5],"a":null}"#),
            (r#""\u0001\u001f\n\/é\ud83d\ude00""#, "\"\\u0001\\u001F\\n/é😀\""),
            (
                "[1e10,1E-4,0.001,9999999.0,12345678.0,-0.0,-0,1.0]",
                "[1.0E10,1.0E-4,0.001,9999999.0,1.2345678E7,-0.0,0,1.0]",
            ),
            ("123456789012345678901234567890", "123456789012345678901234567890"),
            (r#"{"a":1,"b":2,"a":3}"#, r#"{"a":3,"b":2}"#),
        ];
        for (given, expected) in cases {
            assert_eq!(Json::parse(given).unwrap().to_text(), expected);
        }
    }

    #[test]
    fn syntax_errors_have_their_line_and_column() {
        let cases = [
            ("", "line 1, column 1: expected a value, found the end of the text"),
            ("{\n \"é\":x}", "line 2, column 6: expected a value"),
            ("[1,]", "line 1, column 4: expected a value"),
            ("1 2", "line 1, column 3: unexpected text after the value"),
            ("01", "line 1, column 3: invalid number"),
            (r#""\ud800""#, "line 1, column 8: unpaired surrogate"),
            ("\"a\nb\"", "line 1, column 3: a control character in a string must be escaped"),
            ("1e999", "line 1, column 6: the number is too large"),
        ];
        for (given, expected) in cases {
            assert_eq!(Json::parse(given).unwrap_err().to_string(), expected, "{given}");
        }
        let deep = "[".repeat(1_000_000);
        let error = Json::parse(&deep).unwrap_err();
        assert_eq!(error.reason, "nested more than 200 levels deep");
    }
}
