//! Iceberg manifests and manifest lists (format version 2).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::avro_container::{self, Header};
use crate::data_file::{DataFile, characters};
use crate::partition::PartitionSpec;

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

/// The Avro schema of a manifest entry in an unpartitioned table.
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

/// The statuses of a manifest entry: whether the manifest's snapshot kept, added or deleted the file.
const EXISTING: i64 = 0;
const ADDED: i64 = 1;
const DELETED: i64 = 2;

/// The key in a manifest list's header that has the table properties of its snapshot, as JSON.
const STATE: &str = "keld.state";

/// A manifest of the table's current snapshot.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Manifest {
    /// The manifest's entry in the manifest list.
    listed: Value,
    pub(crate) loaded: Option<Arc<LoadedManifest>>,
}

/// The content of a manifest.
#[derive(PartialEq, Debug)]
pub(crate) struct LoadedManifest {
    /// The raw bytes of the manifest file. They take less memory than the parsed entries, and
    /// preserve fields that Keld does not know.
    bytes: Vec<u8>,
    /// The files that the manifest lists as live, without its entries for deleted files.
    pub(crate) files: Vec<DataFile>,
}

/// The ID and sequence number of a new snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotNumbers {
    pub(crate) id: i64,
    pub(crate) sequence: i64,
}

/// A manifest that a commit is about to write.
#[derive(Debug)]
pub(crate) struct ManifestDraft {
    header: Header,
    entries: Vec<Value>,
    spec_id: i64,
    is_deletes: bool,
    /// The partition spec of the manifest's files. `None` if this manifest is a copy of one that
    /// another engine wrote.
    spec: Option<PartitionSpec>,
    /// The original partition summaries, if this manifest is a copy of one that another engine
    /// wrote. Their value ranges still cover all files of the copy.
    summaries: Value,
}

impl Manifest {
    /// The absolute location of the manifest file.
    pub(crate) fn path(&self) -> &str {
        self.listed["manifest_path"].as_str().unwrap_or_default()
    }

    fn number(&self, name: &str) -> i64 {
        self.listed[name].as_i64().unwrap_or_default()
    }

    pub(crate) fn spec_id(&self) -> i64 {
        self.number("partition_spec_id")
    }

    pub(crate) fn sequence(&self) -> i64 {
        self.number("sequence_number")
    }

    /// Whether the manifest lists delete files instead of data files.
    pub(crate) fn is_deletes(&self) -> bool {
        self.number("content") != 0
    }

    /// Whether all files of the manifest are deleted.
    pub(crate) fn is_empty(&self) -> bool {
        self.listed["added_files_count"] == 0 && self.listed["existing_files_count"] == 0
    }

    pub(crate) fn files(&self) -> &[DataFile] {
        self.loaded.as_ref().map_or(&[], |loaded| &loaded.files)
    }

    pub(crate) fn load(&mut self, bytes: Vec<u8>) -> Result<(), String> {
        let (_, entries) = avro_container::read(&bytes)?;
        self.set_content(bytes, &entries)
    }

    fn set_content(&mut self, bytes: Vec<u8>, entries: &[Value]) -> Result<(), String> {
        let live = entries.iter().filter(|entry| entry["status"] != DELETED);
        let files = live.map(|entry| DataFile::of_json(&entry["data_file"], self.spec_id()));
        let files = files.collect::<Option<_>>().ok_or("a manifest entry is malformed")?;
        self.loaded = Some(Arc::new(LoadedManifest { bytes, files }));
        Ok(())
    }

