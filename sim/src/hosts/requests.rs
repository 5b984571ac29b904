//! What clients and operators ask for, and the checks of each outcome.

use kotoba_db_cluster::{
    host::{ReplicaId, RequestError, Response},
    raft::{GroupId, RoleKind},
};

use super::{journal::Tag, process::Call, world::World};
use crate::{
    check::{Check, Verdict, Violation},
    choice::Topic,
    cluster::MILLISECOND,
    history::{TrueTime, nanos},
    situations::Situation,
    trace::Kind,
};

/// A request's timeout may be noticed this late.
const TIMEOUT_SLACK: TrueTime = 1_000 * MILLISECOND;

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) node: usize,
    group: GroupId,
    call: Call,
    /// The count that clients had been told when it began.
    acknowledged: usize,
    deadline: TrueTime,
}

impl World {
    pub(super) fn leader(&self, group: GroupId) -> Option<usize> {
        let term_as_leader = |node: usize| {
            let role = self.cluster.process(node)?.engine.replica(group)?.role();
            (role.role == RoleKind::Leader).then_some((role.term, node))
        };
        (0..self.cluster.nodes.len()).filter_map(term_as_leader).max().map(|(_, node)| node)
    }

    pub(super) fn ask(&mut self, node: usize, group: GroupId, call: Call) {
        let acknowledged = self.ledger(group).borrow().acknowledged;
        let Some(process) = self.cluster.call(node) else { return };
        self.tags += 1;
        let (tag, config) = (self.tags, &self.config);
        process.engine.call(group, call, tag);
        let timeout =
            if matches!(call, Call::AddVoter(_)) { config.catch_up_timeout } else { config.request_timeout };
        let deadline = self.cluster.now + nanos(timeout) + TIMEOUT_SLACK;
        self.requests.insert(tag, Request { node, group, call, acknowledged, deadline });
        self.cluster.note(node, Kind::Client, format_args!("request {tag}: {call:?} in {group}"));
    }

    /// Makes some requests between two polls.
    pub(super) fn draw_requests(&mut self) {
        self.cluster.choices.next_turn_of_client(0);
        let group = self.cluster.choices.one_of(Topic::Client, 0, &self.groups);
        let any = self.cluster.below(Topic::Asked, self.cluster.nodes.len());
        let node = self.leader(group).filter(|_| self.cluster.below(Topic::Stray, 4) != 1).unwrap_or(any);
        for _ in 0..self.cluster.choices.one_of(Topic::Burst, 0, &[0, 1, 1, 1, 1, 3, 12]) {
            let (spare, some) =
                (self.cluster.nodes.len(), 1 + self.cluster.below(Topic::Client, self.cluster.nodes.len()));
            let [spare, some] = [spare, some].map(|id| ReplicaId(id as u64));
            let call = match self.cluster.below(Topic::Client, 100) {
                0..60 => Call::Propose {
                    bytes: self.cluster.choices.one_of(Topic::Client, 0, &[8, 8, 100, 1_500]),
                },
                // No id is used again once its removal was asked for.
                94 | 95 if self.has_operators && !self.removed.contains(&(group, spare)) => {
                    Call::AddVoter(spare)
                }
                96 if self.has_operators && some.0 % 2 == spare.0 % 2 => Call::Remove(some),
                97 if self.has_operators => Call::Transfer(Some(some)),
                98 if self.has_operators => Call::Transfer(None),
                99 => {
                    self.cluster.call(node).into_iter().for_each(|process| process.engine.compact(group));
                    continue;
                }
                _ => Call::Read,
            };
            let is_being_added =
                |request: &Request| request.group == group && matches!(request.call, Call::AddVoter(_));
            if let Call::Remove(id) = call {
                if id == spare && self.requests.values().any(is_being_added) {
                    continue;
                }
                self.removed.insert((group, id));
            }
            self.ask(node, group, call);
        }
    }

    /// `Ok(None)` is the outcome of a change of members or leaders.
    pub(super) fn answered(
        &mut self,
        node: usize,
        tag: Tag,
        result: &Result<Option<Response<usize>>, RequestError>,
    ) -> Verdict {
        self.cluster.note(node, Kind::Client, format_args!("request {tag}: {result:?}"));
        crate::probe::result(format_args!("{tag} {result:?}"));
        self.outcomes.push(result.as_ref().map(drop).map_err(Clone::clone));
        let fail = |check, what: &str| {
            Err(Violation::new(check, format!("request {tag} ends with {result:?}, {what}")))
        };
        let Some(Request { group, call, acknowledged, .. }) = self.requests.remove(&tag) else {
            return fail(Check::Answers, "but is not pending");
        };
        let (ledger, life) =
            (self.ledger(group), self.cluster.nodes[node].life.as_ref().expect("it has just answered"));
        let (mut ledger, replica) = (ledger.borrow_mut(), life.process.engine.replica(group));
        let members = replica.map(|replica| replica.configuration());
        let situation = match (call, result) {
            (Call::Propose { .. } | Call::Read, &Ok(Some(Response { index, value }))) => {
                let is_read = call == Call::Read;
                if value < acknowledged + usize::from(!is_read) {
                    return fail(Check::RealTime, &format!("after {acknowledged} was acknowledged"));
                }
                let is_at_index = value == ledger.commands.partition_point(|(applied, _)| *applied <= index);
                if !is_at_index || !is_read && ledger.commands[value - 1] != (index, tag) {
                    return fail(Check::Answers, "which is not what was applied there");
                }
                ledger.acknowledged = ledger.acknowledged.max(value);
                self.served.insert((group, is_read));
                if is_read { Situation::ReadAnswered } else { Situation::WriteAnswered }
            }
            (Call::Propose { .. } | Call::Read, Ok(None)) | (_, Ok(Some(_))) => {
                return fail(Check::Answers, &format!("but was {call:?}"));
            }
            (Call::Remove(id), Ok(None))
                if members.is_some_and(|members| members.members().contains(&id)) =>
            {
                return fail(Check::Answers, "but the member is not removed");
            }
            (Call::AddVoter(id), Ok(None))
                if members.is_some_and(|members| !members.voters.contains(&id)) =>
            {
                return fail(Check::Answers, "but the member is no voter");
            }
            (Call::AddVoter(_) | Call::Remove(_), Ok(None)) => Situation::MembersChanged,
            (Call::Transfer(_), Ok(None)) => Situation::HandedOver,
            (_, Err(RequestError::Unknown)) => Situation::GivenUp,
            (_, Err(error)) => {
                self.refused.push((group, tag));
                if *error != RequestError::Busy {
                    return Ok(());
                }
                Situation::RefusedBusy
            }
        };
        self.cluster.situations.count(situation);
        Ok(())
    }

    pub(super) fn check_deadlines(&self) -> Verdict {
        let overdue = self.requests.iter().find(|(_, request)| request.deadline < self.cluster.now);
        overdue.map_or(Ok(()), |(tag, request)| {
            Err(Violation::new(Check::Answers, format!("request {tag} outlasts its timeout: {request:?}")))
        })
    }

    pub(super) fn check_refusals(&self) -> Verdict {
        let applied =
            self.refused.iter().find(|(group, tag)| self.ledger(*group).borrow().tags.contains(tag));
        applied.map_or(Ok(()), |(_, tag)| {
            Err(Violation::new(Check::ExactlyOnce, format!("request {tag} was refused, and is applied")))
        })
    }
}
