//! Trims a trailing partial batch from a throttled fetch response.
//!
//! A size-limited read usually ends inside a batch, and the follower discards that part. In a small
//! throttled response, this would waste much of the quota.

use keld_log::FetchData;

/// The maximum number of batches that are scanned to find a partial batch at the end of a fetch
/// response. In a response with more batches, one partial batch is negligible.
const BATCHES_MAX: usize = 256;

/// The size in bytes of a record batch's base offset and length fields. The batch's length field
/// does not count them.
const PREFIX_BYTES: usize = 12;

/// Removes a partial record batch from the end of fetched data, unless it is the only batch. Does
/// nothing if the batch headers are not in the page cache.
pub(crate) fn trim_partial_batch(data: &mut FetchData) {
    if let Some(bytes) = &mut data.bytes {
        let prefix = |at: usize| {
            let prefix = bytes.get(at..)?.get(..PREFIX_BYTES)?;
            <[u8; PREFIX_BYTES]>::try_from(prefix).ok()
        };
        let length = complete_length(bytes.len(), prefix);
        bytes.truncate(length);
        data.length = length;
        return;
    }
    // A read covers only one segment.
    let [range] = &mut data.ranges[..] else { return };
    let prefix = |at: usize| {
        let mut prefix = [0; PREFIX_BYTES];
        let position = range.position + u64::try_from(at).ok()?;
        let read = range.file.read_at_now(&mut prefix, position).ok()?;
        (read == PREFIX_BYTES).then_some(prefix)
    };
    range.length = complete_length(range.length, prefix);
    data.length = range.length;
}

/// Returns how many of the `length` fetched bytes belong to complete record batches. Returns
/// `length` if no batch is complete or the batch lengths cannot be determined.
fn complete_length(length: usize, prefix: impl Fn(usize) -> Option<[u8; PREFIX_BYTES]>) -> usize {
    let mut end = 0;
    for _ in 0..BATCHES_MAX {
        if length - end < PREFIX_BYTES {
            return if end == 0 { length } else { end };
        }
        let Some([.., a, b, c, d]) = prefix(end) else { return length };
        let Ok(size) = usize::try_from(i32::from_be_bytes([a, b, c, d])) else { return length };
        let next = end.saturating_add(PREFIX_BYTES).saturating_add(size);
        if next > length {
            return if end == 0 { length } else { end };
        }
        end = next;
    }
    length
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batches(sizes: &[usize]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for size in sizes {
            bytes.extend([0; 8]);
            bytes.extend(i32::try_from(size - PREFIX_BYTES).unwrap().to_be_bytes());
            bytes.resize(bytes.len() + size - PREFIX_BYTES, 1);
        }
        bytes
    }

    fn kept(bytes: &[u8]) -> usize {
        complete_length(bytes.len(), |at| bytes.get(at..at + PREFIX_BYTES)?.try_into().ok())
    }

    #[test]
    fn a_trailing_partial_batch_is_trimmed() {
        let bytes = batches(&[100, 70, 200]);
        for (length, expected) in
            [(370, 370), (369, 170), (171, 170), (170, 170), (169, 100), (100, 100)]
        {
            assert_eq!(kept(&bytes[..length]), expected, "of {length}");
        }
        // A partial first batch is kept.
        assert_eq!((kept(&bytes[..99]), kept(&bytes[..5]), kept(&[])), (99, 5, 0));
    }

    #[test]
    fn nothing_is_trimmed_if_a_batch_length_is_negative_or_unreadable() {
        let mut negative = batches(&[100, 100]);
        negative[108..112].copy_from_slice(&(-1_i32).to_be_bytes());
        assert_eq!(kept(&negative), 200);
        assert_eq!(complete_length(500, |_| None), 500);
        let mut large = batches(&[100, 100]);
        large[108..112].copy_from_slice(&i32::MAX.to_be_bytes());
        assert_eq!(kept(&large), 100);
    }

    #[test]
    fn nothing_is_trimmed_beyond_batches_max() {
        let mut bytes = batches(&[20; BATCHES_MAX]);
        bytes.resize(bytes.len() + 30, 0);
        assert_eq!(kept(&bytes), bytes.len());
        let shorter = &batches(&[20; BATCHES_MAX])[..BATCHES_MAX * 20 - 1];
        assert_eq!(kept(shorter), (BATCHES_MAX - 1) * 20);
    }
}
