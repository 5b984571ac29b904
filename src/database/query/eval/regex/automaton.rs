//! Matching in linear time with the lazy DFA of `regex-automata`, stepped by hand so that it can be cancelled.

use std::fmt::Display;

use regex_automata::{
    Anchored, Input,
    hybrid::dfa::{Cache, DFA},
    nfa::thompson::{self, WhichCaptures},
};
use regex_syntax::hir::{Class, Hir, Look, Repetition};

use super::{
    ast::{Assertion, Node},
    meter::Meter,
};
use crate::Error;

/// Bounds the time of compiling, which cannot be interrupted. See [`cost`].
const COST_MAX: usize = 100_000;

const NFA_BYTES_MAX: usize = 2 << 20;

/// Beyond this the DFA drops its states and computes them again. The library raises it to what a few states need.
const STATE_BYTES_MAX: usize = 1 << 20;

const CHUNK_BYTES: usize = 4096;

#[derive(Debug)]
pub(super) struct Automaton(DFA);

/// What can follow a node in its pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rest {
    Nothing,
    Anything,
}

impl Automaton {
    /// None if the pattern needs backtracking or is too large.
    pub(super) fn compile(root: &Node) -> Option<Self> {
        if cost(root, 0) > COST_MAX {
            return None;
        }
        let hir = Hir::concat(vec![translate(root, Rest::Nothing)?, Hir::look(Look::End)]);
        let config =
            thompson::Config::new().nfa_size_limit(Some(NFA_BYTES_MAX)).which_captures(WhichCaptures::None);
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&hir).ok()?;
        let config = DFA::config().cache_capacity(STATE_BYTES_MAX).skip_cache_capacity_check(true);
        DFA::builder().configure(config).build_from_nfa(nfa).ok().map(Self)
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.0.get_nfa().memory_usage()
    }

    pub(super) fn states(&self) -> Cache {
        self.0.create_cache()
    }

    pub(super) fn matches(
        &self,
        states: &mut Cache,
        text: &str,
        meter: &mut Meter<'_>,
    ) -> Result<bool, Error> {
        let dfa = &self.0;
        let mut state =
            dfa.start_state_forward(states, &Input::new(text).anchored(Anchored::Yes)).map_err(failed)?;
        for chunk in text.as_bytes().chunks(CHUNK_BYTES) {
            meter.charge(chunk.len())?;
            for &byte in chunk {
                // No other state is tagged before the end of the text, where alone a match can be.
                if state.is_dead() {
                    return Ok(false);
                }
                let next = dfa.next_state_untagged(states, state, byte);
                state = if next.is_unknown() {
                    // Computing a transition can visit every state of the NFA.
                    meter.charge(dfa.get_nfa().states().len())?;
                    dfa.next_state(states, state, byte).map_err(failed)?
                } else {
                    next
                };
            }
        }
        Ok(dfa.next_eoi_state(states, state).map_err(failed)?.is_match())
    }
}

/// The DFA is configured never to give up, so this would be a bug.
fn failed(error: impl Display) -> Error {
    Error::run(Error::DATABASE, "", format!("Matching a regular expression failed: {error}"))
}

/// Estimates the work of compiling: each repetition compiles a class again, and each enclosing node copies it.
fn cost(node: &Node, depth: usize) -> usize {
    depth.saturating_add(match node {
        Node::Class(class) => class.ranges().len(),
        Node::Sequence(nodes) | Node::Alternation(nodes) => {
            nodes.iter().map(|node| cost(node, depth + 1)).fold(1, usize::saturating_add)
        }
        Node::Repeat(quantifier, node) => {
            cost(node, depth + 1).saturating_mul(quantifier.max.unwrap_or(quantifier.min).max(1) as usize)
        }
        Node::Capture(_, node) => cost(node, depth),
        Node::Assertion(_) | Node::Backreference(..) | Node::Atomic(..) | Node::Behind(_) => 1,
    })
}

fn translate(node: &Node, rest: Rest) -> Option<Hir> {
    Some(match node {
        Node::Class(class) => Hir::class(Class::Unicode(class.clone())),
        Node::Sequence(nodes) => {
            let rest = |index| if index + 1 == nodes.len() { rest } else { Rest::Anything };
            let parts = nodes.iter().enumerate().map(|(index, node)| translate(node, rest(index)));
            Hir::concat(parts.collect::<Option<_>>()?)
        }
        Node::Alternation(nodes) => alternation(nodes, rest)?,
        Node::Repeat(quantifier, node) => Hir::repetition(Repetition {
            min: quantifier.min,
            max: quantifier.max,
            greedy: true,
            sub: Box::new(translate(node, Rest::Anything)?),
        }),
        Node::Capture(_, node) => translate(node, rest)?,
        Node::Assertion(Assertion::Start) => Hir::look(Look::Start),
        Node::Assertion(Assertion::End) => Hir::look(Look::End),
        // The whole text must match, so a final `$` is at its end.
        Node::Assertion(Assertion::LineEnd(_) | Assertion::LastLineEnd(_)) if rest == Rest::Nothing => {
            Hir::empty()
        }
        Node::Assertion(_) | Node::Backreference(..) | Node::Atomic(..) | Node::Behind(_) => return None,
    })
}

/// Joins branches as a balanced tree: `Hir::alternation` merges a flat list of classes in quadratic time.
fn alternation(nodes: &[Node], rest: Rest) -> Option<Hir> {
    if let [node] = nodes {
        return translate(node, rest);
    }
    let (left, right) = nodes.split_at(nodes.len() / 2);
    Some(Hir::alternation(vec![alternation(left, rest)?, alternation(right, rest)?]))
}
