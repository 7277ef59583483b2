//! Text helpers for messages: shell quoting, properties escaping, plurals and byte sizes.

use std::fmt::{Display, Write as _};

use indicatif::{HumanBytes, HumanCount};

/// Quotes a word for a POSIX shell. Use it for every name in a suggested command.
///
/// Control characters are written as `$'\x1b'` escapes, so the result is safe to print and still
/// names the same object when pasted.
pub fn shell_quote(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:=,@%+".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(char::is_control) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let mut quoted = String::from("$'");
    for letter in word.chars() {
        match letter {
            '\'' | '\\' => quoted.extend(['\\', letter]),
            _ if letter.is_control() => {
                for byte in letter.encode_utf8(&mut [0; 4]).bytes() {
                    // Writing to a `String` cannot fail.
                    write!(quoted, "\\x{byte:02x}").ok();
                }
            }
            _ => quoted.push(letter),
        }
    }
    quoted + "'"
}

/// Formats the positional argument `name` and the already quoted `options` of a suggested command.
/// A name that starts with a dash goes last, after `--`, so that it is not read as an option.
pub fn shell_arguments(name: &str, options: &[&str]) -> String {
    let quoted = shell_quote(name);
    let mut words = options.to_vec();
    if name.starts_with('-') {
        words.extend(["--", quoted.as_str()]);
    } else {
        words.insert(0, quoted.as_str());
    }
    words.join(" ")
}

/// Escapes a value for a Java properties file, so that it takes one line and reads back unchanged.
pub fn properties_value(value: &str) -> String {
    let mut escaped = String::new();
    for letter in value.chars() {
        match letter {
            '\\' => escaped.push_str(r"\\"),
            '\n' => escaped.push_str(r"\n"),
            ' ' if escaped.is_empty() => escaped.push_str(r"\ "),
            _ if letter.is_control() => {
                // Writing to a `String` cannot fail.
                write!(escaped, "\\u{:04x}", u32::from(letter)).ok();
            }
            _ => escaped.push(letter),
        }
    }
    escaped
}

/// Formats a count with a noun that has a regular plural: `1 topic`, `2 topics`.
pub fn plural(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    let suffix = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}

/// Like [`plural`], with thousands separators: `12,000 records`.
pub fn grouped_plural(count: u64, noun: &str) -> String {
    plural(HumanCount(count), noun)
}

/// Formats a size with a binary prefix, such as `4.77 MiB`.
pub fn human_bytes(bytes: u64) -> String {
    HumanBytes(bytes).to_string()
}

/// Formats a duration in its two largest units, such as `2 h 30 min`.
pub fn human_seconds(seconds: i64) -> String {
    let (large, small) = match seconds {
        ..60 => return format!("{seconds} s"),
        60..3_600 => ((seconds / 60, "min"), (seconds % 60, "s")),
        3_600..86_400 => ((seconds / 3_600, "h"), (seconds % 3_600 / 60, "min")),
        86_400.. => ((seconds / 86_400, "d"), (seconds % 86_400 / 3_600, "h")),
    };
    match (large, small) {
        ((count, unit), (0, _)) => format!("{count} {unit}"),
        ((count, unit), (rest, small)) => format!("{count} {unit} {rest} {small}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_word_is_one_shell_argument() {
        for (word, quoted) in [
            ("orders.eu", "orders.eu"),
            ("", "''"),
            ("a; rm $HOME", "'a; rm $HOME'"),
            ("it's", r"'it'\''s'"),
            ("a\x1b[2J'\\\n\u{9b}", r"$'a\x1b[2J\'\\\x0a\xc2\x9b'"),
        ] {
            assert_eq!(shell_quote(word), quoted);
        }
    }

    #[test]
    fn a_name_is_never_read_as_an_option() {
        assert_eq!(shell_arguments("a b", &["--to", "end"]), "'a b' --to end");
        assert_eq!(shell_arguments("--execute", &["--to", "end"]), "--to end -- --execute");
        assert_eq!(shell_arguments("-g", &[]), "-- -g");
    }

    #[test]
    fn counts_and_sizes_are_formatted() {
        assert_eq!(
            [0, 1, 2].map(|count| plural(count, "topic")),
            ["0 topics", "1 topic", "2 topics"]
        );
        let grouped = [1, 999, 1_234_567].map(|count| grouped_plural(count, "record"));
        assert_eq!(grouped, ["1 record", "999 records", "1,234,567 records"]);
        let sizes = [0, 1023, 1024, 5_000_000, u64::MAX].map(human_bytes);
        assert_eq!(sizes, ["0 B", "1023 B", "1.00 KiB", "4.77 MiB", "16.00 EiB"]);
    }
}
