//! Finds the prefix that a syslog daemon, Docker or `kubectl` puts before each line of a program.

use crate::log_level::Level;
use crate::{ascii_runs, timestamps};

/// The digits of the fraction in a time of `kubectl logs --timestamps` or `docker logs -t`.
const FRACTION_DIGITS: usize = 9;

/// A line with such a prefix.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinePrefix<'a> {
    pub(crate) kind: PrefixKind,
    /// The container, or the host and the process. It is empty if the prefix has only a time.
    pub(crate) writer: &'a str,
    /// The time in nanoseconds. Syslog's traditional time counts from the start of its month.
    pub(crate) time_ns: Option<i64>,
    /// The program's own line.
    pub(crate) text: &'a str,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PrefixKind {
    /// `Dec 24 12:00:00 web shop[33]: `, also from `journalctl`.
    Syslog,
    /// `web-1  | `, with or without a time.
    Compose,
    /// `[pod/shop-7d9/main] `, with or without a time.
    Kubectl,
    /// `2026-12-24T12:00:00.123456789Z `, which may also be the program's own time.
    Time,
}

impl<'a> LinePrefix<'a> {
    pub(crate) fn of(line: &'a str) -> Option<Self> {
        Self::of_container(line).or_else(|| Self::syslog(line))
    }

    /// Any prefix but syslog's.
    pub(crate) fn of_container(line: &'a str) -> Option<Self> {
        let (kind, writer, rest) = match line.as_bytes() {
            [b'a'..=b'z' | b'\x1b', ..] => {
                let (name, rest) = compose_name(line)?;
                (PrefixKind::Compose, name, rest)
            }
            [b'[', ..] => {
                let (name, rest) = line.strip_prefix("[pod/")?.split_once(']')?;
                (PrefixKind::Kubectl, name, after_space(rest)?)
            }
            _ => (PrefixKind::Time, "", line),
        };

        let (time_ns, text) = container_time(rest).unzip();
        let prefix = Self { kind, writer, time_ns, text: text.unwrap_or(rest) };
        (kind != PrefixKind::Time || time_ns.is_some()).then_some(prefix)
    }

    fn syslog(line: &'a str) -> Option<Self> {
        let (time, rest) = match line.as_bytes() {
            [b'A'..=b'Z', _, _, b' ', _, _, b' ', _, _, b':', _, _, b':', ..] => {
                line.split_at(7 + line.get(7..)?.find(' ')?)
            }
            [_, _, _, _, b'-', _, _, b'-', _, _, b'T', ..] => line.split_at(line.find(' ')?),
            _ => return None,
        };
        let rest = after_space(rest)?;
        let (host, after) = ascii_runs::split(rest, is_name);
        let (tag, text) = ascii_runs::split(after.strip_prefix(' ')?, |it| it > b' ');
        if host.is_empty() || !tag.ends_with(':') || Level::of_label(host).is_some() {
            return None;
        }

        let time_ns = match time.starts_with(char::is_numeric) {
            true if time.ends_with('Z') && !tag.ends_with("]:") => return None,
            true => timestamps::of_text(time)?,
            false => time_in_month(time)?,
        };
        let writer = rest.strip_suffix(text)?;
        let text = after_space(text)?;
        Some(Self { kind: PrefixKind::Syslog, writer, time_ns: Some(time_ns), text })
    }
}

/// The text after a prefix, which is `line` itself if that has none.
pub(crate) fn without_prefix(line: &str) -> &str {
    LinePrefix::of(line).map_or(line, |prefix| prefix.text)
}

fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'@')
}

/// The text after the space that ends a prefix. An empty line may lack that space.
fn after_space(text: &str) -> Option<&str> {
    text.strip_prefix(' ').or(text.is_empty().then_some(text))
}

/// The container in `web-1  | text`, and the text. Compose pads the name, and may colour it.
fn compose_name(line: &str) -> Option<(&str, &str)> {
    let line = match line.strip_prefix("\x1b[") {
        Some(coloured) => coloured.split_once('m')?.1,
        None => line,
    };
    let (name, rest) = ascii_runs::split(line, is_name);
    let (padding, rest) = ascii_runs::split(rest, |it| it == b' ');
    let text = after_space(rest.strip_prefix('|')?)?;
    let text = text.strip_prefix("\x1b[0m").unwrap_or(text);

    let is_replica = name.trim_end_matches(char::is_numeric).ends_with(['-', '_']);
    let is_container = name.starts_with(char::is_lowercase)
        && Level::of_label(name).is_none()
        && (padding.len() > 1 || !padding.is_empty() && (is_replica || text.starts_with("{\"")));
    is_container.then_some((name, text))
}

fn container_time(line: &str) -> Option<(i64, &str)> {
    let fraction = line.get(19..)?.strip_prefix('.')?;
    if ascii_runs::length(fraction, |it| it.is_ascii_digit()) != FRACTION_DIGITS {
        return None;
    }
    let (time, text) = line.split_once(' ').unwrap_or((line, ""));
    let (time_ns, _) = timestamps::leading(time).filter(|(_, rest)| rest.is_empty())?;
    Some((time_ns, text))
}

/// The nanoseconds since the start of the month in `Dec 24 12:00:00`.
fn time_in_month(time: &str) -> Option<i64> {
    let number = |at: usize| time.get(at..at + 2)?.trim_start().parse::<i64>().ok();
    let seconds = ((number(4)? * 24 + number(7)?) * 60 + number(10)?) * 60 + number(13)?;
    Some(seconds * 1_000_000_000)
}
