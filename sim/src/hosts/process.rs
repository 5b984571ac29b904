//! One interface to a `Member` and a `Host`.

use std::time::Duration;

use kotoba_db_cluster::{
    host::{Action, ConfigurationChange, Event, Host, Member, PacketError, ReplicaId, Storage, Task},
    raft::{GroupId, Now, PeerId, ReadMode, Replica},
    storage::wal::MemDisk,
};

use super::journal::{Journal, Tag};
use crate::{
    check::Verdict,
    cluster::{self, Polled},
};

pub(super) struct Process {
    pub(super) engine: Engine,
    pub(super) storage: Storage<MemDisk>,
}

pub(super) enum Engine {
    Member(Box<Member<Journal, Tag>>),
    Host(Box<Host<Journal, Tag>>),
}

/// What a client or an operator asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Call {
    Propose { bytes: usize },
    Read,
    AddVoter(ReplicaId),
    Remove(ReplicaId),
    Transfer(Option<ReplicaId>),
}

/// Calls a method that a host has with a group as its first argument.
macro_rules! call {
    ($process:expr, $method:ident($($group:expr)?; $($argument:expr),*)) => {
        match $process {
            Engine::Member(member) => member.$method($($argument),*),
            Engine::Host(host) => host.$method($($group,)? $($argument),*),
        }
    };
}

impl Engine {
    pub(super) fn call(&mut self, group: GroupId, call: Call, tag: Tag) {
        match (call, self) {
            (Call::Propose { bytes }, process) => {
                let mut command = tag.to_le_bytes().to_vec();
                command.resize(bytes, 0);
                call!(process, propose(group; command, tag));
            }
            (Call::Read, Self::Member(member)) => member.read((), tag),
            (Call::Read, Self::Host(host)) => {
                host.read(
                    group,
                    (),
                    if tag.is_multiple_of(2) { ReadMode::Lease } else { ReadMode::Index },
                    tag,
                );
            }
            (Call::AddVoter(id), process) => call!(process, add_voter(group; id, tag)),
            (Call::Remove(id), process) => {
                call!(process, reconfigure(group; ConfigurationChange::Remove(id), tag));
            }
            (Call::Transfer(to), process) => call!(process, transfer_leadership(group; to, tag)),
        }
    }

    pub(super) fn compact(&mut self, group: GroupId) {
        call!(self, compact(group;));
    }

    pub(super) fn replica(&self, group: GroupId) -> Option<&Replica> {
        call!(self, replica(group;))
    }

    pub(super) fn machine(&self, group: GroupId) -> Option<&Journal> {
        call!(self, machine(group;))
    }

    /// Returns the sender.
    pub(super) fn receive(&mut self, packet: Vec<u8>) -> Result<u64, PacketError> {
        match self {
            Self::Member(member) => member.receive(packet).map(|id| id.0),
            Self::Host(host) => host.receive(packet).map(|peer| peer.0),
        }
    }

    /// A member's error becomes the event by which a host reports it.
    fn poll(&mut self, uptime: Duration) -> Option<Action<Journal, Tag, PeerId>> {
        let member = match self {
            Self::Member(member) => member,
            Self::Host(host) => return host.poll(uptime),
        };
        Some(match member.poll(uptime).transpose()? {
            Ok(Action::Send { to, packet }) => Action::Send { to: PeerId(to.0), packet },
            Ok(Action::Task(task)) => Action::Task(task),
            Ok(Action::Reply { tag, result }) => Action::Reply { tag, result },
            Ok(Action::Reconfigured { tag, result }) => Action::Reconfigured { tag, result },
            Ok(Action::Event(event)) => Action::Event(event),
            Err(error) => Action::Event(Box::new(Event::Failed(GroupId(1), error))),
        })
    }
}

impl cluster::Process for Process {
    type Task = Task<Journal>;
    type Output = Action<Journal, Tag, PeerId>;

    fn poll(&mut self, uptime: Duration) -> Option<Polled<Self::Task, Self::Output>> {
        Some(match self.engine.poll(uptime)? {
            Action::Task(task) => Polled::Disk(task),
            action => Polled::Output(action),
        })
    }

    fn timeout(&self, uptime: Duration) -> Option<Duration> {
        match &self.engine {
            Engine::Member(member) => Some(member.timeout(uptime)),
            Engine::Host(host) => host.deadline().map(|deadline| deadline.since(Now::from(uptime).monotonic)),
        }
    }

    fn run(&mut self, task: Self::Task) -> Verdict {
        let completion = self.storage.run(task);
        call!(&mut self.engine, complete(; completion));
        Ok(())
    }

    fn disconnected(&mut self, id: ReplicaId) {
        match &mut self.engine {
            Engine::Member(member) => member.disconnected(id),
            Engine::Host(host) => host.disconnected(PeerId(id.0)),
        }
    }

    fn shut_down(&mut self) {
        call!(&mut self.engine, shut_down(;));
    }

    fn disks(&mut self) -> [&mut MemDisk; 2] {
        [self.storage.log.writer.disk_mut(), &mut self.storage.snapshots.disk]
    }
}
