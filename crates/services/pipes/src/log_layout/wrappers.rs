//! Takes an application's line out of the wrapper that a container runtime puts around it.

use std::borrow::Cow;

use serde_json::{Map, Value};

use super::line_prefix::{LinePrefix, PrefixKind};
use super::trace_lines::TraceLine;
use crate::timestamps;

/// The first bytes of a line of Docker's `json-file` driver.
pub(crate) const DOCKER_START: &str = "{\"log\":";

/// The start of a CRI runtime's line, such as `2026-12-24T12:00:00.1Z stdout F `.
#[derive(Debug)]
pub(crate) struct CriHeader<'a> {
    pub(crate) time: &'a str,
    pub(crate) time_ns: i64,
    pub(crate) stream: &'static str,
    pub(crate) is_partial: bool,
    /// The header's size in bytes.
    pub(crate) length: usize,
}

pub(crate) fn cri_header(line: &[u8]) -> Option<CriHeader<'_>> {
    let [_, _, _, _, b'-', _, _, b'-', _, _, b'T', ..] = line else { return None };
    let (time, rest) = line.split_at(memchr::memchr(b' ', line)?);
    let (stream, rest) = match rest.split_at_checked(8)? {
        (b" stdout ", rest) => ("stdout", rest),
        (b" stderr ", rest) => ("stderr", rest),
        _ => return None,
    };
    let (tag, content) = match rest {
        [tag @ (b'F' | b'P')] => (tag, 0),
        [tag @ (b'F' | b'P'), b' ', content @ ..] => (tag, content.len()),
        _ => return None,
    };

    let time = std::str::from_utf8(time).ok()?;
    let (time_ns, _) = timestamps::leading(time)?;
    Some(CriHeader {
        time,
        time_ns,
        stream,
        is_partial: *tag == b'P',
        length: line.len() - content,
    })
}

/// A line of Docker's `json-file` driver or of a CRI runtime, or one that Docker Compose or
/// `kubectl` has printed.
#[derive(Debug)]
pub(crate) struct Wrapper<'a> {
    pub(crate) name: &'static str,
    pub(crate) text: Cow<'a, str>,
    pub(crate) time_ns: Option<i64>,
    /// The stream, the container's labels, and `partial` if the line lacks its end.
    pub(crate) attrs: Map<String, Value>,
}

impl<'a> Wrapper<'a> {
    pub(crate) fn parse(line: &'a str) -> Option<Self> {
        if line.starts_with(DOCKER_START) {
            return Self::docker(line);
        }
        Self::cri(line).or_else(|| Self::prefixed(line))
    }

    fn docker(line: &str) -> Option<Self> {
        let mut attrs: Map<String, Value> = serde_json::from_str(line).ok()?;
        attrs.get("stream")?;
        let time_ns = timestamps::of_text(attrs.shift_remove("time")?.as_str()?)?;
        let Value::String(mut text) = attrs.shift_remove("log")? else { return None };

        if !text.ends_with('\n') {
            attrs.insert("partial".to_owned(), true.into());
        }
        text.truncate(text.trim_end_matches(['\r', '\n']).len());
        Some(Self { name: "docker", text: Cow::Owned(text), time_ns: Some(time_ns), attrs })
    }

    fn prefixed(line: &'a str) -> Option<Self> {
        let LinePrefix { kind, writer, time_ns, text } = LinePrefix::of_container(line)?;
        // Before any other text, a time may be the start of the application's own header.
        let has_no_header = || {
            text.starts_with("{\"")
                || text.contains('\n')
                    && !matches!(TraceLine::of_first(text), TraceLine::Text | TraceLine::Indented)
        };
        let (name, pod, container) = match kind {
            PrefixKind::Compose => ("compose", "", writer),
            PrefixKind::Kubectl => {
                let (pod, container) = writer.split_once('/')?;
                ("kubectl", pod, container)
            }
            PrefixKind::Time if has_no_header() => ("timestamps", "", ""),
            PrefixKind::Time | PrefixKind::Syslog => return None,
        };

        let names = [("pod", pod), ("container", container)].into_iter();
        let names = names.filter(|(_, value)| !value.is_empty());
        let attrs = names.map(|(name, value)| (name.to_owned(), Value::from(value))).collect();
        Some(Self { name, text: text.into(), time_ns, attrs })
    }

    fn cri(line: &'a str) -> Option<Self> {
        let header = cri_header(line.as_bytes())?;
        let mut attrs = Map::from_iter([("stream".to_owned(), header.stream.into())]);
        if header.is_partial {
            attrs.insert("partial".to_owned(), true.into());
        }
        let text = line.get(header.length..)?.into();
        Some(Self { name: "cri", text, time_ns: Some(header.time_ns), attrs })
    }
}
