//! What statements see, in tables of arguments and results. Results are text; that of a problem is `Type` or `Argument`.

use std::{cmp::Ordering, sync::Arc};

use super::{
    Problem, add, call, compare, divide, from_text, multiply, property, sort_key_of_duration, subtract,
    to_text,
};
use crate::{Date, DateTime, Duration, LocalDateTime, LocalTime, Map, Time, Value, Zone};

/// 2024-03-31T00:30Z, when clocks in Berlin were about to be set forward.
const NOW: DateTime = DateTime { seconds: 1_711_845_000, nanoseconds: 0, zone: Zone::Offset(0) };

fn text(text: &str) -> Value {
    Value::String(text.into())
}

fn map<const N: usize>(entries: [(&str, Value); N]) -> Value {
    Value::Map(Arc::new(entries.into_iter().map(|(name, value)| (name.into(), value)).collect::<Map>()))
}

fn numbers(entries: &[(&str, i64)]) -> Value {
    Value::Map(Arc::new(
        entries.iter().map(|&(name, number)| (name.into(), Value::Integer(number))).collect::<Map>(),
    ))
}

fn shown(result: Result<Value, Problem>) -> String {
    match result {
        Ok(value) => to_text(&value).unwrap_or_else(|| format!("{value:?}")),
        Err(Problem::Type(_)) => "Type".into(),
        Err(Problem::Argument(_)) => "Argument".into(),
    }
}

fn called(function: &str, arguments: &[Value]) -> String {
    shown(call(function, arguments, &NOW).unwrap())
}

/// The value of a text such as `date 2024-02-29`, by the function before the blank.
fn value(text: &str) -> Value {
    let (function, argument) = text.split_once(' ').unwrap();
    call(function, &[self::text(argument)], &NOW).unwrap().unwrap()
}

#[test]
fn text_parses_to_a_value() {
    for (function, argument, expected) in [
        ("date", "2024-Q1-91", "2024-03-31"),
        ("date", "2024Q4", "2024-10-01"),
        ("date", "-0044-03-15", "-0044-03-15"),
        ("date", "+12345-W01", "+12345-01-01"),
        ("date", "2023-02-29", "Argument"),
        ("date", "2021-W53", "Argument"),
        ("date", "2023-366", "Argument"),
        ("date", "2024-1-1", "Argument"),
        ("date", "1000000000", "Argument"),
        ("date", "2024-03-31T10:00", "Argument"),
        ("localtime", "T0930", "09:30"),
        ("localtime", "09:30,5", "Argument"),
        ("localtime", "09:30:00,5", "09:30:00.500"),
        ("localtime", "24:00", "Argument"),
        ("localtime", "09:30Z", "Argument"),
        ("time", "09:30", "09:30Z"),
        ("time", "09:30-18:01", "Argument"),
        ("time", "09:30[Asia/Tokyo]", "09:30+09:00"),
        ("localdatetime", "2024-03-31", "2024-03-31T00:00"),
        ("datetime", "2024-03-31T09:30z", "2024-03-31T09:30Z"),
        ("datetime", "2024-07-01T09:30[europe/berlin]", "2024-07-01T09:30+02:00[Europe/Berlin]"),
        ("datetime", "2024-07-01T09:30+01:00[Europe/Berlin]", "Argument"),
        ("datetime", "2024-07-01T09:30[Europe/Nowhere]", "Argument"),
        ("datetime", "1800-01-01T00:00[Europe/Berlin]", "1800-01-01T00:00+00:53:28[Europe/Berlin]"),
        ("datetime", "+20000-07-01T00:00[Europe/Berlin]", "+20000-07-01T00:00+02:00[Europe/Berlin]"),
        ("date", "２０２４", "Argument"),
    ] {
        assert_eq!(called(function, &[text(argument)]), expected, "{function} {argument}");
    }
}

