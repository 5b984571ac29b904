//! A deterministic executor. Each step polls one chosen task and advances time by one.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    pin::{Pin, pin},
    rc::Rc,
    task::{Context, Poll, Waker},
};

use super::{cluster, world::World};
use crate::{check::Verdict, choice::Topic, refinement::Refinement};

/// Far more steps than any run needs that makes progress.
const STEPS_MAX: u64 = 300_000;

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// A task's handle to the run.
#[derive(Clone)]
pub(crate) struct Sim(Rc<Shared>);

struct Shared {
    world: RefCell<World>,
    spawned: RefCell<Vec<Task>>,
    /// How long the task that was just polled wants to sleep.
    sleep: Cell<u64>,
}

impl Sim {
    pub(crate) fn new(world: World) -> Self {
        Self(Rc::new(Shared { world: RefCell::new(world), spawned: RefCell::default(), sleep: Cell::new(0) }))
    }

    /// Runs all tasks until `main` ends or a check fails.
    pub(crate) fn block_on(&self, main: impl Future<Output = ()> + 'static) -> Verdict {
        let (main, mut refinement) = (self.spawn(|_| main), Refinement::default());
        let (mut ready, mut sleeping) = (VecDeque::<Task>::new(), BTreeMap::<(u64, u64), Task>::new());
        while main.get().is_none() {
            let now = self.with(World::tick);
            ensure!(
                now < STEPS_MAX,
                Liveness,
                "livelock after {now} steps: {}",
                self.with(|world| world.backlog())
            );
            ready.extend(self.0.spawned.take());
            while let Some(due) = sleeping.first_entry().filter(|first| first.key().0 <= now) {
                ready.push_back(due.remove());
            }
            // The calm choice is round robin.
            let chosen = self.with(|world| world.choices.below(Topic::Scheduling, 0, ready.len() as u64));
            let Some(mut task) = ready.remove(chosen as usize) else { continue };
            cluster::reset_work();
            if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                match self.0.sleep.take() {
                    0 => ready.push_back(task),
                    steps => drop(sleeping.insert((now + steps, now), task)),
                }
            }
            refinement.check(false)?;
            self.with(|world| world.violation.take()).map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    pub(crate) fn into_world(self) -> World {
        drop(self.0.spawned.take());
        Rc::into_inner(self.0).expect("all tasks are dropped").world.into_inner()
    }

    /// Accesses the world atomically.
    pub(crate) fn with<T>(&self, access: impl FnOnce(&mut World) -> T) -> T {
        access(&mut self.0.world.borrow_mut())
    }

    pub(crate) fn now(&self) -> u64 {
        self.with(|world| world.time)
    }

    /// Starts a task. The cell receives its result.
    pub(crate) fn spawn<F: Future + 'static>(
        &self,
        task: impl FnOnce(Self) -> F,
    ) -> Rc<Cell<Option<F::Output>>> {
        let (task, result) = (task(self.clone()), Rc::new(Cell::new(None)));
        let slot = Rc::clone(&result);
        self.0.spawned.borrow_mut().push(Box::pin(async move { slot.set(Some(task.await)) }));
        result
    }

    /// Yields to other tasks, for at least this many steps.
    pub(crate) async fn sleep(&self, steps: u64) {
        self.0.sleep.set(steps);
        let mut has_slept = false;
        poll_fn(|_| if std::mem::replace(&mut has_slept, true) { Poll::Ready(()) } else { Poll::Pending })
            .await;
    }

    /// Polls until there is a value.
    pub(crate) async fn until<T>(&self, mut poll: impl FnMut(&mut World) -> Option<T>) -> T {
        poll_fn(|_| self.with(&mut poll).map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Runs `work`, and drops it once `is_cancelled` holds.
    pub(crate) async fn unless<T>(
        &self,
        is_cancelled: impl Fn(&mut World) -> bool,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = pin!(work);
        poll_fn(|context| {
            if self.with(&is_cancelled) { Poll::Ready(None) } else { work.as_mut().poll(context).map(Some) }
        })
        .await
    }

    /// Runs `work` under the request timeout. A healed cluster has none, so that it cannot hide a livelock.
    pub(crate) async fn timeout<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let deadline = self.with(|world| world.time + world.profile.request_timeout);
        self.unless(|world| world.time > deadline && world.has_faults(), work).await
    }
}
