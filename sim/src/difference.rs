//! A structural diff of two values, based on their `Debug` output.

use std::fmt::{Debug, Write as _};

/// The maximum bytes shown of a value, and the maximum differences shown.
const SHOWN_MAX: usize = 1_000;
const PLACES_MAX: usize = 12;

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
    fn long_values_are_shortened() {
        let (many, none) = ((0..5_000).collect::<Vec<u32>>(), Vec::<u32>::new());
        let text = told(("one", &many), ("the other", &none));
        assert!(text.len() < 2 * SHOWN_MAX, "{text}");
        assert!(text.contains("only one: 4988 more"), "{text}");
    }
}
