//! Iceberg manifests and manifest lists (format version 2).

use serde_json::{Value, json};

use crate::avro;
use crate::data_file::DataFile;

/// The Avro schema of a manifest list entry.
const LIST: &str = r#"{"type":"record","name":"manifest_file","fields":[
{"name":"manifest_path","type":"string","field-id":500},
{"name":"manifest_length","type":"long","field-id":501},
{"name":"partition_spec_id","type":"int","field-id":502},
{"name":"content","type":"int","field-id":517},
{"name":"sequence_number","type":"long","field-id":515},
{"name":"min_sequence_number","type":"long","field-id":516},
{"name":"added_snapshot_id","type":"long","field-id":503},
{"name":"added_files_count","type":"int","field-id":504},
{"name":"existing_files_count","type":"int","field-id":505},
{"name":"deleted_files_count","type":"int","field-id":506},
{"name":"added_rows_count","type":"long","field-id":512},
{"name":"existing_rows_count","type":"long","field-id":513},
{"name":"deleted_rows_count","type":"long","field-id":514},
{"name":"partitions","default":null,"field-id":507,"type":["null",{"type":"array","element-id":508,"items":
{"type":"record","name":"r508","fields":[
{"name":"contains_null","type":"boolean","field-id":509},
{"name":"contains_nan","type":["null","boolean"],"default":null,"field-id":518},
{"name":"lower_bound","type":["null","bytes"],"default":null,"field-id":510},
{"name":"upper_bound","type":["null","bytes"],"default":null,"field-id":511}]}}]}]}"#;

/// The Avro schema of a manifest entry.
const ENTRY: &str = r#"{"type":"record","name":"manifest_entry","fields":[
{"name":"status","type":"int","field-id":0},
{"name":"snapshot_id","type":["null","long"],"default":null,"field-id":1},
{"name":"sequence_number","type":["null","long"],"default":null,"field-id":3},
{"name":"file_sequence_number","type":["null","long"],"default":null,"field-id":4},
{"name":"data_file","field-id":2,"type":{"type":"record","name":"r2","fields":[
{"name":"content","type":"int","field-id":134},
{"name":"file_path","type":"string","field-id":100},
{"name":"file_format","type":"string","field-id":101},
{"name":"partition","field-id":102,"type":{"type":"record","name":"r102","fields":[]}},
{"name":"record_count","type":"long","field-id":103},
{"name":"file_size_in_bytes","type":"long","field-id":104},
{"name":"column_sizes","field-id":108,"default":null,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k117_v118","fields":[{"name":"key","type":"int","field-id":117},{"name":"value","type":"long","field-id":118}]}}]},
{"name":"value_counts","field-id":109,"default":null,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k119_v120","fields":[{"name":"key","type":"int","field-id":119},{"name":"value","type":"long","field-id":120}]}}]},
{"name":"null_value_counts","field-id":110,"default":null,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k121_v122","fields":[{"name":"key","type":"int","field-id":121},{"name":"value","type":"long","field-id":122}]}}]},
{"name":"lower_bounds","field-id":125,"default":null,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k126_v127","fields":[{"name":"key","type":"int","field-id":126},{"name":"value","type":"bytes","field-id":127}]}}]},
{"name":"upper_bounds","field-id":128,"default":null,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k129_v130","fields":[{"name":"key","type":"int","field-id":129},{"name":"value","type":"bytes","field-id":130}]}}]}
]}}]}"#;

/// A manifest entry: a data file and the snapshot that added or deleted it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ManifestEntry {
    pub(crate) file: DataFile,
    pub(crate) snapshot: i64,
    pub(crate) sequence: i64,
    pub(crate) status: EntryStatus,
}

/// The status of a data file in an Iceberg manifest: whether the snapshot that wrote the manifest
/// kept, added or deleted the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EntryStatus {
    Existing,
    Added,
    Deleted,
}

/// An Iceberg manifest, which lists data files of the table's current snapshot.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Manifest {
    /// The manifest's entry in the manifest list.
    pub(crate) listed: Value,
    /// The manifest's entries for data files that are not deleted, if loaded. Manifests written by
    /// other query engines are never loaded.
    pub(crate) entries: Option<Vec<ManifestEntry>>,
}

impl Manifest {
    /// The absolute location of the manifest file.
    pub(crate) fn path(&self) -> &str {
        self.listed["manifest_path"].as_str().unwrap_or_default()
    }

