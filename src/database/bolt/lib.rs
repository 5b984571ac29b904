//! Bolt, the protocol of Neo4j's drivers: the server's side of one connection, as a pure state machine. It must not do I/O or
//! run a statement.
//!
//! Bytes and responses go in, requests and bytes come out; there is no socket, clock, thread or randomness inside. It supports versions 4.4
//! and 5.0 to 5.4, and every current driver knows one of them.
//!
//! # The contract
//!
//! > **Answer each [`Request`], then poll for the next one. If [`Request::Reset`] comes before your answer, stop what you are
//! > doing and answer that instead.**
//!
//! # The loop of an embedder
//!
//! 1. Call [`Connection::new`] when a client has connected.
//! 2. Call [`Connection::poll_request`], and start the request.
//! 3. When it is done, answer with [`Connection::success`] or [`Connection::failure`], and go to 2. For [`Request::Pull`], first
//!    [`Connection::record`] rows while [`Connection::output_bytes`] is small, and send the output in between.
//! 4. If there is no request, or it is slow, send [`Connection::take_output`]. Then close the socket if the connection
//!    [is closed](Connection::is_closed).
//! 5. Wait for the request to finish, or for bytes while there [is room](Connection::has_room). [`Connection::receive`] them, and
//!    go to 2. When the client has closed its side, cancel its request and roll back.
//!
//! Clients pipeline messages, which become requests in order. After a failure, all messages up to the client's RESET are ignored.
//!
//! The embedder handles TLS and timeouts: it [dismisses](Connection::dismiss) a client that takes too long to [log
//! on](Connection::is_logged_on) or to [end a message](Connection::is_within_message).
//!
//! # Where to read
//!
//! | file | subject |
//! |---|---|
//! | `connection` | inputs and outputs |
//! | `state` | the protocol state machine |
//! | `handshake`, `version` | version negotiation |
//! | `chunks`, `waiting` | framing, and the queue of pipelined messages |
//! | `message`, `request` | client messages, and requests to the embedder |
//! | `answer`, `metadata` | responses |
//! | `pack`, `unpack`, `tag` | the PackStream codec |
//! | `limits` | memory limits |
#![forbid(unsafe_code)]

mod answer;
mod chunks;
mod connection;
mod handshake;
mod limits;
mod message;
mod metadata;
mod pack;
mod request;
mod state;
mod tag;
mod unpack;
mod version;
mod waiting;

pub use kotoba_query::{Notification, Severity};

pub use self::{
    answer::{RoutingTable, Success},
    connection::{Connection, Settings},
    handshake::ProtocolError,
    limits::Limits,
    request::{
        Access, Client, Credentials, Fetch, NotificationFilter, Request, ResultId, Route, Run,
        TransactionOptions,
    },
    version::Version,
};

#[cfg(test)]
mod tests;
