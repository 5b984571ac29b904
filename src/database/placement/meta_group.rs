//! Everything that the meta group replicates: [`MetaState`], and the feature level of the cluster.
//!
//! The first release knows only the former, so the level has its own encodings. A state at the first level is encoded as just its
//! [`MetaState`]. The entry that raises the level lists the members that support it, and is proposed once all do. If another node joins
//! before the entry is applied, the entry is a no-op. The first release also ignores an entry that it cannot decode, so old and new
//! members still agree.

use alloc::{collections::BTreeSet, string::String, sync::Arc, vec::Vec};
use core::fmt;

use kotoba_base::{InsertAll as _, level::FeatureLevel};
use serde::{Deserialize, Serialize};

use super::{
    DecodeError, Incarnation, MetaCommand, MetaOutcome, MetaRefusal, MetaState, NodeId, Register,
    RegisterChange, Registers, TimeAnchor, TimeAnchors, codec,
    database::{ControlState, Directory, DirectoryChange},
    tie_breaker::Kind,
};
use kotoba_consensus::raft::PeerId;

/// Followed by the level and the encoded [`MetaState`]. Written only above the first level.
const STATE_VERSION: u8 = 4;
/// The same with the reserved timestamps after the level. Written only if there are any.
const STATE_VERSION_WITH_RESERVED: u8 = 5;
/// The same with the registers after the reserved timestamps. Written only if one was set.
const STATE_VERSION_WITH_REGISTERS: u8 = 6;
/// The same with the absent members after the registers. Written only if there are any.
const STATE_VERSION_WITH_ABSENT: u8 = 7;
/// Followed by the time anchors and a state of another version. Written only if there are any.
const STATE_VERSION_WITH_ANCHORS: u8 = 8;
/// Followed by the directory and a state of another version. Written once a database was created.
const STATE_VERSION_WITH_DIRECTORY: u8 = 9;
/// Followed by the lineages of databases, the automatic databases, and a state with a directory. Written only if there are any.
const STATE_VERSION_WITH_LINEAGES: u8 = 10;
const COMMAND_VERSION: u8 = 2;

/// The state of the meta group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MetaGroup {
    state: MetaState,
    level: FeatureLevel,
    /// The control state of the default database.
    control: ControlState,
    absent: BTreeSet<PeerId>,
    directory: Option<Arc<Directory>>,
}

/// The commands added after [`MetaCommand`]. Add new variants at the end: the variant index is stored in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LevelCommand {
    /// Raises the cluster's feature level to one that all members support.
    Raise {
        /// The level.
        level: FeatureLevel,
        /// The members that have reported support, and whose data directories an older release can no longer open.
        able: Vec<PeerId>,
    },
    /// Wraps [`MetaCommand::AddNode`] or [`MetaCommand::ReplaceNode`] with the level that the node supports. Above the first level, no
    /// node is admitted without it.
    Admit {
        /// The highest level that the node supports.
        level: FeatureLevel,
        /// The command that admits the node.
        command: MetaCommand,
    },
    /// Reserves a range of timestamps for the oracle to issue.
    Reserve {
        /// The last reserved timestamp.
        up_to: u64,
    },
    /// Changes a register.
    Set(RegisterChange),
    /// Admits a new node that votes and holds no data.
    AdmitTieBreaker {
        /// The highest level that the node supports.
        level: FeatureLevel,
        /// Its name.
        node_id: NodeId,
        /// Its address.
        address: String,
        /// Its data directory.
        incarnation: Incarnation,
    },
    /// Sets or clears a member's absence mark. The replicas of an absent member are rebuilt on the others.
    SetAbsent {
        /// The member.
        peer: PeerId,
        /// Whether the member is absent from now on.
        absent: bool,
    },
    /// Records the wall-clock time of a timestamp.
    Anchor(TimeAnchor),
    /// Changes the list of databases.
    #[doc(hidden)]
    Directory(DirectoryChange),
    /// Gives the control group of a copy the state of its source.
    #[doc(hidden)]
    Inherit(alloc::boxed::Box<ControlState>),
}

/// Why the feature level did not allow a command. The state is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LevelRefusal {
    /// The joining node does not support the cluster's level.
    Joiner {
        /// The cluster's level.
        needed: FeatureLevel,
    },
    /// This member is not known to support the new level.
    Member(PeerId),
}

impl fmt::Display for LevelRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Joiner { needed } => {
                write!(f, "the cluster has feature level {needed}, which the node does not support")
            }
            Self::Member(peer) => write!(f, "member {peer} is not known to support the feature level"),
        }
    }
}

impl core::error::Error for LevelRefusal {}

