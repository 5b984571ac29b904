//! A transaction waits while another changes what it has just read or written.
//!
//! Concurrent clients do that by chance, and seldom to the one part of a read set that is missing. The serial replay is the check.

use std::time::Duration;

use madsim::time::timeout;
use tokio::sync::oneshot;

use super::{
    super::swarm::Feature,
    journal::Mode,
    singles,
    worker::{Planned, Turn, WAIT_TIMEOUT, Worker},
};
use crate::serial::statement::Statement;

/// The other write may be waiting for the transaction's own lock.
const WAIT_MAX: Duration = Duration::from_millis(150);

/// The transaction's end of the rendezvous.
pub(super) struct Interference {
    statement: oneshot::Sender<Statement>,
    done: oneshot::Receiver<()>,
}

impl Interference {
    pub(super) async fn with(self, statement: &Statement) {
        drop(self.statement.send(statement.clone()));
        drop(timeout(WAIT_MAX, self.done).await);
    }
}

pub(super) async fn run(worker: &Worker, turn: &mut Turn, has_searches: bool) {
    use Planned::{Again, Interference as Other, Read, Write};
    let first =
        if has_searches && turn.generator.one_in(2) { Planned::Given(turn.generator.search()) } else { Read };
    // Any other write reads properties, and would hide one that is missing from the read set.
    let blind = Planned::Given(Statement::Write(turn.generator.blind_write(1), false));
    let unrelated = if turn.generator.one_in(3) { Planned::UnrelatedWrite } else { blind };
    let plan = match turn.generator.below(12) {
        0..6 => vec![first, Other, unrelated],
        6 => vec![first, Other, Again],
        7 => vec![first, Other, Read, unrelated],
        8 => vec![first, Other, Write],
        9 => vec![unrelated, first, Other],
        10 => vec![Write, Other, Read],
        _ => vec![Write, Other, Write],
    };
    let ((statement, told), (finish, done)) = (oneshot::channel(), oneshot::channel());
    turn.interference = Some(Interference { statement, done });
    let waiting = async {
        worker.transact(turn, Mode::Explicit, plan).await;
        turn.interference = None;
    };
    let interfering = async {
        let Ok(statement) = told.await else { return };
        worker.journal().count("transactions-interfered-with");
        let has_singles = worker.has(Feature::SingleOperations);
        if has_singles && worker.below(3) == 1 {
            singles::delete_node(worker).await;
        } else {
            worker.run(WAIT_TIMEOUT, |generator| generator.write_against(&statement)).await;
        }
        drop::<oneshot::Sender<()>>(finish);
    };
    tokio::join!(waiting, interfering);
}
