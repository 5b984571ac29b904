//! Work that only the current leader may do.

use std::fmt;

use kotoba_consensus::raft::Term;
use kotoba_host::Response;

use super::{Server, driver::Responder};
use crate::{
    ServiceError,
    application::{Application, Encode},
    requests::{Caller, Session},
};

/// This member as the leader of one term.
pub struct Leader<M: Application> {
    server: Server<M>,
    term: Term,
}

impl<M: Application<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static> Server<M> {
    /// Runs `work` whenever this member leads the group. The work is cancelled when the term ends, and starts again in this member's next
    /// term. Returns the result of the first run that completes.
    ///
    /// A paused process learns late that its term has ended, so give [`Leader::term`] to other systems as a fencing token.
    ///
    /// # Errors
    /// `NotHere` when the member has stopped.
    pub async fn while_leader<R>(
        &self,
        mut work: impl AsyncFnMut(Leader<M>) -> R,
    ) -> Result<R, ServiceError> {
        let mut terms = self.shared.terms_led.clone();
        loop {
            let led = terms.wait_for(|terms| terms.contains_key(&self.group)).await;
            let term = led.map_err(|_| ServiceError::NotHere)?[&self.group];
            let ended = async { terms.wait_for(|terms| terms.get(&self.group) != Some(&term)).await.is_ok() };
            tokio::select! {
                biased;
                is_running = ended => if !is_running { return Err(ServiceError::NotHere) },
                result = work(Leader { server: self.clone(), term }) => return Ok(result),
            }
        }
    }
}

impl<M: Application<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static> Leader<M> {
    /// The term, which is higher than that of every earlier leader.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term.0
    }

    /// Proposes a command in this term only. It is never forwarded to a successor.
    ///
    /// # Errors
    /// See [`ServiceError`]. `Unavailable` if the term has ended.
    pub async fn propose(
        &self,
        command: impl Encode<M::Command>,
    ) -> Result<Response<M::Reply>, ServiceError> {
        let (session, command) = (Session::Leader(self.term), command.encode_command());
        self.server
            .call(|service, group, to| {
                service.submit_command(group, session, command, Caller::Local(Responder::Reply(to)));
            })
            .await?
    }
}

impl<M: Application> fmt::Debug for Leader<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader").field("term", &self.term).finish_non_exhaustive()
    }
}
