//! A frame: a block or a page of a filter as it lies on disk.
//!
//! It is the payload, one byte for its compression, and a checksum. The checksum also covers the frame's address, so that a misdirected
//! read or write is noticed.

use bytes::Bytes;
use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};
use xxhash_rust::xxh3::xxh3_64;

use super::block::{put_varint, take_varint};

pub(super) const TRAILER_BYTES: usize = 1 + size_of::<u64>();
const PLAIN: u8 = 0;
/// The payload is the block's size as a varint, and an LZ4 block.
const LZ4: u8 = 1;
/// No LZ4 block expands by more.
const LZ4_RATIO_MAX: usize = 255;

/// A table's id, and an offset within the table. Neither changes when the table moves to another file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Address {
    pub(super) table: u64,
    pub(super) offset: usize,
}

impl Address {
    fn checksum(self, bytes: &[u8]) -> [u8; 8] {
        (xxh3_64(bytes) ^ self.table.rotate_left(32) ^ self.offset as u64).to_le_bytes()
    }
}

/// Replaces `out` with a frame. Returns whether it is compressed, which needs `may_compress` and a saving of a sixteenth.
pub(super) fn encode(out: &mut Vec<u8>, address: Address, payload: &[u8], may_compress: bool) -> bool {
    out.clear();
    let is_compressed = may_compress && {
        put_varint(out, payload.len());
        let header = out.len();
        out.resize(header + get_maximum_output_size(payload.len()), 0);
        let bytes = compress_into(payload, &mut out[header..]).expect("the buffer has the maximum size");
        out.truncate(header + bytes);
        out.len() <= payload.len() - payload.len() / 16
    };
    if !is_compressed {
        payload.clone_into(out);
    }
    out.push(if is_compressed { LZ4 } else { PLAIN });
    let checksum = address.checksum(out);
    out.extend(checksum);
    is_compressed
}

/// The payload of a frame. `None`: it is damaged.
pub(super) fn decode(mut frame: Bytes, address: Address) -> Option<Bytes> {
    let (covered, _) =
        frame.split_last_chunk().filter(|(covered, sum)| address.checksum(covered) == **sum)?;
    match covered.split_last()? {
        (&PLAIN, payload) => {
            frame.truncate(payload.len());
            Some(frame)
        }
        (&LZ4, mut payload) => {
            let bytes = take_varint(&mut payload).filter(|bytes| *bytes <= LZ4_RATIO_MAX * payload.len())?;
            let mut block = vec![0; bytes];
            (decompress_into(payload, &mut block).ok()? == bytes).then(|| block.into())
        }
        _ => None,
    }
}
