//! Log replay: rebuilds each group's state from its records, and detects lost records.
//!
//! The group of a lost record is unknown, so any loss of acknowledged bytes makes every group *suspect*. A group's next record
//! decides: if its chain number follows the last known one the group is cleared, and otherwise it has *lost* a record. A
//! checkpoint also decides, because it holds the state as the writer knew it.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::{Configuration, ConfigurationEntry, HardState, Index, Position, SnapshotMeta};

use super::{
    BatchSequence, Damage, DamageKind, EntryIndex, EntryKind, GroupId, Place, RecoveredGroup, SegmentNumber,
    codec::{Chain, Checkpoint, Mirror, RecordHeader, RecordKind, decode_configuration},
    state::GroupState,
};

/// The location of a record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Location {
    pub(super) segment: SegmentNumber,
    pub(super) offset: u64,
}

impl Location {
    pub(super) fn damage(self, kind: DamageKind) -> Damage {
        Damage { segment: self.segment, offset: self.offset, kind }
    }
}

/// The state of all groups at the current point of the replay.
#[derive(Debug, Default)]
pub(super) struct Replay {
    groups: BTreeMap<GroupId, GroupReplay>,
    /// All damage found so far, in any group.
    damage: Vec<Damage>,
}

#[derive(Debug)]
struct GroupReplay {
    state: GroupState,
    /// The chain number of the record that set the hard state.
    hard_chain: Chain,
    /// Bytes were lost since the group's last record, and some may have been its own.
    suspect: Option<Damage>,
    /// Records of the group are lost.
    lost: Option<Damage>,
    /// Entries were appended or truncated after a loss, so the replayed log may never have existed.
    changed_after_loss: bool,
    /// The checkpoint that showed entries to be missing.
    missing: Option<Location>,
    /// Entries whose record is known and whose payload is not.
    unreadable: BTreeMap<Index, Damage>,
    configurations: Vec<ConfigurationEntry>,
}

/// A group after the last record.
#[derive(Debug)]
pub(super) struct Replayed {
    pub(super) recovered: RecoveredGroup,
    pub(super) state: GroupState,
}

impl Replay {
    /// Records a loss of acknowledged bytes, which makes every group suspect.
    pub(super) fn record_loss(&mut self, damage: Damage) {
        self.damage.push(damage);
        for group in self.groups.values_mut() {
            group.suspect.get_or_insert(damage);
        }
    }

    /// Adds the expected groups that the loss may have erased entirely, as damaged. Such a replica must not start afresh, because
    /// it may have voted or acknowledged entries.
    pub(super) fn expect(&mut self, groups: &BTreeSet<GroupId>, next: BatchSequence) {
        // A damaged payload hides no group.
        let is_loss = |damage: &&Damage| !matches!(damage.kind, DamageKind::Entries { .. });
        let Some(&damage) = self.damage.iter().rfind(is_loss) else { return };
        for &group in groups {
            self.groups.entry(group).or_insert_with(|| {
                let mut group = GroupReplay::new(Chain::beginning(next), Chain(0));
                group.lost = Some(damage);
                group
            });
        }
    }

    /// Drops the groups that a segment's checkpoint omits. They were removed earlier, even if that record is unreadable.
    pub(super) fn keep_only(&mut self, checkpointed: &BTreeSet<GroupId>) {
        self.groups.retain(|id, _| checkpointed.contains(id));
    }

    /// Replays one record. `payload` is `None` if its checksum does not match.
    pub(super) fn record(&mut self, header: &RecordHeader, payload: Option<&[u8]>, at: Location) {
        if payload.is_none() {
            self.damage.push(at.damage(match header.kind {
                RecordKind::Entry(position, _) => {
                    DamageKind::Entries { first: position.index, last: position.index }
                }
                _ => DamageKind::Records,
            }));
        }
        let group = self.follow(header, at);
        match &header.kind {
            RecordKind::Remove => {
                self.groups.remove(&header.group);
            }
            RecordKind::HardState(hard_state) => group.set_hard_state(*hard_state, header.chain),
            RecordKind::Truncate(from) => group.truncate(*from),
            RecordKind::Install(position) | RecordKind::Purge(position) => {
                group.begin_at(*position, payload.and_then(decode_configuration), at);
            }
            RecordKind::Entry(position, kind) => {
                group.entry(*position, *kind, header, payload, at);
            }
            RecordKind::Checkpoint(last) => {
                group.checkpoint(*last, payload.and_then(Checkpoint::decode), header.chain, at);
            }
        }
    }

