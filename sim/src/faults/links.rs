//! Network partitions and other link faults.

use std::time::Duration;

use super::index;
use crate::{
    choice::{Chooser, Topic},
    history::{TrueTime, nanos},
};

const CLOG_MAX: Duration = Duration::from_secs(3);
/// The longest time between two toggles of a flapping link.
pub const FLAP_EVERY: Duration = Duration::from_millis(150);

/// A change of links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Links {
    /// Every link is open.
    Heal,
    /// The links of a pattern are cut and the others open, until the next change.
    Cut(Pattern),
    /// The link from one host to another holds back its messages for this long.
    Clog(usize, usize, TrueTime),
    /// The link is repeatedly cut and reopened for this long.
    Flap(usize, usize, TrueTime),
}

/// Which links are cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pattern {
    /// A host is isolated.
    Apart(usize),
    /// A host's outgoing links are cut.
    Mute(usize),
    /// A host's incoming links are cut.
    Deaf(usize),
    /// A partition into two sides, with one bit for each host.
    Sides(u64),
    /// Each host reaches only its two neighbours.
    Ring,
}

impl Links {
    /// Draws a change for a victim. Returns `None` if it would be a link to itself.
    pub(super) fn draw(choices: &mut Chooser, hosts: usize, victim: usize) -> Option<Self> {
        Some(match choices.below(Topic::Link, 0, 7) {
            0 => Self::Heal,
            1 => Self::Cut(Pattern::Apart(victim)),
            2 => Self::Cut(Pattern::Mute(victim)),
            3 => Self::Cut(Pattern::Deaf(victim)),
            4 => Self::Cut(Pattern::Sides(choices.below(Topic::Link, 0, 1 << hosts.min(16)))),
            5 => Self::Cut(Pattern::Ring),
            _ => {
                let other = index(choices.below(Topic::Link, 0, hosts as u64));
                if other == victim {
                    return None;
                }
                let length = choices.below(Topic::Link, 0, nanos(CLOG_MAX));
                match choices.below(Topic::Link, 0, 2) {
                    0 => Self::Clog(victim, other, length),
                    _ => Self::Flap(victim, other, length),
                }
            }
        })
    }
}

impl Pattern {
    /// Whether the link between two of `hosts` is cut. Higher numbers are clients, which are on the first side.
    #[must_use]
    pub const fn cuts(self, hosts: usize, from: usize, to: usize) -> bool {
        match self {
            Self::Apart(victim) => (from == victim) != (to == victim),
            Self::Mute(victim) => from == victim,
            Self::Deaf(victim) => to == victim,
            Self::Sides(sides) => (sides >> from & 1) != (sides >> to & 1),
            Self::Ring => from < hosts && to < hosts && (from + 1) % hosts != to && (to + 1) % hosts != from,
        }
    }
}

/// Draws the time until a flapping link toggles.
pub fn flap(choices: &mut Chooser) -> TrueTime {
    let longest = nanos(FLAP_EVERY);
    // The calmest flapping is the slowest.
    match choices.below(Topic::Flap, 0, longest) {
        0 => longest,
        wait => 1 + wait,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The links that are cut among four hosts and a client.
    fn cut(pattern: Pattern) -> Vec<(usize, usize)> {
        let pairs = (0..5).flat_map(|from| (0..5).map(move |to| (from, to)));
        pairs.filter(|&(from, to)| from != to && pattern.cuts(4, from, to)).collect()
    }

    #[test]
    fn patterns_cut_what_they_say() {
        assert_eq!(cut(Pattern::Mute(1)), [(1, 0), (1, 2), (1, 3), (1, 4)]);
        assert_eq!(cut(Pattern::Deaf(1)), [(0, 1), (2, 1), (3, 1), (4, 1)]);
        assert_eq!(cut(Pattern::Apart(1)).len(), 8);
        assert_eq!(cut(Pattern::Ring), [(0, 2), (1, 3), (2, 0), (3, 1)]);
        assert_eq!(cut(Pattern::Sides(0b1100)).len(), 2 * 2 * 3);
    }
}
