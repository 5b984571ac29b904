//! An on-disk hash table with constant memory use.
//!
//! The first bits of a hash name its page, so a look-up is one read. When a page overflows, all are split by one more bit.
//! A page is a list of records, then zeros. A record is its length in one byte, the hash and the value.

use std::{
    fs::File,
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
};

use super::spill_map::KeyHash;

const PAGE_BYTES: usize = 4096;
/// A batch of lookups reads up to so many pages at once, across gaps that cost less than a system call.
const WINDOW_PAGES: u64 = 32;
const GAP_PAGES_MAX: u64 = 3;
const HEAD_BYTES: usize = 1 + size_of::<KeyHash>();

type Page = [u8; PAGE_BYTES];

pub(super) struct Pages {
    file: File,
    /// So many bits name a page.
    bits: u32,
}

impl Pages {
    pub(super) fn new() -> io::Result<Self> {
        let file = tempfile::tempfile()?;
        file.set_len(PAGE_BYTES as u64)?;
        Ok(Self { file, bits: 0 })
    }

    pub(super) fn get<T>(&self, hash: KeyHash, read: impl FnOnce(&[u8]) -> T) -> io::Result<Option<T>> {
        let mut page = [0; PAGE_BYTES];
        self.read(number_of(hash, self.bits), &mut page)?;
        Ok(find(&page, hash).map(read))
    }

    /// Looks up many hashes, each with a tag, and reads each page once. `on_found` receives the tags and the values.
    pub(super) fn get_many(
        &self,
        mut wanted: Vec<(KeyHash, usize)>,
        mut on_found: impl FnMut(usize, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let number = |(hash, _): &(KeyHash, usize)| number_of(*hash, self.bits);
        let are_near = |one: &_, next: &_| {
            number(next) - number(one) <= GAP_PAGES_MAX
                && number(one) / WINDOW_PAGES == number(next) / WINDOW_PAGES
        };
        wanted.sort_unstable_by_key(number);
        let mut window = Vec::new();
        for near in wanted.chunk_by(are_near) {
            let first = number(&near[0]);
            let count = (number(&near[near.len() - 1]) - first + 1) as usize;
            window.resize(window.len().max(count), [0; PAGE_BYTES]);
            self.file.read_exact_at(window[..count].as_flattened_mut(), first * PAGE_BYTES as u64)?;
            for entry @ (hash, tag) in near {
                find(&window[(number(entry) - first) as usize], *hash)
                    .map_or(Ok(()), |value| on_found(*tag, value))?;
            }
        }
        Ok(())
    }

    /// Sets values of different hashes, which come in ascending order: each page is written once.
    pub(super) fn set(&mut self, mut values: impl Iterator<Item = (KeyHash, Vec<u8>)>) -> io::Result<()> {
        let (mut waiting, mut old) = (Vec::new(), [0; PAGE_BYTES]);
        loop {
            // More than a page can hold.
            waiting.extend(values.by_ref().take(PAGE_BYTES / HEAD_BYTES + 1 - waiting.len()));
            let Some((first, _)) = waiting.first() else { return Ok(()) };
            let number = number_of(*first, self.bits);
            let count = waiting.partition_point(|(hash, _)| number_of(*hash, self.bits) == number);
            let new = &waiting[..count];
            self.read(number, &mut old)?;
            let kept = records(&old).filter(|(its, _)| new.iter().all(|(hash, _)| hash != its));
            match page_of(kept.chain(new.iter().map(|(hash, value)| (*hash, &value[..])))) {
                Some(page) => {
                    self.file.write_all_at(&page, number * PAGE_BYTES as u64)?;
                    waiting.drain(..count);
                }
                None => self.split()?,
            }
        }
    }

    fn split(&mut self) -> io::Result<()> {
        let (mut file, bits) = (tempfile::tempfile()?, self.bits + 1);
        let mut whole = [0; PAGE_BYTES];
        for number in 0..1 << bits {
            self.read(number / 2, &mut whole)?;
            let half = records(&whole).filter(|(hash, _)| number_of(*hash, bits) == number);
            file.write_all(&page_of(half).expect("a part of a page fits into one"))?;
        }
        *self = Self { file, bits };
        Ok(())
    }

    /// Returning the page would copy it several times.
    fn read(&self, number: u64, page: &mut Page) -> io::Result<()> {
        self.file.read_exact_at(page, number * PAGE_BYTES as u64)
    }
}

fn number_of(hash: KeyHash, bits: u32) -> u64 {
    u128::from_be_bytes(hash).unbounded_shr(u128::BITS - bits) as u64
}

fn find(page: &Page, hash: KeyHash) -> Option<&[u8]> {
    records(page).find(|(its, _)| *its == hash).map(|(_, value)| value)
}

fn records(mut rest: &[u8]) -> impl Iterator<Item = (KeyHash, &[u8])> {
    std::iter::from_fn(move || {
        let record = rest.split_off(..usize::from(*rest.first()?))?;
        record.get(1..)?.split_first_chunk().map(|(hash, value)| (*hash, value))
    })
}

/// `None` where they do not fit.
fn page_of<'a>(records: impl Iterator<Item = (KeyHash, &'a [u8])>) -> Option<Page> {
    let mut page = [0; PAGE_BYTES];
    let mut rest = &mut page[..];
    for (hash, value) in records {
        let record = rest.split_off_mut(..HEAD_BYTES + value.len())?;
        record[0] = u8::try_from(record.len()).expect("values are short");
        record[1..HEAD_BYTES].copy_from_slice(&hash);
        record[HEAD_BYTES..].copy_from_slice(value);
    }
    Some(page)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{super::spill_map::key_hash, *};

    #[test]
    fn it_holds_what_a_map_holds_while_values_change_and_pages_split() {
        let (mut pages, mut map) = (Pages::new().unwrap(), BTreeMap::new());
        let of = |number: usize| key_hash(&number.to_le_bytes());
        for (round, step) in [(0, 500), (1, 7), (2, 3), (3, 2)] {
            let value = |number| (of(number), vec![round; number * usize::from(round) % 90]);
            let mut values: BTreeMap<_, _> = (0..3000).step_by(step).map(value).collect();
            pages.set(values.clone().into_iter()).unwrap();
            map.append(&mut values);
            for hash in (0..3000).map(of) {
                assert_eq!(pages.get(hash, <[u8]>::to_vec).unwrap().as_ref(), map.get(&hash));
            }
            for step in [1, 40, 700] {
                let (wanted, mut found) =
                    ((0..3000).step_by(step).map(|number| (of(number), number)), BTreeMap::new());
                let add = |number, value: &[u8]| {
                    found.insert(number, value.to_vec());
                    Ok(())
                };
                pages.get_many(wanted.clone().collect(), add).unwrap();
                assert_eq!(
                    found,
                    wanted.filter_map(|(hash, number)| Some((number, map.get(&hash)?.clone()))).collect()
                );
            }
        }
        assert!((5..=7).contains(&pages.bits), "{}", pages.bits);
    }
}
