//! The record headers in which the types of a JSON key and value travel from topic to topic.
//!
//! A header is the CRC-32 of the data in eight hex digits, followed by [`TypeTree::to_json`].
//! Applications copy headers to other data, so one with another checksum is ignored.

use crate::TypeTree;

/// Reads or writes one of the headers. It caches the last types with their text.
#[derive(Debug, Default)]
pub struct TypesHeader {
    types: TypeTree,
    text: Vec<u8>,
}

impl TypesHeader {
    /// The name of the key's header.
    pub const KEY: &str = "__keld.key.types";

    /// The name of the value's header.
    pub const VALUE: &str = "__keld.types";

    /// The types of `data`. They are unknown if `header` is malformed or belongs to other data.
    pub fn read(&mut self, header: &[u8], data: &[u8]) -> &TypeTree {
        let Some(text) = header.strip_prefix(&checksum(data)) else { return &TypeTree::Unknown };
        if self.text != text {
            self.types = TypeTree::from_json(&serde_json::from_slice(text).unwrap_or_default());
            self.text = text.to_vec();
        }
        &self.types
    }

    /// The header that gives `data` its `types`.
    pub fn write(&mut self, types: &TypeTree, data: &[u8]) -> Vec<u8> {
        if self.types != *types {
            self.types = types.clone();
            self.text = types.to_json().to_string().into_bytes();
        }
        [checksum(data).as_slice(), self.text.as_slice()].concat()
    }

    /// The header that gives `new` the types of `old`, or `None` if `header` belongs to other data.
    pub fn transfer(header: &[u8], old: &[u8], new: &[u8]) -> Option<Vec<u8>> {
        let text = header.strip_prefix(&checksum(old))?;
        Some([checksum(new).as_slice(), text].concat())
    }
}

fn checksum(data: &[u8]) -> [u8; 8] {
    let crc = crc_fast::crc32_iso_hdlc(data);
    [28_u32, 24, 20, 16, 12, 8, 4, 0]
        .map(|shift| b"0123456789abcdef"[((crc >> shift) & 0xf) as usize])
}
