//! Dates as people write them. The order of day and month is never guessed.

use kotoba_rpc::{error::ClusterError, wire::marks::stored_time};

use crate::{files::wrong, import::args::DateOrder};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// A text that is laid out like a date.
struct Parts<'t> {
    year: &'t str,
    month_and_day: [u8; 2],
    /// Both are numbers before the year, so they may be swapped.
    is_ambiguous: bool,
    time: &'t str,
}

impl<'t> Parts<'t> {
    fn of(text: &'t str) -> Option<Self> {
        let is_digit = |character: char| character.is_ascii_digit();
        let time_at =
            text.find(':').map_or(text.len(), |colon| text[..colon].trim_end_matches(is_digit).len());
        let (date, time) = text.split_at(time_at);
        let date = if time.is_empty() { date } else { date.trim_end_matches('T') };
        let mut words = date.split(['-', '/', '.', ',', ' ']).filter(|word| !word.is_empty());
        let ([first, second, third], None) = ([words.next()?, words.next()?, words.next()?], words.next())
        else {
            return None;
        };
        let is_year = |word: &str| word.len() == 4 && word.chars().all(is_digit);
        let number = |word: &str| word.parse::<u8>().ok().filter(|_| word.len() <= 2);
        let name = |word: &str| {
            let word = word.to_lowercase();
            (1..)
                .zip(MONTHS)
                .find_map(|(month, name)| (word.len() >= 3 && name.starts_with(&word)).then_some(month))
        };
        let parts =
            |year, month_and_day, is_ambiguous| Some(Self { year, month_and_day, is_ambiguous, time });
        // `1.2.10` is rather a version.
        let has_short_year = third.len() == 2 && number(third).is_some() && !date.contains('.');
        match (name(first), name(second)) {
            (_, month) if is_year(first) => {
                parts(first, [month.or_else(|| number(second))?, number(third)?], false)
            }
            _ if !is_year(third) && !has_short_year => None,
            (Some(month), _) => parts(third, [month, number(second)?], false),
            (None, Some(month)) => parts(third, [month, number(first)?], false),
            (None, None) => parts(third, [number(first)?, number(second)?], true),
        }
    }

    fn to_iso(&self, order: DateOrder) -> Option<String> {
        let [mut month, mut day] = self.month_and_day;
        if self.is_ambiguous && order == DateOrder::Dmy {
            (month, day) = (day, month);
        }
        let date = format!("{:0>4}-{month:02}-{day:02}", self.year);
        let Some((hour, rest)) = self.time.split_once(':') else { return Some(date) };
        let (hour, rest) = (hour.parse::<u8>().ok()?, rest.replace(' ', ""));
        let (hour, rest) = match rest.to_uppercase().split_at_checked(rest.len().saturating_sub(2))? {
            (rest, "AM") if hour <= 12 => (hour % 12, rest.to_owned()),
            (rest, "PM") if hour <= 12 => (hour % 12 + 12, rest.to_owned()),
            _ => (hour, rest.strip_suffix("UTC").map_or_else(|| rest.clone(), |rest| format!("{rest}Z"))),
        };
        Some(format!("{date}T{hour:02}:{rest}"))
    }
}

/// The ISO 8601 form of a date, with its time if it has one. `None`: the text is no date.
pub(super) fn to_iso(text: &str, order: Option<DateOrder>) -> Result<Option<String>, ClusterError> {
    match (Parts::of(text), order) {
        (None, _) => Ok(None),
        (Some(parts), _) if parts.year.len() < 4 => {
            Err(wrong(format!("{text:?} has no century: write years with four digits")))
        }
        (Some(parts), None) if parts.is_ambiguous => Err(wrong(format!(
            "{text:?} may begin with the day or the month: say --date-order dmy or --date-order mdy"
        ))),
        (Some(parts), order) => Ok(parts.to_iso(order.unwrap_or(DateOrder::Mdy))),
    }
}

/// The type that could read a text, and whether that needs `--date-order`.
pub(super) fn type_of(text: &str) -> Option<(&'static str, bool)> {
    let parts = Parts::of(text)?;
    let kind = match parts.time {
        "" => "date",
        time if time.contains(['Z', '+', '-', '[']) || time.ends_with("UTC") => "datetime",
        _ => "localdatetime",
    };
    let is_valid = |order| parts.to_iso(order).and_then(|iso| stored_time(kind, &iso)).is_some();
    (is_valid(DateOrder::Dmy) || is_valid(DateOrder::Mdy)).then_some((kind, parts.is_ambiguous))
}
