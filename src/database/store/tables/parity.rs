//! Interleaved parity, with which a node repairs a bad sector of a table file without another replica.
//!
//! A file's tables are padded to whole sectors. A *stripe* is 512 consecutive sectors, and every eighth of them forms a *parity group*, so
//! that adjacent sectors are in different groups. After the tables comes a record for each group: the XOR of its sectors, and their
//! checksums, which tell the bad one.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _};

use xxhash_rust::xxh3::xxh3_64;

pub(super) const SECTOR_BYTES: usize = 4 << 10;
/// The parity groups of a stripe. A burst of this many bad sectors can be repaired.
const INTERLEAVE: usize = 8;
const GROUP_SECTORS: usize = 64;
const STRIPE_SECTORS: usize = INTERLEAVE * GROUP_SECTORS;
const RECORD_BYTES: usize = SECTOR_BYTES + GROUP_SECTORS * size_of::<Checksum>();

type Sector = [u8; SECTOR_BYTES];
type Checksum = [u8; 4];

fn checksum(sector: &Sector) -> Checksum {
    (xxh3_64(sector) as u32).to_le_bytes()
}

fn xor(sum: &mut [u8], sector: &Sector) {
    sum.iter_mut().zip(sector).for_each(|(sum, byte)| *sum ^= byte);
}

/// The offsets of a sector's parity and of its checksum, within the records.
const fn locate(sector: usize) -> (usize, usize) {
    let parity = (sector / STRIPE_SECTORS * INTERLEAVE + sector % INTERLEAVE) * RECORD_BYTES;
    (parity, parity + SECTOR_BYTES + sector % STRIPE_SECTORS / INTERLEAVE * size_of::<Checksum>())
}

fn records_bytes(sectors: usize) -> usize {
    (sectors / STRIPE_SECTORS * INTERLEAVE + (sectors % STRIPE_SECTORS).min(INTERLEAVE)) * RECORD_BYTES
}

/// The size of a file whose tables have this size.
pub(super) fn file_bytes(table_bytes: u64) -> u64 {
    let sectors = table_bytes.div_ceil(SECTOR_BYTES as u64) as usize;
    (sectors * SECTOR_BYTES + records_bytes(sectors)) as u64
}

/// Computes the parity of a file while it is written.
#[derive(Default)]
pub(super) struct Encoder {
    sectors: usize,
    partial: Vec<u8>,
    records: Vec<u8>,
}

impl Encoder {
    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.partial.extend_from_slice(bytes);
        let (sectors, rest) = self.partial.as_chunks();
        for sector in sectors {
            let (parity, sum) = locate(self.sectors);
            self.sectors += 1;
            self.records.resize(records_bytes(self.sectors), 0);
            xor(&mut self.records[parity..], sector);
            self.records[sum..][..size_of::<Checksum>()].copy_from_slice(&checksum(sector));
        }
        self.partial.drain(..self.partial.len() - rest.len());
    }

    /// The padding and the records, which end the file.
    pub(super) fn finish(mut self) -> Vec<u8> {
        let padding = vec![0; self.partial.len().next_multiple_of(SECTOR_BYTES) - self.partial.len()];
        self.update(&padding);
        [padding, self.records].concat()
    }
}

/// A complete file, with its parity.
pub(super) struct ProtectedFile {
    file: File,
    sectors: usize,
}

impl ProtectedFile {
    /// `None`: no complete file has this size.
    pub(super) fn new(file: File) -> io::Result<Option<Self>> {
        let bytes = file.metadata()?.len();
        let mut sizes = (0..).map(|sectors| (sectors, file_bytes((sectors * SECTOR_BYTES) as u64)));
        let found = sizes.find(|(_, size)| *size >= bytes).filter(|(_, size)| *size == bytes);
        Ok(found.map(|(sectors, _)| Self { file, sectors }))
    }

    /// Rewrites the bad sectors of an extent that the parity can restore, and returns their number.
    ///
    /// It writes in place, which also makes a disk remap an unreadable sector. That is safe, because it overwrites only a bad sector, and
    /// only with bytes that match its checksum.
    pub(super) fn repair(&self, extent: Range<u64>) -> io::Result<usize> {
        let (first, end) =
            (extent.start as usize / SECTOR_BYTES, (extent.end as usize).div_ceil(SECTOR_BYTES));
        let mut repaired = 0;
        for number in first..end.min(self.sectors) {
            if let Some(sector) = self.reconstruct_if_bad(number) {
                self.file.write_all_at(&sector, (number * SECTOR_BYTES) as u64)?;
                self.file.sync_data()?;
                repaired += 1;
            }
        }
        Ok(repaired)
    }

    /// `None`: the sector is intact, or its parity group has other damage.
    fn reconstruct_if_bad(&self, number: usize) -> Option<Sector> {
        let (records, (parity, sum)) = (self.sectors * SECTOR_BYTES, locate(number));
        let expected: Checksum = self.read(records + sum)?;
        if self.read(number * SECTOR_BYTES).is_some_and(|sector| checksum(&sector) == expected) {
            return None;
        }
        let mut sector: Sector = self.read(records + parity)?;
        let stripe = number - number % STRIPE_SECTORS;
        let group =
            (stripe + number % INTERLEAVE..self.sectors.min(stripe + STRIPE_SECTORS)).step_by(INTERLEAVE);
        for other in group.filter(|other| *other != number) {
            xor(&mut sector, &self.read(other * SECTOR_BYTES)?);
        }
        (checksum(&sector) == expected).then_some(sector)
    }

    /// `None`: the bytes are unreadable.
    fn read<const BYTES: usize>(&self, offset: usize) -> Option<[u8; BYTES]> {
        let mut bytes = [0; BYTES];
        self.file.read_exact_at(&mut bytes, offset as u64).ok().map(|()| bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_burst_is_repaired_and_a_longer_one_changes_no_intact_byte(
            bytes in prop_oneof![1_usize..50_000, 2_000_000_usize..2_200_000],
            piece in 1_usize..20_000,
            first: prop::sample::Index,
            burst in 1..=INTERLEAVE + 2,
        ) {
            let mut sound = vec![0; bytes];
            blake3::Hasher::new().finalize_xof().fill(&mut sound);
            let mut encoder = Encoder::default();
            sound.chunks(piece).for_each(|piece| encoder.update(piece));
            sound.extend(encoder.finish());
            prop_assert_eq!(sound.len() as u64, file_bytes(bytes as u64));

            let sectors = bytes.div_ceil(SECTOR_BYTES);
            let bad = first.index(sectors)..sectors.min(first.index(sectors) + burst);
            let mut expected = sound.clone();
            sound[bad.start * SECTOR_BYTES..bad.end * SECTOR_BYTES].fill(0xff);
            let is_lost = |one: &usize| bad.clone().any(|other| other != *one && locate(other).0 == locate(*one).0);
            let lost = Vec::from_iter(bad.clone().filter(is_lost));
            prop_assert!(lost.is_empty() || burst > INTERLEAVE);
            lost.iter().for_each(|sector| expected[sector * SECTOR_BYTES..][..SECTOR_BYTES].fill(0xff));

            let mut file = tempfile::tempfile().unwrap();
            file.write_all(&sound).unwrap();
            let file = ProtectedFile::new(file).unwrap().unwrap();
            prop_assert_eq!(file.repair(0..bytes as u64).unwrap(), bad.len() - lost.len());
            file.file.read_exact_at(&mut sound, 0).unwrap();
            prop_assert!(sound == expected);
        }
    }
}
