//! Cuts text into the terms of a full-text index.

pub(crate) mod folding;
pub(crate) mod tokenizer;

use frostem::{Algorithm, Stemmer};
use serde::{Deserialize, Serialize};

use crate::{
    Error, Value,
    model::{excerpt::excerpt, text::show},
};

/// Terms with their positions, in ascending order of those.
pub type Terms = Vec<(usize, String)>;

/// Positions between the items of a list, which no phrase bridges.
const ITEM_GAP: usize = 100;
/// Bytes of a term that are kept. A hash stands for the rest.
const TERM_BYTES_KEPT: usize = 8 << 10;
/// In ascending order.
const STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no",
    "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to",
    "was", "will", "with",
];

/// How text is cut into terms. The names are Neo4j's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Like `Standard`, and without diacritics.
    StandardFolding,
    /// Like `Simple`, without English stop words.
    Stop,
    /// The stems of Unicode words in lower case. English also loses its stop words.
    Stemming(Language),
    /// Like `Standard`, with overlapping pairs of Chinese, Japanese and Korean characters. It needs feature level 10.
    #[doc(hidden)]
    Cjk,
}

/// A language that has a Snowball stemmer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Language {
    Danish,
    Dutch,
    English,
    Finnish,
    French,
    German,
    Hungarian,
    Italian,
    Norwegian,
    Portuguese,
    Romanian,
    Russian,
    Spanish,
    Swedish,
}

/// In the order of [`Language`].
const STEMMERS: [(Language, Algorithm); 14] = [
    (Language::Danish, Algorithm::Danish),
    (Language::Dutch, Algorithm::Dutch),
    (Language::English, Algorithm::English),
    (Language::Finnish, Algorithm::Finnish),
    (Language::French, Algorithm::French),
    (Language::German, Algorithm::German),
    (Language::Hungarian, Algorithm::Hungarian),
    (Language::Italian, Algorithm::Italian),
    (Language::Norwegian, Algorithm::Norwegian),
    (Language::Portuguese, Algorithm::Portuguese),
    (Language::Romanian, Algorithm::Romanian),
    (Language::Russian, Algorithm::Russian),
    (Language::Spanish, Algorithm::Spanish),
    (Language::Swedish, Algorithm::Swedish),
];

