//! Quotes names and text for SQL.

/// Quotes a name for SQL. Dots separate the schema from the name, unless they are in a part that is
/// already in double quotes.
pub fn quoted(name: &str) -> String {
    let (mut parts, mut rest) = (Vec::new(), Some(name));
    while let Some(text) = rest {
        let length = quoted_length(text);
        let (part, after) = text.split_at(length.or(text.find('.')).unwrap_or(text.len()));
        parts.push(if length.is_some() { part.to_owned() } else { identifier(part) });
        rest = after.strip_prefix('.');
    }
    parts.join(".")
}

/// The length of the quoted identifier that starts `text`, if a dot or nothing follows it.
fn quoted_length(text: &str) -> Option<usize> {
    let mut rest = text.strip_prefix('"')?;
    loop {
        rest = rest.split_once('"')?.1;
        match rest.strip_prefix('"') {
            Some(after_escape) => rest = after_escape,
            None => {
                return (rest.is_empty() || rest.starts_with('.'))
                    .then_some(text.len() - rest.len());
            }
        }
    }
}

/// Quotes a single SQL identifier, which may contain dots.
pub fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes an SQL string literal.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoting_accepts_already_quoted_identifiers() {
        for (name, expected) in [
            ("public.Order Lines", r#""public"."Order Lines""#),
            (r#"public."Order Lines""#, r#""public"."Order Lines""#),
            (r#""a.b"."c""d""#, r#""a.b"."c""d""#),
            (r#""a"; --""#, r#""""a""; --""""#),
            (r#""a"""#, r#""""a""""""#),
        ] {
            assert_eq!(quoted(name), expected);
        }
    }
}
