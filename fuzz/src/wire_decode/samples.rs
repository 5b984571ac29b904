//! Valid encodings, from which the seeds of this target start.

use std::time::Duration;

use kotoba_db_cluster::{
    fuzzing::{PeerFrame, PeerMessage, encode_frame},
    graph::{Block, Cid, EdgeBlock, Generation, NodeBlock, Value, VersionBlock},
    placement::{GenesisMember, Incarnation, MetaCommand, MetaState, NodeId},
    raft::{
        Append, Body, BootEpoch, Configuration, ConfigurationEntry, EntryRange, GroupId, Heartbeat, Index,
        Message, Position, ReplicaId, Round, Term, TermRuns,
    },
    storage::wal::EntryKind,
};
use kotoba_db_cluster_proto::v1;
use prost::Message as _;

use super::{DECODERS, Decoder, sample_commands, sample_stream};

/// One of each format.
pub(crate) fn encodings() -> Vec<Vec<u8>> {
    let commands: Vec<_> =
        sample_commands().iter().map(|command| (Decoder::Command, command.encode().to_vec())).collect();
    let more = [
        (Decoder::Peer, encode_frame(&peer_frame()).encode_to_vec()),
        (Decoder::Client, client_request()),
        (Decoder::Configuration, members().encode()),
        (Decoder::Snapshot, sample_stream()),
        (Decoder::Meta, meta()),
        (Decoder::Cid, Cid::of(b"a block").to_string().into_bytes()),
    ];
    let blocks = blocks().into_iter().map(|block| (Decoder::Block, block));
    // Per stream version, one change: a row is copied, or gets another row's value. These inputs are short, so most
    // mutations hit a choice that matters.
    let rows = [(0, 1), (0, 2), (1, 1), (1, 2)]
        .map(|(version, change)| (Decoder::Rows, vec![version, 1, 0, change, 0, 0, 0, 0]));
    commands
        .into_iter()
        .chain(more)
        .chain(blocks)
        .chain(rows)
        .map(|(decoder, bytes)| behind(decoder, &bytes))
        .collect()
}

fn behind(decoder: Decoder, bytes: &[u8]) -> Vec<u8> {
    let place = DECODERS.iter().position(|&known| known == decoder).expect("every decoder is listed");
    let first = u8::try_from(place).expect("there are few decoders");
    [&[first], bytes].concat()
}

fn members() -> Configuration {
    let learners = vec![ReplicaId(4)];
    let voters = Configuration::of_voters((1..=3).map(ReplicaId)).expect("some voters");
    Configuration { learners, ..voters }
}

fn peer_frame() -> PeerFrame {
    let say = |body, entries| PeerMessage {
        group: GroupId(1),
        message: Message { from: ReplicaId(2), to: ReplicaId(1), term: Term(2), body },
        entries,
        chunk: None,
    };
    let mut runs = TermRuns::default();
    assert!(runs.push(Position::new(Index(2), Term(1))) && runs.push(Position::new(Index(3), Term(2))));
    let entry = ConfigurationEntry { index: Index(3), configuration: members() };
    let append = Append {
        prev: Position::new(Index(1), Term(1)),
        entries: EntryRange { first: Index(2), bytes: 0, runs },
        configurations: vec![entry].into(),
        commit: Index(2),
        round: Round(1),
        created: None,
        without_payloads: false,
    };
    let entries = vec![
        (EntryKind::Normal, b"payload".as_slice().into()),
        (EntryKind::Configuration, members().encode().into()),
    ];
    let silence = Duration::from_secs(5);
    let heartbeat = Heartbeat { commit: Index(2), round: Round(2), sent: Index(3), silence, promise: None };
    let messages = vec![say(Body::Append(append), entries), say(Body::Heartbeat(heartbeat), Vec::new())];
    PeerFrame {
        messages,
        life: BootEpoch(3),
        members: vec![(GroupId(1), vec![ReplicaId(2)], vec![ReplicaId(3)])],
    }
}

fn client_request() -> Vec<u8> {
    let create = v1::CreateNode { key: "k".to_owned(), ..v1::CreateNode::default() };
    let operation = v1::Operation { kind: Some(v1::operation::Kind::CreateNode(create)) };
    let request =
        v1::ClientRequest { client_id: "me".to_owned(), operation: Some(operation), ..Default::default() };
    [&[0], request.encode_to_vec().as_slice()].concat()
}

fn blocks() -> Vec<Vec<u8>> {
    let properties = [("a".to_owned(), Value::Array(vec![Value::Null, Value::Int(-1), Value::Float(0.5)]))];
    let properties = std::collections::BTreeMap::from(properties);
    let node = NodeBlock { key: Some("k".to_owned()), properties: properties.clone() }.encode();
    let node = node.expect("canonical").to_vec();
    let cid = Cid::of(&node);
    let (source_generation, target_generation) = (Generation::FIRST, Generation::FIRST);
    let label = "l".to_owned();
    let edge = EdgeBlock {
        label,
        source: cid,
        target: cid,
        source_generation,
        target_generation,
        properties: properties.clone(),
    };
    let version = VersionBlock {
        identity: cid,
        previous: cid,
        generation: Generation::FIRST,
        deleted: false,
        properties,
    };
    let blocks =
        vec![node, edge.encode().expect("canonical").to_vec(), version.encode().expect("canonical").to_vec()];
    assert!(blocks.iter().all(|block| Block::decode(block).is_ok()));
    blocks
}

fn meta() -> Vec<u8> {
    let member = |number: u8| GenesisMember {
        node_id: NodeId(format!("n{number}")),
        address: format!("h:{number}"),
        incarnation: Incarnation([number; 16]),
    };
    let members: Vec<_> = (1..=2).map(member).collect();
    let state = MetaState::genesis(&members, 2, 2).expect("two nodes make a cluster").encode();
    let node_id = NodeId("n1".to_owned());
    let command =
        MetaCommand::ReplaceNode { node_id, address: "h:9".to_owned(), incarnation: Incarnation([9; 16]) };
    let command = command.encode();
    [&[u8::try_from(command.len()).expect("short")], command.as_slice(), &state].concat()
}
