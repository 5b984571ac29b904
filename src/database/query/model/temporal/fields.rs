//! The numeric fields of dates and times, and how they combine.

use std::ops::RangeInclusive;

use super::{
    Problem,
    calendar::{self, Civil},
    clock::{self, NANOSECONDS_OF_HOUR, NANOSECONDS_OF_MINUTE, NANOSECONDS_OF_SECOND},
};
use crate::Date;

/// A field of a date or a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Year,
    Month,
    Day,
    Week,
    DayOfWeek,
    Quarter,
    DayOfQuarter,
    OrdinalDay,
    Hour,
    Minute,
    Second,
    Millisecond,
    Microsecond,
    Nanosecond,
}

use Field::{
    Day, DayOfQuarter, DayOfWeek, Hour, Microsecond, Millisecond, Minute, Month, Nanosecond, OrdinalDay,
    Quarter, Second, Week, Year,
};

/// Those that name a day.
pub(crate) const DATE: [Field; 8] = [Year, Month, Day, Week, DayOfWeek, Quarter, DayOfQuarter, OrdinalDay];

/// Those that name a time of day.
pub(crate) const TIME: [Field; 6] = [Hour, Minute, Second, Millisecond, Microsecond, Nanosecond];

/// The forms of a date within a year. They cannot be mixed.
const DATE_FORMS: [&[Field]; 4] =
    [&[Month, Day], &[Week, DayOfWeek], &[Quarter, DayOfQuarter], &[OrdinalDay]];

impl Field {
    /// As Cypher writes it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Year => "year",
            Month => "month",
            Day => "day",
            Week => "week",
            DayOfWeek => "dayOfWeek",
            Quarter => "quarter",
            DayOfQuarter => "dayOfQuarter",
            OrdinalDay => "ordinalDay",
            Hour => "hour",
            Minute => "minute",
            Second => "second",
            Millisecond => "millisecond",
            Microsecond => "microsecond",
            Nanosecond => "nanosecond",
        }
    }
}

/// A number for some of the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fields([Option<i64>; 14]);

impl Fields {
    pub(crate) fn get(&self, field: Field) -> Option<i64> {
        self.0[field as usize]
    }

    pub(crate) fn set(&mut self, field: Field, number: i64) {
        self.0[field as usize] = Some(number);
    }

    /// Makes smaller fields count within the fraction of a second that a time of day has, not in place of it.
    pub(crate) fn keep_fraction(&mut self, time: i64) {
        let fraction = time % NANOSECONDS_OF_SECOND;
        let milliseconds = (Millisecond, fraction / 1_000_000, [Microsecond, Nanosecond].as_slice());
        let microseconds = (Microsecond, fraction / 1000 % 1000, [Nanosecond].as_slice());
        for (field, number, smaller) in [milliseconds, microseconds] {
            if number > 0 && self.get(field).is_none() && self.first(smaller).is_some() {
                self.set(field, number);
            }
        }
    }

    /// The date of the fields. Missing fields come from `base`. Without one they take their minimum, but a field is required if a smaller
    /// one is given.
    pub(crate) fn date(&self, base: Option<Date>) -> Result<Date, Problem> {
        let mut given = DATE_FORMS.into_iter().filter_map(|form| Some((form, self.first(form)?)));
        let (form, field) = given.next().unwrap_or((DATE_FORMS[0], Month));
        if let Some((_, other)) = given.next() {
            return Err(Problem::Argument(format!(
                "{} and {} cannot name a day together: give month and day, week and dayOfWeek, quarter and \
                 dayOfQuarter, or ordinalDay",
                field.name(),
                other.name()
            )));
        }
        if base.is_none() {
            if self.get(Year).is_none() {
                return Err(Problem::Argument("a day needs a year, or a date to start from".into()));
            }
            self.require_larger(form)?;
        }
        let date = match form[0] {
            Week => self.by_week(base)?,
            Quarter => self.by_quarter(base.map(Civil::of))?,
            OrdinalDay => self.by_ordinal_day(base.map(Civil::of))?,
            _ => self.by_month(base.map(Civil::of))?,
        };
        date.ok_or_else(clock::out_of_range)
    }

    fn by_month(&self, base: Option<Civil>) -> Result<Option<Date>, Problem> {
        let year = self.year(base)?;
        let month = self.number(Month, 1..=12, base.map(|base| base.month))?;
        let day = self.number(Day, 1..=calendar::days_of_month(year, month), base.map(|base| base.day))?;
        Ok(Civil { year, month, day }.date())
    }

