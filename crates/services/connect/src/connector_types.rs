//! The registry of source and sink types.

use keld_pipes::{ConnectorTypes, Kind};

use crate::connector_traits::{SinkKind, Source};
use crate::{sinks, sources, topic_sink};

/// All source and sink types, for validating pipe configurations.
pub const KINDS: ConnectorTypes = ConnectorTypes {
    sources: &[
        sources::http::SOURCE.kind,
        sources::file::SOURCE.kind,
        sources::syslog::SOURCE.kind,
        sources::otlp::SOURCE.kind,
        sources::postgres::SOURCE.kind,
        sources::mysql::SOURCE.kind,
        sources::generate::SOURCE.kind,
    ],
    sinks: &[
        sinks::iceberg::SINK.kind,
        sinks::postgres::SINK.kind,
        sinks::opensearch::SINK.kind,
        sinks::file::SINK.kind,
        sinks::objects::SINK.kind,
        sinks::http::SINK.kind,
        &topic_sink::KIND,
    ],
};

const SOURCES: [Source; 7] = [
    sources::http::SOURCE,
    sources::file::SOURCE,
    sources::syslog::SOURCE,
    sources::otlp::SOURCE,
    sources::postgres::SOURCE,
    sources::mysql::SOURCE,
    sources::generate::SOURCE,
];
const SINKS: [SinkKind; 6] = [
    sinks::iceberg::SINK,
    sinks::postgres::SINK,
    sinks::opensearch::SINK,
    sinks::file::SINK,
    sinks::objects::SINK,
    sinks::http::SINK,
];

/// The implementation of a source type.
pub(crate) fn source(kind: &Kind) -> Option<Source> {
    SOURCES.into_iter().find(|source| source.kind.name == kind.name)
}

/// The implementation of a sink type. The `topic` sink has none, because `topic_copier` runs it.
pub(crate) fn sink(kind: &Kind) -> Option<SinkKind> {
    SINKS.into_iter().find(|sink| sink.kind.name == kind.name)
}
