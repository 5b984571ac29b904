//! Which snapshot format a `backup` client gets.
//!
//! A client states the highest feature level that it reads. Those of releases 0.1 and 0.2 state nothing and send identical
//! requests, so they are told apart by behaviour. Both first get the format of 0.2. Release 0.1 rejects that and asks each
//! replica in turn, [`ATTEMPTS`] times in all: a repeated request for a partition that the connection has received completely
//! gets the format of 0.1, or a refusal.
//!
//! Release 0.2 repeats requests in one case: it starts over when the cluster's first transaction ran during the backup. That is
//! safe. The old format is sent only if no version is newer than the first delivery's timestamp, so the client's cut would remove
//! nothing; and refusals end before its attempts do.

use std::{collections::BTreeMap, time::Duration};

use kotoba_base::level::FeatureLevel;
use kotoba_node::state::local::BackupFormat;
use kotoba_placement::PartitionId;
use kotoba_txn::Timestamp;
use tokio::time::Instant;

/// How often released clients ask for a partition, over all its replicas.
const ATTEMPTS: u32 = 6;
/// What one attempt may take beside its transfer.
const ATTEMPT_SLACK: Duration = Duration::from_secs(10);

/// What is known of the client on one connection.
#[derive(Debug, Default)]
pub(super) struct Negotiation {
    /// It has called `BeginBackup`, which release 0.1 lacks.
    pub(super) has_begun: bool,
    delivered: BTreeMap<PartitionId, Delivery>,
}

/// A snapshot that was sent completely.
#[derive(Debug)]
struct Delivery {
    /// The latest timestamp when it was requested.
    latest: Timestamp,
    retries_left: u32,
    /// A later request belongs to another backup.
    expires: Instant,
}

impl Negotiation {
    /// The format for a request that states none.
    pub(super) fn format(&mut self, partition: PartitionId, now: Instant) -> BackupFormat {
        match self.delivered.get_mut(&partition) {
            Some(delivery) if !self.has_begun && delivery.retries_left > 0 && now < delivery.expires => {
                delivery.retries_left -= 1;
                BackupFormat::First { latest: delivery.latest }
            }
            _ => BackupFormat::UpTo(FeatureLevel::RELEASE_0_2),
        }
    }

    /// Records a complete transfer in the format of 0.2.
    pub(super) fn delivered(
        &mut self,
        partition: PartitionId,
        replicas: u32,
        latest: Timestamp,
        transfer: std::ops::Range<Instant>,
    ) {
        let retries_left = ATTEMPTS.div_ceil(replicas.max(1)) - 1;
        // The client reads each file back, which takes about as long again.
        let expires = transfer.end + ((transfer.end - transfer.start) * 2 + ATTEMPT_SLACK) * ATTEMPTS;
        self.delivered.insert(partition, Delivery { latest, retries_left, expires });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: PartitionId = PartitionId(0);
    const OLD: BackupFormat = BackupFormat::First { latest: Timestamp(7) };
    const NEW: BackupFormat = BackupFormat::UpTo(FeatureLevel::RELEASE_0_2);

    /// The formats that a client gets if it asks the nodes in turn.
    fn offers(nodes: &mut [Negotiation], attempts: u32, now: Instant) -> Vec<BackupFormat> {
        let replicas = u32::try_from(nodes.len()).unwrap();
        let offer = |attempt| {
            let node = &mut nodes[(attempt % replicas) as usize];
            let format = node.format(PARTITION, now);
            if format == NEW {
                node.delivered(PARTITION, replicas, Timestamp(7), now..now);
            }
            format
        };
        (0..attempts).map(offer).collect()
    }

    #[test]
    fn each_release_gets_its_format_within_its_attempts() {
        let now = Instant::now();
        for replicas in 1..ATTEMPTS {
            let nodes = || (0..replicas).map(|_| Negotiation::default()).collect::<Vec<_>>();
            assert_eq!(offers(&mut nodes(), ATTEMPTS, now).last(), Some(&OLD), "0.1 prints its last error");
            let mut nodes = nodes();
            assert_eq!(offers(&mut nodes, 1, now), [NEW]);
            assert!(
                offers(&mut nodes, ATTEMPTS, now).contains(&NEW),
                "0.2 starts over on {replicas} replicas"
            );
        }
    }

    #[test]
    fn another_backup_is_no_retry() {
        let (now, mut node) = (Instant::now(), [Negotiation::default()]);
        assert_eq!(offers(&mut node, 1, now), [NEW]);
        let later = now + ATTEMPT_SLACK * ATTEMPTS;
        assert_eq!(offers(&mut node, 2, later), [NEW, OLD]);
        node[0].has_begun = true;
        assert_eq!(offers(&mut node, 2, later), [NEW, NEW]);
    }
}