    /// Whether this Iceberg manifest lists row-level delete files. Only other query engines write
    /// those, Keld does not.
    pub(crate) fn has_deletes(&self) -> bool {
        self.listed["content"] != 0
    }

    /// Parses the bytes of an Iceberg manifest file, and keeps the entries of the data files that
    /// are not deleted.
    pub(crate) fn read(&mut self, bytes: &[u8], location: &str) -> Result<(), String> {
        let inherited = |name: &str| self.listed[name].as_i64().unwrap_or_default();
        let (snapshot, sequence) = (inherited("added_snapshot_id"), inherited("sequence_number"));
        let entry = |value: &Value| {
            let file = DataFile::of_json(&value["data_file"], location);
            Some(ManifestEntry {
                file: file?,
                snapshot: value["snapshot_id"].as_i64().unwrap_or(snapshot),
                sequence: value["sequence_number"].as_i64().unwrap_or(sequence),
                status: EntryStatus::Existing,
            })
        };
        let records = avro::records(bytes)?;
        let there = records.iter().filter(|value| value["status"] != EntryStatus::Deleted as i64);
        let entries = there.map(entry).collect::<Option<Vec<_>>>();
        let reason = || "a manifest entry is malformed".to_owned();
        self.entries = Some(entries.ok_or_else(reason)?);
        Ok(())
    }

    /// Builds an Iceberg manifest, and returns it with its Avro-encoded bytes.
    pub(crate) fn write(
        path: &str,
        location: &str,
        schema: &Value,
        entries: Vec<ManifestEntry>,
        (snapshot, sequence): (i64, i64),
    ) -> Result<(Self, Vec<u8>), String> {
        let record = |entry: &ManifestEntry| {
            json!({
                "status": entry.status as i64,
                "snapshot_id": entry.snapshot,
                "sequence_number": entry.sequence,
                "file_sequence_number": entry.sequence,
                "data_file": entry.file.to_json(location),
            })
        };
        let records: Vec<Value> = entries.iter().map(record).collect();
        let about = [
            ("schema", &*schema.to_string()),
            ("schema-id", &*schema["schema-id"].to_string()),
            ("partition-spec", "[]"),
            ("partition-spec-id", "0"),
            ("format-version", "2"),
            ("content", "data"),
        ];
        let bytes = avro::file(ENTRY, &about, &records)?;
        let of = |status: EntryStatus| entries.iter().filter(move |entry| entry.status == status);
        let rows = |status: EntryStatus| of(status).map(|entry| entry.file.rows).sum::<i64>();
        let least = entries.iter().map(|entry| entry.sequence).min().unwrap_or(sequence);
        let listed = json!({
            "manifest_path": format!("{location}/{path}"),
            "manifest_length": bytes.len(),
            "partition_spec_id": 0,
            "content": 0,
            "sequence_number": sequence,
            "min_sequence_number": least,
            "added_snapshot_id": snapshot,
            "added_files_count": of(EntryStatus::Added).count(),
            "existing_files_count": of(EntryStatus::Existing).count(),
            "deleted_files_count": of(EntryStatus::Deleted).count(),
            "added_rows_count": rows(EntryStatus::Added),
            "existing_rows_count": rows(EntryStatus::Existing),
            "deleted_rows_count": rows(EntryStatus::Deleted),
            "partitions": null,
        });
        let mut entries = entries;
        entries.retain(|entry| entry.status != EntryStatus::Deleted);
        entries.iter_mut().for_each(|entry| entry.status = EntryStatus::Existing);
        Ok((Self { listed, entries: Some(entries) }, bytes))
    }
}

/// Encodes the manifest list of a snapshot.
pub(crate) fn list(
    manifests: &[Manifest],
    snapshot: i64,
    sequence: i64,
) -> Result<Vec<u8>, String> {
    let (snapshot, sequence) = (snapshot.to_string(), sequence.to_string());
    let about =
        [("snapshot-id", &*snapshot), ("sequence-number", &sequence), ("format-version", "2")];
    let records: Vec<Value> = manifests.iter().map(|manifest| manifest.listed.clone()).collect();
    avro::file(LIST, &about, &records)
}

/// Decodes a manifest list.
pub(crate) fn listed(bytes: &[u8]) -> Result<Vec<Manifest>, String> {
    let records = avro::records(bytes)?;
    Ok(records.into_iter().map(|listed| Manifest { listed, entries: None }).collect())
}
