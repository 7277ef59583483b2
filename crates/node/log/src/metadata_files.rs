//! Codecs for `partition.metadata` (the topic ID) and `.kafka_cleanshutdown` (the clean shutdown
//! marker, with the broker epoch).

use keld_types::{BrokerEpoch, TopicId, Uuid};

/// Size limit in bytes for reading `partition.metadata` or `.kafka_cleanshutdown`.
pub(crate) const BYTES_MAX: u64 = 64 << 10;

/// Encodes `partition.metadata`.
pub(crate) fn encode_partition_metadata(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Whether a file's `content` is empty or all zeros. A power loss can leave a file like that if it
/// was never synced.
pub(crate) fn is_lost_write(content: &[u8]) -> bool {
    content.iter().all(|byte| *byte == 0)
}

/// Reads `partition.metadata`.
pub(crate) fn decode_partition_metadata(content: &[u8]) -> Result<TopicId, String> {
    let text = std::str::from_utf8(content).map_err(|_| "not UTF-8".to_owned())?;
    let mut lines = text.lines();
    let mut field = |name: &str| {
        let line = lines.next().unwrap_or_default();
        line.split_once(':')
            .filter(|(key, _)| *key == name)
            .map(|(_, value)| value.trim().to_owned())
            .ok_or_else(|| format!("malformed line in partition metadata file: {line}"))
    };
    let version = field("version")?;
    let id = field("topic_id")?;
    if !version.parse::<i32>().is_ok_and(|version| version >= 0) {
        return Err(format!("unrecognized version of partition metadata file: {version}"));
    }
    let id = id.parse::<Uuid>().map_err(|error| error.to_string())?;
    if id.is_zero() {
        return Err("invalid topic ID in partition metadata file".to_owned());
    }
    Ok(TopicId::new(id))
}

/// Encodes the content of `.kafka_cleanshutdown`. `manifest` is the length and checksum of
/// `.keld-manifest`, the file with the logs' saved state. It is stored in a field that Apache Kafka
/// ignores.
pub(crate) fn encode_clean_shutdown(broker_epoch: BrokerEpoch, manifest: Option<&str>) -> String {
    let manifest = manifest.map(|fingerprint| format!(",\"keldManifest\":\"{fingerprint}\""));
    let manifest = manifest.unwrap_or_default();
    format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}{manifest}}}")
}

/// Returns the fingerprint (length and checksum) of the `.keld-manifest` file that
/// `.kafka_cleanshutdown` records, if any.
pub(crate) fn decode_manifest_fingerprint(content: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(content).ok()?;
    let (_, rest) = text.split_once("\"keldManifest\":\"")?;
    rest.split_once('"').map(|(fingerprint, _)| fingerprint)
}

/// Returns the broker epoch in `.kafka_cleanshutdown`, if any. Older Kafka releases write an empty
/// file, which still marks a clean shutdown.
pub(crate) fn decode_clean_shutdown(content: &[u8]) -> Option<BrokerEpoch> {
    let text = std::str::from_utf8(content).ok()?;
    let (_, rest) = text.split_once("\"brokerEpoch\"")?;
    let rest = rest.trim_start().strip_prefix(':')?.trim_start();
    let end = rest.find(|c: char| !c.is_ascii_digit() && c != '-').unwrap_or(rest.len());
    rest.get(..end)?.parse().ok().map(BrokerEpoch::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_partition_metadata_file_matches_kafkas_format() {
        let id = TopicId::new(Uuid::from_parts(7, 9));
        let text = encode_partition_metadata(id);
        assert_eq!(text, "version: 0\ntopic_id: AAAAAAAAAAcAAAAAAAAACQ");
        assert_eq!(decode_partition_metadata(text.as_bytes()), Ok(id));
        for bad in [
            "",
            "version: 0\n",
            "version: x\ntopic_id: AAAAAAAAAAcAAAAAAAAACQ",
            "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA",
            "version: 0\ntopic_id: nonsense",
        ] {
            assert!(decode_partition_metadata(bad.as_bytes()).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn the_clean_shutdown_file_matches_kafkas_format() {
        let epoch = BrokerEpoch::new(42);
        let plain = encode_clean_shutdown(epoch, None);
        assert_eq!(plain, r#"{"version":0,"brokerEpoch":42}"#);
        assert_eq!(decode_clean_shutdown(plain.as_bytes()), Some(epoch));
        assert_eq!(decode_manifest_fingerprint(plain.as_bytes()), None);
        let sealed = encode_clean_shutdown(epoch, Some("1f-0a"));
        assert_eq!(sealed, r#"{"version":0,"brokerEpoch":42,"keldManifest":"1f-0a"}"#);
        assert_eq!(decode_clean_shutdown(sealed.as_bytes()), Some(epoch));
        assert_eq!(decode_manifest_fingerprint(sealed.as_bytes()), Some("1f-0a"));
        let spaced = br#"{ "brokerEpoch" : -1, "version": 0 }"#;
        assert_eq!(decode_clean_shutdown(spaced), Some(BrokerEpoch::new(-1)));
        for none in ["", "{}", "{\"brokerEpoch\":null}", "x"] {
            assert_eq!(decode_clean_shutdown(none.as_bytes()), None);
        }
    }
}
