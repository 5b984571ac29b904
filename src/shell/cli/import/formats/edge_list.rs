//! Edge lists: two keys a line, then perhaps a weight or a type, and a time. Adjacency lists: a key, then its neighbours.
//! The nodes of both are made as needed.

use kotoba_graph::{canonical_properties, json};
use kotoba_rpc::error::ClusterError;

use super::{
    Content, Load, Options,
    edge_columns::{Columns, Edge, check_is_no_adjacency, number, read_usual},
    python, spaced,
};
use crate::files::{text::Text, wrong};

const EXTENSIONS: [&str; 4] = ["edges", "edgelist", "el", "ncol"];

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

/// The one that `--separator` names, or else the likeliest, unless its commas may be decimal ones.
fn separator_of(head: &str, options: &Options) -> Result<char, ClusterError> {
    let has_weight = |words: Vec<&str>| matches!(words[..], [from, to, .., last] if !from.contains(',') && !to.contains(',') && number(last, options).is_some());
    match (options.separator, separator(head)) {
        (Some(named), _) => Ok(named.into()),
        (None, ',')
            if let Some(first) = lines_by(head, ' ').next()
                && lines_by(head, ' ').all(has_weight) =>
        {
            Err(wrong(format!(
                "{:?} may be separated by blanks or by commas: say --separator ' ' or --separator ,",
                first.join(" ")
            )))
        }
        (None, likeliest) => Ok(likeliest),
    }
}

fn first_lines(head: &str) -> impl Iterator<Item = Vec<&str>> {
    lines_by(head, separator(head))
}

fn lines_by(head: &str, separator: char) -> impl Iterator<Item = Vec<&str>> {
    head.lines().map(move |line| split(line, separator).0).filter(|words| !words.is_empty()).take(100)
}

/// Whether a file without a header is one.
pub(super) fn is_one(head: &str, ending: &str) -> bool {
    let fits = |words: Vec<&str>| (2..=4).contains(&words.len());
    match ending {
        _ if EXTENSIONS.contains(&ending) => true,
        "txt" => {
            first_lines(head).all(fits) || first_lines(head).last().is_some_and(|words| is_numbered(&words))
        }
        _ if has_commented_key(head) => false,
        _ => first_lines(head)
            .all(|words| (is_numbered(&words) || head.starts_with(['#', '%'])) && fits(words)),
    }
}

/// Whether the first line is the header of a table of nodes behind a `#`, as NumPy and Unix tools write it.
/// Pairs of integers are edges all the same.
fn has_commented_key(head: &str) -> bool {
    let Some(line) = head.lines().next().and_then(|line| line.strip_prefix('#')) else { return false };
    let names = split(line, separator(head)).0;
    names.first().is_some_and(|first| ["id", "key"].iter().any(|key| key.eq_ignore_ascii_case(first)))
        && first_lines(head).all(|words| words.len() == names.len())
        && !first_lines(head).all(|words| is_numbered(&words))
}

/// Whether `--columns` describes an edge list.
pub(super) fn has_named_columns(head: &str, ending: &str, options: &Options) -> bool {
    Columns::named(&Vec::from_iter(options.columns.iter().map(String::as_str)), options).is_some()
        && is_one(head, ending)
}

