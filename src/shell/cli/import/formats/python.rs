//! Translates the Python dictionaries that NetworkX writes behind an edge into JSON.

use std::{iter::Peekable, str::Chars};

use serde_json::Value as Json;

/// `None` if it holds anything but strings, numbers, booleans, `None`, lists, tuples, dictionaries and NumPy's scalars.
pub(super) fn to_json(literal: &str) -> Option<String> {
    let (mut json, mut closers, mut chars) = (String::new(), Vec::new(), literal.chars().peekable());
    while let Some(next) = chars.next() {
        match next {
            '\'' | '"' => json += &Json::from(string(&mut chars, next)?).to_string(),
            '(' => {
                json.push('[');
                closers.push("]");
            }
            ')' => {
                json.truncate(json.trim_end().trim_end_matches(',').len());
                json += closers.pop()?;
            }
            '{' | '}' | '[' | ']' | ':' | ',' | ' ' | '\t' => json.push(next),
            _ => {
                let rest =
                    std::iter::from_fn(|| chars.next_if(|it| it.is_alphanumeric() || "._+-".contains(*it)));
                match String::from_iter([next].into_iter().chain(rest)).as_str() {
                    "True" | "true" | "np.True_" => json += "true",
                    "False" | "false" | "np.False_" => json += "false",
                    "None" | "null" | "nan" => json += "null",
                    word if word.starts_with("np.") && chars.next_if_eq(&'(').is_some() => closers.push(""),
                    word if word.parse().is_ok_and(f64::is_finite) => json += word,
                    _ => return None,
                }
            }
        }
    }
    Some(json)
}

/// The text up to the closing quote.
fn string(chars: &mut Peekable<Chars<'_>>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        text.push(match chars.next()? {
            '\\' => match chars.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'x' => code_point(chars, 2)?,
                'u' => code_point(chars, 4)?,
                'U' => code_point(chars, 8)?,
                other => other,
            },
            next if next == quote => return Some(text),
            next => next,
        });
    }
}

fn code_point(chars: &mut Peekable<Chars<'_>>, digits: usize) -> Option<char> {
    char::from_u32(u32::from_str_radix(&String::from_iter(chars.take(digits)), 16).ok()?)
}
