//! Commands, retries and reads at any member, and the checks of each outcome.

use kotoba_db_cluster::service::{Change, GroupId, Index, Response, ServiceError, StateMachine};

use super::{
    ServiceWorkload,
    audit::{Audited, CommandId},
    world::{Tag, World},
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::Topic,
    cluster::MILLISECOND,
    history::{TrueTime, nanos},
    machine::Call,
    situations::Situation,
    trace::Kind,
};

pub(super) const CLIENTS: usize = 5;

#[derive(Clone, Debug)]
pub(super) enum Intent {
    Read,
    /// In the member's own session.
    Propose(CommandId),
    /// With its client and sequence number.
    ProposeOnce(usize, usize),
    Change(Change),
    AddGroup,
    RemoveGroup,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) node: usize,
    pub(super) group: GroupId,
    pub(super) intent: Intent,
    acknowledged: Index,
    began: TrueTime,
}

/// A command in a client's session.
#[derive(Clone, Debug)]
pub(super) struct Command {
    id: CommandId,
    group: GroupId,
    bytes: Vec<u8>,
    began: TrueTime,
    is_over: bool,
}

impl<W: ServiceWorkload> World<W> {
    pub(super) fn register(&mut self, node: usize, group: GroupId, intent: Intent) -> Tag {
        self.tags += 1;
        let (tag, acknowledged) = (self.tags, self.ledgers[&group].borrow().acknowledged);
        self.cluster.note(node, Kind::Client, format_args!("request {tag}: {intent:?} in {group}"));
        self.requests.insert(tag, Request { node, group, intent, acknowledged, began: self.cluster.now });
        tag
    }

    pub(super) fn propose(&mut self, node: usize, group: GroupId, command: &[u8]) {
        let tag = self.register(node, group, Intent::Propose(self.tags + 1));
        self.service(node).propose(group, [&tag.to_le_bytes(), command].concat(), tag);
    }

    pub(super) fn read(&mut self, node: usize, group: GroupId, query: <Audited<W> as StateMachine>::Query) {
        let tag = self.register(node, group, Intent::Read);
        self.service(node).read(group, query, tag);
    }

    pub(super) fn draw_request(&mut self, node: usize) {
        // The last clients are rare, so that their sessions expire.
        let client =
            self.cluster.below(Topic::Client, CLIENTS).min(self.cluster.below(Topic::Client, CLIENTS));
        let group = self.cluster.choices.one_of(Topic::Client, 0, &self.groups);
        let command = match W::call(&W::draw(&mut self.cluster.choices, client as u32, self.tags)) {
            Call::Read(query) => return self.read(node, group, Some(query)),
            Call::Propose(command) => [&[0], &command[..]].concat(),
        };
        let count = self.clients[client].len();
        let is_open = |last: &Command| !last.is_over && self.groups.contains(&last.group);
        let is_open = self.clients[client].last().is_some_and(is_open);
        let sequence = match self.cluster.below(Topic::Client, 8) {
            0..3 => return self.propose(node, group, &command),
            3 if count > 0 => count - 1 - self.cluster.below(Topic::Client, count.min(4)),
            _ if is_open => count - 1,
            _ => count,
        };
        if sequence == count {
            let id = self.tags + 1;
            self.clients[client].push(Command {
                id,
                group,
                bytes: [&id.to_le_bytes(), &command[..]].concat(),
                began: self.cluster.now,
                is_over: false,
            });
        } else {
            self.cluster.situations.count(Situation::Retried);
        }
        let Command { group, bytes, .. } = self.clients[client][sequence].clone();
        let tag = self.register(node, group, Intent::ProposeOnce(client, sequence));
        self.service(node).propose_once(group, &client.to_string(), sequence as u64, bytes, tag);
    }

    pub(super) fn answered(
        &mut self,
        request: &Request,
        result: &Result<Response<<Audited<W> as StateMachine>::Reply>, ServiceError>,
    ) -> Verdict {
        let fail = |check, what: &str| {
            Err(Violation::new(check, format!("{request:?} ends with {result:?}, {what}")))
        };
        let (mut command, mut may_expire) = (None, false);
        match request.intent {
            Intent::Read => {}
            Intent::Propose(id) => command = Some(id),
            Intent::ProposeOnce(client, sequence) => {
                may_expire |= (self.clients[client].len() - sequence) as u64 > self.settings.session_window;
                let sent = &mut self.clients[client][sequence];
                may_expire |= self.cluster.now - sent.began >= nanos(self.settings.session_timeout);
                sent.is_over |=
                    matches!(result, Ok(_) | Err(ServiceError::Expired | ServiceError::BadReply(_)));
                command = Some(sent.id);
            }
            Intent::Change(_) | Intent::AddGroup | Intent::RemoveGroup => {
                return fail(Check::Answers, "a reply");
            }
        }
        let mut ledger = self.ledgers[&request.group].borrow_mut();
        let situation = match result {
            Ok(Response { index, value: (last, reply) }) => {
                if *last < request.acknowledged && !matches!(request.intent, Intent::ProposeOnce(..)) {
                    return fail(Check::RealTime, "which is older than what was acknowledged");
                }
                let is_first = |id| {
                    ledger
                        .executions
                        .get(index)
                        .is_some_and(|it| it.command == id && it.reply == format!("{reply:?}"))
                };
                if *last != ledger.last_command(*index) || !command.is_none_or(is_first) {
                    return fail(Check::Answers, "which is not what was applied there");
                }
                ledger.acknowledged = ledger.acknowledged.max(*last);
                if command.is_some() { Situation::WriteAnswered } else { Situation::ReadAnswered }
            }
            Err(ServiceError::Unknown) if command.is_some() => Situation::GivenUp,
            // A machine may store a command just before a crash, which then loses the reply.
            Err(ServiceError::BadReply(_))
                if self.has_stores && command.is_some_and(|id| ledger.indexes.contains_key(&id)) =>
            {
                return Ok(());
            }
            Err(ServiceError::Expired) if may_expire => Situation::RefusedAsOver,
            Err(error @ (ServiceError::Unavailable | ServiceError::Busy | ServiceError::NotHere)) => {
                if let Intent::Propose(id) = request.intent {
                    self.refused.push((request.group, id));
                }
                if *error == ServiceError::Busy { Situation::RefusedBusy } else { return Ok(()) }
            }
            Err(_) => return fail(Check::Answers, "without a cause"),
        };
        self.cluster.situations.count(situation);
        Ok(())
    }

    pub(super) fn check_requests(&self) -> Verdict {
        let is_overdue = |request: &&Request| {
            let timeout = match request.intent {
                Intent::AddGroup | Intent::RemoveGroup => return false,
                Intent::Change(Change::AddVoter(..)) => self.settings.host.catch_up_timeout,
                _ => self.settings.host.request_timeout,
            };
            self.cluster.now > request.began + nanos(timeout) + 100 * MILLISECOND
        };
        if let Some(request) = self.requests.values().find(is_overdue) {
            return Err(Violation::new(Check::Answers, format!("{request:?} outlasts its timeout")));
        }
        let applied =
            self.refused.iter().find(|(group, id)| self.ledgers[group].borrow().indexes.contains_key(id));
        applied.map_or(Ok(()), |(_, id)| {
            Err(Violation::new(Check::ExactlyOnce, format!("command {id} was refused, and is applied")))
        })
    }
}
