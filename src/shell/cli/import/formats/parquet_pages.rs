//! Measures a Parquet column by the headers of its pages. The library allocates what they declare, whatever the footer says, and
//! does not show them. They are structs in Thrift's compact protocol.

use std::{
    fs::File,
    io::{BufReader, Read as _, Seek as _, SeekFrom},
};

/// The fields of a page header. The first field of the last three is a count of values.
const UNPACKED_SIZE: i64 = 2;
const PACKED_SIZE: i64 = 3;
const CONTENTS: [i64; 3] = [5, 7, 8];
const DEPTH_MAX: usize = 4;

#[derive(Clone, Copy, Default)]
pub(super) struct Extent {
    pub(super) bytes: u64,
    pub(super) values: u64,
}

/// Ends at a header that cannot be read, which the library reports.
pub(super) fn measure(file: &File, (start, length): (u64, u64)) -> Extent {
    let (mut reader, mut extent, mut at) =
        (Thrift(BufReader::with_capacity(256, file)), Extent::default(), start);
    while at - start < length
        && let Some((page, next)) = reader.page(at)
    {
        extent.bytes = extent.bytes.saturating_add(page.bytes);
        extent.values = extent.values.saturating_add(page.values);
        at = next;
    }
    extent
}

struct Thrift<'f>(BufReader<&'f File>);

impl Thrift<'_> {
    /// A page's extent, and where the next one begins.
    fn page(&mut self, at: u64) -> Option<(Extent, u64)> {
        self.0.seek(SeekFrom::Start(at)).ok()?;
        let (mut page, mut packed) = (Extent::default(), 0);
        self.fields(&mut Vec::new(), &mut |path, number| match path {
            [UNPACKED_SIZE] => page.bytes = number,
            [PACKED_SIZE] => packed = number,
            [contents, 1] if CONTENTS.contains(contents) => page.values = page.values.max(number),
            _ => {}
        })?;
        Some((page, self.0.stream_position().ok()?.checked_add(packed)?))
    }

    /// Reads a struct, and reports each integer with the ids of the fields that lead to it.
    fn fields(&mut self, path: &mut Vec<i64>, report: &mut dyn FnMut(&[i64], u64)) -> Option<()> {
        let mut id = 0_i64;
        loop {
            let (delta, kind) = match self.byte()? {
                0 => return Some(()),
                byte => (byte >> 4, byte & 0xf),
            };
            id = if delta == 0 { self.integer()? } else { id.checked_add(delta.into())? };
            path.push(id);
            // Page headers have booleans, integers, byte strings and structs.
            match kind {
                1 | 2 => {}
                4..=6 => report(path, self.integer()?.unsigned_abs()),
                8 => self.varint().and_then(|length| self.0.seek_relative(length.try_into().ok()?).ok())?,
                12 if path.len() < DEPTH_MAX => self.fields(path, report)?,
                _ => return None,
            }
            path.pop();
        }
    }

    fn integer(&mut self) -> Option<i64> {
        self.varint().map(|zigzag| (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    fn varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn byte(&mut self) -> Option<u8> {
        let mut byte = [0];
        self.0.read_exact(&mut byte).ok().map(|()| byte[0])
    }
}
