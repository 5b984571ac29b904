//! `apoc.text`.

use crate::{
    Error, Value,
    eval::{
        bounds,
        environment::Environment,
        functions::{Function, Kind, list::items, string::text},
    },
};

pub(in super::super) const FUNCTIONS: &[Function] = &[
    Function::new("apoc.text.capitalize(s)", "with the first letter in upper case", |a, _| {
        let mut rest = text("apoc.text.capitalize", &a[0])?.chars();
        let first = rest.next().into_iter().flat_map(char::to_uppercase);
        Ok(Value::String(first.chain(rest).collect::<String>().into()))
    })
    .gives(Kind::STRING),
    Function::new("apoc.text.distance(a, b)", "the edit distance, in UTF-16 units", |a, env| {
        Ok(Value::Integer(levenshtein("apoc.text.distance", a, env)?.edits.into()))
    })
    .gives(Kind::INTEGER),
    Function::new("apoc.text.join(list, delimiter)", "one string, with `null` for a null item", |a, env| {
        let parts = items("apoc.text.join", &a[0])?
            .iter()
            .map(|item| if *item == Value::Null { Ok("null") } else { text("apoc.text.join", item) })
            .collect::<Result<Vec<_>, _>>()?;
        let delimiter = text("apoc.text.join", &a[1])?;
        let bytes = parts.iter().fold(0_usize, |sum, part| sum.saturating_add(part.len() + delimiter.len()));
        bounds::build_text("apoc.text.join()", bytes, env.meter, || parts.join(delimiter))
    })
    .gives(Kind::STRING),
    Function::new("apoc.text.levenshteinDistance(a, b)", "the edit distance, in UTF-16 units", |a, env| {
        Ok(Value::Integer(levenshtein("apoc.text.levenshteinDistance", a, env)?.edits.into()))
    })
    .gives(Kind::INTEGER),
    Function::new(
        "apoc.text.levenshteinSimilarity(a, b)",
        "1 - edit distance / the greater length",
        |a, env| {
            let Distance { edits, edits_max } = levenshtein("apoc.text.levenshteinSimilarity", a, env)?;
            Ok(Value::Float(f64::from(edits_max.max(1) - edits) / f64::from(edits_max.max(1))))
        },
    )
    .gives(Kind::FLOAT),
    Function::new("apoc.text.jaroWinklerDistance(a, b)", "1 - the Jaro-Winkler similarity", jaro_winkler)
        .gives(Kind::FLOAT),
    Function::new(
        "apoc.text.sorensenDiceSimilarity(a, b, [language])",
        "the share of common bigrams within words, in any case",
        dice,
    )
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
    let mut row: Vec<u32> = (0..).take(right.encode_utf16().count() + 1).collect();
    let right_length = row[row.len() - 1];
    for one in left.encode_utf16() {
        env.meter.tick(row.len())?;
        let mut diagonal = row[0];
        row[0] += 1;
        for (place, other) in right.encode_utf16().enumerate() {
            let best = (diagonal + u32::from(one != other)).min(row[place] + 1).min(row[place + 1] + 1);
            diagonal = std::mem::replace(&mut row[place + 1], best);
        }
    }
    Ok(Distance { edits: row[row.len() - 1], edits_max: row[0].max(right_length) })
}

/// Unlike `strsim`'s it can be cancelled, and like Java's it counts half transpositions.
fn jaro_winkler(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    const NAME: &str = "apoc.text.jaroWinklerDistance";
    let texts = [text(NAME, &arguments[0])?, text(NAME, &arguments[1])?];
    let _memory = env.meter.reserve(8 * (texts[0].len() + texts[1].len()), NAME)?;
    let mut texts = texts.map(|text| Vec::from_iter(text.encode_utf16()));
    texts.sort_by_key(Vec::len);
    let [short, long] = &texts;
    let (window, mut is_matched, mut matches) =
        ((long.len() / 2).saturating_sub(1), vec![false; long.len()], Vec::new());
    for (index, unit) in short.iter().enumerate() {
        env.meter.tick(window / 4)?;
        let mut near = index.saturating_sub(window)..long.len().min(index + window + 1);
        if let Some(other) = near.find(|other| !is_matched[*other] && long[*other] == *unit) {
            is_matched[other] = true;
            matches.push(unit);
        }
    }
    if matches.is_empty() {
        return Ok(Value::Float(f64::from(short != long)));
    }
    let swapped =
        long.iter().zip(is_matched).filter(|unit| unit.1).zip(&matches).filter(|(a, b)| a.0 != **b).count()
            as f64;
    let (common, prefix) =
        (matches.len() as f64, short.iter().zip(long).take(4).take_while(|(a, b)| a == b).count() as f64);
    let jaro =
        (common / short.len() as f64 + common / long.len() as f64 + (common - swapped / 2.0) / common) / 3.0;
    Ok(Value::Float(1.0 - if jaro < 0.7 { jaro } else { jaro + 0.1 * prefix * (1.0 - jaro) }))
}

fn dice(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    const NAME: &str = "apoc.text.sorensenDiceSimilarity";
    let (texts, language) = (
        [text(NAME, &arguments[0])?, text(NAME, &arguments[1])?],
        arguments.get(2).map_or(Ok("en"), |tag| text(NAME, tag))?,
    );
    let _memory = env.meter.reserve(16 * (texts[0].len() + texts[1].len()), NAME)?;
    let capital_i =
        if matches!(language.to_lowercase().split('-').next(), Some("tr" | "az")) { "İ" } else { "I" };
    let texts = texts.map(|text| text.replace('i', capital_i).to_uppercase());
    if texts[0].split_ascii_whitespace().eq(texts[1].split_ascii_whitespace()) {
        return Ok(Value::Float(1.0));
    }
    let [a, b] = texts.map(|text| {
        let mut bigrams = Vec::from_iter(
            text.split_ascii_whitespace()
                .flat_map(|word| word.encode_utf16().zip(word.encode_utf16().skip(1))),
        );
        bigrams.sort_unstable();
        bigrams
    });
    Ok(Value::Float(2.0 * kotoba_algorithms::similarity::common_items(&a, &b) / (a.len() + b.len()) as f64))
}
