//! Proposes entries until their outcome is known.

use kotoba_db_cluster::{
    graph::{
        GraphError,
        guard::CommitHeader,
        history::HistoryEntry,
        transaction::{Entry, entry_bytes},
    },
    txn::{Outcome, WriteScope},
};

use super::session::{Session, Ticket};
use crate::{
    choice::Topic,
    situations::Situation,
    transactions::{
        cluster::{Fate, Proposal, Purpose, Response},
        executor::Sim,
        faults,
    },
};

/// Retries a proposal until a response arrives.
pub(crate) async fn send(sim: &Sim, proposal: &Proposal) -> Response {
    let partition = proposal.partition;
    loop {
        faults::duplicate(sim, proposal);
        faults::delay(sim).await;
        let slot = sim.until(|world| world.append(proposal)).await;
        faults::aim(sim, partition);
        let fate = sim.until(|world| world.partitions[partition].fate(slot)).await;
        faults::aim(sim, partition);
        let situation = match fate {
            Fate::Lost => Situation::ProposalLost,
            Fate::Applied(_)
                if sim.with(|world| world.fault(Topic::Message, world.profile.lost_responses)) =>
            {
                Situation::Retried
            }
            // The partition has not logged the cluster's feature level yet.
            Fate::Applied(Response::Single(Err(GraphError::Malformed), _)) if proposal.name == "OnePhase" => {
                sim.sleep(100).await;
                Situation::Retried
            }
            Fate::Applied(response) => return response,
        };
        sim.with(|world| world.situations.count(situation));
    }
}

/// Sends an entry of the transaction protocol.
pub(crate) async fn outcome(sim: &Sim, proposal: &Proposal) -> Outcome {
    match send(sim, proposal).await {
        Response::Transaction(Ok(outcome)) => {
            if let Outcome::Refused | Outcome::Inconclusive | Outcome::Met(_) = outcome
                && let Purpose::Write(_) = proposal.purpose
            {
                faults::duplicate_rejected(sim, proposal);
            }
            outcome
        }
        other => panic!("partition {} answered a valid {} with {other:?}", proposal.partition, proposal.name),
    }
}

/// Sends an entry under a request id of its own.
pub(crate) async fn once(sim: &Sim, session: &Session, partition: usize, entry: &Entry) -> Outcome {
    let ticket = session.ticket();
    outcome(sim, &encode(&ticket, partition, &CommitHeader::default(), entry)).await
}

/// The same for an entry that removes history.
pub(crate) async fn history(sim: &Sim, session: &Session, partition: usize, entry: &HistoryEntry) -> Outcome {
    let ticket = session.ticket();
    let name = if let HistoryEntry::Collect(_) = entry { "Collect" } else { "Erase" };
    let payload = entry.encode(ticket.client(), ticket.id, ticket.acked_below);
    outcome(sim, &Proposal { partition, payload, reach: WriteScope::All, purpose: Purpose::Other, name })
        .await
}

pub(super) fn encode(ticket: &Ticket, partition: usize, terms: &CommitHeader, entry: &Entry) -> Proposal {
    let name = match entry {
        Entry::Advance(_) => "Advance",
        Entry::Write { .. } => "Write",
        Entry::Transact { .. } => "Transact",
        Entry::OnePhase { .. } | Entry::OnePhaseAt { .. } => "OnePhase",
        Entry::Lock { .. } => "Lock",
        Entry::Stage { .. } => "Stage",
        Entry::Renew { .. } => "Renew",
        Entry::Commit { .. } => "Commit",
        Entry::Abort(_) => "Abort",
        Entry::Finish { .. } => "Finish",
        Entry::Forget(_) => "Forget",
    };
    let payload = terms.before(entry_bytes(ticket.client(), ticket.id, ticket.acked_below, entry));
    Proposal { partition, payload, reach: WriteScope::All, purpose: Purpose::Other, name }
}
