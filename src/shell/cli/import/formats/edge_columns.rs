//! Infers the columns of an edge list: from `--columns`, a header, or its first lines.

use std::collections::BTreeSet;

use kotoba_graph::Value;
use kotoba_rpc::error::ClusterError;

use super::{
    Content, Options, Shape,
    cells::{MISSING_MARKS, Type, digits},
    numbers::{either_sign, is_rounded},
    survey::declare,
};
use crate::{files::wrong, import::args::Decimal};

/// The columns of a list that does not have the usual ones.
pub(super) struct Columns {
    pub(super) names: Vec<String>,
    ends: [usize; 2],
    kind: Option<usize>,
}

impl Columns {
    fn new(names: &[&str], ends: [usize; 2], kind: Option<usize>) -> Self {
        let own = |name: &&str| {
            ["weight", "time"]
                .into_iter()
                .find(|usual| usual.eq_ignore_ascii_case(name))
                .unwrap_or(name)
                .to_owned()
        };
        Self { names: names.iter().map(own).collect(), ends, kind }
    }

    pub(super) fn named(names: &[&str], options: &Options) -> Option<Self> {
        match options.shape(Some(names).filter(|names| names.len() >= 2)?)? {
            Shape::Edge { from, to, kind } => Some(Self::new(names, [from, to], kind)),
            Shape::Node { .. } => None,
        }
    }

    /// The first line, if it has the usual names of columns.
    pub(super) fn of_header(first: &[&str], options: &Options) -> Option<Self> {
        let names = Vec::from_iter(first.iter().map(|name| name.to_lowercase()));
        match Vec::from_iter(names.iter().map(String::as_str))[..] {
            ["subject", "predicate", "object"] | ["head", "relation", "tail"] => {
                Some(Self::new(first, [0, 2], Some(1)))
            }
            ["node1", "node2", ..] | ["id1", "id2", ..] => Some(Self::new(first, [0, 1], None)),
            _ => Self::named(first, options),
        }
    }

    /// The first line, if it has a word above weights and names no nodes of the other lines.
    pub(super) fn of_other_header(lines: &[Vec<&str>], options: &Options) -> Option<Self> {
        let (first, rest) = lines.split_first()?;
        let is_weight = |word: &&str| {
            number(word, options).is_some() || options.is_null(word) || MISSING_MARKS.contains(word)
        };
        let is_unlike = |words: &Vec<&str>| {
            words.get(2).is_some_and(is_weight) && !words[..2].iter().any(|end| first[..2].contains(end))
        };
        let is_header = first.get(2).is_some_and(|word| !is_weight(word))
            && !rest.is_empty()
            && rest.iter().all(is_unlike);
        is_header.then(|| Self::new(first, [0, 1], None))
    }

    /// Three words may be `FROM TO TYPE` or a triple `FROM TYPE TO`. Nodes recur at both ends, and types are few.
    pub(super) fn of_triples(lines: &[Vec<&str>], options: &Options) -> Result<Option<Self>, ClusterError> {
        let is_triple = |words: &Vec<&str>| words.len() == 3 && number(words[1], options).is_none();
        if lines.is_empty() || !lines.iter().all(is_triple) {
            return Ok(None);
        }
        let [first, second, third] =
            [0, 1, 2].map(|column| BTreeSet::from_iter(lines.iter().map(|words| words[column])));
        let is_shouted = |words: &BTreeSet<&str>| {
            words
                .iter()
                .all(|word| word.len() > 1 && word.chars().all(|it| it.is_ascii_uppercase() || it == '_'))
        };
        let are_numbers = |words: &BTreeSet<&str>| words.iter().all(|word| number(word, options).is_some());
        match (first.is_disjoint(&second), first.is_disjoint(&third)) {
            (true, false) if are_numbers(&first) == are_numbers(&third) && second.len() <= third.len() => {
                Ok(Some(Self::new(&["from", "type", "to"], [0, 2], Some(1))))
            }
            _ if is_shouted(&third) && !is_shouted(&second) => Ok(None),
            _ if are_numbers(&third)
                && !(are_numbers(&first) && third.iter().all(|word| word.parse::<u32>().is_ok())) =>
            {
                Ok(None)
            }
            (true, _)
                if second.len() < third.len()
                    || (is_shouted(&second) && !is_shouted(&third) && !is_shouted(&first)) =>
            {
                Err(wrong(format!(
                    "{:?} may have its type in the middle: say --columns from,type,to, or from,to,type, or from,to,weight",
                    lines[0].join(" ")
                )))
            }
            _ => Ok(None),
        }
    }