#[test]
fn daylight_saving_has_a_gap_and_an_overlap() {
    for (argument, expected) in [
        ("2024-03-31T02:30[Europe/Berlin]", "2024-03-31T03:30+02:00[Europe/Berlin]"),
        ("2024-03-31T02:30+01:00[Europe/Berlin]", "Argument"),
        ("2024-10-27T02:30[Europe/Berlin]", "2024-10-27T02:30+02:00[Europe/Berlin]"),
        ("2024-10-27T02:30+01:00[Europe/Berlin]", "2024-10-27T02:30+01:00[Europe/Berlin]"),
        // A whole day was left out here.
        ("2011-12-30T12:00[Pacific/Apia]", "2011-12-31T12:00+14:00[Pacific/Apia]"),
    ] {
        assert_eq!(called("datetime", &[text(argument)]), expected, "{argument}");
    }
}

#[test]
fn components_make_a_value() {
    for (function, entries, expected) in [
        ("date", [("year", 2024), ("month", 2), ("day", 30)].as_slice(), "Argument"),
        ("date", &[("year", 2024), ("day", 3)], "Argument"),
        ("date", &[("month", 3)], "Argument"),
        ("date", &[("year", 2024), ("month", 3), ("week", 3)], "Argument"),
        ("date", &[("year", 2024), ("hour", 3)], "Argument"),
        ("date", &[("year", 2020), ("week", 53), ("dayOfWeek", 7)], "2021-01-03"),
        ("date", &[("year", i64::MIN)], "Argument"),
        ("date", &[], "Argument"),
        ("localtime", &[("hour", 9), ("second", 1)], "Argument"),
        ("localtime", &[("hour", 9), ("minute", 0), ("second", 0), ("microsecond", 1_000_000)], "Argument"),
        ("localdatetime", &[("year", 2024), ("hour", 9)], "2024-01-01T09:00"),
        ("datetime", &[("epochSeconds", 1), ("nanosecond", 5)], "1970-01-01T00:00:01.000000005Z"),
        ("datetime", &[("epochMillis", -1), ("microsecond", 7)], "1969-12-31T23:59:59.999007Z"),
    ] {
        assert_eq!(called(function, &[numbers(entries)]), expected, "{function} {entries:?}");
    }
}

#[test]
fn fields_change_another_value() {
    let leap = || value("date 2024-02-29");
    let instant = || value("datetime 2024-07-01T22:30:15.5+02:00[Europe/Berlin]");
    for (function, argument, expected) in [
        ("date", map([("date", leap()), ("year", Value::Integer(2023))]), "2023-02-28"),
        ("date", map([("date", leap()), ("quarter", Value::Integer(4))]), "2024-11-29"),
        ("date", map([("date", leap()), ("month", Value::Null)]), "2024-02-29"),
        ("date", map([("date", leap()), ("datetime", instant())]), "Argument"),
        ("date", map([("date", value("localtime 12:00"))]), "Type"),
        ("date", map([("date", leap()), ("year", Value::Float(2023.0))]), "Type"),
        ("localtime", map([("time", instant()), ("millisecond", Value::Integer(1))]), "22:30:15.001"),
        ("time", map([("time", instant()), ("timezone", text("Asia/Tokyo"))]), "05:30:15.500+09:00"),
        ("localdatetime", map([("date", leap()), ("time", instant())]), "2024-02-29T22:30:15.500"),
        ("localdatetime", map([("date", leap()), ("timezone", text("Z"))]), "Argument"),
        (
            "datetime",
            map([("datetime", instant()), ("timezone", text("Asia/Tokyo"))]),
            "2024-07-02T05:30:15.500+09:00[Asia/Tokyo]",
        ),
        (
            "datetime",
            map([("date", instant()), ("timezone", text("Asia/Tokyo"))]),
            "2024-07-01T00:00+09:00[Asia/Tokyo]",
        ),
    ] {
        assert_eq!(called(function, &[argument]), expected, "{function} {expected}");
    }
}

#[test]
fn values_of_other_types_are_taken_apart() {
    for (function, argument, expected) in [
        ("date", "datetime 2024-07-01T22:30+02:00", "2024-07-01"),
        ("time", "datetime 2024-07-01T22:30[Europe/Berlin]", "22:30+02:00"),
        ("datetime", "date 2024-07-01", "2024-07-01T00:00Z"),
        ("localtime", "date 2024-07-01", "Type"),
        ("date", "localtime 22:30", "Type"),
        ("date", "duration P1D", "Type"),
    ] {
        assert_eq!(called(function, &[value(argument)]), expected, "{function} {argument}");
    }
}