    /// The year is the week-based year, which can differ from the calendar year in its first and last days.
    fn by_week(&self, base: Option<Date>) -> Result<Option<Date>, Problem> {
        let base = base.map(calendar::Week::of);
        let year = self.number(Year, calendar::YEARS, base.map(|base| base.year))?;
        let weeks = calendar::weeks_of_year(year).unwrap_or(52);
        let week = self.number(Week, 1..=weeks, base.map(|base| base.week))?;
        let day = self.number(DayOfWeek, 1..=7, base.map(|base| base.day))?;
        Ok(calendar::Week { year, week, day }.date())
    }

    /// Another quarter has the same month of it and day of that month.
    fn by_quarter(&self, base: Option<Civil>) -> Result<Option<Date>, Problem> {
        let year = self.year(base)?;
        let quarter = self.number(Quarter, 1..=4, base.map(Civil::quarter))?;
        let first = Civil { year, month: quarter * 3 - 2, day: 1 };
        if self.get(DayOfQuarter).is_some() {
            let day = self.number(DayOfQuarter, 1..=calendar::days_of_quarter(year, quarter), None)?;
            return Ok(first.date().and_then(|first| calendar::in_range(first.days + day - 1)));
        }
        let (months, day) = base.map_or((0, 1), |base| ((base.month - 1) % 3, base.day));
        Ok(Civil { day, ..first }.plus_months(months).and_then(Civil::date))
    }

    fn by_ordinal_day(&self, base: Option<Civil>) -> Result<Option<Date>, Problem> {
        let year = self.year(base)?;
        let day = self.number(OrdinalDay, 1..=calendar::days_of_year(year), None)?;
        let first = Civil { year, month: 1, day: 1 }.date();
        Ok(first.and_then(|first| calendar::in_range(first.days + day - 1)))
    }

    fn year(&self, base: Option<Civil>) -> Result<i64, Problem> {
        self.number(Year, calendar::YEARS, base.map(|base| base.year))
    }

    /// Nanoseconds since midnight. Missing fields come from `base`. Without one they are zero, but a field is required if a smaller one is
    /// given.
    pub(crate) fn time(&self, base: Option<i64>) -> Result<i64, Problem> {
        if base.is_none() {
            let fraction = self.first(&TIME[3..]).unwrap_or(Nanosecond);
            self.require_larger(&[Hour, Minute, Second, fraction])?;
        }
        let hour = self.number(Hour, 0..=23, base.map(|base| base / NANOSECONDS_OF_HOUR))?;
        let minute = self.number(Minute, 0..=59, base.map(|base| base / NANOSECONDS_OF_MINUTE % 60))?;
        let second = self.number(Second, 0..=59, base.map(|base| base / NANOSECONDS_OF_SECOND % 60))?;
        let fraction = self.fraction()?.or(base.map(|base| base % NANOSECONDS_OF_SECOND)).unwrap_or(0);
        Ok(hour * NANOSECONDS_OF_HOUR
            + minute * NANOSECONDS_OF_MINUTE
            + second * NANOSECONDS_OF_SECOND
            + fraction)
    }

    /// Nanoseconds of the second. Each field counts what the next larger one that is there leaves.
    fn fraction(&self) -> Result<Option<i64>, Problem> {
        let mut rest = NANOSECONDS_OF_SECOND;
        let mut fraction = None;
        for (field, unit) in [(Millisecond, 1_000_000), (Microsecond, 1000), (Nanosecond, 1)] {
            if self.get(field).is_some() {
                let number = self.number(field, 0..=rest / unit - 1, None)?;
                fraction = Some(fraction.unwrap_or(0) + number * unit);
                rest = unit;
            }
        }
        Ok(fraction)
    }

    /// The given value, which must be in range. Otherwise the base's, clamped to the range, or else the minimum.
    fn number(&self, field: Field, possible: RangeInclusive<i64>, base: Option<i64>) -> Result<i64, Problem> {
        let (first, last) = possible.into_inner();
        match self.get(field) {
            Some(number) if number < first || number > last => {
                let name = field.name();
                Err(Problem::Argument(format!("{name} is {number}, and can be {first} to {last} here")))
            }
            Some(number) => Ok(number),
            None => Ok(base.unwrap_or(first).clamp(first, last)),
        }
    }

    /// The first of these that is given.
    fn first(&self, fields: &[Field]) -> Option<Field> {
        fields.iter().copied().find(|&field| self.get(field).is_some())
    }

    /// Fails if a field is given without the next larger one.
    fn require_larger(&self, fields: &[Field]) -> Result<(), Problem> {
        let mut pairs = fields.windows(2);
        match pairs.find(|pair| self.get(pair[0]).is_none() && self.get(pair[1]).is_some()) {
            Some(pair) => Err(Problem::Argument(format!("{} needs {}", pair[1].name(), pair[0].name()))),
            None => Ok(()),
        }
    }
}
