//! Cuts text into the terms of a full-text index.

use serde::{Deserialize, Serialize};
use unicode_segmentation::UnicodeSegmentation as _;

/// In ascending order.
const STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no",
    "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to",
    "was", "will", "with",
];

/// How text is cut into terms. The names are Neo4j's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Analyzer {
    /// Unicode words in lower case.
    StandardNoStopWords,
    /// The same, without English stop words.
    Standard,
    /// Runs of letters in lower case.
    Simple,
    /// What stands between whitespace, as it is.
    Whitespace,
    /// The whole text, as it is.
    Keyword,
}

impl Analyzer {
    pub(crate) const ALL: [Self; 5] =
        [Self::StandardNoStopWords, Self::Standard, Self::Simple, Self::Whitespace, Self::Keyword];

    pub(crate) const fn name(self) -> &'static str {
        ["standard-no-stop-words", "standard", "simple", "whitespace", "keyword"][self as usize]
    }

    /// The terms, each with its position. A stop word leaves a gap.
    pub(super) fn terms(self, text: &str) -> Vec<(usize, String)> {
        let words: Vec<_> = match self {
            Self::StandardNoStopWords | Self::Standard => text.unicode_words().collect(),
            Self::Simple => {
                text.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty()).collect()
            }
            Self::Whitespace => text.split_whitespace().collect(),
            Self::Keyword => vec![text],
        };
        let terms = words.into_iter().map(|word| self.fold(word)).enumerate();
        terms
            .filter(|(_, term)| self != Self::Standard || STOP_WORDS.binary_search(&term.as_str()).is_err())
            .collect()
    }

    /// The form that a word has in the index.
    pub(super) fn fold(self, word: &str) -> String {
        if matches!(self, Self::Whitespace | Self::Keyword) { word.to_owned() } else { word.to_lowercase() }
    }
}
