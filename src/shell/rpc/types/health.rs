//! What a node reports about sick members and broken links.

use std::fmt;

use kotoba_placement::{
    MetaState,
    health::{HealthView, LinkFault, Sickness},
};

use super::NodeId;

/// The prefixes of the two kinds of problem in the warnings of `status`.
const SICK: &str = "sick (";
const BROKEN_LINK: &str = "broken link (";

/// A fault that the cluster is working around.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HealthProblem {
    /// Leaders and routed clients avoid a node.
    SickNode {
        /// The node.
        node: NodeId,
        /// What is wrong with it.
        cause: Sickness,
    },
    /// Traffic between two nodes goes through a third.
    BrokenLink {
        /// The two nodes.
        ends: [NodeId; 2],
        /// What is wrong with the direct path.
        fault: LinkFault,
        /// The third node.
        relay: NodeId,
    },
}

impl HealthProblem {
    /// The problems of a view, with the members' names.
    #[doc(hidden)]
    pub fn all(view: &HealthView, meta: &MetaState) -> Vec<Self> {
        let name = |peer| meta.members.get(&peer).map(|member| member.node.clone());
        let sick =
            view.sick.iter().filter_map(|(&peer, &cause)| Some(Self::SickNode { node: name(peer)?, cause }));
        let links = view.relayed.iter().filter_map(|(&[a, b], relay)| {
            Some(Self::BrokenLink { ends: [name(a)?, name(b)?], fault: relay.fault, relay: name(relay.via)? })
        });
        sick.chain(links).collect()
    }

    /// The sick node, or both ends of the link.
    #[must_use]
    pub fn nodes(&self) -> &[NodeId] {
        match self {
            Self::SickNode { node, .. } => std::slice::from_ref(node),
            Self::BrokenLink { ends, .. } => ends,
        }
    }

    /// What the operator should do.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::SickNode { cause, .. } => match cause {
                Sickness::SlowNetwork | Sickness::Isolated => {
                    "check its network, and that the other nodes run"
                }
                Sickness::Starved => "check its CPU quota, swap and the other processes on its machine",
                Sickness::SlowDisk | Sickness::HungDisk => "check the disk and what else uses it",
                Sickness::FullDisk => "make room on the disk",
                Sickness::FailedDisk => "replace the disk and restart the node",
                Sickness::Unresponsive => "start it, or check its machine and network",
            },
            Self::BrokenLink { .. } => "check the network and firewalls between the two",
        }
    }

    /// The line among a node's warnings in `status`. The released status message has no other place for it.
    #[doc(hidden)]
    pub fn to_warning(&self) -> String {
        let advice = self.advice();
        match self {
            Self::SickNode { cause, .. } => {
                format!("{SICK}{}): {}; next: {advice}", cause.name(), cause.description())
            }
            Self::BrokenLink { fault, .. } => {
                format!("{BROKEN_LINK}{}): {self}; next: {advice}", fault.name())
            }
        }
    }

    /// Whether a warning was made by [`Self::to_warning`].
    #[cfg(not(madsim))]
    #[doc(hidden)]
    pub fn is_warning(warning: &str) -> bool {
        warning.starts_with(SICK) || warning.starts_with(BROKEN_LINK)
    }

    /// The name of the cause, if a node's warnings say that it is sick.
    #[doc(hidden)]
    pub fn sickness_in(warnings: &[String]) -> Option<&str> {
        warnings.iter().find_map(|warning| Some(warning.strip_prefix(SICK)?.split_once(')')?.0))
    }
}

impl fmt::Display for HealthProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SickNode { node, cause } => write!(f, "node {node} is sick: {}", cause.description()),
            Self::BrokenLink { ends: [a, b], fault, relay } => {
                let state = match fault {
                    LinkFault::Down => "down",
                    LinkFault::Slow => "slow or loses packets",
                };
                write!(f, "the link between {a} and {b} is {state}, so their traffic goes through {relay}")
            }
        }
    }
}
