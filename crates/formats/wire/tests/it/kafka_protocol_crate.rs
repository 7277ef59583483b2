//! Agreement with the `kafka-protocol` crate: each implementation reads what the other writes and
//! writes the same bytes again.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey as TheirKey, RequestKind, ResponseKind};

use crate::message_schema_format::Message;
use crate::random_values::{Schema, Shape};
use crate::schemas::every_of_kafka;
use crate::seeded_random::Seeded;

/// The versions that `kafka-protocol` cannot read, because they are unstable in its schemas.
const KNOWN_GAPS: &[&str] = &["InitProducerIdRequest v6"];

fn theirs(message: &Message, version: i16, bytes: &Bytes) -> anyhow::Result<(Bytes, usize)> {
    let key = message.key.ok_or_else(|| anyhow::anyhow!("no key"))?;
    let key = TheirKey::try_from(key).map_err(|()| anyhow::anyhow!("no API {key}"))?;
    let mut input = bytes.clone();
    let mut out = BytesMut::new();
    if message.kind == "request" {
        RequestKind::decode(key, &mut input, version)?.encode(&mut out, version)?;
    } else {
        ResponseKind::decode(key, &mut input, version)?.encode(&mut out, version)?;
    }
    Ok((out.freeze(), input.len()))
}

#[test]
fn every_api_and_version_agrees_with_the_kafka_protocol_crate() {
    let mut compared = 0;
    let mut gaps = Vec::new();
    let mut differences = Vec::new();
    for (recoder, message) in every_of_kafka() {
        if !matches!(message.kind.as_str(), "request" | "response") {
            continue;
        }
        for version in recoder.versions.iter() {
            let case = format!("{} v{version}", recoder.name);
            let schema = Schema { message: &message, version };
            if KNOWN_GAPS.contains(&case.as_str()) {
                let bytes = (recoder.default)(version).expect("defaults can be written");
                assert!(theirs(&message, version, &bytes).is_err(), "{case} is no gap any more");
                gaps.push(case);
                continue;
            }
            for seed in 0..15 {
                let mut random = Seeded::of(recoder.name, 1000 + seed);
                let shape = Shape { unknown_tags: true, elements_max: 2 };
                let bytes = Bytes::from(schema.bytes(&schema.random(&mut random, shape)));
                let written = theirs(&message, version, &bytes);
                match written {
                    Ok((written, 0)) if written == bytes => {
                        // Round-trip the bytes that the other crate wrote.
                        assert_eq!((recoder.recode)(written, version), Ok((bytes, 0)));
                        compared += 1;
                    }
                    Ok((_, left)) => {
                        differences.push(format!("{case}: other bytes, {left} left"));
                        break;
                    }
                    Err(error) => {
                        differences.push(format!("{case}: {error}"));
                        break;
                    }
                }
            }
        }
    }
    assert!(differences.is_empty(), "{compared} compared; {differences:#?}");
    assert!(compared > 5_000, "{compared}");
    assert_eq!(gaps, KNOWN_GAPS);
}