#[test]
fn the_current_time_comes_from_the_caller() {
    for (function, arguments, expected) in [
        ("datetime", vec![], "2024-03-31T00:30Z"),
        ("date.transaction", vec![], "2024-03-31"),
        ("date.statement", vec![text("America/New York")], "2024-03-30"),
        ("localtime", vec![map([("timezone", text("Europe/Berlin"))])], "01:30"),
        ("time.realtime", vec![text("+02:00")], "02:30+02:00"),
        ("time.realtime", vec![Value::Integer(2)], "Type"),
        ("date", vec![Value::Null], "Null"),
        ("date", vec![text("2024"), text("2025")], "Type"),
    ] {
        assert_eq!(called(function, &arguments), expected, "{function} {arguments:?}");
    }
    for unknown in ["dates", "date.fromepoch", "duration.truncate", "date.", "abs"] {
        assert_eq!(call(unknown, &[], &NOW), None);
    }
}

#[test]
fn units_have_a_start() {
    for (function, unit, argument, expected) in [
        ("date.truncate", "decade", "date -0001-05-05", "-0010-01-01"),
        ("date.truncate", "week", "date 2024-01-03", "2024-01-01"),
        ("date.truncate", "hour", "date 2024-01-03", "Argument"),
        ("time.truncate", "month", "time 12:30", "Argument"),
        ("datetime.truncate", "day", "localtime 12:30", "Type"),
        (
            "datetime.truncate",
            "hour",
            "datetime 2024-10-27T02:30+01:00[Europe/Berlin]",
            "2024-10-27T02:00+01:00[Europe/Berlin]",
        ),
        ("date.truncate", "millennium", "date -999999999-01-01", "Argument"),
    ] {
        assert_eq!(
            called(function, &[text(unit), value(argument)]),
            expected,
            "{function} {unit} {argument}"
        );
    }
    assert_eq!(called("date.truncate", &[text("month")]), "2024-03-01");
}

#[test]
fn values_differ_by_a_duration() {
    for (start, end, expected) in [
        ("date 2024-01-31", "date 2024-03-01", "P1M1D"),
        ("date 2024-03-01", "date 2024-01-31", "P-1M-1D"),
        ("date 2024-02-29", "date 2025-02-28", "P11M30D"),
        ("localtime 12:00", "date 2024-02-29", "PT-12H"),
        ("datetime 2024-03-30T12:00[Europe/Berlin]", "datetime 2024-03-31T12:00[Europe/Berlin]", "P1D"),
        ("datetime 2024-03-30T12:00[Europe/Berlin]", "datetime 2024-03-31T10:00Z", "P1D"),
        ("datetime 2024-03-30T12:00[Europe/Berlin]", "datetime 2024-03-31T09:00Z", "PT22H"),
    ] {
        assert_eq!(called("duration.between", &[value(start), value(end)]), expected, "{start} {end}");
    }
    assert_eq!(called("duration.indays", &[value("date 2024-01-01"), value("duration P1D")]), "Type");
}

#[test]
fn durations_move_values() {
    for (start, duration, sum, difference) in [
        ("date 2024-03-31", "P1M", "2024-04-30", "2024-02-29"),
        ("date 2024-03-31", "PT23H", "2024-03-31", "2024-03-31"),
        ("date +999999999-12-31", "P1D", "Argument", "+999999999-12-30"),
        ("localtime 23:00", "P1DT2H", "01:00", "21:00"),
        (
            "datetime 2024-03-30T12:00[Europe/Berlin]",
            "P1D",
            "2024-03-31T12:00+02:00[Europe/Berlin]",
            "2024-03-29T12:00+01:00[Europe/Berlin]",
        ),
        (
            "datetime 2024-03-30T12:00[Europe/Berlin]",
            "PT24H",
            "2024-03-31T13:00+02:00[Europe/Berlin]",
            "2024-03-29T12:00+01:00[Europe/Berlin]",
        ),
        ("duration P1M", "P2MT1S", "P3MT1S", "P-1MT-1S"),
        ("duration PT9223372036854775806S", "PT1S", "Argument", "PT2562047788015215H30M5S"),
    ] {
        let (start, duration) = (value(start), value(&format!("duration {duration}")));
        assert_eq!(shown(add(&start, &duration).unwrap()), sum);
        assert_eq!(shown(add(&duration, &start).unwrap()), sum);
        assert_eq!(shown(subtract(&start, &duration).unwrap()), difference);
    }
    assert_eq!(add(&value("date 2024"), &Value::Integer(1)), None);
    assert_eq!(subtract(&value("duration P1D"), &value("date 2024")), None);
}

