//! The record headers in which the types of a JSON key and value travel from topic to topic.
//!
//! A header is the CRC-32 of the data in eight hex digits, followed by [`TypeTree::to_json`].
//! Applications copy headers to other data, so one with another checksum is ignored.

use keld_schemas::TypeTree;
use keld_schemas::change_event::leading_wrapper_parts;

use crate::pipe_record::{Item, Payload};

/// Reads or writes the headers. It caches the last types of the key and of the value with their text.
#[derive(Debug, Default)]
pub struct TypeHeaders([(TypeTree, String); 2]);

fn checksum(data: &[u8]) -> String {
    let mut crc = flate2::Crc::new();
    crc.update(data);
    format!("{:08x}", crc.sum())
}

impl TypeHeaders {
    /// The names of the headers of the key and of the value.
    pub const NAMES: [&str; 2] = ["__keld.key.types", "__keld.types"];

    /// Moves the types from the headers of `item` to the item.
    pub fn read(&mut self, item: &mut Item) {
        if item.headers.is_empty() {
            return;
        }

        let parts = [(item.key.clone(), Self::NAMES[0]), (item.bytes(), Self::NAMES[1])];
        let found = parts.into_iter().zip(&mut self.0).map(|((data, name), cached)| {
            let header = std::str::from_utf8(item.header(name.as_bytes())?).ok()?;
            let text = header.strip_prefix(&checksum(&data?))?;
            if cached.1 != text {
                *cached = (TypeTree::from_json(&text.parse().ok()?), text.to_owned());
            }
            Some(cached.0.clone())
        });
        let found: Vec<TypeTree> = found.map(Option::unwrap_or_default).collect();
        [item.key_types, item.types] = found.try_into().unwrap_or_default();
        Self::remove(item);
    }

    /// Replaces the headers of `item`. A key or a value without logical types gets none.
    pub fn write(&mut self, item: &mut Item) {
        Self::remove(item);
        // Kafka Connect's wrapper declares its own types.
        let is_needed =
            item.types.has_leaves() && leading_wrapper_parts(item.node().value).is_none();
        let value = is_needed.then(|| item.bytes()).flatten();
        if let Some(bytes) = &value {
            item.value = Payload::Bytes(bytes.clone());
        }

        let parts = [(&item.key, &item.key_types), (&value, &item.types)];
        for (((data, types), name), cached) in parts.into_iter().zip(Self::NAMES).zip(&mut self.0) {
            let Some(data) = data.as_ref().filter(|_| types.has_leaves()) else { continue };
            if cached.0 != *types {
                *cached = (types.clone(), types.to_json().to_string());
            }
            let text = [checksum(data).as_str(), cached.1.as_str()].concat();
            item.headers.push((name.into(), Some(text.into())));
        }
    }

    fn remove(item: &mut Item) {
        item.headers.retain(|(name, _)| !Self::NAMES.iter().any(|own| name == own));
    }
}