pub(super) fn read(
    text: &Text,
    ending: &str,
    options: &Options,
    load: &mut Load,
) -> Result<(), ClusterError> {
    let head = text.head()?;
    let separator = separator_of(&head, options)?;
    let mut lines = Vec::from_iter(lines_by(&head, separator));
    let flagged = Columns::named(&Vec::from_iter(options.columns.iter().map(String::as_str)), options);
    let header = lines.first().and_then(|first| Columns::of_header(first, options));
    // Words above a list of numbers are its title, unless they name all its columns.
    let titles = lines.iter().take(6).position(|words| is_numbered(words));
    let titles = titles.filter(|titles| lines[*titles..].iter().all(|words| is_numbered(words)));
    let names_all =
        |header: &Columns| titles == Some(1) && lines.iter().all(|words| words.len() <= header.names.len());
    let (header, mut skipped, why) = match (header, titles) {
        (Some(header), _) if titles.is_none() || names_all(&header) => (Some(header), 1, None),
        (_, Some(titles)) => (None, titles, Some("words above a list of numbers")),
        _ => match Columns::of_other_header(&lines, options).filter(|_| flagged.is_none()) {
            Some(header) => (Some(header), 1, Some("a line that is taken for a header")),
            None => (None, 0, None),
        },
    };
    lines.drain(..skipped);
    let columns = match flagged.or(header) {
        None if options.format.is_none() => {
            if !EXTENSIONS.contains(&ending) {
                check_is_no_adjacency(&lines)?;
            }
            Columns::of_triples(&lines, options)?
        }
        columns => columns,
    };
    if let Some(first) = lines.first() {
        let usual = || {
            let mut names = ["weight", "time"].into_iter();
            let rest = first
                .iter()
                .skip(2)
                .filter_map(|word| number(word, options).map_or(Some("type"), |_| names.next()));
            Vec::from_iter(["from", "to"].into_iter().chain(rest)).join(", ")
        };
        let (columns, first) = (columns.as_ref().map_or_else(usual, Columns::describe), first.join(" "));
        load.notice(
            None,
            format_args!("an edge list, separated by {separator:?}: {columns}; its first edge is {first:?}; --columns names others"),
        );
    }
    // The fewest words of a line so far, and the last line if it has fewer than all before it.
    let (mut words_min, mut shortest) = (None, None);
    text.lines(&mut |number, line| {
        shortest = None;
        let (words, properties) = split(line, separator);
        if words.is_empty() {
            return Ok(());
        }
        if skipped > 0 {
            skipped -= 1;
            why.into_iter().for_each(|why| load.skip(number, why));
            return Ok(());
        }
        let count = words.len() + usize::from(properties.is_some());
        shortest = words_min.is_some_and(|min| count < min).then_some(number);
        words_min = Some(words_min.map_or(count, |min: usize| min.min(count)));
        let mut take = || {
            let mut content = Content::default();
            if let Some(properties) = properties {
                let properties = parse_properties(properties)?;
                content.properties = canonical_properties(json::properties_from_json(properties)?)?;
            }
            let edge = match &columns {
                Some(columns) => columns.read(&words, options, &mut content)?,
                None => read_usual(&words, options, &mut content)?,
            };
            add(edge, content, number, options, load)
        };
        take().or_else(|error| load.reject(number, error, || Ok(line.to_owned())))
    })?;
    match shortest {
        Some(line) if text.ends_within_line()? => Err(wrong(format!(
            "line {line}: it has fewer words than all others, and the file ends within it: if that is not cut off, end the line"
        ))),
        _ => Ok(()),
    }
}

fn parse_properties(text: &str) -> Result<serde_json::Value, ClusterError> {
    match json::parse_document(text)
        .or_else(|error| json::parse_document(&python::to_json(text).ok_or(error)?))
    {
        Err(json::JsonError::Syntax(_)) => Err(wrong(
            "the properties in braces are neither JSON nor plain Python values: write GraphML or node-link JSON",
        )),
        parsed => Ok(parsed?),
    }
}

pub(super) fn read_adjacency(text: &Text, options: &Options, load: &mut Load) -> Result<(), ClusterError> {
    let separator = separator_of(&text.head()?, options)?;
    load.notice(None, format_args!("an adjacency list, separated by {separator:?}"));
    text.lines(&mut |number, line| {
        let taken = match split(line, separator) {
            (_, Some(_)) => {
                Err(wrong("an adjacency list has no properties: write an edge list or node-link JSON"))
            }
            (words, None) => match words[..] {
                [] => Ok(()),
                [alone] => options.imply_node(load, number, &spaced(options.space.as_deref(), alone), alone),
                [from, ref neighbours @ ..] => neighbours
                    .iter()
                    .try_for_each(|to| add(([from, to], None), Content::default(), number, options, load)),
            },
        };
        taken.or_else(|error| load.reject(number, error, || Ok(line.to_owned())))
    })
}

fn add(
    (ends, kind): Edge<'_>,
    content: Content,
    number: u64,
    options: &Options,
    load: &mut Load,
) -> Result<(), ClusterError> {
    if ends.iter().any(|end| end.is_empty() || options.is_null(end)) {
        return Err(wrong("an end of the edge is blank"));
    }
    if options.missing_nodes.is_none() {
        options.imply(load, number, ends)?;
    }
    options.edge(load, number, ends, kind.map(str::to_owned), content)
}
