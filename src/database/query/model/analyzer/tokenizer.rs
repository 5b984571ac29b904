//! Cuts text into words, where Lucene's tokenizers do.
//!
//! The standard one follows the word boundaries of Unicode's UAX #29. It also keeps emoji, and joins the letters of scripts that
//! are written without spaces, such as Thai.

use std::{ops::Range, sync::LazyLock};

use regex_syntax::hir::{self, ClassUnicode, HirKind};
use unicode_segmentation::UnicodeSegmentation as _;
use xxhash_rust::xxh3::Xxh3;

/// UTF-16 code units after which a word is cut.
const WORD_UNITS_MAX: usize = 255;
const KEYCAP: char = '\u{20e3}';
const TEXT_PRESENTATION: char = '\u{fe0e}';

/// The kind of a character, or of a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Hangul,
    Katakana,
    Alphanumeric,
    /// Joins others, as `_` does.
    Connector,
    /// Han and Hiragana, where each character is a word.
    Ideographic,
    SoutheastAsian,
    /// Half of a flag.
    RegionalIndicator,
    Emoji,
}

static CLASSES: LazyLock<Table<Class>> = LazyLock::new(|| {
    Table::new(&[
        (Class::Hangul, r"[\p{Hangul}&&\p{WB=ALetter}]"),
        (Class::Katakana, r"\p{WB=Katakana}"),
        (Class::Alphanumeric, r"[\p{WB=ALetter}\p{WB=Hebrew_Letter}\p{WB=Numeric}]"),
        (Class::Connector, r"\p{WB=ExtendNumLet}"),
        (Class::Ideographic, r"[\p{Han}\p{Hiragana}]"),
        (
            Class::SoutheastAsian,
            r"[\p{Thai}\p{Lao}\p{Myanmar}\p{Khmer}\p{Tai_Le}\p{New_Tai_Lue}\p{Tai_Tham}\p{Tai_Viet}\p{Ahom}&&\pL\pM]",
        ),
        (Class::RegionalIndicator, r"\p{Regional_Indicator}"),
        (Class::Emoji, r"[\p{Extended_Pictographic}\p{Emoji_Modifier}]"),
    ])
});
static LETTERS: LazyLock<Table<()>> = LazyLock::new(|| Table::new(&[((), r"\pL")]));

/// The words of the standard tokenizer.
pub(crate) fn standard(text: &str) -> Vec<&str> {
    if text.is_ascii() {
        return text.unicode_words().flat_map(pieces).collect();
    }
    let words = runs(text, |class| class == Class::SoutheastAsian);
    words.into_iter().flat_map(|(range, _)| pieces(&text[range])).collect()
}

/// The same, normalized, but a run of Chinese, Japanese or Korean characters gives its overlapping pairs.
pub(crate) fn bigrams(text: &str, normalize: impl Fn(&str) -> String) -> Vec<String> {
    let mut words = Vec::new();
    for (range, class) in runs(text, |class| matches!(class, Class::SoutheastAsian | Class::Ideographic)) {
        if class == Class::Ideographic {
            let run = Vec::from_iter(normalize(&text[range]).chars());
            words.extend(run.windows(run.len().min(2)).map(String::from_iter));
        } else {
            words.extend(pieces(&text[range]).map(&normalize));
        }
    }
    words
}

/// The runs of letters.
pub(crate) fn letters(text: &str) -> Vec<&str> {
    let is_letter = |c: char| if c.is_ascii() { c.is_ascii_alphabetic() } else { LETTERS.get(c).is_some() };
    text.split(|c| !is_letter(c)).flat_map(pieces).collect()
}

/// What stands between Java's whitespace, which has no non-breaking spaces.
pub(crate) fn whitespace(text: &str) -> Vec<&str> {
    let is_whitespace = |c: char| match c {
        '\u{1c}'..='\u{1f}' => true,
        '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}' => false,
        _ => c.is_whitespace(),
    };
    text.split(is_whitespace).flat_map(pieces).collect()
}

