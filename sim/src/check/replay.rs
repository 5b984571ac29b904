//! Checks that the core is deterministic: the same inputs from the same initial state give the same outputs and state.
//!
//! A [`Tape`] records the inputs that a real node's shell gave its core. After the run they are replayed on the bare core.

use std::hash::{Hash, Hasher};

use kotoba_db_cluster::{
    multiraft::{Node, NodeInput, NodeOutput},
    raft::Now,
};

use super::{Check, Verdict, Violation};
use crate::stream_hash::StreamHash;

/// The number of inputs between two hashes of the whole state. Outputs are always compared.
const CHECK_INTERVAL: usize = 64;

/// Everything that one node's core was given.
#[derive(Clone, Debug, Default)]
pub struct Tape {
    pieces: Vec<Piece>,
}

/// A recording that starts from a given state.
#[derive(Clone, Debug)]
struct Piece {
    first: Node,
    inputs: Vec<(Now, NodeInput)>,
    /// Checkpoints: the number of inputs, and the hash of the outputs so far and the state.
    hashes: Vec<(usize, u64)>,
    outputs: StreamHash,
}

/// The hash of outputs so far, and of a state.
fn with(outputs: &StreamHash, node: &Node) -> u64 {
    let mut hasher = outputs.clone();
    node.hash(&mut hasher);
    hasher.finish()
}

impl Tape {
    /// Starts a new recording from this state.
    pub fn set(&mut self, node: &Node) {
        self.pieces.retain(|piece| !piece.inputs.is_empty());
        let (inputs, hashes) = (Vec::new(), Vec::new());
        self.pieces.push(Piece { first: node.clone(), inputs, hashes, outputs: StreamHash::default() });
    }

    /// Records an input.
    pub fn given(&mut self, now: Now, input: &NodeInput) {
        if let Some(piece) = self.pieces.last_mut() {
            piece.inputs.push((now, input.clone()));
        }
    }

    /// Records an output.
    pub fn wants(&mut self, output: &NodeOutput) {
        if let Some(piece) = self.pieces.last_mut() {
            output.hash(&mut piece.outputs);
        }
    }

    /// Records that the last input has no more outputs.
    pub fn done(&mut self, node: &Node) {
        if let Some(piece) = self.pieces.last_mut()
            && piece.inputs.len().is_multiple_of(CHECK_INTERVAL)
        {
            piece.hashes.push((piece.inputs.len(), with(&piece.outputs, node)));
        }
    }

    /// Inputs on the tape.
    #[must_use]
    pub fn inputs(&self) -> usize {
        self.pieces.iter().map(|piece| piece.inputs.len()).sum()
    }

    /// Replays the tape on a bare core. `host` names the node.
    ///
    /// # Errors
    /// If an output or a state differs.
    pub fn replay(self, host: u32) -> Verdict {
        self.pieces.into_iter().try_for_each(|piece| piece.replay(host))
    }
}

impl Piece {
    fn replay(self, host: u32) -> Verdict {
        let Self { first: mut node, inputs, hashes, outputs: expected } = self;
        let mut hashes = hashes.into_iter().peekable();
        let mut outputs = StreamHash::default();
        let all = inputs.len();
        for (count, (now, input)) in (1..).zip(inputs) {
            node.handle(now, input);
            while let Some(output) = node.poll_output() {
                output.hash(&mut outputs);
            }
            if let Some((_, hash)) = hashes.next_if(|(at, _)| *at == count)
                && hash != with(&outputs, &node)
            {
                let message = format!("host {host}: another state after {count} of {all} inputs");
                return Err(Violation::new(Check::Replay, message));
            }
        }
        if outputs.finish() == expected.finish() {
            return Ok(());
        }
        Err(Violation::new(Check::Replay, format!("host {host}: other outputs for the same {all} inputs")))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kotoba_db_cluster::{
        multiraft::Routes,
        raft::{
            BootEpoch, Configuration, GroupId, HardState, Index, Input, Instant, Limits, Position, Replica,
            ReplicaId, Restored, Settings, SnapshotMeta, Term, Timing,
        },
    };

    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn node(seed: u64) -> Node {
        let settings = Settings {
            id: ReplicaId(1),
            boot: BootEpoch(1),
            seed,
            timing: Timing { heartbeat: Duration::from_millis(50), ..Timing::default() },
            limits: Limits::default(),
            witness: false,
        };
        let configuration = Configuration::of_voters((1..=3).map(ReplicaId)).expect("three voters");
        let position = Position::new(Index(1), Term(1));
        let restored = Restored {
            hard_state: HardState { term: Term(1), ..HardState::default() },
            start: SnapshotMeta { position, configuration },
            runs: Vec::new(),
            configurations: Vec::new(),
            applied: Index(1),
            damaged: false,
        };
        let replica = Replica::recover(settings, restored, at(0)).expect("a sound state");
        let mut node = Node::new();
        node.add_group(GROUP, replica, Routes::default());
        node
    }

    fn at(millis: u64) -> Now {
        Now { monotonic: Instant(millis * 1_000_000), wall: None }
    }

    fn record(tape: &mut Tape, node: &mut Node, millis: impl Iterator<Item = u64>) {
        for millis in millis {
            let input = if millis == 1 {
                NodeInput::Group { group: GROUP, input: Input::Campaign }
            } else {
                NodeInput::Tick
            };
            tape.given(at(millis), &input);
            node.handle(at(millis), input);
            while let Some(output) = node.poll_output() {
                tape.wants(&output);
            }
            tape.done(node);
        }
    }

    #[test]
    fn the_same_inputs_give_the_same_and_others_do_not() {
        let mut core = node(7);
        let mut tape = Tape::default();
        tape.set(&core);
        record(&mut tape, &mut core, (1..2_000).step_by(10));
        assert_eq!(tape.inputs(), 200);
        assert_eq!(tape.clone().replay(1), Ok(()));
        // Another seed gives other timeouts.
        let mut other = tape.clone();
        other.pieces[0].first = node(8);
        assert!(other.replay(1).is_err());
        // One input less.
        let mut less = tape.clone();
        less.pieces[0].inputs.remove(0);
        assert!(less.replay(1).is_err());
        // A state that was not reached.
        tape.pieces[0].hashes[0].1 ^= 1;
        assert!(tape.replay(1).is_err());
    }
}
