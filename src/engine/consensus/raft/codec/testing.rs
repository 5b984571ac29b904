//! Random messages, for the tests of this encoding and of the protobuf one.

use proptest::prelude::*;

use super::*;

pub fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..10_u64, 0..=NUMBER_MAX]
}

pub fn position() -> impl Strategy<Value = Position> {
    (number(), number()).prop_map(|(index, term)| Position::new(Index(index), Term(term)))
}

fn ballot() -> impl Strategy<Value = VoteKind> {
    prop_oneof![Just(VoteKind::PreVote), Just(VoteKind::Vote)]
}

fn reason() -> impl Strategy<Value = CampaignReason> {
    prop_oneof![Just(CampaignReason::LeaderLost), Just(CampaignReason::Transfer)]
}

pub fn body_without_payload() -> impl Strategy<Value = Body> {
    prop_oneof![
        (ballot(), number(), position(), reason()).prop_map(|(ballot, term, last, reason)| {
            Body::RequestVote(RequestVote { ballot, campaign_term: Term(term), last, reason })
        }),
        position().prop_map(|last| Body::TimeoutNow(TimeoutNow { last })),
        (ballot(), number(), any::<bool>()).prop_map(|(ballot, term, granted)| {
            Body::RequestVoteReply(RequestVoteReply { ballot, campaign_term: Term(term), granted })
        }),
        (number(), number()).prop_map(|(index, round)| {
            let outcome = AppendOutcome::Accepted(Index(index));
            Body::AppendReply(AppendReply { outcome, round: Round(round) })
        }),
        (number(), position(), number()).prop_map(|(prev, hint, round)| {
            let outcome = AppendOutcome::Rejected { prev: Index(prev), hint };
            Body::AppendReply(AppendReply { outcome, round: Round(round) })
        }),
        (position(), any::<u64>()).prop_map(|(position, next_offset)| {
            Body::SnapshotReply(SnapshotReply { position, next_offset })
        }),
        (any::<u64>(), any::<u64>(), any::<bool>()).prop_map(|(boot, number, leased)| {
            let id = ReadIndexId { boot: BootEpoch(boot), number };
            let mode = if leased { ReadMode::Lease } else { ReadMode::Index };
            Body::ReadIndex(ReadIndex { id, mode })
        }),
        (number(), 0..9_u64, any::<u64>(), 0..3_u8).prop_map(|(at, bytes, to, kind)| {
            let position = Position::new(Index(at), Term(1));
            let meta = SnapshotMeta { position, configuration: configuration() };
            let snapshot = SnapshotDescriptor { id: SnapshotId(to), meta, bytes: 100 };
            let chunk = Box::new(SnapshotChunk { snapshot, offset: 20, length: 80, delegated: true });
            let built = BuiltSnapshot { id: SnapshotId(to), index: Index(at), bytes };
            Body::Delegate(Box::new(match kind {
                0 => Delegate::Prepare { at_least: Index(at) },
                1 => Delegate::Ready((bytes > 0).then_some(built)),
                _ => Delegate::Send { to: ReplicaId(to), chunk },
            }))
        }),
        (any::<u64>(), any::<u64>(), number()).prop_map(|(boot, number, index)| {
            let id = ReadIndexId { boot: BootEpoch(boot), number };
            Body::ReadIndexReply(ReadIndexReply { id, index: (index > 0).then_some(Index(index)) })
        }),
    ]
}

pub fn configuration() -> Configuration {
    Configuration::of_voters([ReplicaId(1), ReplicaId(4), ReplicaId(6)]).expect("three voters")
}
