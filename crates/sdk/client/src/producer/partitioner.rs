//! The default key partitioner.

use keld_types::PartitionIndex;

/// Returns the partition for `key`, using the murmur2 hash of Kafka's default partitioner. Returns
/// `None` if `partitions` is 0.
pub fn partition_for_key(key: &[u8], partitions: i32) -> Option<PartitionIndex> {
    let positive = murmur2(key) & 0x7fff_ffff;
    let index = i32::try_from(positive).ok()?.checked_rem(partitions)?;
    Some(PartitionIndex::new(index))
}

/// Kafka's murmur2: 32 bits, seed 0x9747b28c, little-endian words.
fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    // Java truncates the length to 32 bits too.
    let mut hash = SEED ^ (data.len() as u32);
    let (words, rest) = data.as_chunks();
    for word in words {
        let mut k = u32::from_le_bytes(*word);
        k = k.wrapping_mul(M);
        k ^= k >> 24;
        k = k.wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ k;
    }
    if !rest.is_empty() {
        hash ^= rest.iter().rev().fold(0, |sum, byte| (sum << 8) | u32::from(*byte));
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn murmur2_matches_kafka_test_vectors() {
        // From UtilsTest.testMurmur2 of Apache Kafka.
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
    }

    #[test]
    fn a_key_maps_to_its_hash_modulo_the_partition_count_if_nonzero() {
        assert_eq!(partition_for_key(b"k", 0), None);
        assert_eq!(partition_for_key(b"abc", 7), Some(PartitionIndex::new(479_470_107 % 7)));
    }
}
