//! Takes an application's line out of the wrapper that a container runtime puts around it.

use std::borrow::Cow;

use serde_json::{Map, Value};

use crate::log_level::Level;
use crate::{ascii_runs, timestamps};

/// A line of Docker's `json-file` driver or of a CRI runtime, or JSON from Docker Compose.
#[derive(Debug)]
pub(crate) struct Wrapper<'a> {
    pub(crate) name: &'static str,
    pub(crate) text: Cow<'a, str>,
    pub(crate) time_ns: Option<i64>,
    /// The stream, the container's labels, and `partial` if the runtime has split a long line.
    pub(crate) attrs: Map<String, Value>,
}

impl<'a> Wrapper<'a> {
    pub(crate) fn parse(line: &'a str) -> Option<Self> {
        if line.starts_with("{\"log\":") {
            return Self::docker(line);
        }
        match ascii_runs::split(line, |it| it != b' ').1.trim_start().as_bytes() {
            [b's', ..] => Self::cri(line),
            [b'|', ..] => Self::compose(line),
            _ => None,
        }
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

    fn compose(line: &'a str) -> Option<Self> {
        let (container, rest) = line.split_once(' ')?;
        let text = rest.trim_start().strip_prefix("| ").filter(|it| it.starts_with("{\""))?;
        let is_name =
            container.starts_with(char::is_lowercase) && Level::of_label(container).is_none();

        let attrs = Map::from_iter([("container".to_owned(), container.into())]);
        is_name.then(|| Self { name: "compose", text: text.into(), time_ns: None, attrs })
    }

    fn cri(line: &'a str) -> Option<Self> {
        let mut parts = line.splitn(4, ' ');
        let time = parts.next()?;
        let stream = parts.next().filter(|it| matches!(*it, "stdout" | "stderr"))?;
        let tag = parts.next().filter(|it| matches!(*it, "F" | "P"))?;
        let (time_ns, _) = timestamps::leading(time)?;

        let mut attrs = Map::from_iter([("stream".to_owned(), stream.into())]);
        if tag == "P" {
            attrs.insert("partial".to_owned(), true.into());
        }
        Some(Self {
            name: "cri",
            text: parts.next().unwrap_or_default().into(),
            time_ns: Some(time_ns),
            attrs,
        })
    }
}
