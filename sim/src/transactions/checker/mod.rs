//! Checks a history for strict serializability.
//!
//! Commit timestamps claim a serial order. The checker replays that order on a reference graph, compares every result, and
//! checks the order against real time. A wrong timestamp therefore cannot hide an anomaly.

mod graph;
mod real_time;
mod replay;
#[cfg(test)]
mod tests;

use super::history::{Admission, History, Kind, Position};
use crate::check::Verdict;

pub(super) fn check(history: &History) -> Verdict {
    replies(history)?;
    if history.is_checked {
        return Ok(());
    }
    let graph = replay::replay(history)?;
    real_time::check(history, &graph)?;
    admissions(history)
}

/// Clients were told what the logs decided.
pub(super) fn replies(history: &History) -> Verdict {
    for (id, operation) in history.operations.iter().enumerate() {
        let Some(reply) = operation.reply.filter(|_| operation.kind != Kind::Query) else { continue };
        let (told, logged) = (reply.decision, operation.position.map(|position| position.0));
        ensure!(
            told == logged,
            Atomicity,
            "operation {id} was reported as {told:?}, and the log decided {logged:?}"
        );
    }
    Ok(())
}

/// No write landed below an admitted reader, whether or not the reader looked at that entity.
pub(super) fn admissions(history: &History) -> Verdict {
    for (id, operation) in history.operations.iter().enumerate() {
        let Some(Position(at, _)) = operation.position else { continue };
        for Admission { partition, timestamp, index } in
            history.admissions.iter().filter(|reader| at < reader.timestamp)
        {
            let Some(written) = operation.first_entries.get(partition) else { continue };
            ensure!(
                written <= index,
                Invariant,
                "partition {partition} admitted a reader at timestamp {timestamp} and entry {index}, \
                 and operation {id} then wrote at timestamp {at} and entry {written}"
            );
        }
    }
    Ok(())
}
