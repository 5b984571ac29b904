//! A structural diff of two values, based on their `Debug` output.

use std::{
    fmt::{self, Debug, Write as _},
    mem,
    str::Chars,
};

/// The maximum bytes shown of a value, and the maximum differences shown.
const SHOWN_MAX: usize = 1_000;
const PLACES_MAX: usize = 12;

/// A value's `Debug` text, which compares equal whatever the order within its maps and sets.
#[derive(Clone, Debug)]
pub(crate) struct Text(String);

impl Text {
    pub(crate) fn of(value: &dyn Debug) -> Self {
        Self(format!("{value:?}"))
    }

    /// Like [`told`], with the names of this value and the other; `None` if they are equal.
    pub(crate) fn difference(&self, (own_name, other_name): (&str, &str), other: &Self) -> Option<String> {
        let [own, others] =
            (self.0 != other.0).then(|| [self, other].map(|text| Tree::parse(&mut text.0.chars(), ' ')))?;
        (own != others).then(|| told((own_name, &own), (other_name, &others)))
    }
}

/// The items between two brackets. Each is text, with nested lists in it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Tree {
    bracket: char,
    items: Vec<Vec<Part>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Text(String),
    Nested(Tree),
}

impl Tree {
    /// Reads up to the bracket that closes `bracket`.
    fn parse(letters: &mut Chars<'_>, bracket: char) -> Self {
        let (mut items, mut item, mut text) = (Vec::new(), Vec::new(), String::new());
        loop {
            let letter = letters.next();
            match letter {
                Some(quote @ ('"' | '\'')) => {
                    let mut is_escaped = false;
                    let is_inside = |letter: &char| {
                        mem::replace(&mut is_escaped, false) || {
                            is_escaped = *letter == '\\';
                            *letter != quote
                        }
                    };
                    text.extend([quote].into_iter().chain(letters.take_while(is_inside)).chain([quote]));
                }
                Some(inner @ ('{' | '[' | '(')) => {
                    item.extend([
                        Part::Text(mem::take(&mut text).trim_start().into()),
                        Part::Nested(Self::parse(letters, inner)),
                    ]);
                }
                None | Some(',' | '}' | ']' | ')') => {
                    item.push(Part::Text(mem::take(&mut text).trim().into()));
                    items.push(mem::take(&mut item));
                    if letter != Some(',') {
                        break;
                    }
                }
                Some(other) => text.push(other),
            }
        }
        if bracket == '{' {
            items.sort_unstable();
        }
        Self { bracket, items }
    }
}

impl Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let items =
            self.items.iter().filter(|item| !matches!(&item[..], [Part::Text(text)] if text.is_empty()));
        let mut items = items.map(|item| {
            fmt::from_fn(move |f| {
                item.iter().try_for_each(|part| match part {
                    Part::Text(text) => f.write_str(text),
                    Part::Nested(tree) => tree.fmt(f),
                })
            })
        });
        match self.bracket {
            '{' => f.debug_set().entries(items).finish(),
            '[' => f.debug_list().entries(items).finish(),
            '(' => items.fold(&mut f.debug_tuple(""), |tuple, item| tuple.field(&item)).finish(),
            _ => items.try_for_each(|item| item.fmt(f)),
        }
    }
}

/// Formats both values with their names, and the leaves that only one of them has.
pub fn told(one: (&str, &dyn Debug), other: (&str, &dyn Debug)) -> String {
    let mut text = String::new();
    for (name, value) in [one, other] {
        write!(text, "\n  {name}: {}", shortened(format!("{value:?}"))).expect("strings take everything");
    }
    let (places, others) = (places(one.1), places(other.1));
    for (name, mine, theirs) in [(one.0, &places, &others), (other.0, &others, &places)] {
        let only = without(mine, theirs);
        for place in only.iter().take(PLACES_MAX) {
            write!(text, "\n  only {name}: {place}").expect("strings take everything");
        }
        if only.len() > PLACES_MAX {
            let more = only.len() - PLACES_MAX;
            write!(text, "\n  only {name}: {more} more").expect("strings take everything");
        }
    }
    text
}

