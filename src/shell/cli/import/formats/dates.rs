//! Parses dates in common notations. The order of day and month is never guessed.

use std::collections::BTreeSet;

use kotoba_rpc::{error::ClusterError, wire::marks::canonical_time_text};

use super::survey::Example;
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
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const ORDERS: [DateOrder; 2] = [DateOrder::Dmy, DateOrder::Mdy];
/// So many cells decide whether a column of texts has mostly dates.
const SAMPLE: u64 = 1000;

/// The evidence that a column holds dates.
#[derive(Clone, Debug, Default)]
pub(super) struct Dates {
    sampled: u64,
    count: u64,
    pub(super) first: Option<Example>,
    /// The first cell that is no date.
    pub(super) other: Option<Example>,
    /// The first cell that is another date in each order.
    pub(super) first_ambiguous: Option<Example>,
    pub(super) first_without_century: Option<Example>,
    /// For each of [`ORDERS`]: a cell is no date in it.
    is_excluded: [bool; 2],
    kinds: BTreeSet<&'static str>,
}

impl Dates {
    pub(super) fn note(&mut self, line: u64, text: &str) {
        if self.other.is_some() && self.sampled >= SAMPLE {
            return;
        }
        self.sampled += 1;
        let example = || (line, text.to_owned());
        let Some((parts, (kind, fits))) = Parts::of(text).and_then(|parts| Some((parts, parts.check()?)))
        else {
            self.other.get_or_insert_with(example);
            return;
        };
        self.count += 1;
        self.kinds.insert(kind);
        self.first.get_or_insert_with(example);
        self.is_excluded = [0, 1].map(|order| self.is_excluded[order] || !fits[order]);
        if parts.is_ambiguous && fits == [true; 2] {
            self.first_ambiguous.get_or_insert_with(example);
        }
        if parts.year.len() < 4 {
            self.first_without_century.get_or_insert_with(example);
        }
    }

    /// The type that holds all cells.
    pub(super) fn kind(&self) -> Option<&'static str> {
        match Vec::from_iter(self.kinds.iter().copied())[..] {
            _ if self.other.is_some() || self.is_excluded == [true; 2] => None,
            [kind] | ["date", kind @ "localdatetime"] => Some(kind),
            _ => None,
        }
    }

    /// The one order in which all cells are dates.
    pub(super) fn order(&self) -> Option<DateOrder> {
        match self.is_excluded {
            [false, true] => Some(ORDERS[0]),
            [true, false] => Some(ORDERS[1]),
            _ => None,
        }
    }

    pub(super) fn are_most(&self) -> bool {
        2 * self.count > self.sampled
    }

    pub(super) fn are_half(&self) -> bool {
        self.count > 0 && 2 * self.count == self.sampled
    }
}

/// A text that is laid out like a date.
#[derive(Clone, Copy)]
struct Parts<'t> {
    year: &'t str,
    month_and_day: [u8; 2],
    /// Both are numbers before the year and differ, so they may be swapped.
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
        let abbreviates = |name: &str, word: &str| {
            word.len() >= 3 && name.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
        };
        let mut words = date
            .split(['-', '/', '.', ',', ' ', '年', '月', '日'])
            .filter(|word| !word.is_empty() && !WEEKDAYS.iter().any(|day| abbreviates(day, word)));
        let ([first, second, third], None) = ([words.next()?, words.next()?, words.next()?], words.next())
        else {
            return None;
        };
        let is_year = |word: &str| word.len() == 4 && word.chars().all(is_digit);
        let number = |word: &str| {
            let word = ["st", "nd", "rd", "th"].iter().find_map(|end| word.strip_suffix(end)).unwrap_or(word);
            word.parse::<u8>().ok().filter(|_| word.len() <= 2 && word.chars().all(is_digit))
        };
        let name =
            |word: &str| (1..).zip(MONTHS).find_map(|(month, name)| abbreviates(name, word).then_some(month));
        // `1, 2, 2024` is rather a list.
        let has_separators = date.matches(['-', '/', '.', '年', '月']).count() >= 2;
        let parts =
            |year, month_and_day, is_ambiguous| Some(Self { year, month_and_day, is_ambiguous, time });
        // `1.2.10` is rather a version.
        let has_short_year = third.len() == 2 && number(third).is_some() && !date.contains('.');
        match (name(first), name(second)) {
            (None, None) if !has_separators => None,
            (_, month) if is_year(first) => {
                parts(first, [month.or_else(|| number(second))?, number(third)?], false)
            }
            _ if !is_year(third) && !has_short_year => None,
            (Some(month), _) => parts(third, [month, number(second)?], false),
            (None, Some(month)) => parts(third, [month, number(first)?], false),
            (None, None) => parts(third, [number(first)?, number(second)?], number(first) != number(second)),
        }
    }

    /// Its type, and for each of [`ORDERS`] whether it is valid in it. `None`: in neither.
    fn check(&self) -> Option<(&'static str, [bool; 2])> {
        let kind_in = |order| {
            let iso = self.to_iso(order)?;
            let kind = match iso.split_once('T') {
                None => "date",
                Some((_, time)) if time.contains(['Z', '+', '-', '[']) => "datetime",
                Some(_) => "localdatetime",
            };
            canonical_time_text(kind, &iso).map(|_| kind)
        };
        let kinds = if self.is_ambiguous { ORDERS.map(kind_in) } else { [kind_in(DateOrder::Mdy); 2] };
        Some((kinds[0].or(kinds[1])?, kinds.map(|kind| kind.is_some())))
    }

    /// Midnight without a zone is left out: programs without a type for dates write them so.
    fn to_iso(self, order: DateOrder) -> Option<String> {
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
            _ if let Some(time) = rest.strip_suffix("UTC").or_else(|| rest.strip_suffix("GMT")) => {
                (hour, format!("{time}Z"))
            }
            _ => (hour, rest.clone()),
        };
        let is_midnight = hour == 0 && rest.starts_with("00") && rest.chars().all(|it| "0:.".contains(it));
        Some(if is_midnight { date } else { format!("{date}T{hour:02}:{rest}") })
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
    Some((parts.check()?.0, parts.is_ambiguous))
}
