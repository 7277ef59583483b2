//! Pointers to the batches in a round, which a leader sends in place of the records to a follower
//! that has asked for them (`docs/design/object-topics.md`).
//!
//! They fill the `records` field, so fetch sessions, quotas and metrics treat them as what they are.
//! It begins with eight bytes `0xff`, which no batch does. Each pointer then has, big-endian:
//!
//! | bytes | content |
//! |---|---|
//! | 8, 8 | the first offset, and the offset after the last |
//! | 8, 4 | the position and the size of the batches in the round's object |
//! | 4 | their CRC-32C |
//! | 2, that many | the length of the object's key, and the key |

use bytes::{Buf as _, BufMut as _, Bytes};
use keld_types::Offset;
use std::ops::Range;
use std::sync::Arc;

const MAGIC: [u8; 8] = [0xff; 8];

/// The place of consecutive batches of one partition in the object store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoundPointer {
    /// The key of the round's object.
    pub key: Arc<str>,
    /// The offsets of the batches.
    pub offsets: Range<Offset>,
    /// Their position in the object.
    pub position: u64,
    /// Their size in bytes.
    pub length: u32,
    /// Their CRC-32C.
    pub crc32c: u32,
}

impl RoundPointer {
    pub(crate) fn encode<'a>(pointers: impl Iterator<Item = &'a Self>) -> Bytes {
        let mut field = MAGIC.to_vec();
        for pointer in pointers {
            field.put_i64(pointer.offsets.start.get());
            field.put_i64(pointer.offsets.end.get());
            field.put_u64(pointer.position);
            field.put_u32(pointer.length);
            field.put_u32(pointer.crc32c);
            field.put_u16(u16::try_from(pointer.key.len()).expect("a round's key is short"));
            field.put_slice(pointer.key.as_bytes());
        }
        field.into()
    }

    /// Whether a response's `records` are pointers instead of batches.
    pub(crate) fn is_pointer_field(records: &[u8]) -> bool {
        records.starts_with(&MAGIC)
    }

    /// Returns `None` if `records` are batches. The result ends before a malformed pointer.
    pub fn decode(records: &[u8]) -> Option<Vec<Self>> {
        let mut rest = records.strip_prefix(&MAGIC)?;
        Some(std::iter::from_fn(|| Self::take(&mut rest)).collect())
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let start = Offset::new(rest.try_get_i64().ok()?);
        let end = Offset::new(rest.try_get_i64().ok()?);
        let position = rest.try_get_u64().ok()?;
        let length = rest.try_get_u32().ok()?;
        let crc32c = rest.try_get_u32().ok()?;

        let key_bytes = usize::from(rest.try_get_u16().ok()?);
        let key = std::str::from_utf8(rest.split_off(..key_bytes)?).ok()?.into();
        Some(Self { key, offsets: start..end, position, length, crc32c })
    }

    /// The batches in `round`, unless they are damaged.
    pub fn batches(&self, round: &Bytes) -> Option<Bytes> {
        let start = usize::try_from(self.position).ok()?;
        let batches = round.get(start..start.checked_add(usize::try_from(self.length).ok()?)?)?;
        (keld_record::crc32c(batches) == self.crc32c).then(|| round.slice_ref(batches))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_field_gives_only_whole_pointers() {
        let pointer = RoundPointer {
            key: "keld/rounds/x".into(),
            offsets: Offset::new(3)..Offset::new(9),
            position: 2,
            length: 3,
            crc32c: keld_record::crc32c(b"cde"),
        };
        let field = RoundPointer::encode([&pointer, &pointer].into_iter());
        assert_eq!(RoundPointer::decode(&field), Some(vec![pointer.clone(); 2]));
        assert_eq!(RoundPointer::decode(&field[..field.len() - 1]), Some(vec![pointer.clone()]));
        assert_eq!(RoundPointer::decode(&[0; 61]), None);

        assert_eq!(pointer.batches(&Bytes::from("abcdef")), Some(Bytes::from("cde")));
        assert_eq!(pointer.batches(&Bytes::from("abcxef")), None);
        assert_eq!(pointer.batches(&Bytes::from("abcd")), None);
    }
}