impl Analyzer {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        use Analyzer::{Keyword, Simple, Standard, StandardFolding, StandardNoStopWords, Stop, Whitespace};
        let stemming = STEMMERS.map(|(language, _)| Self::Stemming(language));
        [StandardNoStopWords, Standard, StandardFolding, Simple, Stop, Whitespace, Keyword]
            .into_iter()
            .chain(stemming)
            .chain([Self::Cjk])
    }

    /// The analyzer that the value of an option names.
    pub(crate) fn from_option(option: &str, value: &Value) -> Result<Self, Error> {
        let name = if let Value::String(name) = value { name } else { "" };
        Self::all().find(|analyzer| analyzer.name() == name).ok_or_else(|| {
            let names = Vec::from_iter(Self::all().map(Self::name)).join(", ");
            Error::argument(format!("The option {option} is one of {names}, not {}", excerpt(&show(value))))
        })
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::StandardNoStopWords => "standard-no-stop-words",
            Self::Standard => "standard",
            Self::Simple => "simple",
            Self::Whitespace => "whitespace",
            Self::Keyword => "keyword",
            Self::StandardFolding => "standard-folding",
            Self::Stop => "stop",
            Self::Cjk => "cjk",
            Self::Stemming(language) => STEMMERS[language as usize].1.name(),
        }
    }

    /// The strings that are indexed of a property: itself, or those in its list.
    pub fn texts(property: Option<&Value>) -> impl Iterator<Item = &str> {
        let items = match property {
            Some(Value::List(items)) => items,
            other => other.map_or(&[][..], std::slice::from_ref),
        };
        items.iter().filter_map(|item| if let Value::String(text) = item { Some(&**text) } else { None })
    }

    /// The terms of a property.
    #[must_use]
    pub fn property_terms(self, property: Option<&Value>) -> Terms {
        let mut terms = Terms::new();
        for text in Self::texts(property) {
            let first = terms.last().map_or(0, |(position, _)| position + ITEM_GAP);
            terms.extend(self.terms(text).into_iter().map(|(position, term)| (first + position, term)));
        }
        terms
    }

    /// The terms of a text. A stop word leaves a gap.
    pub(crate) fn terms(self, text: &str) -> Terms {
        let normalized =
            |words: Vec<&str>| Vec::from_iter(words.into_iter().map(|word| self.normalize(word)));
        let words = match self {
            Self::StandardNoStopWords | Self::Standard | Self::StandardFolding | Self::Stemming(_) => {
                normalized(tokenizer::standard(text))
            }
            Self::Simple | Self::Stop => normalized(tokenizer::letters(text)),
            Self::Whitespace => normalized(tokenizer::whitespace(text)),
            Self::Keyword => vec![abridged(text.to_owned())],
            Self::Cjk => tokenizer::bigrams(text, |word| self.normalize(word)),
        };
        let terms = words.into_iter().enumerate().filter(|(_, word)| !self.is_stop_word(word));
        match self {
            Self::StandardFolding => {
                terms.map(|(position, term)| (position, folding::without_diacritics(term))).collect()
            }
            Self::Stemming(language) => {
                let stemmer = Stemmer::new(STEMMERS[language as usize].1);
                terms.map(|(position, term)| (position, stemmer.stem(&term).into_owned())).collect()
            }
            _ => terms.collect(),
        }
    }

    /// The form of a word before stemming, which wildcard and fuzzy terms keep.
    pub(crate) fn fold(self, word: &str) -> String {
        let word = self.normalize(word);
        abridged(if self == Self::StandardFolding { folding::without_diacritics(word) } else { word })
    }

    /// The form in which a word may be a stop word. It has its diacritics: `thé` is none.
    fn normalize(self, word: &str) -> String {
        match self {
            Self::Whitespace | Self::Keyword => word.to_owned(),
            Self::Stemming(_) => folding::lowercase(word).replace('’', "'"),
            Self::Cjk => folding::lowercase(&folding::usual_width(word)),
            Self::StandardNoStopWords
            | Self::Standard
            | Self::StandardFolding
            | Self::Simple
            | Self::Stop => folding::lowercase(word),
        }
    }

    fn is_stop_word(self, word: &str) -> bool {
        let is_english = |word: &str| STOP_WORDS.binary_search(&word).is_ok();
        match self {
            Self::Standard | Self::StandardFolding | Self::Stop => is_english(word),
            Self::Stemming(Language::English) => is_english(word.strip_suffix("'s").unwrap_or(word)),
            Self::Cjk => matches!(word, "s" | "t" | "www") || word != "an" && is_english(word),
            Self::StandardNoStopWords
            | Self::Simple
            | Self::Whitespace
            | Self::Keyword
            | Self::Stemming(_) => false,
        }
    }
}

fn abridged(term: String) -> String {
    if term.len() <= TERM_BYTES_KEPT {
        return term;
    }
    let hash = xxhash_rust::xxh3::xxh3_128(term.as_bytes());
    format!("{}{hash:032x}", &term[..term.floor_char_boundary(TERM_BYTES_KEPT)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_analyzer_makes_its_terms() {
        for (name, text, expected) in [
            ("standard-no-stop-words", "The Otter's 2 cafés", "the otter's 2 cafés"),
            ("standard", "The Otter's 2 cafés", "otter's 2 cafés"),
            ("standard-folding", "The Größe of cafe\u{301}s in 서울", "grosse cafes 서울"),
            ("simple", "The Otter's 2 cafés", "the otter s cafés"),
            ("stop", "The Otter's 2 cafés", "otter s cafés"),
            ("whitespace", "The Otter's,\n2", "The Otter's, 2"),
            ("english", "The otter’s swimming ponies", "otter swim poni"),
            ("german", "Die Häuser", "die haus"),
            ("swedish", "Uttrarna", "uttr"),
        ] {
            let analyzer = Analyzer::all().find(|analyzer| analyzer.name() == name).expect(name);
            assert_eq!(
                Vec::from_iter(analyzer.terms(text).into_iter().map(|(_, term)| term)).join(" "),
                expected
            );
        }
        assert!((0..).zip(STEMMERS).all(|(place, (language, _))| language as usize == place));
    }
}
