//! The state machine of a control group: what a database's timestamp oracle and catalogue replicate.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::{DecodeError, LevelCommand, Registers, TimeAnchors, codec};

const VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ControlState {
    /// The upper bound of the reserved timestamps.
    pub reserved: u64,
    pub registers: Registers,
    pub anchors: TimeAnchors,
}

impl ControlState {
    pub const EMPTY: Self = Self { reserved: 0, registers: Registers::EMPTY, anchors: TimeAnchors::EMPTY };

    /// Returns false for a command that only the meta group accepts.
    pub fn apply(&mut self, command: LevelCommand) -> bool {
        match command {
            LevelCommand::Reserve { up_to } => self.reserved = self.reserved.max(up_to),
            LevelCommand::Set(change) => self.registers.apply(change),
            LevelCommand::Anchor(anchor) => self.anchors.push(anchor),
            // Only the first `Inherit` takes effect: afterwards the oracle may have issued timestamps.
            LevelCommand::Inherit(state) if self.reserved == 0 && state.anchors.is_valid() => *self = *state,
            LevelCommand::Inherit(_) => {}
            _ => return false,
        }
        true
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(VERSION, self)
    }

    /// # Errors
    ///
    /// If the bytes are not a valid state.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let state: Self = codec::decode(VERSION, bytes)?;
        state
            .anchors
            .is_valid()
            .then_some(state)
            .ok_or(DecodeError::Contradiction("the time anchors are invalid"))
    }
}