    /// Replays a damaged record from its mirror. A checkpoint holds more than its mirror, but that is a loss only for a group
    /// that is missing earlier records.
    pub(super) fn mirrored_record(&mut self, mirror: &Mirror, at: Location) {
        let known = self.groups.get(&mirror.group);
        let complete =
            known.is_some_and(|group| group.lost.is_none() && group.state.chain.next() == mirror.chain);
        let header = RecordHeader {
            group: mirror.group,
            kind: RecordKind::HardState(mirror.hard_state),
            chain: mirror.chain,
            first: mirror.first,
            payload_bytes: 0,
            payload_checksum: 0,
        };
        self.record(&header, Some(&[]), at);
        let is_checkpoint = mirror.payload_bytes > 0;
        self.damage.push(at.damage(DamageKind::Records));
        if is_checkpoint
            && !complete
            && let Some(group) = self.groups.get_mut(&mirror.group)
        {
            group.lost.get_or_insert(at.damage(DamageKind::Records));
        }
    }

    /// Applies a segment's hard-state mirrors after its batches. A mirror that is newer than the group's hard state may not have
    /// been acknowledged, but keeping it is always safe and losing it is not.
    pub(super) fn mirrors<'a>(&mut self, mirrors: impl Iterator<Item = &'a Mirror>) {
        for mirror in mirrors {
            let Some(group) = self.groups.get_mut(&mirror.group) else { continue };
            let rank = |hard: &HardState| (hard.term, hard.vote.is_some(), hard.promise);
            let is_newer =
                mirror.chain > group.hard_chain && rank(&mirror.hard_state) > rank(&group.state.hard_state);
            if is_newer && !mutant!(HardStateMirrorIgnored) {
                group.set_hard_state(mirror.hard_state, mirror.chain);
            }
        }
    }

    /// Returns the final state of all groups, and all damage found.
    pub(super) fn finish(self) -> (BTreeMap<GroupId, Replayed>, Vec<Damage>) {
        let groups = self.groups.into_iter().map(|(id, group)| (id, group.finish())).insert_all();
        (groups, self.damage)
    }

    /// Checks that the record continues its group's chain, and advances the chain.
    fn follow(&mut self, header: &RecordHeader, at: Location) -> &mut GroupReplay {
        let begins = header.first || matches!(header.kind, RecordKind::Checkpoint(_));
        let fresh = match self.groups.get(&header.group) {
            Some(_) => header.first,
            None => true,
        };
        if fresh {
            // This excludes the mirrors of an earlier replica of the group, which have lower chain numbers.
            let hard_chain = if header.first { header.chain } else { Chain(0) };
            let mut group = GroupReplay::new(header.chain, hard_chain);
            if !begins {
                group.lost = Some(at.damage(DamageKind::Records));
            }
            self.groups.insert(header.group, group);
        }
        let group = self.groups.get_mut(&header.group).expect("a missing group was inserted above");
        if !fresh {
            group.follow(header.chain, at);
        }
        group
    }
}

impl GroupReplay {
    fn new(chain: Chain, hard_chain: Chain) -> Self {
        Self {
            state: GroupState::new(chain),
            hard_chain,
            suspect: None,
            lost: None,
            changed_after_loss: false,
            missing: None,
            unreadable: BTreeMap::new(),
            configurations: Vec::new(),
        }
    }

    fn follow(&mut self, chain: Chain, at: Location) {
        let suspect = self.suspect.take();
        if chain != self.state.chain.next() && !mutant!(RecordGapUndetected) {
            self.lost.get_or_insert(suspect.unwrap_or_else(|| at.damage(DamageKind::Records)));
        }
        self.state.chain = chain;
    }

    fn set_hard_state(&mut self, hard_state: HardState, chain: Chain) {
        self.state.hard_state = hard_state;
        self.hard_chain = chain;
    }

    fn truncate(&mut self, from: Index) {
        self.changed_after_loss |= self.lost.is_some();
        self.state.truncate(from);
        self.unreadable.retain(|&index, _| index < from);
        if !mutant!(ReplayRevivesTruncatedConfig) {
            self.configurations.retain(|entry| entry.index < from);
        }
    }

    fn begin_at(&mut self, position: Position, configuration: Option<Configuration>, at: Location) {
        if configuration.is_none() {
            self.lost.get_or_insert(at.damage(DamageKind::Records));
        }
        let configuration = configuration.unwrap_or_default();
        self.state.begin_at(SnapshotMeta { position, configuration });
        self.forget_up_to(position.index);
    }

    fn forget_up_to(&mut self, index: Index) {
        self.unreadable.retain(|&entry, _| entry > index);
        self.configurations.retain(|entry| entry.index > index);
    }

