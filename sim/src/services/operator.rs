//! Changes of groups and members.

use std::rc::Rc;

use kotoba_db_cluster::service::{Change, GroupId, ServiceError, Start};

use super::{
    ServiceWorkload,
    audit::Audited,
    clients::{Intent, Request},
    world::World,
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::Topic,
    cluster::id_of,
    situations::Situation,
};

const GROUPS_MAX: usize = 3;

impl<W: ServiceWorkload> World<W> {
    pub(super) fn change(&mut self, node: usize, group: GroupId, change: Change) {
        let tag = self.register(node, group, Intent::Change(change.clone()));
        self.service(node).change(group, change, tag);
    }

    pub(super) fn draw_operation(&mut self, node: usize) {
        let (group, spare) =
            (self.cluster.choices.one_of(Topic::Operator, 0, &self.groups), self.cluster.nodes.len() - 1);
        let (any, address) =
            (id_of(self.cluster.below(Topic::Operator, self.cluster.nodes.len())), self.address(spare));
        match self.cluster.below(Topic::Operator, 10) {
            1 | 2 if self.groups.len() < GROUPS_MAX => {
                let new = GroupId(self.ledgers.len() as u32 + 1);
                self.ledgers.insert(new, Rc::default());
                self.groups.push(new);
            }
            3 | 4 if group != self.groups[0] => self.groups.retain(|other| *other != group),
            5 => self.change(node, group, Change::AddVoter(id_of(spare), address)),
            6 => self.change(node, group, Change::AddLearner(id_of(spare), address)),
            7 if spare > 2 && !self.may_lose_disk => {
                self.change(node, group, Change::Remove(id_of(spare - 1)));
            }
            8 => self.change(node, group, Change::TransferLeadership(Some(any))),
            9 => self.change(node, group, Change::TransferLeadership(None)),
            _ => self.service(node).compact(group),
        }
    }

    /// Like an application that replays its catalogue, each process adds every group that ever was, and removes the dropped ones.
    pub(super) fn reconcile(&mut self, node: usize) {
        for (group, ledger) in self.ledgers.clone() {
            let is_busy = |it: &Request| {
                (it.node, it.group) == (node, group)
                    && matches!(it.intent, Intent::AddGroup | Intent::RemoveGroup)
            };
            let (is_dropped, founders) = (!self.groups.contains(&group), self.cluster.nodes.len() - 1);
            let is_skipped = is_dropped && self.cluster.below(Topic::Operator, 2) == 0;
            if self.cluster.process(node).is_none() || self.requests.values().any(is_busy) {
                continue;
            }
            let member = &mut self.members[node];
            if member.tried.insert(group) && !is_skipped {
                let start = match member.added.contains(&group) && !is_dropped {
                    true => Start::Resume,
                    false if node == founders => Start::Join,
                    false => Start::Bootstrap((0..founders).map(id_of).collect()),
                };
                let store = self.has_stores.then(|| Rc::clone(member.stores.entry(group).or_default()));
                let tag = self.register(node, group, Intent::AddGroup);
                self.service(node).add_group(group, start, Audited::open(ledger, store), tag);
            } else if is_dropped && !member.removed.contains(&group) {
                let tag = self.register(node, group, Intent::RemoveGroup);
                self.service(node).remove_group(group, tag);
            }
        }
    }

    pub(super) fn done(&mut self, request: &Request, result: &Result<(), ServiceError>) -> Verdict {
        let (member, group) = (&mut self.members[request.node], request.group);
        match (&request.intent, result) {
            (Intent::AddGroup, Ok(())) if !member.removed.contains(&group) => _ = member.added.insert(group),
            (Intent::AddGroup, Err(error))
                if !self.groups.contains(&group) && error.to_string().contains("was removed") => {}
            (Intent::RemoveGroup, Ok(())) => {
                member.removed.insert(group);
            }
            (Intent::AddGroup | Intent::RemoveGroup, Err(_))
                if self.cluster.nodes[request.node]
                    .life
                    .as_ref()
                    .is_some_and(|it| it.may_fail || it.is_stopping) => {}
            (Intent::Change(Change::TransferLeadership(_)), Ok(())) => {
                self.cluster.situations.count(Situation::HandedOver);
            }
            (Intent::Change(_), Ok(())) => self.cluster.situations.count(Situation::MembersChanged),
            (Intent::Change(_), Err(_)) => {}
            _ if let Some(failure) = self.ledgers[&group].borrow_mut().failure.take() => return Err(failure),
            _ => return Err(Violation::new(Check::Recovery, format!("{request:?} ends with {result:?}"))),
        }
        Ok(())
    }
}