    pub(super) fn describe(&self) -> String {
        let role = |(nth, name): (usize, &String)| match nth {
            _ if nth == self.ends[0] => "from".to_owned(),
            _ if nth == self.ends[1] => "to".to_owned(),
            _ if Some(nth) == self.kind => "type".to_owned(),
            _ => name.clone(),
        };
        Vec::from_iter(self.names.iter().enumerate().map(role)).join(", ")
    }

    pub(super) fn read<'w>(
        &self,
        words: &[&'w str],
        options: &Options,
        content: &mut Content,
    ) -> Result<Edge<'w>, ClusterError> {
        if words.len() > self.names.len() || self.ends.iter().any(|end| *end >= words.len()) {
            return Err(wrong(format!("{} words, and the columns are {}", words.len(), self.describe())));
        }
        for (nth, (name, word)) in self.names.iter().zip(words).enumerate() {
            if !self.ends.contains(&nth) && Some(nth) != self.kind && !word.is_empty() {
                // With a zero in front it is a code.
                let is_code = matches!(word.as_bytes(), [b'0', b'0'..=b'9', ..]);
                let value = if is_code { (*word).into() } else { value(name, word, options)? };
                content.properties.insert(name.clone(), value);
            }
        }
        Ok((self.ends.map(|end| words[end]), self.kind.and_then(|kind| words.get(kind).copied())))
    }
}

/// The ends and the type.
pub(super) type Edge<'w> = ([&'w str; 2], Option<&'w str>);

pub(super) fn number(word: &str, options: &Options) -> Option<Value> {
    let number = plain_digits(word, options);
    number
        .parse()
        .map(Value::Int)
        .ok()
        .or_else(|| number.parse().ok().filter(|it: &f64| it.is_finite()).map(Value::Float))
}

/// A property: a number if the word is one beyond doubt. `--column-type` converts a text later.
fn value(name: &str, word: &str, options: &Options) -> Result<Value, ClusterError> {
    let declared = options.declared_type(name);
    let Some(number) = number(word, options).filter(|_| declared != Some(&Type::Text)) else {
        return Ok(word.into());
    };
    if options.decimal.is_none() && word.contains(',') && digits(word, Decimal::Point).is_some() {
        return Err(either_sign(word));
    }
    if declared.is_none() && matches!(number, Value::Float(_)) && is_rounded(&plain_digits(word, options)) {
        let [float, text] = [Type::Float, Type::Text].map(|holds| declare(name, &holds));
        return Err(wrong(format!("{word:?} would be rounded as a float: say {float} or {text}")));
    }
    Ok(number)
}

fn plain_digits(word: &str, options: &Options) -> String {
    options.decimal.and_then(|sign| digits(word, sign)).unwrap_or_else(|| word.replace(',', "."))
}

/// Two keys, then perhaps a weight or a type, and a time.
pub(super) fn read_usual<'w>(
    words: &[&'w str],
    options: &Options,
    content: &mut Content,
) -> Result<Edge<'w>, ClusterError> {
    let [from, to, rest @ ..] = words else {
        return Err(wrong("an edge list has 2 to 4 columns, this line 1: for other tables write a header"));
    };
    if rest.len() > 2 {
        let next = "name them with --columns, or say --format adjacency-list";
        return Err(wrong(format!("an edge list has 2 to 4 columns, this line {}: {next}", words.len())));
    }
    let (mut kind, mut names) = (None, ["weight", "time"].into_iter());
    for word in rest {
        match number(word, options) {
            _ if word.is_empty() || options.is_null(word) => _ = names.next(),
            None if MISSING_MARKS.contains(word) => {
                return Err(wrong(format!(
                    "{word:?} is no weight: if it marks a missing one, name it with --null"
                )));
            }
            None if kind.is_none() => kind = Some(*word),
            None => return Err(wrong(format!("{word:?} is neither a weight nor a time"))),
            Some(_) if let Some(name) = names.next() => {
                content.properties.insert(name.to_owned(), value(name, word, options)?);
            }
            Some(_) => {}
        }
    }
    Ok(([from, to], kind))
}

/// Lines of different lengths that each begin with another node may be an adjacency list.
pub(super) fn check_is_no_adjacency(lines: &[Vec<&str>]) -> Result<(), ClusterError> {
    let sources = BTreeSet::from_iter(lines.iter().map(|words| words[0]));
    let is_node = |word: &&str| word.parse::<u64>().is_ok() || sources.contains(word);
    let is_ragged = lines.iter().any(|words| words.len() != lines[0].len());
    if is_ragged
        && sources.len() == lines.len()
        && lines.iter().flat_map(|words| words.iter().skip(2)).all(is_node)
    {
        return Err(wrong(
            "its lines differ in length, so their third words may be weights or neighbours: say --format edge-list or --format adjacency-list",
        ));
    }
    Ok(())
}
