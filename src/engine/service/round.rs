//! One round of polls: dispatches the messages of other members and the actions of the host, then does the periodic work.

use alloc::{boxed::Box, collections::BTreeSet, string::ToString as _};
use core::time::Duration;

use kotoba_host::{Action, Event, PeerId, ReplicaId, SnapshotTask, Task, engine::SnapshotJob};

use crate::{
    Deduplicated, Output, Service, ServiceError, addresses, admission,
    application::Application,
    executor::{HostTag, RequestTag},
    group::Group,
    member::{GroupRequest, NO_GROUP},
    wire::{self, Message},
};

/// So many addresses fit into the smallest packet.
const ADDRESSES_PER_MESSAGE: usize = 3;

impl<M: Application, T> Service<M, T> {
    pub(crate) fn handle_messages(&mut self) {
        while let Some((from, message, body)) = self.inbox.pop_front() {
            match message {
                Message::Request(call, group, term, operation) => {
                    self.execute(RequestTag { requester: from, call, group }, term, operation, &body);
                }
                Message::Response(call, outcome) => self.on_attempt_result(call, outcome, &body),
                Message::Addresses(entries) => self.addresses.merge(from, entries),
                Message::Status(group, status) => self.on_status(from, group, status),
                Message::Admit(group, incarnation) => self.on_admit(from, group, incarnation),
                Message::Verdict(group, incarnation, verdict) => {
                    self.on_verdict(from, group, incarnation, verdict);
                }
                Message::Removed(group, index) => self.on_removed(group, index),
                Message::ClientAddress(address) => _ = self.gateway.addresses.insert(from, address),
                Message::AskWatermark(incarnation) => self.on_ask_watermark(from, incarnation),
                Message::Watermark(incarnation, watermark) => self.on_watermark(from, incarnation, watermark),
            }
        }
    }

    pub(crate) fn on_action(&mut self, action: Action<Deduplicated<M>, HostTag, PeerId>) {
        let output = match action {
            Action::Reply { tag, result } => return self.on_answer(tag, result),
            Action::Reconfigured { tag, result } => return self.on_changed(tag, result),
            Action::Send { to, mut packet } => {
                packet.push(wire::HOST);
                Output::Send { to: ReplicaId(to.0), packet }
            }
            Action::Task(task) => Output::Task(task),
            Action::Event(event) => {
                self.on_event(&event);
                Output::Event(event)
            }
        };
        self.outputs.push_back(output);
    }

    fn on_event(&mut self, event: &Event) {
        let (group, result) = match event {
            Event::Role(group, _) => {
                self.wakeups.insert((self.clock, *group));
                // The elections of many groups share one pass over the requests.
                self.requests.due =
                    self.requests.due.map(|due| due.min(self.clock + Duration::from_millis(1)));
                return;
            }
            Event::Members(..) => {
                self.gossip_due = self.clock;
                return;
            }
            Event::GroupAdded(group) => {
                self.groups.insert(*group, Group::default());
                self.attachments.remove(group);
                self.begin_admission(*group);
                self.visit(*group, None);
                self.gossip_due = self.clock;
                (group, Ok(()))
            }
            Event::GroupRemoved(group) => {
                self.groups.remove(group);
                self.admissions.forget(*group);
                (group, Ok(()))
            }
            // The next start finishes the removal.
            Event::Failed(group, _)
                if matches!(self.lifecycle.get(group), Some((GroupRequest::Remove, _))) =>
            {
                (group, Err(ServiceError::Unknown))
            }
            Event::Failed(group, _) => (group, Err(ServiceError::Refused(event.to_string()))),
            _ => return,
        };
        self.outputs.extend(self.lifecycle.remove(group).map(|(_, tag)| Output::Done { tag, result }));
    }

    pub(crate) fn end_round(&mut self) {
        self.is_round_over = true;
        while let Some(mut task) = self.host.poll_apply() {
            self.visit(task.group(), Some(task.parts().0));
            self.outputs.push_back(Output::Apply(task));
        }
        while let Some(group) = self.host.engine().next_changed() {
            self.visit(group, None);
        }
        self.wake_groups();
        self.ask_for_admission();
        if self.gossip_due <= self.clock {
            self.gossip();
        }
        while let Some((to, packet)) = self.codec.pop() {
            self.outputs.push_back(Output::Send { to, packet });
        }
        let writes = [
            (addresses::FILE, self.addresses.begin_write()),
            (admission::FILE, self.admissions.begin_write()),
        ];
        for (name, bytes) in writes.into_iter().filter_map(|(name, bytes)| Some((name, bytes?))) {
            let job = Box::new(SnapshotJob::ReplaceFile(name, bytes));
            let task = SnapshotTask { origin: self.origin, group: NO_GROUP, job };
            self.outputs.push_back(Output::Task(Task::Snapshot(task)));
        }
    }

    /// Sends the known addresses of all local groups' members to each of those members, and each group's status to its own.
    fn gossip(&mut self) {
        self.gossip_due = self.clock + self.settings.host.timing.election;
        self.addresses.writer.retry();
        self.admissions.writer.retry();
        self.ask_for_watermarks();
        self.serve_all_subscribers();
        let mut members = BTreeSet::from([self.settings.id]);
        for group in self.host.groups() {
            let Some(replica) = self.host.replica(group) else { continue };
            members.extend(replica.configuration().members());
            match replica.role().leader {
                Some(leader) => members.extend([leader]),
                // Without a leader, the replica's configuration may be stale.
                None => members.extend(self.addresses.members()),
            }
            // A machine's own storage may have flushed without a new entry.
            self.visit(group, None);
            self.send_status(group);
        }
        let known = self.addresses.select(members.iter().copied());
        let addresses = known.chunks(ADDRESSES_PER_MESSAGE).map(|some| Message::Addresses(some.to_vec()));
        let own = self.gateway.addresses.get(&self.settings.id).cloned();
        for message in addresses.chain(own.map(Message::ClientAddress)) {
            members
                .iter()
                .filter(|id| **id != self.settings.id)
                .for_each(|id| self.codec.push(*id, &message, &[]));
        }
    }
}
