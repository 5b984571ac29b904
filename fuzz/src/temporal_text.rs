//! Temporal text: every parser, and arithmetic on what parses.
//!
//! Each of an input's first three lines is an argument: a number, a map written as `year=2020 timezone=Z`, or a string. Every
//! temporal constructor gets every argument, and the resulting values are combined with each other and with the arguments.

use std::{
    cmp::Ordering,
    slice,
    sync::{Arc, LazyLock},
};

use kotoba_db_cluster::query::{
    Context, DateTime, Duration, Fragment, Node, NodeId, Pool, Value, Zone,
    temporal::{
        self, add, compare, divide, from_external_text, from_text, multiply, property, subtract, to_text,
    },
};

use crate::Situations;

/// What the seeds reach together.
pub const SITUATIONS: &[&str] = &[
    "a difference",
    "a named zone",
    "a product",
    "a stored value with other zone rules",
    "a sum",
    "a sum out of range",
    "a truncation",
    "date",
    "datetime",
    "duration",
    "localdatetime",
    "localtime",
    "time",
];

const TYPES: [&str; 6] = ["date", "localtime", "time", "localdatetime", "datetime", "duration"];
const NOW: DateTime = DateTime { seconds: 1_600_000_000, nanoseconds: 0, zone: Zone::Offset(0) };
/// Sets of components, each of which determines a value of its type.
const COMPONENTS: [(&str, &[&str]); 8] = [
    ("date", &["year", "month", "day"]),
    ("date", &["year", "ordinalDay"]),
    ("date", &["year", "quarter", "dayOfQuarter"]),
    ("date", &["weekYear", "week", "dayOfWeek"]),
    ("time", &["hour", "minute", "second", "nanosecond", "timezone"]),
    ("localdatetime", &["year", "month", "day", "hour", "minute", "second", "nanosecond"]),
    ("datetime", &["epochSeconds", "nanosecond", "timezone"]),
    ("duration", &["months", "days", "seconds", "nanosecondsOfSecond"]),
];

/// Parses the lines of an input, and computes with the results.
pub fn run(bytes: &[u8]) -> Situations {
    let (mut situations, mut values) = (Situations::default(), Vec::new());
    let mut arguments = Vec::new();
    for line in String::from_utf8_lossy(bytes).lines().take(3) {
        let argument = argument(line, values.last());
        let text =
            if matches!(argument, Value::Map(_)) { argument.clone() } else { Value::String(line.into()) };
        values.extend(TYPES.iter().filter_map(|name| call(name, slice::from_ref(&text))));
        check_stored(line, &mut situations);
        arguments.push(argument);
    }
    values.extend(call("datetime.fromepoch", &arguments));
    values.extend(call("datetime.fromepochmillis", &arguments));
    for value in &values {
        situations.reach(type_of(value));
        situations.reach_if(has_named_zone(value), "a named zone");
        check_components(value);
        check_to_string(value);
        for name in TYPES {
            call(name, slice::from_ref(value));
        }
        for other in &values {
            check_pair(value, other, &mut situations);
        }
        for argument in &arguments {
            check_scaling(value, argument, &mut situations);
            check_truncation(value, argument, &arguments[arguments.len() - 1], &mut situations);
        }
    }
    situations
}

/// In a map, `_` stands for the previous value.
fn argument(text: &str, previous: Option<&Value>) -> Value {
    let scalar = |text: &str| match previous {
        Some(value) if text == "_" => value.clone(),
        _ => {
            let number = text.parse().map(Value::Integer).or_else(|_| text.parse().map(Value::Float));
            number.unwrap_or_else(|_| Value::String(text.into()))
        }
    };
    if !text.contains('=') {
        return scalar(text);
    }
    let entries = text.split(' ').filter_map(|entry| entry.split_once('='));
    Value::Map(Arc::new(entries.map(|(name, value)| (name.into(), scalar(value))).collect()))
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Date(_) => "date",
        Value::LocalTime(_) => "localtime",
        Value::Time(_) => "time",
        Value::LocalDateTime(_) => "localdatetime",
        Value::DateTime(_) => "datetime",
        Value::Duration(_) => "duration",
        other => panic!("{other:?} is not temporal"),
    }
}

fn has_named_zone(value: &Value) -> bool {
    matches!(value, Value::DateTime(DateTime { zone: Zone::Named(..), .. }))
}

fn call(name: &str, arguments: &[Value]) -> Option<Value> {
    checked(temporal::call(name, arguments, &NOW))
}

/// Every value that can be computed can be printed and stored, and reads back as itself.
fn checked(result: Option<Result<Value, temporal::Problem>>) -> Option<Value> {
    let value = result?.ok()?;
    let text = to_text(&value).expect("a temporal value has a text");
    let parsed = temporal::call(type_of(&value), &[Value::String(text.as_str().into())], &NOW);
    assert_eq!(parsed, Some(Ok(value.clone())), "{text} reads back");
    assert_eq!(from_text(type_of(&value), &text).as_ref(), Some(&value), "{text} is loaded");
    Some(value)
}