impl MetaGroup {
    /// The state of a cluster at a level.
    #[must_use]
    pub const fn new(state: MetaState, level: FeatureLevel) -> Self {
        Self { state, level, control: ControlState::EMPTY, absent: BTreeSet::new(), directory: None }
    }

    /// Sets the upper bound of the reserved timestamps, and the registers.
    #[must_use]
    pub fn with(self, reserved: u64, registers: Registers) -> Self {
        Self { control: ControlState { reserved, registers, ..self.control }, ..self }
    }

    /// Sets the directory of databases, which must match the map.
    #[doc(hidden)]
    #[must_use]
    pub fn with_directory(self, directory: Arc<Directory>) -> Self {
        Self { directory: (directory.version() > 0).then_some(directory), ..self }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn directory(&self) -> Arc<Directory> {
        self.directory.clone().unwrap_or_default()
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn control(&self) -> &ControlState {
        &self.control
    }

    /// Marks these members as absent, as far as the state and the level allow it.
    #[doc(hidden)]
    pub fn with_absent(self, mut absent: BTreeSet<PeerId>) -> Self {
        absent.retain(|peer| self.level >= FeatureLevel::AVAILABILITY && self.state.role_of(*peer).is_some());
        Self { absent, ..self }
    }

    /// Sets the anchors up to the reserved timestamps, if the level supports anchors.
    #[doc(hidden)]
    #[must_use]
    pub fn with_anchors(self, anchors: &TimeAnchors) -> Self {
        let is_kept = |anchor: &TimeAnchor| {
            self.level >= FeatureLevel::CHANGE_ROWS && anchor.timestamp <= self.control.reserved
        };
        let anchors = anchors.as_slice().iter().copied().filter(is_kept).collect();
        Self { control: ControlState { anchors, ..self.control }, ..self }
    }

    /// The members that are marked absent.
    #[must_use]
    pub const fn absent(&self) -> &BTreeSet<PeerId> {
        &self.absent
    }

    /// The anchors that convert between timestamps and wall-clock time.
    #[must_use]
    pub const fn anchors(&self) -> &TimeAnchors {
        &self.control.anchors
    }

    /// The default database's registers.
    #[must_use]
    pub const fn registers(&self) -> &Registers {
        &self.control.registers
    }

    /// The upper bound of the reserved timestamps.
    #[must_use]
    pub const fn numbers(&self) -> u64 {
        self.control.reserved
    }

    /// The members and the partition map.
    #[must_use]
    pub const fn state(&self) -> &MetaState {
        &self.state
    }

    /// Returns the members and the partition map, and discards the rest.
    #[must_use]
    pub fn into_state(self) -> MetaState {
        self.state
    }

    /// The cluster's feature level.
    #[must_use]
    pub const fn level(&self) -> FeatureLevel {
        self.level
    }

    /// Applies a committed entry. `None`: the entry is not understood, and changed nothing.
    pub fn apply(&mut self, entry: &[u8]) -> Option<Result<MetaOutcome, LevelRefusal>> {
        if let Ok(command) = MetaCommand::decode(entry) {
            return Some(self.apply_command(command, FeatureLevel::FIRST));
        }
        match LevelCommand::decode(entry).ok()? {
            LevelCommand::Raise { level, able } => Some(self.raise(level, &able)),
            // Members that support only the first level ignore this entry.
            LevelCommand::Admit { .. } if self.level == FeatureLevel::FIRST => None,
            LevelCommand::Admit { level, command } => Some(self.apply_command(command, level)),
            LevelCommand::Reserve { .. } if self.level < FeatureLevel::TRANSACTIONS => None,
            LevelCommand::Set(_) if self.level < FeatureLevel::CATALOGUE => None,
            LevelCommand::Set(RegisterChange { register: Register::MemberKeys, .. })
                if self.level < FeatureLevel::MEMBER_KEYS =>
            {
                None
            }
            LevelCommand::AdmitTieBreaker { .. } if self.level < FeatureLevel::TIE_BREAKERS => None,
            LevelCommand::AdmitTieBreaker { level, .. } if level < self.level => {
                Some(Err(LevelRefusal::Joiner { needed: self.level }))
            }
            LevelCommand::AdmitTieBreaker { node_id, address, incarnation, .. } => {
                let added = self.state.add_node(&node_id, address, incarnation, Kind::TieBreaker);
                Some(Ok(added.map_or_else(MetaOutcome::Refused, MetaOutcome::Member)))
            }
            LevelCommand::SetAbsent { .. } if self.level < FeatureLevel::AVAILABILITY => None,
            LevelCommand::SetAbsent { peer, .. } if self.state.role_of(peer).is_none() => {
                Some(Ok(MetaOutcome::Refused(MetaRefusal::UnknownPeer)))
            }
            LevelCommand::SetAbsent { peer, absent } => {
                let changed = if absent { self.absent.insert(peer) } else { self.absent.remove(&peer) };
                self.state.map.epoch += u64::from(changed);
                Some(Ok(MetaOutcome::Done))
            }
            LevelCommand::Anchor(_) if self.level < FeatureLevel::CHANGE_ROWS => None,
            LevelCommand::Directory(change) if self.level < change.command.level() => None,
            LevelCommand::Inherit(_) => None,
            LevelCommand::Directory(change) => {
                let mut directory = self.directory.take().unwrap_or_default();
                directory.apply(&mut self.state, change, self.level);
                self.directory = (directory.version() > 0).then_some(directory);
                Some(Ok(MetaOutcome::Done))
            }
            command @ (LevelCommand::Anchor(_) | LevelCommand::Set(_) | LevelCommand::Reserve { .. }) => {
                self.control.apply(command).then_some(Ok(MetaOutcome::Done))
            }
        }
    }

    /// If the command admits a node, `level` is the highest level that the node supports.
    fn apply_command(
        &mut self,
        command: MetaCommand,
        level: FeatureLevel,
    ) -> Result<MetaOutcome, LevelRefusal> {
        if admits_node(&command) && level < self.level && !mutant!(JoinIgnoresFeatureLevel) {
            return Err(LevelRefusal::Joiner { needed: self.level });
        }
        let outcome = self.state.apply_with_absent(command, &self.absent);
        self.absent.retain(|peer| self.state.role_of(*peer).is_some());
        Ok(outcome)
    }

    fn raise(&mut self, level: FeatureLevel, able: &[PeerId]) -> Result<MetaOutcome, LevelRefusal> {
        if level > self.level {
            let unable = self.state.followers().find(|peer| !able.contains(peer));
            if let Some(peer) = unable.filter(|_| !mutant!(LevelRaiseIgnoresNewMember)) {
                return Err(LevelRefusal::Member(peer));
            }
            if let Some(settings) = Registers::implied_settings(self.level)
                && level >= FeatureLevel::COMMIT_IDS
            {
                self.control.registers.set(Register::Settings, settings.to_vec());
            }
            self.level = level;
        }
        Ok(MetaOutcome::Done)
    }

    /// Encodes the state. Equal states have equal encodings.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let state = self.state.encode();
        if self.level == FeatureLevel::FIRST {
            return state;
        }
        let mut bytes = match self.control.reserved {
            reserved if !self.absent.is_empty() => codec::encode(
                STATE_VERSION_WITH_ABSENT,
                &(self.level, reserved, &self.control.registers, &self.absent),
            ),
            reserved if self.control.registers.version() > 0 => {
                codec::encode(STATE_VERSION_WITH_REGISTERS, &(self.level, reserved, &self.control.registers))
            }
            0 => codec::encode(STATE_VERSION, &self.level),
            reserved => codec::encode(STATE_VERSION_WITH_RESERVED, &(self.level, reserved)),
        };
        bytes.extend(state);
        let anchors = (!self.control.anchors.is_empty())
            .then(|| codec::encode(STATE_VERSION_WITH_ANCHORS, &self.control.anchors));
        let directory =
            self.directory.as_deref().map(|directory| codec::encode(STATE_VERSION_WITH_DIRECTORY, directory));
        let lineages =
            self.directory.as_deref().map(|directory| (directory.lineages(), directory.automatic()));
        let lineages = lineages.filter(|lists| *lists != Default::default());
        let lineages = lineages.map(|lineages| codec::encode(STATE_VERSION_WITH_LINEAGES, &lineages));
        [lineages.unwrap_or_default(), directory.unwrap_or_default(), anchors.unwrap_or_default(), bytes]
            .concat()
    }

    /// Decodes a state.
    ///
    /// # Errors
    /// If the bytes are not a valid state.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let extension = bytes.strip_prefix(&[STATE_VERSION_WITH_LINEAGES]);
        let split =
            extension.map(postcard::take_from_bytes).transpose().map_err(|_| DecodeError::Malformed)?;
        let ((lineages, automatic), bytes): ((Vec<_>, Vec<_>), _) =
            split.unwrap_or((Default::default(), bytes));
        let body = bytes.strip_prefix(&[STATE_VERSION_WITH_DIRECTORY]);
        let split = body.map(postcard::take_from_bytes).transpose().map_err(|_| DecodeError::Malformed)?;
        let (mut directory, rest) = split.unwrap_or((Directory::default(), bytes));
        let group = Self::decode_without_directory(rest)?;
        let is_expected = directory.version() > 0 && group.level >= FeatureLevel::COMMIT_IDS;
        let has_lineages =
            !(lineages.is_empty() && automatic.is_empty()) && group.level >= FeatureLevel::LINEAGE;
        if body.is_some() != is_expected
            || extension.is_some() != has_lineages
            || !directory.restore_lineages(&lineages)
            || !directory.restore_automatic(&automatic)
            || !directory.matches(&group.state)
        {
            return Err(DecodeError::Contradiction("the list of databases is invalid"));
        }
        Ok(group.with_directory(directory.into()))
    }

