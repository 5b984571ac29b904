//! The simulation test of the lock service, as `docs/engine/your-own-state-machine.md` shows it.

use std::time::Duration;

use kotoba_db_cluster::service::{ServiceError, application::Application};
use kotoba_sim::Actor;

use crate::machine::{Command, LEASE, Locks};

/// A client may act as the holder of a token from the first time to the second.
#[derive(Clone, Debug)]
pub(crate) struct Held(u64, Duration, Duration);

pub(crate) async fn hold<M>(client: &Actor<M>) -> Result<(), ServiceError>
where
    M: Application<Command = Command, Reply = Option<u64>>,
{
    let mut command = Command::Acquire("door".into());
    for _ in 0..=client.below(3) {
        let sent = client.now();
        let Some(token) = client.propose(command).await?.value else { break };
        client.record(Held(token, client.now(), sent + LEASE));
        client.sleep(LEASE / 2).await;
        command = Command::Renew(token);
    }
    Ok(())
}

pub(crate) fn no_overlap(history: &[Held]) {
    for (at, earlier) in history.iter().enumerate() {
        for later in history[at..].iter().filter(|later| later.0 != earlier.0 && later.1 < later.2) {
            assert!(earlier.2 <= later.1 && earlier.0 < later.0, "two holders: {earlier:?} and {later:?}");
        }
    }
}

#[test]
fn a_lock_has_one_holder() {
    kotoba_sim::service::<Locks>().clients(3, hold).check(no_overlap).run();
}
