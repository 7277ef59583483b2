//! Settings of the restore catalog: the copy of topic metadata, consumer offsets, ACLs and
//! compacted topics that brokers write to the object store, so that `keld restore` can rebuild the
//! cluster.

use crate::parsed_values::Parsed;

/// Settings of the catalog that brokers write to the object store so that `keld restore` can
/// rebuild the cluster (`keld.remote.catalog.*`). They apply only if tiered storage is on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CatalogConfig {
    /// The time between updates of the restore catalog, in milliseconds. The catalog is the copy of
    /// topic metadata, consumer offsets, ACLs and compacted topics that `keld restore` reads from
    /// the object store. 0 turns the catalog off.
    pub interval_ms: i64,
    /// How long older versions of the restore catalog stay in the object store, in milliseconds.
    /// This is how far back `keld restore --at` can go.
    pub retention_ms: i64,
    /// The compacted topics that are not backed up to the object store. `keld restore` recreates
    /// them empty.
    pub excluded_topics: Vec<String>,
    /// `keld.remote.round.ms`: the time between two uploads of object topics' new records.
    pub round_ms: i32,
}

impl CatalogConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            interval_ms: parsed.long("keld.remote.catalog.interval.ms"),
            retention_ms: parsed.long("keld.remote.catalog.retention.ms"),
            excluded_topics: parsed.list("keld.remote.catalog.exclude.topics").to_vec(),
            round_ms: parsed.int("keld.remote.round.ms"),
        }
    }
}
