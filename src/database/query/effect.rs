//! What statements and procedures do beside returning rows.

use super::{GraphProcedure, plan::Operator};

/// The most that a statement or a procedure can do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// Nothing changes.
    #[default]
    Read,
    /// The graph changes when the transaction commits.
    Write,
    /// Something other than the graph changes, so the statement is neither restarted nor replayed.
    Irreversible,
}

impl Operator {
    /// Its own effect, without that of its plans.
    pub(crate) fn effect(&self) -> Effect {
        match self {
            Self::Create(_) | Self::Merge(_) | Self::Set(_) | Self::Batches { .. } | Self::Delete { .. } => {
                Effect::Write
            }
            Self::ChangeSchema { .. } => Effect::Irreversible,
            Self::Procedure { procedure, .. } => procedure.effect,
            _ => Effect::Read,
        }
    }

    pub(crate) fn erases(&self) -> bool {
        matches!(self, Self::Procedure { procedure, .. } if procedure.of_graph() == Some(GraphProcedure::Erase))
    }
}

/// All operators of a plan, at any depth.
pub(crate) fn operators(plan: &[Operator]) -> impl Iterator<Item = &Operator> {
    let mut pending = Vec::from_iter(plan);
    std::iter::from_fn(move || pending.pop().inspect(|operator| pending.extend(operator.children())))
}