    fn decode_without_directory(bytes: &[u8]) -> Result<Self, DecodeError> {
        let Some(body) = bytes.strip_prefix(&[STATE_VERSION_WITH_ANCHORS]) else {
            return Self::decode_without_anchors(bytes);
        };
        let (anchors, rest): (TimeAnchors, _) =
            postcard::take_from_bytes(body).map_err(|_| DecodeError::Malformed)?;
        let group = Self::decode_without_anchors(rest)?;
        if anchors.is_empty() || !anchors.is_valid() || group.level < FeatureLevel::CHANGE_ROWS {
            return Err(DecodeError::Contradiction("the list of time anchors is empty or invalid"));
        }
        Ok(Self { control: ControlState { anchors, ..group.control }, ..group })
    }

    fn decode_without_anchors(bytes: &[u8]) -> Result<Self, DecodeError> {
        let malformed = |_| DecodeError::Malformed;
        let ((level, reserved), state): ((FeatureLevel, u64), _) = match bytes.split_first() {
            Some((&STATE_VERSION, body)) => {
                let (level, state) = postcard::take_from_bytes(body).map_err(malformed)?;
                ((level, 0), state)
            }
            Some((&STATE_VERSION_WITH_RESERVED, body)) => {
                let ((level, reserved), state) = postcard::take_from_bytes(body).map_err(malformed)?;
                if reserved == 0 || level < FeatureLevel::TRANSACTIONS {
                    return Err(DecodeError::Contradiction("the reserved timestamps are invalid"));
                }
                ((level, reserved), state)
            }
            Some((&STATE_VERSION_WITH_REGISTERS, body)) => {
                let ((level, reserved, registers), state): ((FeatureLevel, u64, Registers), _) =
                    postcard::take_from_bytes(body).map_err(malformed)?;
                if registers.version() == 0 || level < FeatureLevel::CATALOGUE {
                    return Err(DecodeError::Contradiction("the registers are invalid"));
                }
                return Ok(Self::new(MetaState::decode(state)?, level).with(reserved, registers));
            }
            Some((&STATE_VERSION_WITH_ABSENT, body)) => {
                let ((level, reserved, registers, absent), state): ((_, _, _, Vec<PeerId>), _) =
                    postcard::take_from_bytes(body).map_err(malformed)?;
                let group = Self::new(MetaState::decode(state)?, level).with(reserved, registers);
                let group = group.with_absent(absent.iter().copied().insert_all());
                if absent.is_empty() || !group.absent.iter().eq(&absent) {
                    return Err(DecodeError::Contradiction("the list of absent members is empty or invalid"));
                }
                return Ok(group);
            }
            Some(_) | None => {
                return MetaState::decode(bytes).map(|state| Self::new(state, FeatureLevel::FIRST));
            }
        };
        if level == FeatureLevel::FIRST {
            return Err(DecodeError::Contradiction("the first feature level is stated explicitly"));
        }
        Ok(Self::new(MetaState::decode(state)?, level).with(reserved, Registers::EMPTY))
    }
}

impl LevelCommand {
    /// Encodes the command for the log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(COMMAND_VERSION, self)
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// If the bytes are not a valid command.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let command = codec::decode(COMMAND_VERSION, bytes)?;
        match &command {
            Self::Admit { command, .. } if !admits_node(command) => {
                Err(DecodeError::Contradiction("an admission wraps a command that admits no node"))
            }
            Self::Admit { .. }
            | Self::Raise { .. }
            | Self::Reserve { .. }
            | Self::Set(_)
            | Self::SetAbsent { .. }
            | Self::Anchor(_)
            | Self::Directory(_)
            | Self::Inherit(_)
            | Self::AdmitTieBreaker { .. } => Ok(command),
        }
    }
}

const fn admits_node(command: &MetaCommand) -> bool {
    matches!(command, MetaCommand::AddNode { .. } | MetaCommand::ReplaceNode { .. })
}

#[cfg(test)]
mod tests;