/// A hash of the character classes, whose library does not state its version of Unicode.
#[must_use]
pub fn character_classes_hash() -> u64 {
    let mut hasher = Xxh3::new();
    CLASSES.bounds().chain(LETTERS.bounds()).for_each(|c| hasher.update(&u32::from(c).to_le_bytes()));
    hasher.digest()
}

/// The words of a text. Adjacent ones of a class that `is_joined` are one.
fn runs(text: &str, is_joined: impl Fn(Class) -> bool) -> Vec<(Range<usize>, Class)> {
    let mut runs = Vec::<(Range<usize>, Class)>::new();
    for (offset, segment) in text.split_word_bound_indices() {
        let Some((word, class)) = word_in(segment) else { continue };
        let word = offset + word.start..offset + word.end;
        match runs.last_mut() {
            Some((run, last)) if *last == class && run.end == word.start && is_joined(class) => {
                run.end = word.end;
            }
            _ => runs.push((word, class)),
        }
    }
    runs
}

/// The word between two boundaries. One of only Hangul or only Katakana counts as ideographic.
fn word_in(segment: &str) -> Option<(Range<usize>, Class)> {
    let all = 0..segment.len();
    if segment.is_ascii() {
        return segment.contains(|c: char| c.is_ascii_alphanumeric()).then_some((all, Class::Alphanumeric));
    }
    if segment.starts_with(['#', '*']) && segment.contains(KEYCAP) {
        return Some((all, Class::Emoji));
    }
    let classes = || segment.char_indices().filter_map(|(offset, c)| Some((offset, CLASSES.get(c)?)));
    let (start, first) = classes().find(|(_, class)| *class != Class::Connector)?;
    // Within another word, a Southeast Asian character is a combining mark.
    let is_uniform = || classes().all(|(_, class)| class == first || class == Class::SoutheastAsian);
    match first {
        Class::Hangul | Class::Katakana if is_uniform() => Some((all, Class::Ideographic)),
        Class::Hangul | Class::Katakana | Class::Alphanumeric | Class::Connector => {
            Some((all, Class::Alphanumeric))
        }
        Class::Ideographic | Class::SoutheastAsian => Some((start..all.end, first)),
        Class::RegionalIndicator => {
            classes().filter(|(_, class)| *class == first).nth(1).map(|_| (all, Class::Emoji))
        }
        Class::Emoji => Some((start..segment.trim_end_matches(TEXT_PRESENTATION).len(), first)),
    }
}

/// A word in pieces of the greatest length. An empty one has none.
fn pieces(mut word: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let mut units = 0;
        let is_beyond = |c: char| {
            units += c.len_utf16();
            units > WORD_UNITS_MAX
        };
        let end = if word.len() > WORD_UNITS_MAX { word.find(is_beyond) } else { None };
        let (piece, rest) = word.split_at(end.unwrap_or(word.len()));
        word = rest;
        (!piece.is_empty()).then_some(piece)
    })
}

/// Disjoint ranges of characters in ascending order, each with a value.
struct Table<T>(Vec<(char, char, T)>);

impl<T: Copy> Table<T> {
    /// A character has the value of the first pattern that matches it.
    fn new(patterns: &[(T, &str)]) -> Self {
        let (mut ranges, mut taken) = (Vec::new(), ClassUnicode::empty());
        for (value, pattern) in patterns {
            let parsed = regex_syntax::parse(pattern).map(hir::Hir::into_kind);
            let Ok(HirKind::Class(hir::Class::Unicode(mut class))) = parsed else {
                unreachable!("{pattern} is a character class")
            };
            class.difference(&taken);
            taken.union(&class);
            ranges.extend(class.iter().map(|range| (range.start(), range.end(), *value)));
        }
        ranges.sort_unstable_by_key(|(first, ..)| *first);
        Self(ranges)
    }

    fn get(&self, c: char) -> Option<T> {
        let (first, _, value) = self.0.get(self.0.partition_point(|(_, last, _)| *last < c))?;
        (*first <= c).then_some(*value)
    }

    fn bounds(&self) -> impl Iterator<Item = char> {
        self.0.iter().flat_map(|(first, last, _)| [*first, *last])
    }
}
