//! Transactions that update one node queue for it, once it is hot: after the first conflicts, all commit.

use std::sync::Arc;

use super::{
    journal::Mode,
    worker::{Planned, Worker},
};
use crate::{
    check::Check,
    serial::{
        pattern::{Element, Pattern, Selector},
        statement::{Change, Projection, Statement, Write},
    },
};

/// Transactions of each worker: while the node may become hot, and afterwards.
const TRANSACTIONS: usize = 2;
/// As in `txn`, where a larger footprint is coarse, and no read of it queues. A bound depends on its constant's name.
const EXACT_MAX: usize = 64;

/// Runs in a healthy cluster.
pub(super) async fn check(workers: Arc<[Worker]>) {
    let Some(node) = workers[0].begin_turn().generator.node() else { return };
    let reads_first = kotoba_base::bound!(EXACT_MAX, 4) > 4 && workers[0].below(2) == 0;
    if wave(&workers, &node, reads_first).await == 0 {
        return;
    }
    workers[0].journal().count("hot-keys-contended");
    let conflicts = wave(&workers, &node, reads_first).await;
    if conflicts > 0 {
        let what = format!("{conflicts} transactions on a hot node fail; they read it first: {reads_first}");
        workers[0].journal().fail(Check::Liveness, what);
    }
}

/// Returns the number of transactions that have not committed.
async fn wave(workers: &[Worker], node: &Element, reads_first: bool) -> usize {
    let pattern = Pattern::Nodes(Selector::Elements(vec![node.clone()]));
    let read = Statement::Read(pattern.clone(), Projection::Whole);
    let write = Statement::Write(Write::Update { pattern, limit: 1, change: Change::Increment }, true);
    let plan = Vec::from_iter(reads_first.then_some(read).into_iter().chain([write]).map(Planned::Given));
    let start = |worker: &Worker| {
        let (worker, plan) = (worker.clone(), plan.clone());
        madsim::task::spawn(async move {
            let mut failed = 0;
            for _ in 0..TRANSACTIONS {
                failed += usize::from(
                    !worker.transact(&mut worker.begin_turn(), Mode::Explicit, plan.clone()).await,
                );
            }
            failed
        })
    };
    let mut failed = 0;
    for task in Vec::from_iter(workers.iter().map(start)) {
        failed += task.await.expect("nobody kills a client");
    }
    failed
}
