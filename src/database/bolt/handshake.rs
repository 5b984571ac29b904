//! The handshake, which detects Bolt and negotiates the version.

use super::version::{MAGIC, OFFERS_BYTES, Version};

const HANDSHAKE_BYTES: usize = MAGIC.len() + OFFERS_BYTES;
/// The first bytes of HTTP requests that were sent to the wrong port.
const HTTP_METHODS: [&[u8; 4]; 10] =
    [b"GET ", b"HEAD", b"POST", b"PUT ", b"PATC", b"DELE", b"OPTI", b"CONN", b"TRAC", b"PRI "];
const HTTP_ANSWER: &[u8] = b"HTTP/1.1 400 Bad Request\r\n\
    content-type: text/plain\r\n\
    content-length: 77\r\n\
    connection: close\r\n\
    \r\n\
    This port speaks Bolt. Connect a Neo4j driver to it, with bolt:// or neo4j://";

/// Why the handshake failed. Send the output of [`Connection::take_output`](super::Connection::take_output), and close the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The client speaks HTTP, and gets an HTTP error.
    #[error("the client speaks HTTP, and this port Bolt")]
    Http,
    /// The client begins with TLS.
    #[error("the client speaks TLS, and this port does not: use bolt:// or neo4j://, without +s")]
    Tls,
    /// The client speaks something else.
    #[error("the client does not speak Bolt")]
    NotBolt,
    /// The client is too old or too new.
    #[error("the client speaks no version of Bolt from 4.4 to 5.4")]
    NoCommonVersion,
}

impl ProtocolError {
    /// The bytes that are sent before closing.
    pub(super) fn answer(self) -> &'static [u8] {
        match self {
            Self::Http => HTTP_ANSWER,
            Self::Tls | Self::NotBolt => &[],
            Self::NoCommonVersion => &[0; 4],
        }
    }
}

/// The bytes of the handshake that have arrived.
#[derive(Debug, Default)]
pub(super) struct Handshake {
    bytes: [u8; HANDSHAKE_BYTES],
    length: usize,
}

impl Handshake {
    /// Consumes bytes until the handshake is complete. `None`: more input is needed.
    pub(super) fn next(&mut self, bytes: &mut &[u8]) -> Result<Option<Version>, ProtocolError> {
        let (taken, rest) = bytes.split_at(bytes.len().min(HANDSHAKE_BYTES - self.length));
        *bytes = rest;
        self.bytes[self.length..self.length + taken.len()].copy_from_slice(taken);
        self.length += taken.len();
        let (first, offers) = self.bytes.split_first_chunk().expect("a handshake is longer than its magic");
        if self.length >= MAGIC.len() && *first != MAGIC {
            return Err(match first {
                _ if HTTP_METHODS.contains(&first) => ProtocolError::Http,
                [0x16, 0x03, ..] => ProtocolError::Tls,
                _ => ProtocolError::NotBolt,
            });
        }
        if self.length < HANDSHAKE_BYTES {
            return Ok(None);
        }
        let offers = offers.try_into().expect("the rest of a handshake are offers");
        Version::negotiate(offers).map(Some).ok_or(ProtocolError::NoCommonVersion)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn greet(bytes: &[u8], step: usize) -> Result<Option<Version>, ProtocolError> {
        let mut handshake = Handshake::default();
        for mut part in bytes.chunks(step) {
            if let Some(version) = handshake.next(&mut part)? {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    #[test]
    fn other_protocols_are_detected() {
        let bolt = [0x60, 0x60, 0xB0, 0x17, 0, 0, 4, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        let old = [0x60, 0x60, 0xB0, 0x17, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        let cases: [(&[u8], _); 8] = [
            (&bolt, Ok(Some(Version { major: 5, minor: 4 }))),
            (&old, Err(ProtocolError::NoCommonVersion)),
            (&bolt[..19], Ok(None)),
            (b"GET / HTTP/1.1\r\n", Err(ProtocolError::Http)),
            (b"PRI * HTTP/2.0\r\n", Err(ProtocolError::Http)),
            (&[0x16, 3, 1, 2, 0, 1], Err(ProtocolError::Tls)),
            (b"\0\0\0\0", Err(ProtocolError::NotBolt)),
            (b"GET", Ok(None)),
        ];
        for (bytes, expected) in cases {
            for step in [1, 3, 64] {
                assert_eq!(greet(bytes, step), expected, "{bytes:?}");
            }
        }
    }

    #[test]
    fn the_http_response_has_the_right_content_length() {
        let answer = std::str::from_utf8(HTTP_ANSWER).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("content-length: {}\r\n", body.len())), "{}", body.len());
    }
}
