use tokio::{runtime::Builder, sync::mpsc};

use super::*;
use crate::{Interrupt, Step};

fn spin(tenant: u32) -> Interrupt {
    loop {
        if let Err(interrupt) = checkpoint(Step::Short, tenant, &|| false) {
            return interrupt;
        }
    }
}

#[test]
fn endless_polls_leave_the_runtime_free_are_bounded_and_can_be_cancelled() {
    const THREADS: usize = 6;
    for (mut builder, workers) in [
        (Builder::new_current_thread(), 1),
        (Builder::new_multi_thread(), 1),
        (Builder::new_multi_thread(), 3),
    ] {
        builder.worker_threads(workers).enable_all().build().unwrap().block_on(async {
            let scheduler = Scheduler::new(THREADS, 1);
            let (report, mut reports) = mpsc::unbounded_channel();
            let start = |_| {
                let report = report.clone();
                scheduler.spawn_client(|runner| {
                    runner.run(Box::pin(async move {
                        report.send(None).unwrap();
                        report.send(Some(spin(0))).unwrap();
                    }))
                })
            };
            let jobs: Vec<_> = (0..=THREADS).map(start).collect();
            let mut interrupts = Vec::new();
            for _ in 0..THREADS + 2 {
                interrupts.extend(reports.recv().await.unwrap());
            }
            assert_eq!(interrupts, [Interrupt::NoThread]);

            let yielding = async {
                for _ in 0..5000 {
                    checkpoint(Step::Short, 0, &|| false)?;
                    yield_now().await;
                }
                Ok::<_, Interrupt>(())
            };
            assert_eq!(scheduler.spawn(Box::pin(yielding)).await, Some(Ok(())), "short polls need no thread");

            drop(jobs);
            for _ in 0..THREADS {
                assert_eq!(reports.recv().await, Some(Some(Interrupt::Cancelled)));
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_tenant_gets_a_thread_while_another_holds_all() {
    const THREADS: usize = 4;
    let scheduler = Scheduler::new(THREADS, 1);
    let (report, mut reports) = mpsc::unbounded_channel();
    let start = |_| {
        let report = report.clone();
        scheduler.spawn_client(|runner| runner.run(Box::pin(async move { _ = report.send(spin(1)) })))
    };
    let _jobs: Vec<_> = (0..=THREADS).map(start).collect();
    assert_eq!(reports.recv().await, Some(Interrupt::NoThread));
    for (tenant, expected) in [(1, Err(Interrupt::NoThread)), (2, Ok(()))] {
        let long = async move { checkpoint(Step::Long, tenant, &|| false) };
        assert_eq!(scheduler.spawn(Box::pin(long)).await, Some(expected));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_short_job_runs_on_the_worker() {
    let thread = || async { std::thread::current().id() };
    let worker = tokio::spawn(thread()).await.ok();
    assert_eq!(Scheduler::new(1, 0).spawn(Box::pin(thread())).await, worker);
}

#[tokio::test]
async fn an_attempt_tells_an_overrun_from_other_errors() {
    assert_eq!(attempt(std::pin::pin!(async { Err::<(), _>(spin(0)) })).await, None);
    assert_eq!(attempt(std::pin::pin!(async { Err::<(), _>(7) })).await, Some(Err(7)));
}

#[test]
fn a_job_that_has_given_up_does_not_queue_for_a_slot() {
    assert!(Slots::new(1).acquire(0, Duration::ZERO, &|| true).is_none());
}
