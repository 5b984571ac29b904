//! Checks that a request takes effect once, however often it appears in the log, and always gets its first answer (Raft thesis, section
//! 6.3).

use std::fmt::Debug;

use kotoba_base::hashed::HashMap;
use kotoba_db_cluster::raft::{GroupId, Index};

use super::{Check, Verdict, Violation};
use crate::machine::Request;

/// The answer of each request at its first commit.
#[derive(Clone, Debug)]
pub struct ExactlyOnce<A> {
    first: HashMap<(GroupId, u32, u64), (Index, Option<A>)>,
    /// The serial below which each client has acknowledged its answers, in the committed log.
    done_below: HashMap<(GroupId, u32), u64>,
}

impl<A> Default for ExactlyOnce<A> {
    fn default() -> Self {
        Self { first: HashMap::default(), done_below: HashMap::default() }
    }
}

impl<A: Clone + Debug + PartialEq> ExactlyOnce<A> {
    /// Records the machine's answer to a committed request. `None` means that it was refused because its client had acknowledged it.
    ///
    /// # Errors
    /// If the answer differs from an earlier one, or the request was refused without having been acknowledged.
    pub fn executed(
        &mut self,
        group: GroupId,
        Request { client, serial, acked_below }: Request,
        index: Index,
        answer: Option<&A>,
    ) -> Verdict {
        let done_below = self.done(group, client, acked_below);
        if answer.is_none() && serial >= done_below {
            let message = format!(
                "{group}: request {serial} of client {client} is forgotten at {index}; the client is done with those below {done_below}"
            );
            return Err(Violation::new(Check::ExactlyOnce, message));
        }
        let (first, known) =
            self.first.entry((group, client, serial)).or_insert_with(|| (index, answer.cloned()));
        // A duplicate may be refused once its client has the first answer.
        if answer.is_none() || known.as_ref() == answer {
            return Ok(());
        }
        let message = format!(
            "{group}: request {serial} of client {client} answered {known:?} at {first} and {answer:?} at {index}"
        );
        Err(Violation::new(Check::ExactlyOnce, message))
    }

    /// Records a client's acknowledgement. Returns its highest one so far.
    fn done(&mut self, group: GroupId, client: u32, below: u64) -> u64 {
        let done_below = self.done_below.entry((group, client)).or_default();
        *done_below = below.max(*done_below);
        *done_below
    }

    /// The index at which a request took effect, and its answer.
    #[must_use]
    pub fn effect(&self, group: GroupId, (client, serial): (u32, u64)) -> Option<(Index, Option<&A>)> {
        self.first.get(&(group, client, serial)).map(|(index, answer)| (*index, answer.as_ref()))
    }

    /// Checks a committed entry that reuses the id of an applied request for another operation. `refused` tells whether the machine refused
    /// it.
    ///
    /// # Errors
    /// If the machine did not refuse it.
    pub fn reused(
        &mut self,
        group: GroupId,
        Request { client, serial, acked_below }: Request,
        index: Index,
        answer: Option<&A>,
        refused: bool,
    ) -> Verdict {
        self.done(group, client, acked_below);
        if refused {
            return Ok(());
        }
        let message = format!(
            "{group}: another operation under the id {serial} of client {client} is answered {answer:?} at {index}"
        );
        Err(Violation::new(Check::ExactlyOnce, message))
    }

    /// Checks an answer that a client received.
    ///
    /// # Errors
    /// If the request is not committed, or the committed log gives another answer.
    pub fn answered(&self, group: GroupId, request: (u32, u64), answer: &A) -> Result<Index, Violation> {
        match self.effect(group, request) {
            Some((index, Some(known))) if known == answer => Ok(index),
            known => {
                let (client, serial) = request;
                let message = format!(
                    "{group}: client {client} is told {answer:?} for request {serial}, which the log answers {known:?}"
                );
                Err(Violation::new(Check::ExactlyOnce, message))
            }
        }
    }
}
