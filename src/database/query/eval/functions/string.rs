//! String functions.

use std::collections::BTreeSet;

use unicode_normalization::UnicodeNormalization as _;

use crate::{
    eval::{
        ListBuilder, bounds,
        environment::Environment,
        functions::{Function, Kind, mismatch},
    },
    model::{error::Error, value::Value},
};

/// A function from text to text.
macro_rules! textual {
    ($name:literal, $description:literal, $body:expr) => {
        Function::new(concat!($name, "(s)"), $description, |a, _| {
            let body: fn(&str) -> String = $body;
            Ok(Value::String(body(text($name, &a[0])?).into()))
        })
        .of(Kind::STRING)
        .gives(Kind::STRING)
    };
}

pub(super) const FUNCTIONS: &[Function] = &[
    textual!("toLower", "in lower case", str::to_lowercase),
    textual!("lower", "in lower case", str::to_lowercase),
    textual!("toUpper", "in upper case", str::to_uppercase),
    textual!("upper", "in upper case", str::to_uppercase),
    Function::new("trim(s, [chars])", "without whitespace, or `chars`, at both ends. Also `trim(LEADING chars FROM s)`, `TRAILING` and `BOTH`", |a, _| trim("trim", a, true, true)).of(Kind::STRING).gives(Kind::STRING),
    Function::new("btrim(s, [chars])", "without whitespace, or `chars`, at both ends. Also `trim(LEADING chars FROM s)`, `TRAILING` and `BOTH`", |a, _| trim("btrim", a, true, true)).of(Kind::STRING).gives(Kind::STRING),
    Function::new("ltrim(s, [chars])", "without whitespace, or `chars`, at one end", |a, _| trim("ltrim", a, true, false)).of(Kind::STRING).gives(Kind::STRING),
    Function::new("rtrim(s, [chars])", "without whitespace, or `chars`, at one end", |a, _| trim("rtrim", a, false, true)).of(Kind::STRING).gives(Kind::STRING),
    Function::new("split(s, delimiter)", "the parts; takes a list of delimiters too", |a, env| split(&a[0], &a[1], env))
        .of(Kind::STRING)
        .gives(Kind::LIST)
        .metered(),
    Function::new("replace(s, old, new, [n])", "with every `old` replaced, or the first `n`", |a, env| {
        env.meter.tick(env.meter.cost(&a[0]) + env.meter.cost(&a[1]))?;
        let (from, to) = (text("replace", &a[1])?, text("replace", &a[2])?);
        let whole = text("replace", &a[0])?;
        let most = a.get(3).map_or(Ok(usize::MAX), |most| count("replace", most))?;
        let growth =
            whole.matches(from).take(most).count().saturating_mul(to.len().saturating_sub(from.len()));
        bounds::build_text("replace()", growth.saturating_add(whole.len()), env.meter, || {
            whole.replacen(from, to, most)
        })
    })
    .metered()
    .of(Kind::STRING)
    .gives(Kind::STRING),
    Function::new("substring(s, start, [n])", "a part of a string", |a, _| {
        let length = a.get(2).map_or(Ok(usize::MAX), |length| count("substring", length))?;
        let text = text("substring", &a[0])?.chars().skip(count("substring", &a[1])?).take(length);
        Ok(Value::String(text.collect::<String>().into()))
    })
    .of(Kind::STRING)
    .gives(Kind::STRING),
    Function::new("left(s, n)", "a part of a string", |a, _| {
        let text = text("left", &a[0])?.chars().take(count("left", &a[1])?);
        Ok(Value::String(text.collect::<String>().into()))
    })
    .of(Kind::STRING)
    .gives(Kind::STRING),
    Function::new("right(s, n)", "a part of a string", |a, _| {
        let text = text("right", &a[0])?;
        let skipped = text.chars().count().saturating_sub(count("right", &a[1])?);
        Ok(Value::String(text.chars().skip(skipped).collect::<String>().into()))
    })
    .of(Kind::STRING)
    .gives(Kind::STRING),
    Function::new("char_length(s)", "the length", |a, _| characters(&a[0])).of(Kind::STRING).gives(Kind::INTEGER),
    Function::new("character_length(s)", "the length", |a, _| characters(&a[0])).of(Kind::STRING).gives(Kind::INTEGER),
    Function::new("normalize(s, [NFC])", "in a Unicode normal form", |a, _| {
        Ok(Value::String(normalized(text("normalize", &a[0])?, a.get(1))?.into()))
    })
    .of(Kind::STRING)
    .gives(Kind::STRING),
    Function::new("isNormalized(s, ['NFC'])", "whether it is in a Unicode normal form. Also `s IS NFC NORMALIZED`", |a, _| match &a[0] {
        Value::String(text) => Ok(Value::Boolean(normalized(text, a.get(1))? == **text)),
        _ => Ok(Value::Null),
    })
    .gives(Kind::BOOLEAN),
    Function::new("randomUUID()", "a version 4 UUID from a cryptographic generator", |_, env| Ok(Value::String(uuid(env).into())))
        .gives(Kind::STRING)
        .volatile(),
];