#[test]
fn durations_are_scaled() {
    for (number, product, quotient) in [
        (Value::Integer(3), "P3MT0.3S", "P10DT3H29M42.033333333S"),
        (Value::Float(-0.5), "P-15DT-5H-14M-33.05S", "P-2MT-0.2S"),
        (Value::Integer(0), "PT0S", "Argument"),
        (Value::Float(f64::NAN), "Argument", "Argument"),
        (Value::Float(1e300), "Argument", "Argument"),
    ] {
        let duration = value("duration P1MT0.1S");
        assert_eq!(shown(multiply(&duration, &number).unwrap()), product);
        assert_eq!(shown(multiply(&number, &duration).unwrap()), product);
        assert_eq!(shown(divide(&duration, &number).unwrap()), quotient);
        assert_eq!(divide(&number, &duration), None);
    }
    assert_eq!(multiply(&value("duration P1D"), &text("2")), None);
}

#[test]
fn values_of_one_type_have_an_order() {
    for (a, b, expected) in [
        ("date 2024-03-31", "date 2024-04-01", Some(Ordering::Less)),
        ("time 12:00+02:00", "time 11:00Z", Some(Ordering::Less)),
        ("time 12:00+01:00", "time 11:00Z", Some(Ordering::Greater)),
        ("datetime 2024-07-01T12:00Z", "datetime 2024-07-01T12:00+01:00", Some(Ordering::Greater)),
        ("datetime 2024-07-01T12:00+02:00", "datetime 2024-07-01T12:00[Europe/Berlin]", Some(Ordering::Less)),
        ("date 2024-03-31", "localdatetime 2024-03-31", None),
        ("duration P1D", "duration P1D", None),
    ] {
        let (a, b) = (value(a), value(b));
        assert_eq!(compare(&a, &b), expected);
        assert_eq!(compare(&b, &a), expected.map(Ordering::reverse));
        assert_eq!(compare(&a, &a).is_some(), expected.is_some() || !matches!(a, Value::Duration(_)));
    }
    let keys = ["P-1D", "PT-0.1S", "PT23H", "P1D", "P30D", "P1M", "P31D"].map(|text| {
        let Value::Duration(duration) = value(&format!("duration {text}")) else { unreachable!() };
        sort_key_of_duration(&duration)
    });
    assert!(keys.is_sorted_by(|a, b| a < b));
}

#[test]
fn properties_are_numbers_and_text() {
    for (argument, name, expected) in [
        ("date 2021-01-03", "weekYear", Some(Value::Integer(2020))),
        ("date 2021-01-03", "hour", None),
        ("localtime 12:00", "year", None),
        ("time 12:00-01:30", "offsetMinutes", Some(Value::Integer(-90))),
        ("datetime 2024-07-01T12:00[Europe/Berlin]", "timezone", Some(text("Europe/Berlin"))),
        ("datetime 2024-07-01T12:00[Europe/Berlin]", "offset", Some(text("+02:00"))),
        ("datetime 1969-12-31T23:59:59.5", "epochMillis", Some(Value::Integer(-500))),
        ("datetime 1969-12-31T23:59:59.5", "epochSeconds", Some(Value::Integer(-1))),
        ("duration P-14M", "monthsOfYear", Some(Value::Integer(-2))),
        ("duration P1000Y", "nanoseconds", Some(Value::Integer(0))),
        ("duration PT10000000000S", "nanoseconds", Some(Value::Null)),
        ("duration PT1S", "hour", None),
    ] {
        assert_eq!(property(&value(argument), name), expected, "{argument} {name}");
    }
    assert_eq!(property(&Value::Integer(1), "year"), None);
}

