//! A table's split block Bloom filter. A key has one bit in each word of one cache line, so a probe reads one page of the filter.

pub(super) const LINE_BYTES: usize = 64;
pub(super) const PAGE_BYTES: usize = 64 * LINE_BYTES;

/// The hash of a key, which is the same for all filters.
#[derive(Clone, Copy)]
pub(super) struct Probe(u64);

impl Probe {
    #[inline]
    pub(super) fn new(key: &[u8]) -> Self {
        Self(xxhash_rust::xxh3::xxh3_64(key))
    }

    /// The offset of its line in a filter of this size. The upper bits of the hash choose it.
    #[inline]
    pub(super) fn offset(self, filter_bytes: usize) -> usize {
        ((u128::from(self.0) * (filter_bytes / LINE_BYTES) as u128) >> 64) as usize * LINE_BYTES
    }

    #[inline]
    fn bit(self, word: usize) -> u64 {
        1 << (self.0 >> (6 * word) & 63)
    }

    #[inline]
    pub(super) fn is_in(self, line: &[u8; LINE_BYTES]) -> bool {
        let words = line.as_chunks().0.iter().enumerate();
        words.fold(0, |missing, (word, bits)| missing | self.bit(word) & !u64::from_le_bytes(*bits)) == 0
    }
}

/// Encodes the filter of some keys.
#[expect(clippy::cast_precision_loss, clippy::cast_sign_loss, reason = "the size is approximate")]
pub(super) fn build(probes: &[Probe], bits_per_row: f32) -> Vec<u8> {
    let lines = 1 + (probes.len() as f32 * bits_per_row) as usize / (8 * LINE_BYTES);
    let mut filter = vec![0; lines * LINE_BYTES];
    for probe in probes {
        let line = &mut filter[probe.offset(lines * LINE_BYTES)..][..LINE_BYTES];
        for (word, bits) in line.as_chunks_mut().0.iter_mut().enumerate() {
            *bits = (u64::from_le_bytes(*bits) | probe.bit(word)).to_le_bytes();
        }
    }
    filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_has_no_false_negatives_and_few_false_positives() {
        let probes =
            |keys: std::ops::Range<u64>| Vec::from_iter(keys.map(|key| Probe::new(&key.to_le_bytes())));
        let filter = build(&probes(0..10_000), 10.0);
        let passes = |probe: &Probe| probe.is_in(filter[probe.offset(filter.len())..].first_chunk().unwrap());
        assert!(probes(0..10_000).iter().all(passes));
        assert!(probes(10_000..20_000).iter().filter(|probe| passes(probe)).count() < 200);
    }
}
