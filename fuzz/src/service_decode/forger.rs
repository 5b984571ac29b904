//! Edits the bytes that pass one site.

use crate::{choices::Choices, edit::Edit};

const EDITS_MAX: usize = 6;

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

pub(super) struct Forger {
    pub(super) site: Site,
    /// Each applies to the nth bytes that pass.
    edits: Vec<(u64, Edit)>,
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
            edits.push((choices.below(passes), Edit::new(choices, 256)));
        }
        Self { site, edits, passed: 0 }
    }

    pub(super) fn pass(&mut self, site: Site, mut bytes: Vec<u8>) -> Vec<u8> {
        if site == self.site {
            self.edits
                .iter()
                .filter(|(nth, _)| *nth == self.passed)
                .for_each(|(_, edit)| edit.apply(&mut bytes));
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
