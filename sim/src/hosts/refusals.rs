//! An operator's and a network's mistakes, which must be refused. They are tried beside the run, and must not change it.

use std::time::Duration;

use kotoba_db_cluster::{
    host::{Config, Disks, GroupConfig, Host, PacketError, ReplicaId, Start, StartError},
    raft::PeerId,
    storage::wal::MemDisk,
};

use super::{
    journal::{Journal, Tag},
    world::World,
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::Topic,
};

const PACKET_PERMILLE: u32 = 20;

impl World {
    /// Delivers a copy of a packet that is damaged, or for another member.
    pub(super) fn check_bad_packet(&mut self, to: usize, packet: &[u8]) -> Verdict {
        if !self.cluster.choices.chance(Topic::Chunk, 0, PACKET_PERMILLE) {
            return Ok(());
        }
        let (mut bad, mut node, at) = (packet.to_vec(), to, self.cluster.below(Topic::Chunk, packet.len()));
        match self.cluster.below(Topic::Chunk, 4) {
            0 => bad[at] ^= 1 << self.cluster.below(Topic::Chunk, 8),
            1 => bad.truncate(at),
            2 => bad.push(0),
            _ => node = (to + 1) % self.cluster.nodes.len(),
        }
        match self.cluster.call(node).map(|process| process.engine.receive(bad)) {
            None => Ok(()),
            Some(Err(PacketError::OtherRecipient(_))) if node != to => Ok(()),
            Some(Err(PacketError::Malformed(_))) if node == to => Ok(()),
            Some(other) => Err(Violation::new(Check::Answers, format!("a bad packet ends with {other:?}"))),
        }
    }

    /// Opens copies of a member's disks as another member's, or as those of another cluster.
    pub(super) fn check_wrong_start(&mut self, node: usize, disks: &Disks<MemDisk>) -> Verdict {
        let (mut config, own) = (self.config.clone(), node as u64 + 1);
        let is_other_cluster = self.cluster.below(Topic::Operator, 2) == 0;
        if is_other_cluster {
            config.cluster = Config::new("another").cluster;
        }
        let id = own + u64::from(!is_other_cluster);
        let group = |group: &_| {
            GroupConfig::new(*group, ReplicaId(id), Start::Resume, Journal::open(&self.ledger(*group), None))
        };
        let groups = self.groups.iter().map(group).collect();
        match Host::<_, Tag>::open(config, PeerId(id), groups, disks.clone(), Duration::ZERO).map(drop) {
            Err(StartError::OtherCluster) if is_other_cluster => Ok(()),
            Err(StartError::OtherMember(owner)) if !is_other_cluster && owner.0 == own => Ok(()),
            other => {
                Err(Violation::new(Check::Recovery, format!("a start on foreign disks ends with {other:?}")))
            }
        }
    }
}
