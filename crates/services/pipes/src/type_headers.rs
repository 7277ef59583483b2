//! Moves the types of an item's key and value to and from their [`TypesHeader`].

use keld_schemas::TypesHeader;
use keld_schemas::change_event::leading_wrapper_parts;

use crate::pipe_record::{Item, Payload};

/// Reads or writes the headers of the key and of the value.
#[derive(Debug, Default)]
pub struct TypeHeaders([TypesHeader; 2]);

impl TypeHeaders {
    /// The names of the headers of the key and of the value.
    pub const NAMES: [&str; 2] = [TypesHeader::KEY, TypesHeader::VALUE];

    /// Moves the types from the headers of `item` to the item.
    pub fn read(&mut self, item: &mut Item) {
        if item.headers.is_empty() {
            return;
        }

        let [of_key, of_value] = &mut self.0;
        let [key, value] = Self::NAMES.map(|name| item.header(name.as_bytes()));
        let key = key.and_then(|header| Some(of_key.read(header, item.key.as_deref()?).clone()));
        let value = value.and_then(|header| Some(of_value.read(header, &item.bytes()?).clone()));
        item.key_types = key.unwrap_or_default();
        item.types = value.unwrap_or_default();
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
        for (((data, types), name), header) in parts.into_iter().zip(Self::NAMES).zip(&mut self.0) {
            let Some(data) = data.as_ref().filter(|_| types.has_leaves()) else { continue };
            item.headers.push((name.into(), Some(header.write(types, data).into())));
        }
    }

    fn remove(item: &mut Item) {
        item.headers.retain(|(name, _)| !Self::NAMES.iter().any(|own| name == own));
    }
}