    /// Returns a copy of this loaded manifest, for the snapshot `id`, in which the files in
    /// `removed` are marked as deleted.
    pub(crate) fn copy(
        &self,
        removed: &BTreeSet<String>,
        id: i64,
    ) -> Result<ManifestDraft, String> {
        let (header, mut entries) =
            avro_container::read(self.loaded.as_ref().map_or(&[], |it| &it.bytes))?;
        if header.get("format-version").is_none_or(|version| version != "2") {
            return Err(format!("{} has format version 1: rewrite the manifests", self.path()));
        }
        entries.retain(|entry| entry["status"] != DELETED);
        for entry in entries.iter_mut().filter_map(Value::as_object_mut) {
            // A null is inherited from the manifest list, which will have other numbers.
            for (name, inherited) in [
                ("snapshot_id", "added_snapshot_id"),
                ("sequence_number", "sequence_number"),
                ("file_sequence_number", "sequence_number"),
            ] {
                if let Some(value) = entry.get_mut(name).filter(|value| value.is_null()) {
                    *value = self.number(inherited).into();
                }
            }
            let path = entry.get("data_file").and_then(|file| file["file_path"].as_str());
            let is_removed = path.is_some_and(|path| removed.contains(path));
            entry.insert("status".to_owned(), if is_removed { DELETED } else { EXISTING }.into());
            if is_removed {
                entry.insert("snapshot_id".to_owned(), id.into());
            }
        }
        let (spec_id, is_deletes) = (self.spec_id(), self.is_deletes());
        let summaries = self.listed["partitions"].clone();
        Ok(ManifestDraft { header, entries, spec_id, is_deletes, spec: None, summaries })
    }
}

impl ManifestDraft {
    /// An empty manifest for a table with this Iceberg `schema`.
    pub(crate) fn new(schema: &Value, spec: &PartitionSpec, is_deletes: bool) -> Self {
        let entry = ENTRY.replace("\"fields\":[]", &format!("\"fields\":{}", spec.avro_fields()));
        let header = [
            (avro_container::SCHEMA, entry),
            ("schema", schema.to_string()),
            ("schema-id", schema["schema-id"].to_string()),
            ("partition-spec", spec.fields_json().to_string()),
            ("partition-spec-id", spec.id.to_string()),
            ("format-version", "2".to_owned()),
            ("content", if is_deletes { "deletes" } else { "data" }.to_owned()),
        ];
        Self {
            header: header.into_iter().map(|(name, text)| (name.to_owned(), text)).collect(),
            entries: Vec::new(),
            spec_id: spec.id,
            is_deletes,
            spec: Some(spec.clone()),
            summaries: Value::Null,
        }
    }

    pub(crate) fn add(&mut self, file: &DataFile, snapshot: SnapshotNumbers) {
        let names = self.spec.as_ref().map(PartitionSpec::avro_names).unwrap_or_default();
        self.entries.push(json!({
            "status": ADDED,
            "snapshot_id": snapshot.id,
            "sequence_number": snapshot.sequence,
            "file_sequence_number": snapshot.sequence,
            "data_file": file.to_json(&names),
        }));
    }

    /// Moves the entries of `other` into this manifest and returns `None`. If the two manifests
    /// have different Avro schemas, returns `other` unmerged.
    pub(crate) fn merge(&mut self, other: Self) -> Option<Self> {
        if self.header.get(avro_container::SCHEMA) != other.header.get(avro_container::SCHEMA) {
            return Some(other);
        }
        self.entries.extend(other.entries);
        None
    }

    /// Builds the manifest's partition summaries: the lower and upper bound of each partition
    /// field. Query engines use them to skip manifests.
    fn summaries(&self, spec: &PartitionSpec) -> Value {
        let summary = |name: String| {
            let values = self.entries.iter().map(|entry| &entry["data_file"]["partition"][&name]);
            let numbers = values.clone().filter_map(|value| i32::try_from(value.as_i64()?).ok());
            let bound = |number: Option<i32>| number.map(|it| characters(&it.to_le_bytes()));
            json!({
                "contains_null": values.clone().any(Value::is_null),
                "contains_nan": false,
                "lower_bound": bound(numbers.clone().min()),
                "upper_bound": bound(numbers.max()),
            })
        };
        spec.avro_names().into_iter().map(summary).collect()
    }

