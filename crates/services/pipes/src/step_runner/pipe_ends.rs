//! The properties of a pipe's source and sink that decide how it passes removals on.

use keld_schemas::unchanged_toast::may_have_unchanged;
use serde_json::Value;

use crate::change_event::{LiteralColumns, payload};
use crate::pipe::{Pipe, PipeDirection};
use crate::pipe_record::{Item, RecordKind};
use crate::transform::Transform;

impl Pipe {
    /// Sets what the steps must know about `item` before the first one changes it.
    pub fn classify(&self, item: &mut Item, is_compacted: bool) {
        if matches!(self.way, PipeDirection::Out { .. }) || self.is_database_source() {
            item.kind = RecordKind::of(item, is_compacted);
        }
        if matches!(item.kind, RecordKind::Row | RecordKind::Insert | RecordKind::Update)
            && let Some(text) = item.bytes().filter(|text| may_have_unchanged(text))
        {
            let value: Value = serde_json::from_slice(&text).unwrap_or_default();
            item.literals =
                Some(LiteralColumns::of_record(&payload(&value)["source"], &item.headers));
        }
    }

    pub(super) fn is_database_source(&self) -> bool {
        matches!(self.way, PipeDirection::In { kind, .. } if matches!(kind.name, "postgres" | "mysql"))
    }

    pub(super) fn writes_topics(&self) -> bool {
        matches!(self.way, PipeDirection::In { .. }) || self.target_topic().is_some()
    }

    /// Whether a reader of the output can find the latest row of a key, so that it needs deletes.
    pub fn keeps_rows(&self) -> bool {
        let PipeDirection::Out { kind, options, .. } = &self.way else { return true };
        match (kind.name, options.text("id")) {
            ("table", _) => self.writes_copies(),
            ("opensearch", "offset") => false,
            ("opensearch", "auto") => !self.steps.iter().any(Transform::changes_key),
            _ => true,
        }
    }

    /// Whether the sink itself keeps one row for each key.
    pub fn replaces_rows(&self) -> bool {
        matches!(&self.way, PipeDirection::Out { kind, .. }
            if matches!(kind.name, "postgres" | "table" | "opensearch") && self.keeps_rows())
    }

    /// Whether `route` changes where a record ends.
    pub(super) fn follows_routes(&self) -> bool {
        let PipeDirection::Out { kind, options, .. } = &self.way else { return true };
        match kind.name {
            "opensearch" => options.text("index").contains("{topic}"),
            "http" => options.text("format") == "cloudevents",
            _ => self.writes_topics(),
        }
    }
}
