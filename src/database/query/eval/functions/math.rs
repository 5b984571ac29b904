//! Mathematical functions.

use std::cmp::Ordering;

use crate::{
    eval::{
        arithmetic::overflow,
        environment::Environment,
        functions::{Function, Kind, mismatch},
    },
    model::value::to_float,
    model::{error::Error, excerpt::excerpt, value::Value},
};

/// A function from float to float.
macro_rules! real {
    ($name:literal, $description:literal, $body:expr) => {
        Function::new(concat!($name, "(x)"), $description, |a, _| {
            let body: fn(f64) -> f64 = $body;
            Ok(Value::Float(body(float($name, &a[0])?)))
        })
        .of(Kind::NUMBER)
        .gives(Kind::FLOAT)
    };
}

pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("abs(x)", "the magnitude", |a, _| match &a[0] {
        Value::Integer(number) => {
            number.checked_abs().map(Value::Integer).ok_or_else(|| overflow("This number"))
        }
        other => Ok(Value::Float(float("abs", other)?.abs())),
    })
    .of(Kind::NUMBER)
    .gives(Kind::NUMBER),
    Function::new("sign(x)", "-1, 0 or 1", |a, _| {
        let number = float("sign", &a[0])?;
        Ok(Value::Integer(i64::from(number > 0.0) - i64::from(number < 0.0)))
    })
    .of(Kind::NUMBER)
    .gives(Kind::INTEGER),
    Function::new("isNaN(x)", "whether it is NaN", |a, _| {
        Ok(Value::Boolean(float("isNaN", &a[0])?.is_nan()))
    })
    .of(Kind::NUMBER)
    .gives(Kind::BOOLEAN),
    Function::new("round(x, [precision], [mode])", "a float, rounded as said below", |a, _| round(a))
        .of(Kind::NUMBER)
        .gives(Kind::FLOAT),
    Function::new("rand()", "a float in [0, 1)", |_, env| Ok(Value::Float(fraction(env))))
        .gives(Kind::FLOAT)
        .volatile(),
    Function::new("atan2(y, x)", "the angle of a point, in radians", |a, _| {
        Ok(Value::Float(float("atan2", &a[0])?.atan2(float("atan2", &a[1])?)))
    })
    .of(Kind::NUMBER)
    .gives(Kind::FLOAT),
    Function::new("pi()", "the ratio of circumference to diameter", |_, _| {
        Ok(Value::Float(std::f64::consts::PI))
    })
    .gives(Kind::FLOAT),
    Function::new("e()", "Euler's number", |_, _| Ok(Value::Float(std::f64::consts::E))).gives(Kind::FLOAT),
    real!("ceil", "a whole float", f64::ceil),
    real!("floor", "a whole float", f64::floor),
    real!("exp", "e to the power of `x`", f64::exp),
    real!("log", "the natural logarithm", f64::ln),
    real!("log10", "the decimal logarithm", f64::log10),
    real!("sqrt", "the square root", f64::sqrt),
    real!("sin", "trigonometry, in radians", f64::sin),
    real!("cos", "trigonometry, in radians", f64::cos),
    real!("tan", "trigonometry, in radians", f64::tan),
    real!("cot", "trigonometry, in radians", |x| 1.0 / x.tan()),
    real!("asin", "trigonometry, in radians", f64::asin),
    real!("acos", "trigonometry, in radians", f64::acos),
    real!("atan", "trigonometry, in radians", f64::atan),
    real!("sinh", "the hyperbolic function", f64::sinh),
    real!("cosh", "the hyperbolic function", f64::cosh),
    real!("tanh", "the hyperbolic function", f64::tanh),
    real!("coth", "the hyperbolic function", |x| 1.0 / x.tanh()),
    real!("degrees", "the angle in that unit", f64::to_degrees),
    real!("radians", "the angle in that unit", f64::to_radians),
    real!("haversin", "trigonometry, in radians", |x| (1.0 - x.cos()) / 2.0),
];

pub(super) fn float(function: &str, value: &Value) -> Result<f64, Error> {
    match value {
        Value::Integer(number) => Ok(to_float(*number)),
        Value::Float(number) => Ok(*number),
        other => Err(mismatch(function, "a number", other)),
    }
}

/// At least 0, less than 1.
#[expect(clippy::cast_precision_loss, reason = "53 bits are exact")]
fn fraction(env: &Environment<'_>) -> f64 {
    (env.draw() >> 11) as f64 / (1_u64 << 53) as f64
}

/// `round(3.14159, 2, 'HALF_UP')`. Without a mode, a tie goes up at precision 0 and otherwise away from zero.
///
/// The decimal representation is rounded: 1.005 is a tie, although the nearest float is less.
fn round(arguments: &[Value]) -> Result<Value, Error> {
    let number = float("round", &arguments[0])?;
    let places = match arguments.get(1) {
        None => 0,
        Some(Value::Integer(places)) => (*places).clamp(-400, 400),
        Some(other) => return Err(mismatch("round", "a whole number of digits", other)),
    };
    let mode = match arguments.get(2) {
        None if places == 0 => {
            let rounded = if number - number.floor() < 0.5 { number.floor() } else { number.ceil() };
            return Ok(Value::Float(rounded + 0.0));
        }
        None => "HALF_UP",
        Some(Value::String(mode)) => mode,
        Some(other) => return Err(mismatch("round", "the name of a mode", other)),
    };
    let digits = cut(number.abs(), places);
    let (kept, rest) = digits.unwrap_or((0, Ordering::Less));
    let goes_away = match excerpt(mode).to_ascii_uppercase().as_str() {
        "UP" => true,
        "DOWN" => false,
        "CEILING" => number > 0.0,
        "FLOOR" => number < 0.0,
        "HALF_UP" => rest.is_ge(),
        "HALF_DOWN" => rest.is_gt(),
        "HALF_EVEN" => rest.is_gt() || (rest.is_eq() && kept % 2 == 1),
        other => {
            let message = format!(
                "round() has no mode {other}: take UP, DOWN, CEILING, FLOOR, HALF_UP, HALF_DOWN or HALF_EVEN"
            );
            return Err(Error::run(Error::ARGUMENT, "InvalidArgumentValue", message));
        }
    };
    if digits.is_none() {
        return Ok(Value::Float(number));
    }
    let rounded: f64 = format!("{}e{}", kept + u64::from(goes_away), -places).parse().unwrap_or(number);
    Ok(Value::Float(rounded.copysign(number) + 0.0))
}

/// A number's digits up to a decimal place, and how the others compare with a half. `None`: there are no others.
fn cut(number: f64, places: i64) -> Option<(u64, Ordering)> {
    let text = format!("{number:e}").replace('.', "");
    let (digits, exponent) = text.split_once('e').filter(|_| number != 0.0)?;
    let Ok(count) = usize::try_from(exponent.parse::<i64>().ok()? + 1 + places) else {
        return Some((0, Ordering::Less));
    };
    let (kept, rest) = digits.split_at_checked(count).filter(|(_, rest)| !rest.is_empty())?;
    Some((kept.parse().unwrap_or(0), rest.cmp("5")))
}