    /// Encodes the Iceberg manifest file. Returns its entry for the manifest list, and its bytes.
    pub(crate) fn write(
        self,
        path: &str,
        snapshot: SnapshotNumbers,
    ) -> Result<(Manifest, Vec<u8>), String> {
        let bytes = avro_container::write(&self.header, &self.entries)?;
        let of = |status: i64| self.entries.iter().filter(move |entry| entry["status"] == status);
        let rows = |status: i64| -> i64 {
            of(status).filter_map(|entry| entry["data_file"]["record_count"].as_i64()).sum()
        };
        let sequences = of(EXISTING).filter_map(|entry| entry["sequence_number"].as_i64());
        let summaries = self.spec.as_ref().map(|spec| self.summaries(spec));
        let listed = json!({
            "manifest_path": path,
            "manifest_length": bytes.len(),
            "partition_spec_id": self.spec_id,
            "content": i64::from(self.is_deletes),
            "sequence_number": snapshot.sequence,
            "min_sequence_number": sequences.min().unwrap_or(snapshot.sequence),
            "added_snapshot_id": snapshot.id,
            "added_files_count": of(ADDED).count(),
            "existing_files_count": of(EXISTING).count(),
            "deleted_files_count": of(DELETED).count(),
            "added_rows_count": rows(ADDED),
            "existing_rows_count": rows(EXISTING),
            "deleted_rows_count": rows(DELETED),
            "partitions": summaries.as_ref().unwrap_or(&self.summaries),
        });
        let mut manifest = Manifest { listed, loaded: None };
        manifest.set_content(bytes.clone(), &self.entries)?;
        Ok((manifest, bytes))
    }
}

/// Encodes the manifest list of a snapshot. `state` has the table properties that describe its rows.
pub(crate) fn write_list(
    manifests: &[Manifest],
    snapshot: SnapshotNumbers,
    state: &BTreeMap<String, String>,
) -> Result<Vec<u8>, String> {
    let header = [
        (avro_container::SCHEMA, LIST.to_owned()),
        ("snapshot-id", snapshot.id.to_string()),
        (STATE, json!(state).to_string()),
        ("sequence-number", snapshot.sequence.to_string()),
        ("format-version", "2".to_owned()),
    ];
    let header = header.into_iter().map(|(name, text)| (name.to_owned(), text)).collect();
    let records: Vec<Value> = manifests.iter().map(|manifest| manifest.listed.clone()).collect();
    avro_container::write(&header, &records)
}

/// The `state` of [`write_list`]. Other engines and release 0.5 write none.
pub(crate) fn read_state(bytes: &[u8]) -> Result<Option<BTreeMap<String, String>>, String> {
    let (header, _) = avro_container::read(bytes)?;
    Ok(header.get(STATE).and_then(|text| serde_json::from_str(text).ok()))
}

/// Decodes a manifest list. Fields are matched by ID, because writers name some differently.
pub(crate) fn read_list(bytes: &[u8]) -> Result<Vec<Manifest>, String> {
    let (header, records) = avro_container::read(bytes)?;
    let fields = |schema: &str| match serde_json::from_str::<Value>(schema) {
        Ok(schema) => schema["fields"].as_array().cloned().unwrap_or_default(),
        Err(_) => Vec::new(),
    };
    let (own, written) =
        (fields(LIST), fields(header.get(avro_container::SCHEMA).map_or("", String::as_str)));
    let manifest = |record: &Value| {
        let mut listed = Map::new();
        for field in &own {
            let name = field["name"].as_str().unwrap_or_default();
            let source = written.iter().find(|it| it["field-id"] == field["field-id"]);
            let value = record.get(source.and_then(|it| it["name"].as_str()).unwrap_or(name));
            // Format version 1 has no content type and no sequence numbers.
            let default = if name == "partitions" { Value::Null } else { 0.into() };
            listed.insert(name.to_owned(), value.cloned().unwrap_or(default));
        }
        Manifest { listed: listed.into(), loaded: None }
    };
    Ok(records.iter().map(manifest).collect())
}
