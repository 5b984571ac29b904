use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::Failure;

/// Counts its calls, and cancels after `calls_max`.
#[derive(Debug)]
struct Countdown {
    calls: AtomicUsize,
    calls_max: usize,
}

impl Monitor for Countdown {
    fn check(&self) -> Result<(), Failure> {
        if self.calls.fetch_add(1, Ordering::Relaxed) < self.calls_max {
            return Ok(());
        }
        Err(Failure { code: "cancelled", message: String::new() })
    }
}

fn matches(pattern: &str, text: &str, calls_max: usize) -> Result<bool, Error> {
    Patterns::default().matches(&pattern.into(), text, Some(&Countdown { calls: 0.into(), calls_max }))
}

/// Decodes a cell of the table, in which `%a;` is U+000A.
fn decode(cell: &str) -> String {
    let mut parts = cell.split('%');
    let mut text = parts.next().unwrap().to_owned();
    for (point, rest) in parts.map(|part| part.split_once(';').unwrap()) {
        text.push(char::from_u32(u32::from_str_radix(point, 16).unwrap()).unwrap());
        text.push_str(rest);
    }
    text
}

/// `tests/regex/Oracle.java` writes the table. `REGEX_TABLE` names a larger one.
#[test]
fn both_engines_agree_with_java() {
    let default = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/regex/java.tsv");
    let table = std::fs::read_to_string(std::env::var("REGEX_TABLE").as_deref().unwrap_or(default)).unwrap();
    let (patterns, mut differences, mut pairs) = (Patterns::default(), Vec::new(), 0);
    for line in table.lines() {
        let mut cells = line.split('\t').map(decode);
        let pattern: Arc<str> = cells.next().unwrap().into();
        let program = parser::parse(&pattern).ok().map(|tree| Program::compile(&tree));
        for cell in cells {
            let (verdict, text) = cell.split_at(1);
            let expected = (verdict != "!").then_some(verdict == "+");
            let found = [
                patterns.matches(&pattern, text, None).ok(),
                program
                    .as_ref()
                    .and_then(|program| backtrack::matches(program, text, &mut Meter::new(None)).ok()),
            ];
            if found != [expected; 2] {
                differences.push(format!("{pattern:?} on {text:?}: {found:?}, Java has {expected:?}"));
            }
            pairs += 1;
        }
    }
    assert!(pairs > 1000);
    assert!(differences.is_empty(), "{} of {pairs} differ:\n{}", differences.len(), differences.join("\n"));
}

#[test]
fn every_kind_of_long_match_can_be_cancelled() {
    for (pattern, text) in [
        (".*", "a".repeat(1 << 20)),
        ("(?:a?){3000}", "a".repeat(3000)),
        (".*+", "a".repeat(1 << 20)),
        ("(?:(?=.*+)a)*", "a".repeat(3000)),
        (r"(a{1000})\1*", "a".repeat(1 << 20)),
        (r"(?:.\B)*", "\u{301}".repeat(3000)),
        (r"(a+)+\1b", "a".repeat(50)),
    ] {
        assert_eq!(matches(pattern, &text, 5).unwrap_err().code, "cancelled", "{pattern}");
    }
}

#[test]
fn only_compiling_calls_the_monitor_for_a_short_match() {
    assert_eq!(matches("compiled on[c]e", "", 0).unwrap_err().code, "cancelled");
    let patterns = Patterns::default();
    let pattern = "compiled on[c]e".into();
    assert_eq!(patterns.matches(&pattern, "", None), Ok(false));
    let monitor = Countdown { calls: 0.into(), calls_max: 0 };
    assert_eq!(patterns.matches(&pattern, "compiled once", Some(&monitor)), Ok(true));
}

#[test]
fn limits_are_named_in_short_messages() {
    for (pattern, text, expected) in [
        (r"(a+)+\1b".into(), "a".repeat(50), "limit of 10005000 steps"),
        (r"\b(a|b)*".into(), "a".repeat(200_000), "limit of 8 MiB"),
        ("a".repeat(70_000), String::new(), "longer than"),
        ("(".repeat(9000), String::new(), "nest"),
        ("[".repeat(9000), String::new(), "nest"),
        (r"\pL".repeat(1000), String::new(), "too large"),
    ] {
        let message = matches(&pattern, &text, usize::MAX).unwrap_err().message;
        assert!(message.contains(expected) && message.len() < 500, "{message}");
    }
}

#[test]
fn large_inputs_within_the_limits_match() {
    let nested = |open: &str, close: &str| format!("{}a{}", open.repeat(64), close.repeat(64));
    for (pattern, text) in [
        (r"\p{L}{1,5000}".into(), "é".repeat(5000)),
        (r".*?b\b.*".into(), "a".repeat(300_000) + "b c"),
        ("((a{0,1000}){1000}){1000}".into(), "aaa".into()),
        (nested("(b|c?", ")+"), "a".into()),
        (nested("(?>b|c?", ")++"), "a".into()),
    ] {
        assert_eq!(matches(&pattern, &text, usize::MAX), Ok(true), "{pattern}");
    }
}

#[test]
fn a_statement_keeps_a_bounded_number_of_patterns() {
    let patterns = Patterns::default();
    for number in 0..100 {
        let pattern = format!("(?x){number}#{}", " ".repeat(60_000));
        assert_eq!(patterns.matches(&pattern.into(), "7", None), Ok(number == 7));
    }
    assert!(patterns.0.borrow().by_pattern.len() <= STATEMENT_BYTES_MAX / 60_000);
}