/// CIDs and index keys of stored data are hashes of these texts. Never change a row.
#[test]
fn the_canonical_text_is_frozen() {
    let local_time = |nanoseconds| Value::LocalTime(LocalTime { nanoseconds });
    let zoned = |zone| Value::DateTime(DateTime { zone, ..NOW });
    let named = |name: &str, offset| zoned(Zone::Named(name.into(), offset));
    let duration =
        |months, days, seconds, nanoseconds| Value::Duration(Duration { months, days, seconds, nanoseconds });
    for (kind, text, value) in [
        ("date", "-0001-12-31", Value::Date(Date { days: -719_529 })),
        ("date", "+10000-01-01", Value::Date(Date { days: 2_932_897 })),
        ("localtime", "00:00", local_time(0)),
        ("localtime", "00:00:10", local_time(10_000_000_000)),
        ("localtime", "00:00:00.500", local_time(500_000_000)),
        ("localtime", "00:00:00.000010", local_time(10_000)),
        ("localtime", "00:00:00.000000010", local_time(10)),
        ("time", "00:00-00:53:28", Value::Time(Time { nanoseconds: 0, offset_seconds: -3208 })),
        (
            "localdatetime",
            "1970-01-01T00:01",
            Value::LocalDateTime(LocalDateTime { seconds: 60, nanoseconds: 0 }),
        ),
        ("datetime", "2024-03-31T00:30Z", zoned(Zone::Offset(0))),
        ("datetime", "2024-03-31T00:30Z[GMT+0]", named("GMT+0", 0)),
        ("datetime", "2024-03-31T01:30+01:00[Europe/Berlin]", named("Europe/Berlin", 3600)),
        ("datetime", "2024-03-31T02:30+02:00[Europe/Berlin]", named("Europe/Berlin", 7200)),
        ("datetime", "2024-03-31T02:30+02:00[Asia/Newtown]", named("Asia/Newtown", 7200)),
        ("duration", "PT0S", duration(0, 0, 0, 0)),
        ("duration", "P1Y2M-3DT-1H-1M-0.5S", duration(14, -3, -3661, 500_000_000)),
        ("duration", "P-9223372036854775808D", duration(0, i64::MIN, 0, 0)),
        ("duration", "P768614336404564650Y7M", duration(i64::MAX, 0, 0, 0)),
        ("duration", "PT-2562047788015215H-30M-7.999999999S", duration(0, 0, i64::MIN, 1)),
    ] {
        assert_eq!(to_text(&value).as_deref(), Some(text));
        assert_eq!(from_text(kind, text), Some(value));
    }
}

#[test]
fn calculations_keep_the_instant_of_a_datetime_stored_under_other_rules() {
    for zone in ["Europe/Berlin", "Asia/Newtown"] {
        let stored = || from_text("datetime", &format!("2020-01-15T09:00+05:00[{zone}]")).unwrap();
        assert_eq!(call("datetime", &[stored()], &NOW), Some(Ok(stored())));
        assert_eq!(
            called("datetime", &[map([("datetime", stored()), ("timezone", text("Z"))])]),
            "2020-01-15T04:00Z"
        );
        assert_eq!(called("duration.between", &[stored(), value("datetime 2020-01-15T04:00Z")]), "PT0S");
        assert_eq!(called("datetime.truncate", &[text("hour"), stored()]), "2020-01-15T09:00+05:00");
        assert_eq!(shown(add(&stored(), &value("duration PT1H")).unwrap()), "2020-01-15T10:00+05:00");
        assert_eq!(property(&stored(), "timezone"), Some(text(zone)));
    }
}

#[test]
fn messages_quote_only_the_beginning_of_long_input() {
    let long = "é".repeat(5000);
    let texts = ["", "12:00+", "2020T12:00Z"].map(|start| text(&format!("{start}{long}")));
    for argument in texts.into_iter().chain([numbers(&[(&long, 1)]), map([("timezone", text(&long))])]) {
        for function in ["date", "time", "datetime", "duration", "date.truncate", "date.realtime"] {
            let (Problem::Type(message) | Problem::Argument(message)) =
                call(function, std::slice::from_ref(&argument), &NOW).unwrap().unwrap_err();
            assert!(message.len() < 500, "{function}: {message}");
        }
    }
}
