//! Bolt, the protocol of Neo4j's drivers: the server's side of one connection, as a pure state machine. It must not do I/O or
//! run a statement.
//!
//! Bytes and answers go in, requests and bytes come out; there is no socket, clock, thread or randomness inside. It speaks
//! versions 4.4 and 5.0 to 5.4, of which every driver in use knows one.
//!
//! # The contract
//!
//! > **Answer each [`Request`], then poll for the next one. If [`Request::Reset`] comes before your answer, stop what you are
//! > doing and answer that instead.**
//!
//! # The loop of an embedder
//!
//! 1. Start: [`Connection::new`] when a client has connected.
//! 2. [`Connection::poll_request`], and begin what is asked.
//! 3. When it is done, answer with [`Connection::success`] or [`Connection::failure`], and go to 2. [`Request::Pull`] wants
//!    rows before that: [`Connection::record`] them while [`Connection::output_bytes`] are few, and send what there is in
//!    between.
//! 4. If nothing is asked, or it takes its time: send [`Connection::take_output`]. Then close the connection if it [is
//!    closed](Connection::is_closed).
//! 5. Wait for an answer of your own, or for bytes while there [is room](Connection::has_room). [`Connection::receive`]
//!    them, and go to 2. When the client has closed its side, stop what it has asked for and roll back.
//!
//! Clients send several messages in one go, without waiting for answers; each is asked for when its turn comes. After a
//! failure all others up to the client's RESET are ignored.
//!
//! TLS is the embedder's business, and so is time: it [dismisses](Connection::dismiss) a client that takes too long to [log
//! on](Connection::is_logged_on) or to [end a message](Connection::is_within_message).
//!
//! # Where to read
//!
//! | file | subject |
//! |---|---|
//! | `connection` | what goes in and out |
//! | `state` | what may be asked when |
//! | `handshake`, `version` | the first bytes |
//! | `chunks`, `waiting` | messages on the wire, and those that wait |
//! | `message`, `request` | what clients send, and what of it is asked |
//! | `answer`, `metadata` | what they are told |
//! | `pack`, `unpack`, `tag` | values as bytes |
//! | `limits` | what a client may make a connection hold |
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