/// Stored and imported texts may name zones and offsets that the current rules do not have.
fn check_stored(text: &str, situations: &mut Situations) {
    for (name, reader) in
        TYPES.into_iter().flat_map(|name| [from_text, from_external_text].map(|reader| (name, reader)))
    {
        let Some(value) = reader(name, text) else { continue };
        let stored = to_text(&value).expect("a temporal value has a text");
        for parse in [from_text, reader] {
            assert_eq!(parse(name, &stored).as_ref(), Some(&value), "{text} is stored as {stored}");
        }
        if let Value::DateTime(moment) = &value
            && !temporal::follows_zone_rules(moment)
        {
            situations.reach("a stored value with other zone rules");
            check_pair(&value, &Value::DateTime(NOW), situations);
        }
    }
}

/// Cypher's `toString()` differs from the stored text.
fn check_to_string(value: &Value) {
    static TO_STRING: LazyLock<Fragment> =
        LazyLock::new(|| Fragment::parse("RETURN toString(n.v)", [].into()).expect("the fragment compiles"));
    let node =
        Node { id: NodeId([0; 32]), labels: [].into(), properties: [("v".into(), value.clone())].into() };
    let rows = TO_STRING.apply(vec![Arc::new(node)], Context::default(), Pool::new(usize::MAX));
    let text = &rows.expect("a temporal value has a text")[0];
    assert_eq!(call(type_of(value), text).as_ref(), Some(value), "{text:?} reads back");
}

fn check_components(value: &Value) {
    for (name, components) in COMPONENTS.into_iter().filter(|(name, _)| *name == type_of(value)) {
        let entries = components.iter().map(|&component| {
            let key = if component == "weekYear" { "year" } else { component.trim_end_matches("OfSecond") };
            (key.into(), property(value, component).expect("the component exists"))
        });
        let map = Value::Map(Arc::new(entries.collect()));
        // In the first and last years, the week year and the year in UTC may be out of range.
        let is_extreme = matches!(property(value, "year"), Some(Value::Integer(999_999_999 | -999_999_999)));
        let rebuilt = call(name, slice::from_ref(&map));
        if rebuilt.is_some() || !is_extreme {
            assert_eq!(rebuilt.as_ref(), Some(value), "{map:?} rebuilds the value");
        }
    }
}

fn check_pair(a: &Value, b: &Value, situations: &mut Situations) {
    assert_eq!(compare(a, b), compare(b, a).map(Ordering::reverse), "{a:?} and {b:?} have one order");
    assert!(
        compare(a, b).is_none_or(|order| order.is_eq() == (a == b)),
        "{a:?} and {b:?}: order agrees with equality"
    );
    if let Value::Duration(Duration { months, days, .. }) = b {
        checked(subtract(a, b));
        let Some(sum) = checked(add(a, b)) else { return situations.reach("a sum out of range") };
        situations.reach("a sum");
        // Months differ in length, and so do the days of a named zone.
        let is_reversible = *months == 0 && (*days == 0 || !has_named_zone(a));
        if let Some(back) = checked(subtract(&sum, b)).filter(|_| is_reversible) {
            assert_eq!(back, *a, "subtracting {b:?} undoes adding it");
        }
        return;
    }
    let pair = [a.clone(), b.clone()];
    call("duration.inmonths", &pair);
    call("duration.indays", &pair);
    for name in ["duration.between", "duration.inseconds"] {
        let Some(difference) = call(name, &pair).filter(|_| type_of(a) == type_of(b)) else { continue };
        situations.reach("a difference");
        match (checked(add(a, &difference)), b) {
            (Some(Value::DateTime(end)), Value::DateTime(b)) => {
                assert_eq!((end.seconds, end.nanoseconds), (b.seconds, b.nanoseconds), "{name} of {pair:?}");
            }
            // The sum keeps the first value's offset, at which the second one may be out of range.
            (_, Value::Time(_) | Value::DateTime(_)) => {}
            (end, _) => assert_eq!(end.as_ref(), Some(b), "{name} of {pair:?}"),
        }
    }
}

fn check_scaling(value: &Value, factor: &Value, situations: &mut Situations) {
    checked(divide(value, factor));
    situations.reach_if(checked(multiply(value, factor)).is_some(), "a product");
    if let Some((double, sum)) = checked(multiply(value, &Value::Integer(2))).zip(checked(add(value, value)))
    {
        assert_eq!(double, sum, "twice {value:?}");
    }
}

fn check_truncation(value: &Value, unit: &Value, overrides: &Value, situations: &mut Situations) {
    let Value::String(text) = unit else { return };
    _ = property(value, text);
    let name = format!("{}.truncate", type_of(value));
    let Some(start) = call(&name, &[unit.clone(), value.clone()]) else { return };
    situations.reach("a truncation");
    call(&name, &[unit.clone(), value.clone(), overrides.clone()]);
    // In a named zone the start of a unit may not exist, or exist twice.
    if !has_named_zone(value) {
        assert!(
            compare(&start, value).is_some_and(Ordering::is_le),
            "the {text} of {value:?} starts at {start:?}"
        );
        assert_eq!(call(&name, &[unit.clone(), start.clone()]), Some(start), "truncation is idempotent");
    }
}
