//! Reads a map of options. An option that nothing has read is an error, so none is ignored.

use std::{
    fmt::Debug,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use super::values::{as_float, as_integer, failed, items_of, list, text};
use crate::{Error, Map, Value, model::excerpt::excerpt, show};

/// Null counts as absent.
pub(crate) struct Options<'a> {
    /// What takes the options, for messages.
    owner: &'a str,
    unread: Map,
    /// The options that were read, with their defaults.
    effective: Map,
    /// APOC's keys are case-sensitive, and it takes numbers and strings for booleans. GDS does neither.
    is_of_apoc: bool,
}

impl<'a> Options<'a> {
    pub(crate) fn new(owner: &'a str, given: &Value) -> Result<Self, Error> {
        let mut unread = match given {
            Value::Null => Map::new(),
            Value::Map(map) => Map::clone(map),
            other => {
                return Err(failed(format!("{owner} takes a map of options, not {}", excerpt(&show(other)))));
            }
        };
        unread.retain(|_, value| *value != Value::Null);
        Ok(Self { owner, unread, effective: Map::new(), is_of_apoc: false })
    }

    pub(crate) fn of_apoc(owner: &'a str, given: &Value) -> Result<Self, Error> {
        Ok(Self { is_of_apoc: true, ..Self::new(owner, given)? })
    }

    pub(crate) fn value(&mut self, key: &str) -> Option<Value> {
        let written = self
            .unread
            .keys()
            .find(|written| ***written == *key || !self.is_of_apoc && written.eq_ignore_ascii_case(key))
            .cloned();
        let value = written.and_then(|written| self.unread.remove(&written));
        self.effective.insert(key.into(), value.clone().unwrap_or(Value::Null));
        value
    }

    /// An option that `convert` accepts. `wanted` says what that is.
    pub(crate) fn get<T>(
        &mut self,
        key: &str,
        wanted: &str,
        convert: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let Some(value) = self.value(key) else { return Ok(None) };
        convert(&value).map(Some).ok_or_else(|| self.invalid(key, wanted, &value))
    }

    pub(crate) fn invalid(&self, key: &str, wanted: &str, found: &Value) -> Error {
        failed(format!("{} takes {wanted} for the option {key}, not {}", self.owner, excerpt(&show(found))))
    }

    pub(crate) fn missing(&self, key: &str) -> Error {
        failed(format!("{} needs the option {key}", self.owner))
    }

    /// Records the value that is in effect.
    pub(crate) fn set(&mut self, key: &str, value: Value) {
        self.effective.insert(key.into(), value);
    }

    pub(crate) fn boolean(&mut self, key: &str, default: bool) -> Result<bool, Error> {
        let is_of_apoc = self.is_of_apoc;
        let convert = |value: &Value| match value {
            Value::Boolean(truth) => Some(*truth),
            Value::String(text) if is_of_apoc => {
                Some(!matches!(&*text.to_lowercase(), "" | "0" | "no" | "false"))
            }
            other => as_float(other).filter(|_| is_of_apoc).map(|number| number.trunc() != 0.0),
        };
        let truth = self.get(key, "true or false", convert)?.unwrap_or(default);
        self.set(key, Value::Boolean(truth));
        Ok(truth)
    }

    pub(crate) fn integer(&mut self, key: &str, default: i64) -> Result<i64, Error> {
        let number = self.get(key, "an integer", as_integer)?.unwrap_or(default);
        self.set(key, Value::Integer(number));
        Ok(number)
    }

    pub(crate) fn optional_count(
        &mut self,
        key: &str,
        range: impl RangeBounds<usize>,
    ) -> Result<Option<usize>, Error> {
        let convert =
            |value: &Value| usize::try_from(as_integer(value)?).ok().filter(|count| range.contains(count));
        self.get(key, &bounded("an integer", &range), convert)
    }

    pub(crate) fn count(
        &mut self,
        key: &str,
        default: usize,
        range: impl RangeBounds<usize>,
    ) -> Result<usize, Error> {
        let count = self.optional_count(key, range)?.unwrap_or(default);
        self.set(key, super::values::count(count));
        Ok(count)
    }

