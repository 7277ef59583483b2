//! Splits a transform's arguments at spaces and commas, except inside a quoted field name.

/// Returns the first word of `text`, and the rest without its leading separators.
pub(super) fn first_word(text: &str) -> (&str, &str) {
    let mut quote = None;
    let mut previous = ' ';
    for (at, letter) in text.char_indices() {
        let rest = &text[at + letter.len_utf8()..];
        // Any other comma is a part of a field name.
        let separates = |next: char| next.is_whitespace() || next == '.' || next == ',';
        let is_comma = letter == ',' && (rest.is_empty() || rest.starts_with(separates));
        match quote {
            Some(open) if letter == open => quote = None,
            Some(_) => {}
            None if previous == '.' && matches!(letter, '"' | '\'') => quote = Some(letter),
            None if letter.is_whitespace() || is_comma => return (&text[..at], rest.trim_start()),
            None => {}
        }
        previous = letter;
    }
    (text, "")
}

/// The words of `text`.
pub(super) fn words(mut text: &str) -> impl Iterator<Item = &str> {
    let all = std::iter::from_fn(move || {
        let (word, rest) = (!text.is_empty()).then(|| first_word(text))?;
        text = rest;
        Some(word)
    });
    all.filter(|word| !word.is_empty())
}
