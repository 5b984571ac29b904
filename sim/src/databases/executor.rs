//! A deterministic executor without wakers: a task is polled again at the earliest time that one of its futures sleeps until.
//!
//! The world is in a thread-local, so that the futures which use it are `Send`, as the jobs require.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    pin::{Pin, pin},
    rc::Rc,
    task::{Context, Poll, Waker},
};

use super::World;
use crate::{agenda::Agenda, check::Verdict, refinement::Refinement, transactions::cluster::reset_work};

/// Far more polls than any run needs that makes progress.
const POLLS_MAX: u64 = 2_000_000;

type Task = Pin<Box<dyn Future<Output = ()>>>;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    static SPAWNED: RefCell<Vec<Task>> = const { RefCell::new(Vec::new()) };
    static WAKE_AT: Cell<Option<u64>> = const { Cell::new(None) };
}

pub(super) fn enter<T>(world: World, run: impl FnOnce() -> T) -> (T, World) {
    WORLD.set(Some(world));
    let result = run();
    drop(SPAWNED.take());
    (result, WORLD.take().expect("it was set above"))
}

/// Accesses the world atomically.
pub(super) fn with<T>(access: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(|world| access(world.as_mut().expect("tasks run in a world")))
}

/// Runs all tasks until `main` ends or a check fails.
pub(super) fn block_on(main: impl Future<Output = ()> + 'static) -> Verdict {
    let (has_ended, mut agenda, mut refinement) = (spawn(main), Agenda::default(), Refinement::default());
    let (mut now, mut polls) = (0, 0);
    while !has_ended.get() {
        SPAWNED.take().into_iter().for_each(|task| agenda.plan(now, task));
        let mut task;
        (now, task) = agenda.pop().expect("the main task is waiting");
        with(|world| {
            world.time = now;
            world.choices.now(now * 1_000_000);
        });
        reset_work();
        if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            // A statement yields without sleeping.
            agenda.plan(WAKE_AT.get().unwrap_or(now), task);
        }
        WAKE_AT.set(None);
        refinement.check(false)?;
        with(|world| world.violation.take()).map_or(Ok(()), Err)?;
        polls += 1;
        ensure!(polls < POLLS_MAX, Liveness, "livelock after {now} ms");
    }
    Ok(())
}

/// Starts a task. The cell says whether it has ended.
pub(super) fn spawn(task: impl Future + 'static) -> Rc<Cell<bool>> {
    let has_ended = Rc::new(Cell::new(false));
    let flag = Rc::clone(&has_ended);
    SPAWNED.with_borrow_mut(|spawned| {
        spawned.push(Box::pin(async move {
            task.await;
            flag.set(true);
        }));
    });
    has_ended
}

pub(super) async fn sleep(millis: u64) {
    let until = with(|world| world.time).saturating_add(millis);
    poll_fn(|_| {
        if with(|world| world.time) >= until {
            return Poll::Ready(());
        }
        WAKE_AT.set(Some(WAKE_AT.get().map_or(until, |other| other.min(until))));
        Poll::Pending
    })
    .await;
}

/// Polls a condition every few milliseconds.
pub(super) async fn until(holds: impl Fn(&World) -> bool) {
    while !with(|world| holds(world)) {
        sleep(20).await;
    }
}

/// Runs `work`, and drops it when it is next due after `is_cancelled` holds.
pub(super) async fn unless<T>(
    is_cancelled: impl Fn(&World) -> bool,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    poll_fn(|context| match with(|world| is_cancelled(world)) {
        true => Poll::Ready(None),
        false => work.as_mut().poll(context).map(Some),
    })
    .await
}