    fn entry(
        &mut self,
        position: Position,
        kind: EntryKind,
        header: &RecordHeader,
        payload: Option<&[u8]>,
        at: Location,
    ) {
        self.changed_after_loss |= self.lost.is_some();
        let offset = u32::try_from(at.offset).expect("segments are shorter than 4 GiB");
        let place = Place { segment: Some(at.segment), offset, length: header.payload_bytes };
        if position.index == self.state.index.last().index.next() {
            self.state.push(position.term, place);
        } else if position.index > self.state.index.base().index && self.state.index.holds(position) {
            // Rewritten by a checkpoint whose own payload is damaged.
            self.state.index.locate(position, place);
        } else {
            self.lost.get_or_insert(at.damage(DamageKind::Records));
            return;
        }
        self.unreadable.remove(&position.index);
        let one = DamageKind::Entries { first: position.index, last: position.index };
        match (kind, payload) {
            (kind, None) => {
                self.unreadable.insert(position.index, at.damage(one));
                // A configuration entry cannot be repaired, because the replica must know its membership.
                if kind == EntryKind::Normal {
                    self.state.index.damage(position.index, header.payload_checksum);
                }
            }
            (EntryKind::Configuration, Some(bytes)) => match Configuration::decode(bytes) {
                Ok(configuration) => {
                    self.configurations.retain(|entry| entry.index < position.index);
                    self.configurations.push(ConfigurationEntry { index: position.index, configuration });
                }
                Err(_) => {
                    self.unreadable.insert(position.index, at.damage(one));
                }
            },
            (EntryKind::Normal | EntryKind::Empty, Some(_)) => {}
        }
    }

    fn checkpoint(&mut self, last: Position, checkpoint: Option<Checkpoint>, chain: Chain, at: Location) {
        let Some(checkpoint) = checkpoint else {
            // An unreadable checkpoint is harmless to a group that has lost nothing.
            if self.hard_chain == Chain(0) || self.state.index.last() != last {
                self.lost.get_or_insert(at.damage(DamageKind::Records));
            }
            return;
        };
        let known = checkpoint.damage.map(|words| Damage::from_words(words, at));
        // Earlier versions also stored payload-only damage here. Replay finds that anyway, and it must stay repairable.
        self.lost = known.filter(|damage| !self.is_repairable() || self.damage() != Some(*damage));
        self.suspect = None;
        self.set_hard_state(checkpoint.hard_state, chain);
        let start = checkpoint.start.position;
        if checkpoint.entries_follow {
            self.rebase(start);
        } else if self.state.index.holds(last) && !self.changed_after_loss {
            // Log Matching: the replayed log was once the replica's and contains the checkpoint's last position, so both logs are
            // equal up to there.
            self.truncate(last.index.next());
            self.state.index.purge(start);
        } else {
            self.rebase(last);
            self.missing = Some(at);
        }
        self.state.start = checkpoint.start;
        self.forget_up_to(start.index);
    }

    fn rebase(&mut self, base: Position) {
        self.changed_after_loss = false;
        self.state.index = EntryIndex::new(base);
        self.unreadable.clear();
        self.configurations.clear();
    }

    /// Whether only entry payloads are lost, which other replicas may have.
    fn is_repairable(&self) -> bool {
        self.lost.is_none()
            && self.suspect.is_none()
            && self.state.index.base() == self.state.start.position
            && self.unreadable.keys().eq(self.state.index.damaged().keys())
    }

    fn finish(mut self) -> Replayed {
        let damage = self.damage();
        self.state.damage = damage.filter(|_| !self.is_repairable());
        let recovered = RecoveredGroup {
            hard_state: self.state.hard_state,
            start: self.state.start.clone(),
            runs: self.state.index.runs(),
            configurations: self.configurations,
            damage,
            index: self.state.index.clone(),
            unreadable: self.unreadable.keys().copied().insert_all::<BTreeSet<_>>(),
        };
        Replayed { recovered, state: self.state }
    }

    fn damage(&self) -> Option<Damage> {
        let base = self.state.index.base();
        let start = self.state.start.position;
        let missing = (base != start).then(|| {
            let first = start.index.next();
            let at = self.missing.unwrap_or(Location { segment: SegmentNumber(0), offset: 0 });
            at.damage(DamageKind::Entries { first, last: base.index.max(first) })
        });
        let unreadable = || {
            let (&first, damage) = self.unreadable.first_key_value()?;
            let (&last, _) = self.unreadable.last_key_value()?;
            Some(Damage { kind: DamageKind::Entries { first, last }, ..*damage })
        };
        self.lost.or(self.suspect).or(missing).or_else(unreadable)
    }
}
