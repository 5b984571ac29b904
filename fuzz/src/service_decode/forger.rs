//! Edits the bytes that pass one site.

use crate::choices::Choices;

const EDITS_MAX: usize = 6;
/// The largest number as a varint.
const HUGE: [u8; 10] = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Site {
    Packet,
    Request,
    Response,
    File,
    Entry,
    Snapshot,
    Row,
}

struct Edit {
    /// It applies to the nth bytes that pass.
    nth: u64,
    offset: usize,
    removed: usize,
    inserted: Vec<u8>,
}

pub(super) struct Forger {
    pub(super) site: Site,
    edits: Vec<Edit>,
    passed: u64,
}

impl Forger {
    pub(super) fn new(choices: &mut Choices<'_>) -> Self {
        use Site::{Entry, File, Packet, Request, Response, Row, Snapshot};
        let sites =
            [(Entry, 24), (Snapshot, 1), (Row, 12), (Packet, 64), (Request, 8), (Response, 8), (File, 2)];
        let (site, passes) = sites[choices.place(sites.len())];
        let mut edits = Vec::new();
        while edits.len() < EDITS_MAX && !choices.are_over() {
            let (nth, offset) = (choices.below(passes), choices.place(256));
            let (removed, inserted) = match choices.below(4) {
                0 => (1, vec![choices.below(256) as u8]),
                1 => (1, HUGE.to_vec()),
                2 => (choices.place(8), choices.bytes(8).to_vec()),
                _ => (usize::MAX, choices.bytes(64).to_vec()),
            };
            edits.push(Edit { nth, offset, removed, inserted });
        }
        Self { site, edits, passed: 0 }
    }

    pub(super) fn pass(&mut self, site: Site, mut bytes: Vec<u8>) -> Vec<u8> {
        if site == self.site {
            for edit in self.edits.iter().filter(|edit| edit.nth == self.passed) {
                let from = edit.offset % (bytes.len() + 1);
                bytes.splice(
                    from..from.saturating_add(edit.removed).min(bytes.len()),
                    edit.inserted.iter().copied(),
                );
            }
            self.passed += 1;
        }
        bytes
    }

    /// The same for bytes that end with their CRC-32.
    pub(super) fn pass_sealed(&mut self, site: Site, sealed: &[u8]) -> Vec<u8> {
        let mut bytes = self.pass(site, sealed[..sealed.len() - 4].to_vec());
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    pub(super) fn stop(&mut self) {
        self.edits.clear();
    }
}
