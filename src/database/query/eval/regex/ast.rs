//! A parsed pattern, with its flags already applied.

use regex_syntax::hir::ClassUnicode;

#[derive(Debug)]
pub(super) struct Tree {
    pub(super) root: Node,
    /// The number of capturing groups.
    pub(super) groups: usize,
}

#[derive(Debug)]
pub(super) enum Node {
    /// One character of a set. A literal is a set of one.
    Class(ClassUnicode),
    Sequence(Vec<Node>),
    Alternation(Vec<Node>),
    Repeat(Quantifier, Box<Node>),
    /// Groups are numbered from 0 here.
    Capture(usize, Box<Node>),
    Backreference(usize, Case),
    Assertion(Assertion),
    Atomic(Atomic, Box<Node>),
    /// Matches if the node matches text that ends here. The body of a lookbehind.
    Behind(Box<Node>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Quantifier {
    pub(super) min: u32,
    pub(super) max: Option<u32>,
    pub(super) is_greedy: bool,
}

/// The constructs that are never backtracked into.
#[derive(Clone, Copy, Debug)]
pub(super) enum Atomic {
    /// `(?>...)`, or a possessive quantifier.
    Group,
    Lookaround,
    NegativeLookaround,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Sensitive,
    FoldAscii,
    FoldUnicode,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Assertion {
    Start,
    End,
    LineStart(Terminators),
    LineEnd(Terminators),
    /// At the end, or before a final line terminator.
    LastLineEnd(Terminators),
    WordBoundary {
        is_negated: bool,
        is_unicode: bool,
    },
}

/// The characters that end a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Terminators {
    Unix,
    All,
}

impl Terminators {
    pub(super) fn characters(self) -> &'static [char] {
        match self {
            Self::Unix => &['\n'],
            Self::All => &['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'],
        }
    }
}

impl Quantifier {
    pub(super) fn allows_more_than(self, count: usize) -> bool {
        self.max.is_none_or(|max| count < max as usize)
    }
}

impl Node {
    /// The most characters that a match consumes. None if there is no bound.
    pub(super) fn length_max(&self) -> Option<u32> {
        match self {
            Self::Class(_) => Some(1),
            Self::Sequence(nodes) => {
                nodes.iter().try_fold(0, |sum, node| node.length_max()?.checked_add(sum))
            }
            Self::Alternation(nodes) => {
                nodes.iter().try_fold(0, |max, node| Some(node.length_max()?.max(max)))
            }
            Self::Repeat(quantifier, node) => node.length_max()?.checked_mul(quantifier.max?),
            Self::Capture(_, node) | Self::Atomic(Atomic::Group, node) => node.length_max(),
            Self::Backreference(..) => None,
            Self::Assertion(_) | Self::Atomic(..) | Self::Behind(_) => Some(0),
        }
    }
}
