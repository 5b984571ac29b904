//! Java's named character classes and case folding, on the Unicode tables of `regex-syntax`.

use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::ast::Case;

pub(super) static LETTER_OR_DIGIT: LazyLock<ClassUnicode> = LazyLock::new(|| builtin(r"\pL\d"));
pub(super) static NONSPACING_MARK: LazyLock<ClassUnicode> = LazyLock::new(|| builtin(r"\p{Mn}"));

/// The characters that have another case. Sorted.
static CASED: LazyLock<Vec<char>> = LazyLock::new(|| {
    builtin(r"\p{Changes_When_Casemapped}").iter().flat_map(|range| range.start()..=range.end()).collect()
});

/// Pairs of a folded form and a character of [`CASED`]. Sorted.
static FOLDS: LazyLock<Vec<(char, char)>> = LazyLock::new(|| {
    let mut folds: Vec<_> = CASED.iter().map(|&letter| (fold(letter, Case::FoldUnicode), letter)).collect();
    folds.sort_unstable();
    folds
});

/// Which characters `\w`, `\p{Alpha}` and the like cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repertoire {
    Ascii,
    Unicode,
}

pub(super) fn contains(class: &ClassUnicode, character: char) -> bool {
    let index = class.ranges().partition_point(|range| range.end() < character);
    class.ranges().get(index).is_some_and(|range| range.start() <= character)
}

pub(super) fn of(characters: &[char]) -> ClassUnicode {
    ClassUnicode::new(characters.iter().map(|&character| ClassUnicodeRange::new(character, character)))
}

/// The form in which Java compares characters: the lower case of the upper case.
pub(super) fn fold(character: char, case: Case) -> char {
    match case {
        Case::Sensitive => character,
        Case::FoldAscii => character.to_ascii_lowercase(),
        Case::FoldUnicode => {
            let mut upper = character.to_uppercase();
            let upper = upper.next().filter(|_| upper.len() == 0).unwrap_or(character);
            upper.to_lowercase().next().unwrap_or(upper)
        }
    }
}

/// The code points from `first` to `last` in all their cases, as ranges that may overlap.
pub(super) fn range(first: u32, last: u32, case: Case) -> Vec<ClassUnicodeRange> {
    // No string contains surrogates.
    let (first, last) =
        (char::from_u32(first).unwrap_or('\u{e000}'), char::from_u32(last).unwrap_or('\u{d7ff}'));
    if first > last {
        return Vec::new();
    }
    let single = |character| ClassUnicodeRange::new(character, character);
    let mut ranges = vec![ClassUnicodeRange::new(first, last)];
    let add_cases = |folded| {
        let from = &FOLDS[FOLDS.partition_point(|entry| entry.0 < folded)..];
        ranges.extend(from.iter().take_while(|entry| entry.0 == folded).map(|entry| single(entry.1)));
    };
    match case {
        Case::Sensitive => {}
        Case::FoldAscii => {
            let letters = (first.max('A')..=last.min('z')).filter(char::is_ascii_alphabetic);
            ranges.extend(letters.map(|letter| single(char::from(letter as u8 ^ 0x20))));
        }
        Case::FoldUnicode => {
            let from = &CASED[CASED.partition_point(|letter| *letter < first)..];
            from.iter()
                .take_while(|letter| **letter <= last)
                .map(|letter| fold(*letter, case))
                .for_each(add_cases);
        }
    }
    ranges
}

/// `\d`, `\h`, `\s`, `\v` or `\w`, by its letter.
pub(super) fn predefined(letter: char, repertoire: Repertoire) -> Option<ClassUnicode> {
    match letter {
        'd' => posix("digit", repertoire),
        's' => posix("space", repertoire),
        'w' => posix("word", repertoire),
        'h' => parse(r"\t\p{Zs}\u180e"),
        'v' => parse(r"\n-\r\x85\u2028\u2029"),
        _ => None,
    }
}

/// `\p{name}`. Accepts more spellings than Java, such as a script without `Is`.
pub(super) fn property(name: &str, repertoire: Repertoire, case: Case) -> Option<ClassUnicode> {
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_=- ".contains(&byte)) {
        return None;
    }
    let (name, repertoire) =
        name.strip_prefix("Is").map_or((name, repertoire), |name| (name, Repertoire::Unicode));
    let name = name.to_ascii_lowercase();
    let name = name.strip_prefix("gc=").or_else(|| name.strip_prefix("general_category=")).unwrap_or(&name);
    if name.split_once('=').is_some_and(|(key, _)| !matches!(key, "sc" | "script")) {
        return None;
    }
    let ignores_case = case != Case::Sensitive;
    parse(match name {
        "lu" | "ll" | "lt" if ignores_case => r"\p{Lu}\p{Ll}\p{Lt}",
        "lower" | "upper" if ignores_case && repertoire == Repertoire::Ascii => "a-zA-Z",
        "lower" | "upper" | "lowercase" | "uppercase" | "titlecase" if ignores_case => r"\p{Cased}",
        "javalowercase" | "javauppercase" | "javatitlecase" if ignores_case => r"\p{Cased}",
        "javalowercase" => r"\p{Lowercase}",
        "javauppercase" => r"\p{Uppercase}",
        "javatitlecase" | "titlecase" => r"\p{Lt}",
        "javaalphabetic" => r"\p{Alphabetic}",
        "javaideographic" => r"\p{Ideographic}",
        "javadefined" => r"\p{Assigned}",
        "javadigit" => r"\d",
        "javaletter" => r"\pL",
        "javaletterordigit" | "ld" => r"\pL\d",
        "javaisocontrol" => r"\p{Cc}",
        "javamirrored" => r"\p{Bidi_Mirrored}",
        "javaspacechar" => r"\pZ",
        "javawhitespace" => r"\t-\r\x1c-\x1f\pZ--\xa0\u2007\u202f",
        "hexdigit" | "hex_digit" => r"\d\p{Hex_Digit}",
        "l1" => r"\x00-\xff",
        "all" => r"\p{Any}",
        "cs" => return Some(ClassUnicode::empty()),
        _ => return posix(name, repertoire).or_else(|| parse(&format!(r"\p{{{name}}}"))),
    })
}

fn posix(name: &str, repertoire: Repertoire) -> Option<ClassUnicode> {
    let unicode = match name {
        "alnum" => r"\p{Alphabetic}\d",
        "alpha" => r"\p{Alphabetic}",
        "blank" => r"\t\p{Zs}",
        "cntrl" => r"\p{Cc}",
        "digit" => r"\d",
        "graph" => r"^\pZ\p{Cc}\p{Cn}",
        "lower" => r"\p{Lowercase}",
        "print" => r"^\p{Zl}\p{Zp}\p{Cc}\p{Cn}",
        "punct" => r"\pP",
        "space" => r"\s",
        "upper" => r"\p{Uppercase}",
        "word" => r"\w",
        "xdigit" => r"\d\p{Hex_Digit}",
        _ => return None,
    };
    match repertoire {
        Repertoire::Ascii => parse(&format!("[:{name}:]")),
        Repertoire::Unicode => parse(unicode),
    }
}

fn builtin(items: &str) -> ClassUnicode {
    parse(items).expect("the Unicode tables are compiled in")
}

/// The class `[items]` in the syntax of `regex-syntax`.
fn parse(items: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(&format!("[{items}]")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(literal) => Some(of(&[str::from_utf8(&literal.0).ok()?.chars().next()?])),
        _ => None,
    }
}