    pub(crate) fn float(
        &mut self,
        key: &str,
        default: f64,
        range: impl RangeBounds<f64>,
    ) -> Result<f64, Error> {
        let convert =
            |value: &Value| as_float(value).filter(|number| number.is_finite() && range.contains(number));
        let number = self.get(key, &bounded("a number", &range), convert)?.unwrap_or(default);
        self.set(key, Value::Float(number));
        Ok(number)
    }

    pub(crate) fn text(&mut self, key: &str) -> Result<Option<Arc<str>>, Error> {
        self.get(
            key,
            "a string",
            |value| if let Value::String(text) = value { Some(Arc::clone(text)) } else { None },
        )
    }

    pub(crate) fn map(&mut self, key: &str) -> Result<Map, Error> {
        Ok(self
            .get(
                key,
                "a map",
                |value| if let Value::Map(map) = value { Some(Map::clone(map)) } else { None },
            )?
            .unwrap_or_default())
    }

    /// A string that must be given, and not blank.
    pub(crate) fn name(&mut self, key: &str) -> Result<Arc<str>, Error> {
        self.text(key)?.filter(|name| !name.trim().is_empty()).ok_or_else(|| self.missing(key))
    }

    pub(crate) fn names(&mut self, key: &str, default: &[&str]) -> Result<Vec<Arc<str>>, Error> {
        let names = self.get(key, "a string or a list of strings", names_of)?;
        let names = names.unwrap_or_else(|| default.iter().map(|name| Arc::from(*name)).collect());
        self.set(key, list(names.iter().cloned().map(Value::String)));
        Ok(names)
    }

    /// One of some names, in any case. The first is the default.
    pub(crate) fn choice<T: Copy>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<T, Error> {
        let value = self.value(key).unwrap_or_else(|| text(choices[0].0));
        self.choose(key, &value, choices)
    }

    pub(crate) fn choose<T: Copy>(
        &mut self,
        key: &str,
        value: &Value,
        choices: &[(&str, T)],
    ) -> Result<T, Error> {
        let found = choices
            .iter()
            .find(|(name, _)| matches!(value, Value::String(given) if given.eq_ignore_ascii_case(name)));
        let wanted = || Vec::from_iter(choices.iter().map(|choice| choice.0)).join(" or ");
        let (name, chosen) = found.ok_or_else(|| self.invalid(key, &wanted(), value))?;
        self.set(key, text(name));
        Ok(*chosen)
    }

    /// An option of which one value is implemented.
    pub(crate) fn fixed(&mut self, key: &str, only: Value) -> Result<(), Error> {
        self.get(key, &format!("only {}", show(&only)), |value| {
            crate::model::compare::equal(value, &only).filter(|is_equal| *is_equal)
        })?;
        self.set(key, only);
        Ok(())
    }

    /// The options that are in effect.
    pub(crate) fn finish(self) -> Result<Value, Error> {
        let Some(unknown) = self.unread.keys().next() else { return Ok(Value::Map(self.effective.into())) };
        let known = if self.effective.is_empty() {
            "none".into()
        } else {
            Vec::from_iter(self.effective.into_keys()).join(", ")
        };
        Err(failed(format!("{} does not take the option {}: it takes {known}", self.owner, excerpt(unknown))))
    }
}

/// The strings of a list, or one string.
pub(crate) fn names_of(value: &Value) -> Option<Vec<Arc<str>>> {
    items_of(value)
        .iter()
        .map(|item| if let Value::String(name) = item { Some(Arc::clone(name)) } else { None })
        .collect()
}

fn bounded<T: Debug>(kind: &str, range: &impl RangeBounds<T>) -> String {
    let describe = |bound: Bound<&T>, included: &str, excluded: &str| match bound {
        Bound::Included(limit) => format!(" {included} {limit:?}"),
        Bound::Excluded(limit) => format!(" {excluded} {limit:?}"),
        Bound::Unbounded => String::new(),
    };
    format!(
        "{kind}{}{}",
        describe(range.start_bound(), "from", "above"),
        describe(range.end_bound(), "up to", "to below")
    )
}
