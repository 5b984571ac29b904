//! Edge lists: two keys a line, then perhaps a weight or a type, and a time. Their nodes are made as needed.

use super::{Content, Load, Options, cells::digits};
use crate::{
    cli::files::{text::Text, wrong},
    error::ClusterError,
    graph::{Value, canonical_properties, json},
};

/// The words of a line, and the properties that NetworkX writes behind them. Nothing of a comment.
fn split(line: &str, separator: char) -> (Vec<&str>, Option<&str>) {
    if is_comment(line) {
        return (Vec::new(), None);
    }
    let (line, properties) = line.find('{').map_or((line, None), |at| (&line[..at], Some(&line[at..])));
    let line = line.split_once(" # ").map_or(line, |(line, _)| line);
    let words = line
        .split(|it: char| it == separator || (separator == ' ' && it == '\t'))
        .map(|word| word.trim().trim_matches('"'));
    let mut words: Vec<_> = words.filter(|word| separator != ' ' || !word.is_empty()).collect();
    while words.pop_if(|word| word.is_empty()).is_some() {}
    (words, properties)
}

fn is_comment(line: &str) -> bool {
    ["#", "%", "//", "\"# "].iter().any(|sign| line.trim_start().starts_with(sign))
}

/// The one that finds most pairs of numbers, then most pairs. Of equal ones the last.
fn separator(head: &str) -> char {
    let found = |separator: &char| {
        let lines = || head.lines().take(200).map(|line| split(line, *separator).0);
        (lines().filter(|words| is_numbered(words)).count(), lines().filter(|words| words.len() >= 2).count())
    };
    [' ', ',', ';', '\t'].into_iter().max_by_key(found).unwrap_or(' ')
}

fn is_numbered(words: &[&str]) -> bool {
    words.len() >= 2 && words[..2].iter().all(|word| word.parse::<i64>().is_ok())
}

fn first_lines(head: &str) -> impl Iterator<Item = Vec<&str>> {
    let separator = separator(head);
    head.lines().map(move |line| split(line, separator).0).filter(|words| !words.is_empty()).take(100)
}

/// Whether a file without a header is one.
pub(super) fn is_one(head: &str, ending: &str) -> bool {
    let fits = |words: Vec<&str>| (2..=4).contains(&words.len());
    match ending {
        "edges" | "edgelist" | "el" | "ncol" => true,
        "txt" => {
            first_lines(head).all(fits) || first_lines(head).last().is_some_and(|words| is_numbered(&words))
        }
        _ => first_lines(head)
            .all(|words| (is_numbered(&words) || head.starts_with(['#', '%'])) && fits(words)),
    }
}

pub(super) fn read(text: &Text, options: &Options, load: &mut Load) -> Result<(), ClusterError> {
    // Words above a list of numbers are its title.
    let head = text.head()?;
    let mut numbered = first_lines(&head).skip_while(|words| !is_numbered(words)).peekable();
    let mut is_title = numbered.peek().is_some()
        && numbered.all(|words| is_numbered(&words))
        && first_lines(&head).take(6).any(|words| is_numbered(&words));
    let separator = separator(&head);
    text.lines(&mut |number, line| {
        let (words, properties) = split(line, separator);
        is_title &= !is_numbered(&words);
        let (ends, rest) = match words[..] {
            [] => return Ok(()),
            _ if is_title => {
                load.skip(number, "words above a list of numbers");
                return Ok(());
            }
            ["", ..] | [_, "", ..] => return Err(wrong("an end of the edge is blank")),
            [from, to, ref rest @ ..] if rest.len() <= 2 => ([from, to], rest),
            _ => {
                return Err(wrong(format!(
                    "an edge list has 2 to 4 columns, this line {}: for other tables write a header",
                    words.len()
                )));
            }
        };
        let (mut content, mut kind, mut names) = (Content::default(), None, ["weight", "time"].into_iter());
        if let Some(properties) = properties {
            let properties = json::parse_document(properties)
                .or_else(|_| json::parse_document(&properties.replace('\'', "\"")))?;
            content.properties = canonical_properties(json::properties_from_json(properties)?)?;
        }
        for word in rest {
            let number =
                options.decimal.and_then(|sign| digits(word, sign)).unwrap_or_else(|| word.replace(',', "."));
            let value = number.parse().map(Value::Int).or_else(|_| number.parse().map(Value::Float));
            match value {
                Err(_) if word.is_empty() => _ = names.next(),
                Err(_) if kind.is_none() => kind = Some((*word).to_owned()),
                Err(_) => return Err(wrong(format!("{word:?} is neither a weight nor a time"))),
                Ok(value) => content.properties.extend(names.next().map(|name| (name.to_owned(), value))),
            }
        }
        if options.missing_nodes.is_none() {
            options.imply(load, number, ends)?;
        }
        options.edge(load, number, ends, kind, content)
    })
}
