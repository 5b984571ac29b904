//! `apoc.text`.

use super::super::{Environment, Function, Kind, list::items, string::text};
use crate::{Error, Value, eval::bounds};

pub(in super::super) const FUNCTIONS: &[Function] = &[
    Function::new("apoc.text.capitalize", (1, 1), |a, _| {
        let mut rest = text("apoc.text.capitalize", &a[0])?.chars();
        let first = rest.next().into_iter().flat_map(char::to_uppercase);
        Ok(Value::String(first.chain(rest).collect::<String>().into()))
    })
    .gives(Kind::STRING),
    Function::new("apoc.text.distance", (2, 2), |a, env| {
        Ok(Value::Integer(levenshtein("apoc.text.distance", a, env)?.edits.into()))
    })
    .gives(Kind::INTEGER),
    Function::new("apoc.text.join", (2, 2), |a, env| {
        let parts = items("apoc.text.join", &a[0])?
            .iter()
            .map(|item| text("apoc.text.join", item))
            .collect::<Result<Vec<_>, _>>()?;
        let delimiter = text("apoc.text.join", &a[1])?;
        let bytes = parts.iter().fold(0_usize, |sum, part| sum.saturating_add(part.len() + delimiter.len()));
        bounds::build_text("apoc.text.join()", bytes, env.meter, || parts.join(delimiter))
    })
    .gives(Kind::STRING),
    Function::new("apoc.text.levenshteinDistance", (2, 2), |a, env| {
        Ok(Value::Integer(levenshtein("apoc.text.levenshteinDistance", a, env)?.edits.into()))
    })
    .gives(Kind::INTEGER),
    Function::new("apoc.text.levenshteinSimilarity", (2, 2), |a, env| {
        let Distance { edits, edits_max } = levenshtein("apoc.text.levenshteinSimilarity", a, env)?;
        Ok(Value::Float(1.0 - f64::from(edits) / f64::from(edits_max.max(1))))
    })
    .gives(Kind::FLOAT),
];

struct Distance {
    edits: u32,
    /// The length of the longer string.
    edits_max: u32,
}

/// The Wagner–Fischer algorithm. Unlike `strsim`'s, it can be cancelled after each row.
fn levenshtein(function: &str, arguments: &[Value], env: &Environment<'_>) -> Result<Distance, Error> {
    let (left, right) = (text(function, &arguments[0])?, text(function, &arguments[1])?);
    let _memory = env.meter.reserve(2 * size_of::<u32>() * right.len(), function)?;
    let mut row: Vec<u32> = (0..).take(right.chars().count() + 1).collect();
    let right_length = row[row.len() - 1];
    for one in left.chars() {
        env.meter.tick(row.len())?;
        let mut diagonal = row[0];
        row[0] += 1;
        for (place, other) in right.chars().enumerate() {
            let best = (diagonal + u32::from(one != other)).min(row[place] + 1).min(row[place + 1] + 1);
            diagonal = std::mem::replace(&mut row[place + 1], best);
        }
    }
    Ok(Distance { edits: row[row.len() - 1], edits_max: row[0].max(right_length) })
}
