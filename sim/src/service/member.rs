//! A member of any version of the user's machine, without its type.

use std::{any::Any, cell::RefCell, rc::Rc, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    raft::Status,
    service::{Bytes, Change, Disks, Event, GroupId, Output, ReplicaId, Service, ServiceError, Settings},
    storage::wal::MemDisk,
};

use super::{
    Disk, Simulated,
    audit::{Audit, Log, Open},
};
use crate::{
    check::{Check, Verdict, Violation},
    cluster::{Polled, Process, ServiceProcess, Storage},
};

const GROUP: GroupId = GroupId(1);
/// The tags of the requests that are no client's.
const START: u64 = 0;
const OPERATOR: u64 = u64::MAX;

/// Prepares a version for one run.
pub(super) type Program = Box<dyn Fn(Log) -> Box<dyn Version> + Sync>;

pub(super) fn program<M: Simulated>(open: impl Fn(Disk) -> M + Send + Sync + 'static) -> Program {
    let open: Open<M> = Arc::new(open);
    Box::new(move |log| {
        let audit = Rc::new(RefCell::new(Audit::new(Arc::clone(&open), log)));
        Box::new(Audited { open: Arc::clone(&open), audit })
    })
}

pub(super) trait Version {
    /// Starts a member with the same command line as on its first day.
    fn start(
        &self,
        settings: Settings,
        disks: Disks<MemDisk>,
        own: Disk,
    ) -> Result<Box<dyn Member>, Violation>;
    fn check_replay(&self, size: &mut dyn FnMut() -> usize) -> Verdict;
}

struct Audited<M> {
    open: Open<M>,
    audit: Rc<RefCell<Audit<M>>>,
}

impl<M: Simulated> Version for Audited<M> {
    fn start(
        &self,
        settings: Settings,
        disks: Disks<MemDisk>,
        own: Disk,
    ) -> Result<Box<dyn Member>, Violation> {
        let (start, audit) = (settings.bootstrap(), Rc::clone(&self.audit));
        let (mut service, storage) = Service::open(settings.clone(), disks, Duration::ZERO)
            .map_err(|error| Violation::new(Check::Recovery, format!("a member does not start: {error}")))?;
        service.add_group(GROUP, start, (self.open)(own), START);
        service.advertise((settings.id.0 - 1).to_string());
        Ok(Box::new(Typed(ServiceProcess {
            service,
            storage: Storage::BuiltIn(storage),
            apply: Box::new(move |task| audit.borrow_mut().apply(task)),
        })))
    }

    fn check_replay(&self, size: &mut dyn FnMut() -> usize) -> Verdict {
        self.audit.borrow_mut().check_replay(size)
    }
}

pub(super) enum MemberOutput {
    Send(ReplicaId, Vec<u8>),
    /// The response to a client's call.
    Served(u64, Vec<u8>),
    Started(Result<(), ServiceError>),
    Event(Box<Event>),
}

/// A process whose machine's type is hidden.
pub(super) trait Member: Process<Task = Box<dyn Any>, Output = MemberOutput> {
    fn receive(&mut self, packet: Vec<u8>);
    fn serve(&mut self, request: &Bytes, call: u64);
    fn transfer_leadership(&mut self);
    fn compact(&mut self);
    fn status(&self) -> Option<Status>;
}

struct Typed<M: Simulated>(ServiceProcess<M>);

impl<M: Simulated> Member for Typed<M> {
    fn receive(&mut self, packet: Vec<u8>) {
        self.0.service.receive(packet).expect("members read each other's packets");
    }

    fn serve(&mut self, request: &Bytes, call: u64) {
        self.0.service.serve(request, call);
    }

    fn transfer_leadership(&mut self) {
        self.0.service.change(GROUP, Change::TransferLeadership(None), OPERATOR);
    }

    fn compact(&mut self) {
        self.0.service.compact(GROUP);
    }

    fn status(&self) -> Option<Status> {
        self.0.service.metrics(GROUP).map(|metrics| metrics.status)
    }
}

/// The methods of [`Process`] but `poll`, passed on to another one.
macro_rules! delegate {
    ($self:ident => $inner:expr) => {
        fn timeout(&$self, uptime: Duration) -> Option<Duration> {
            $inner.timeout(uptime)
        }

        fn run(&mut $self, task: Self::Task) -> Verdict {
            $inner.run(task)
        }

        fn disconnected(&mut $self, id: ReplicaId) {
            $inner.disconnected(id);
        }

        fn shut_down(&mut $self) {
            $inner.shut_down();
        }

        fn disks(&mut $self) -> [&mut MemDisk; 2] {
            $inner.disks()
        }
    };
}

impl<M: Simulated> Process for Typed<M> {
    type Task = Box<dyn Any>;
    type Output = MemberOutput;

    fn poll(&mut self, uptime: Duration) -> Option<Polled<Self::Task, MemberOutput>> {
        let output = loop {
            break match self.0.poll(uptime) {
                Some(Polled::Disk(task)) => return Some(Polled::Disk(task)),
                Some(Polled::Apply(task)) => return Some(Polled::Apply(task)),
                Some(Polled::Output(Output::Send { to, packet })) => MemberOutput::Send(to, packet),
                Some(Polled::Output(Output::Done { tag: START, result })) => MemberOutput::Started(result),
                Some(Polled::Output(Output::Event(event))) => MemberOutput::Event(event),
                Some(Polled::Output(_)) => continue,
                None => {
                    self.0.service.poll_served().map(|(call, bytes)| MemberOutput::Served(call, bytes))?
                }
            };
        };
        Some(Polled::Output(output))
    }

    delegate!(self => self.0);
}

impl Process for Box<dyn Member> {
    type Task = Box<dyn Any>;
    type Output = MemberOutput;

    fn poll(&mut self, uptime: Duration) -> Option<Polled<Self::Task, MemberOutput>> {
        (**self).poll(uptime)
    }

    delegate!(self => (**self));
}
