//! The wire protocol. Clients and peers share one port, and nobody is authenticated.
//!
//! A client sends a line and gets a line; `cli.rs` lists them. A peer sends the line `peer`, and then packets, each after
//! its length (4 bytes, big-endian).

use std::{io, time::Duration};

use kotoba_db_cluster::host::{Bytes, PACKET_BYTES_MAX, ReplicaId, RequestError};

pub(crate) const PEER_GREETING: &[u8] = b"peer\n";
pub(crate) const LINE_BYTES_MAX: u64 = 1 << 20;
pub(crate) const CONNECTIONS_MAX: usize = 200;
/// The capacity of a member's inbox, and of its queue to each peer.
pub(crate) const QUEUE_MAX: usize = 256;
/// For connecting to a peer, and for each write.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) enum Request {
    /// A command of the store.
    Write(Bytes),
    Get(Bytes),
    Add(ReplicaId),
    Remove(ReplicaId),
    Stop,
}

impl Request {
    /// Parses a line. The error is the response to send.
    pub(crate) fn parse(line: &[u8]) -> Result<Self, &'static str> {
        let line = str::from_utf8(line).map_err(|_| "error a request must be UTF-8\n")?;
        let line = line.trim_end_matches(['\r', '\n']);
        let member = |id: &str| id.parse().map(ReplicaId).map_err(|_| "error an id must be a number\n");
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["put", _, _] | ["delete", _] => Ok(Self::Write(line.to_owned().into())),
            ["get", key] => Ok(Self::Get(key.to_owned().into())),
            ["add", id] => member(id).map(Self::Add),
            ["remove", id] => member(id).map(Self::Remove),
            ["stop"] => Ok(Self::Stop),
            _ => Err("error expected put KEY VALUE, get KEY, delete KEY, add ID, remove ID or stop\n"),
        }
    }
}

/// The last response to a client whose line is cut short. Executing that line would store a truncated value.
pub(crate) const INCOMPLETE: &[u8] = b"error a request must end with a newline, within 1 MiB\n";

pub(crate) fn response(result: Result<Option<Bytes>, RequestError>) -> String {
    match result {
        Ok(Some(value)) => format!("ok {}\n", String::from_utf8_lossy(&value)),
        Ok(None) => "ok\n".to_owned(),
        Err(RequestError::NotLeader(Some(leader))) => format!("redirect {}\n", leader.0),
        Err(error) => format!("error {error}\n"),
    }
}

pub(crate) fn frame(packet: &[u8]) -> Vec<u8> {
    let length = u32::try_from(packet.len()).expect("no packet exceeds PACKET_BYTES_MAX");
    [&length.to_be_bytes(), packet].concat()
}

/// A buffer for the packet that follows a frame's header.
pub(crate) fn packet_buffer(header: [u8; 4]) -> io::Result<Vec<u8>> {
    match u32::from_be_bytes(header) as usize {
        length @ ..=PACKET_BYTES_MAX => Ok(vec![0; length]),
        length => Err(io::Error::other(format!("a frame of {length} bytes exceeds the limit"))),
    }
}
