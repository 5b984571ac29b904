//! Version negotiation.

use std::fmt;

/// The first bytes that a client sends.
pub(super) const MAGIC: [u8; 4] = [0x60, 0x60, 0xB0, 0x17];
/// Bytes of a client's four offers.
pub(super) const OFFERS_BYTES: usize = 16;

/// A version of the protocol. Clients are offered 4.4 and 5.0 to 5.4.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// Raised by incompatible changes.
    pub major: u8,
    /// Raised by compatible changes.
    pub minor: u8,
}

impl Version {
    pub(super) const NEWEST: Self = Self { major: 5, minor: 4 };
    const V4_4: Self = Self { major: 4, minor: 4 };
    const V5_1: Self = Self { major: 5, minor: 1 };

    /// The newest supported version in the client's first acceptable offer: offers are in order of preference.
    pub(super) fn negotiate(offers: [u8; OFFERS_BYTES]) -> Option<Self> {
        offers.as_chunks().0.iter().find_map(|&[_, range, newest, major]| {
            let (from, to) = match major {
                4 => (Self::V4_4.minor, Self::V4_4.minor),
                5 => (0, Self::NEWEST.minor),
                _ => return None,
            };
            let minor = newest.min(to);
            (minor >= from && minor >= newest.saturating_sub(range)).then_some(Self { major, minor })
        })
    }

    /// Nodes and relationships have string element ids beside their numeric ids.
    pub(super) fn has_element_ids(self) -> bool {
        self.major >= 5
    }

    /// Credentials have a message of their own. Before that they came with HELLO.
    pub(super) fn has_log_on(self) -> bool {
        self >= Self::V5_1
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_first_offer_that_fits_is_taken_at_its_newest() {
        let cases = [
            // Python 6.4 and JavaScript 6.3, Go 5.25, neo4rs 0.9.
            ([0x0000_01FF_u32, 0x0008_0805, 0x0002_0404, 0x0000_0003], Some((5, 4))),
            ([0x0007_0705, 0x0002_0404, 0x0000_0104, 0x0000_0003], Some((5, 4))),
            ([0x0000_0404, 0x0000_0304, 0x0000_0104, 0x0000_0004], Some((4, 4))),
            ([0x0000_0205, 0x0000_0105, 0, 0], Some((5, 2))),
            ([0x0000_0404, 0x0004_0405, 0, 0], Some((4, 4))),
            ([0x0001_0805, 0, 0, 0], None),
            ([0x0000_0304, 0, 0, 0], None),
            ([0x0001_0504, 0, 0, 0], Some((4, 4))),
            ([0x0000_0006, 0x0000_0003, 0, 0], None),
            ([0; 4], None),
        ];
        for (offers, expected) in cases {
            let mut bytes = [0; OFFERS_BYTES];
            for (slot, offer) in bytes.as_chunks_mut().0.iter_mut().zip(offers) {
                *slot = offer.to_be_bytes();
            }
            let expected = expected.map(|(major, minor)| Version { major, minor });
            assert_eq!(Version::negotiate(bytes), expected, "{offers:08X?}");
        }
    }
}
