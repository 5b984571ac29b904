//! A `Service` as a process of the cluster.

use std::{any::Any, time::Duration};

use kotoba_db_cluster::{
    host::{ApplyCompletion, ApplyTask, ReplicaId, Task},
    service::{Deduplicated, Output, Service, application::Application},
    storage::wal::MemDisk,
};

use super::{Polled, Process, Storage};
use crate::check::{Verdict, Violation};

/// Runs an apply task, and may check it.
pub(crate) type ApplyHook<M> =
    Box<dyn Fn(ApplyTask<Deduplicated<M>>) -> Result<ApplyCompletion<Deduplicated<M>>, Violation>>;

pub(crate) struct ServiceProcess<M: Application> {
    pub(crate) service: Service<M, u64>,
    pub(crate) storage: Storage,
    pub(crate) apply: ApplyHook<M>,
}

impl<M: Application + 'static> Process for ServiceProcess<M> {
    /// Without the machine's type, so that one cluster can run several versions.
    type Task = Box<dyn Any>;
    type Output = Output<M, u64>;

    fn poll(&mut self, uptime: Duration) -> Option<Polled<Self::Task, Self::Output>> {
        Some(match self.service.poll(uptime)? {
            Output::Task(task) => Polled::Disk(Box::new(task)),
            Output::Apply(task) => Polled::Apply(Box::new(task)),
            output => Polled::Output(output),
        })
    }

    fn timeout(&self, uptime: Duration) -> Option<Duration> {
        Some(self.service.timeout(uptime))
    }

    fn run(&mut self, task: Self::Task) -> Verdict {
        match task.downcast::<Task<Deduplicated<M>>>() {
            Ok(task) => self.service.complete(self.storage.run(*task)),
            Err(task) => {
                self.service.complete_apply((self.apply)(*task.downcast().expect("a task of this process"))?);
            }
        }
        Ok(())
    }

    fn disconnected(&mut self, id: ReplicaId) {
        self.service.disconnected(id);
    }

    fn shut_down(&mut self) {
        self.service.shut_down();
    }

    fn disks(&mut self) -> [&mut MemDisk; 2] {
        self.storage.disks()
    }
}
