//! Token-level edits of a statement, with new pieces from the rules in `grammar.txt`.

use std::{collections::BTreeMap, sync::LazyLock};

use crate::choices::Choices;

const DEPTH_MAX: usize = 5;
const CLAUSES: [&str; 8] = ["MATCH", "WITH", "UNWIND", "RETURN", "CREATE", "MERGE", "SET", "CALL"];

/// The alternatives of each rule.
static GRAMMAR: LazyLock<BTreeMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let mut rules = BTreeMap::<_, Vec<_>>::new();
    for line in include_str!("grammar.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let (name, alternatives) = line.split_once(' ').expect("a rule has a name");
        rules.entry(name).or_default().extend(alternatives.split(" ; "));
    }
    rules
});

/// The text after one edit. It need not compile.
pub(super) fn edit(text: &str, choices: &mut Choices<'_>) -> String {
    let mut tokens = tokens(text);
    let kind = choices.below(10);
    let is_candidate = |token: &str| match kind {
        0..4 => token.starts_with(|first: char| first.is_ascii_digit() || first == '\''),
        4..7 => CLAUSES.contains(&token),
        _ => token != " ",
    };
    let candidates: Vec<_> = (0..tokens.len()).filter(|at| is_candidate(tokens[*at])).collect();
    let Some(at) = choices.pick(&candidates) else { return text.into() };
    let replacement = match kind {
        0..2 => expand("@E", 0, choices),
        2..4 => expand(if tokens[at].starts_with('\'') { "@S" } else { "@N" }, 0, choices),
        4..7 => expand("@C ", 0, choices) + tokens[at],
        // Another token of the same class: a function, an operator, a variable.
        7 => {
            let class = GRAMMAR.values().find(|alternatives| alternatives.contains(&tokens[at]));
            expand(class.and_then(|class| choices.pick(class)).unwrap_or("@v"), 0, choices)
        }
        8 => tokens[choices.place(tokens.len())..].iter().take(choices.place(12)).copied().collect(),
        _ => {
            tokens.drain(at + 1..tokens.len().min(at + 1 + choices.place(12)));
            String::new()
        }
    };
    tokens[at] = &replacement;
    tokens.concat()
}

/// Words, strings in single quotes, and single other characters.
fn tokens(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let end = match first {
            '\'' => text[1..].find('\'').map(|at| at + 2),
            _ if first.is_alphanumeric() => text.find(|next: char| !next.is_alphanumeric()),
            _ => Some(first.len_utf8()),
        };
        let (token, rest) = text.split_at(end.unwrap_or(text.len()));
        tokens.push(token);
        text = rest;
    }
    tokens
}

fn expand(template: &str, depth: usize, choices: &mut Choices<'_>) -> String {
    let mut parts = template.split('@');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_at(1);
        let alternatives = &GRAMMAR[name];
        let chosen = if depth < DEPTH_MAX { choices.place(alternatives.len()) } else { 0 };
        text += &expand(alternatives[chosen], depth + 1, choices);
        text += rest;
    }
    text
}