fn shortened(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(SHOWN_MAX) {
        text.truncate(end);
        text.push('…');
    }
    text
}

/// Every leaf value, prefixed with its path: `balances 3: 60`.
fn places(value: &dyn Debug) -> Vec<String> {
    let text = format!("{value:#?}");
    let (mut path, mut places) = (Vec::new(), Vec::new());
    for line in text.lines() {
        let line = line.trim().trim_end_matches(',');
        if let Some(name) = line.strip_suffix(['{', '[', '(']) {
            path.push(name.trim_end().trim_end_matches(':'));
        } else if matches!(line, "}" | "]" | ")") {
            path.pop();
        } else {
            // The outermost name is the same for both values.
            let within = path.iter().skip(1).filter(|name| !name.is_empty()).copied();
            places.push(within.chain([line]).collect::<Vec<_>>().join(" "));
        }
    }
    places
}

/// The multiset difference of `mine` and `theirs`, in order.
fn without<'a>(mine: &'a [String], theirs: &[String]) -> Vec<&'a str> {
    let mut theirs: Vec<_> = theirs.iter().collect();
    theirs.sort_unstable();
    let mut taken = vec![false; theirs.len()];
    let mut is_there = |place: &String| {
        let first = theirs.partition_point(|other| *other < place);
        let same = (first..theirs.len()).take_while(|at| theirs[*at] == place);
        same.into_iter().find(|at| !std::mem::replace(&mut taken[*at], true)).is_some()
    };
    mine.iter().filter(|place| !is_there(place)).map(String::as_str).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Debug)]
    #[expect(dead_code, reason = "it is only shown")]
    struct Bank {
        balances: BTreeMap<u64, i64>,
        sent: BTreeMap<u64, Vec<i64>>,
    }

    #[test]
    fn places_are_named_by_what_they_are_in() {
        let bank = |left, sent: &[i64]| Bank {
            balances: BTreeMap::from([(0, 100), (1, left)]),
            sent: BTreeMap::from([(1, sent.to_vec())]),
        };
        let text = told(("the log gives", &bank(40, &[60, 60])), ("host 3 has", &bank(41, &[60])));
        let expected = [
            "",
            "  the log gives: Bank { balances: {0: 100, 1: 40}, sent: {1: [60, 60]} }",
            "  host 3 has: Bank { balances: {0: 100, 1: 41}, sent: {1: [60]} }",
            "  only the log gives: balances 1: 40",
            "  only the log gives: sent 1 60",
            "  only host 3 has: balances 1: 41",
        ];
        assert_eq!(text, expected.join("\n"));
    }

    #[test]
    fn texts_are_equal_whatever_the_order_of_their_maps() {
        let differ =
            |one: &str, other: &str| Text(one.into()).difference(("one", "other"), &Text(other.into()));
        assert_eq!(differ(r#"S { a: {1: "x}", 2: [',']} }"#, r#"S { a: {2: [','], 1: "x}"} }"#), None);
        assert!(differ("[1, 2]", "[2, 1]").is_some());
        let text = differ(r#"S { a: {1: "\""}, b: 2 }"#, r#"S { a: {1: "\""}, b: 3 }"#).unwrap();
        assert!(text.ends_with("only one: b: 2\n  only other: b: 3"), "{text}");
    }

    #[test]
    fn long_values_are_shortened() {
        let (many, none) = ((0..5_000).collect::<Vec<u32>>(), Vec::<u32>::new());
        let text = told(("one", &many), ("the other", &none));
        assert!(text.len() < 2 * SHOWN_MAX, "{text}");
        assert!(text.contains("only one: 4988 more"), "{text}");
    }
}
