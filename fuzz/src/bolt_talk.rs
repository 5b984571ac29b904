//! Fuzzes one Bolt connection, between a client that sends arbitrary bytes and an embedder that answers in any way at any time.
//!
//! Nothing may panic. The embedder gets only log-on requests until one succeeds, and only requests that fit the connection's state. Each
//! message gets one reply, in order. Parameters survive a round trip through a result row.

mod client;
mod embedder;

use kotoba_db_cluster::bolt::{Connection, Limits, Settings};

use self::{
    client::{GREETING_BYTES, PULL, RESET, messages},
    embedder::Embedder,
};
use crate::{Situations, choices::Choices};

/// What the seeds must reach together.
pub const SITUATIONS: &[&str] = &[
    "no Bolt",
    "Bolt 4",
    "Bolt 5",
    "logged on again",
    "routed",
    "committed",
    "two results open",
    "interrupted",
    "ignored",
    "dismissed",
    "no room",
    "half a message",
    "too long",
    "too deep",
    "too much memory",
    "a time zone came back",
];

const SUCCESS: u8 = 0x70;
const RECORD: u8 = 0x71;
const IGNORED: u8 = 0x7E;
const FAILURE: u8 = 0x7F;

/// Bounds that short inputs reach.
const NARROW: Limits = Limits {
    message_bytes_max: 200,
    unauthenticated_bytes_max: 500,
    value_bytes_max: 2_000,
    depth_max: 4,
    results_max: 2,
    waiting_max: 3,
};

/// Runs one input.
pub fn run(input: &[u8]) -> Situations {
    let mut choices = Choices::new(input);
    let limits = if choices.once_in(2) { NARROW } else { Limits::default() };
    let mut embedder = Embedder::new(connection(limits));
    let mut sent = client::opening(&mut choices);
    embedder.receive(&sent);
    while !choices.are_over() && !embedder.connection.is_closed() {
        if choices.once_in(2) {
            let bytes = client::next(&mut choices);
            bytes.chunks(256 - choices.place(256)).for_each(|part| embedder.receive(part));
            sent.extend(bytes);
        } else {
            embedder.step(&mut choices);
        }
    }
    while embedder.step(&mut choices) {}
    let Embedder { mut connection, mut reached, .. } = embedder;
    if let Some(version) = connection.version() {
        reached.reach(if version.major == 4 { "Bolt 4" } else { "Bolt 5" });
        let output = connection.take_output();
        assert_eq!(output[..4], [0, 0, version.minor, version.major]);
        check_answers(&connection, &sent[GREETING_BYTES..], &output[4..], &mut reached);
    }
    reached
}

fn connection(limits: Limits) -> Connection {
    let (server, connection_id) = ("Neo4j/5".into(), "c".into());
    Connection::new(Settings { server, connection_id, silence_max: None, element_id: |_, _| {}, limits })
}

fn check_answers(connection: &Connection, sent: &[u8], output: &[u8], reached: &mut Situations) {
    let ((asked, is_cut), (answers, is_answer_cut)) = (messages(sent), messages(output));
    assert!(!is_answer_cut, "half an answer");
    let mut answered = 0;
    for answer in &answers {
        let request = asked.get(answered).map(Vec::as_slice);
        match answer[1] {
            RECORD => assert!(matches!(request, Some([_, PULL, ..])), "a row for {request:x?}"),
            SUCCESS => assert!(request.is_some(), "nothing was asked"),
            IGNORED => {
                assert!(!matches!(request, Some([0xB0, RESET])), "a RESET is ignored");
                reached.reach("ignored");
            }
            FAILURE => {
                let text = String::from_utf8_lossy(answer);
                reached.reach_if(text.contains("A message is longer"), "too long");
                reached.reach_if(text.contains("too deeply"), "too deep");
                reached.reach_if(text.contains("too much memory"), "too much memory");
            }
            tag => panic!("no server sends {tag:#x}"),
        }
        answered += usize::from(answer[1] != RECORD);
    }
    if !connection.is_closed() {
        assert_eq!(connection.is_within_message(), is_cut);
        reached.reach_if(is_cut, "half a message");
        // An oversized message is answered before its end arrives.
        assert!((asked.len()..=asked.len() + usize::from(is_cut)).contains(&answered), "{answered} answers");
        assert!(connection.has_room(), "all is answered, and nothing more would be read");
    }
}
