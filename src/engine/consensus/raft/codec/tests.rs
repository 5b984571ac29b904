use proptest::{collection::vec, prelude::*};

use super::{
    testing::{body_without_payload, configuration, number, position},
    *,
};

fn heartbeat() -> impl Strategy<Value = Body> {
    (number(), number(), number(), 0..20_000_u32, any::<bool>()).prop_map(|(a, b, c, millis, is_request)| {
        if is_request {
            Body::Heartbeat(Heartbeat {
                commit: Index(a),
                round: Round(b),
                sent: Index(c),
                silence: Duration::from_millis(a),
                promise: Promise::from_millis(millis),
            })
        } else {
            let verified = (b > 0).then_some(Index(b));
            Body::HeartbeatReply(HeartbeatReply { round: Round(a), verified, promised: is_request })
        }
    })
}

fn append() -> impl Strategy<Value = Body> {
    (0..1000_u64, 0..1000_u64, vec((1..5_u64, 1..3_u64), 0..=2), number(), any::<(u64, u64, bool)>())
        .prop_map(|(index, term, parts, number, (created, bytes, without_payloads))| {
            let prev = Position::new(Index(index), Term(term));
            let (mut last, mut runs) = (prev, TermRuns::default());
            for (entries, terms) in parts {
                last = Position::new(Index(last.index.0 + entries), Term(last.term.0 + terms));
                assert!(runs.push(last));
            }
            let members = ConfigurationEntry { index: last.index, configuration: configuration() };
            let configurations = if last == prev { Vec::new() } else { vec![members] };
            Body::Append(Append {
                prev,
                entries: EntryRange { first: prev.index.next(), bytes, runs },
                configurations: configurations.into(),
                commit: Index(number),
                round: Round(number),
                created: NonZeroU64::new(created),
                without_payloads,
            })
        })
}

fn snapshot() -> impl Strategy<Value = Body> {
    (position(), 0..1000_u64, 1..1000_u64, 0..1000_u64, any::<bool>()).prop_map(
        |(position, offset, length, rest, delegated)| {
            let meta = SnapshotMeta { position, configuration: configuration() };
            if rest == 0 {
                return Body::LogStart(Box::new(meta));
            }
            let snapshot = SnapshotDescriptor { id: SnapshotId(5), meta, bytes: offset + length + rest };
            Body::SnapshotChunk(Box::new(SnapshotChunk { snapshot, offset, length, delegated }))
        },
    )
}

fn message() -> impl Strategy<Value = Message> {
    let body = prop_oneof![body_without_payload(), heartbeat(), append(), snapshot()];
    let message =
        |(from, to, body)| Message { from: ReplicaId(from), to: ReplicaId(to), term: Term(NUMBER_MAX), body };
    (any::<u64>(), any::<u64>(), body).prop_map(message)
}

proptest! {
    #[test]
    fn messages_arrive_as_sent(message in message()) {
        prop_assert_eq!(Message::decode(&message.encode()), Ok(message));
    }

    #[test]
    fn changed_bytes_never_panic(message in message(), changes in vec((any::<usize>(), any::<u8>()), 1..4)) {
        let mut bytes = message.encode();
        for (at, byte) in changes {
            let at = at % bytes.len();
            bytes[at] = byte;
        }
        if let Ok(other) = Message::decode(&bytes) {
            prop_assert_eq!(Message::decode(&other.encode()), Ok(other));
        }
    }
}

fn hex(message: &Message) -> alloc::string::String {
    message.encode().iter().map(|byte| alloc::format!("{byte:02x}")).collect()
}

#[test]
fn the_format_is_the_one_that_was_published() {
    let (from, to, term) = (ReplicaId(1), ReplicaId(300), Term(7));
    let of = |body| hex(&Message { from, to, term, body });
    let last = Position::new(Index(5), Term(6));
    let request =
        RequestVote { ballot: VoteKind::Vote, campaign_term: term, last, reason: CampaignReason::LeaderLost };
    assert_eq!(of(Body::RequestVote(request)), "0101ac0207000107050600");
    let append = Append {
        prev: last,
        entries: EntryRange { first: Index(6), bytes: 9, runs: TermRuns::one(Position::new(Index(8), term)) },
        configurations: Vec::new().into(),
        commit: Index(4),
        round: Round(3),
        created: None,
        without_payloads: false,
    };
    assert_eq!(of(Body::Append(append)), "0101ac0207020506010807090004030000");
    assert_eq!(of(Body::TimeoutNow(TimeoutNow { last })), "0101ac02070d0506");
}

#[test]
fn invalid_encodings_are_refused() {
    let good = Message {
        from: ReplicaId(1),
        to: ReplicaId(2),
        term: Term(3),
        body: Body::TimeoutNow(TimeoutNow { last: Position::ZERO }),
    };
    let mut bytes = good.encode();
    bytes.push(0);
    assert_eq!(Message::decode(&bytes), Err(MessageError::Malformed), "trailing bytes");
    bytes[0] = 9;
    assert_eq!(Message::decode(&bytes), Err(MessageError::Version(9)));
    assert_eq!(Message::decode(&[]), Err(MessageError::Malformed));
    let late = Message { term: Term(u64::MAX), ..good };
    assert_eq!(Message::decode(&late.encode()), Err(MessageError::Malformed), "a term that no log reaches");
}