pub(super) fn text<'v>(function: &str, value: &'v Value) -> Result<&'v str, Error> {
    match value {
        Value::String(text) => Ok(text),
        other => Err(mismatch(function, "a string", other)),
    }
}

pub(super) fn count(function: &str, value: &Value) -> Result<usize, Error> {
    match value {
        Value::Integer(number) => usize::try_from(*number).map_err(|_| {
            Error::run(
                Error::ARGUMENT,
                "NegativeIntegerArgument",
                format!("{function}() cannot count to {number}"),
            )
        }),
        other => Err(mismatch(function, "a whole number", other)),
    }
}

fn normalized(text: &str, form: Option<&Value>) -> Result<String, Error> {
    Ok(match form.map_or(Ok("NFC"), |form| self::text("normalize", form))? {
        "NFC" => text.nfc().collect(),
        "NFD" => text.nfd().collect(),
        "NFKC" => text.nfkc().collect(),
        "NFKD" => text.nfkd().collect(),
        _ => return Err(Error::argument("A normal form is NFC, NFD, NFKC or NFKD")),
    })
}

fn characters(value: &Value) -> Result<Value, Error> {
    let count = text("char_length", value)?.chars().count();
    Ok(Value::Integer(i64::try_from(count).unwrap_or(i64::MAX)))
}

fn trim(function: &str, arguments: &[Value], at_start: bool, at_end: bool) -> Result<Value, Error> {
    let mut trimmed = text(function, &arguments[0])?;
    let unwanted = arguments.get(1).map(|unwanted| text(function, unwanted)).transpose()?;
    let mut characters = BTreeSet::new();
    characters.extend(unwanted.unwrap_or_default().chars());
    let is_unwanted = |c: char| if unwanted.is_some() { characters.contains(&c) } else { c.is_whitespace() };
    if at_start {
        trimmed = trimmed.trim_start_matches(is_unwanted);
    }
    if at_end {
        trimmed = trimmed.trim_end_matches(is_unwanted);
    }
    Ok(Value::String(trimmed.into()))
}

fn split(value: &Value, delimiters: &Value, env: &Environment<'_>) -> Result<Value, Error> {
    text("split", value)?;
    let delimiters =
        if let Value::List(items) = delimiters { items } else { std::slice::from_ref(delimiters) };
    let mut parts = ListBuilder::collect(std::iter::once(value.clone()), "split()", env.meter)?;
    for delimiter in delimiters {
        let Value::List(coarse) = &parts else { break };
        let mut fine = ListBuilder::new(0, "split()", env.meter)?;
        for part in coarse.iter() {
            env.meter.tick(env.meter.cost(part) + env.meter.cost(delimiter))?;
            let (part, delimiter) = (text("split", part)?, text("split", delimiter)?);
            // An empty delimiter lies between any two characters, not at the ends.
            for piece in part.split(delimiter).filter(|piece| !(delimiter.is_empty() && piece.is_empty())) {
                fine.push(env.meter.adopt(Value::String(piece.into()), "split()")?)?;
            }
        }
        parts = fine.finish()?;
    }
    Ok(parts)
}

/// Version 4: random, but for six bits.
pub(super) fn uuid(env: &Environment<'_>) -> String {
    let (high, low) =
        (env.draw_securely() & !0xf000 | 0x4000, env.draw_securely() & (u64::MAX >> 2) | 1 << 63);
    let [time, middle, version] = [high >> 32, high >> 16 & 0xffff, high & 0xffff];
    format!("{time:08x}-{middle:04x}-{version:04x}-{:04x}-{:012x}", low >> 48, low & 0xffff_ffff_ffff)
}
