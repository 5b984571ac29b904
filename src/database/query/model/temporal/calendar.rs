//! The proleptic Gregorian calendar: converts day numbers to and from years, months, weeks and quarters.
//!
//! Every day number can be converted to a date. The reverse works within [`YEARS`].

use std::ops::RangeInclusive;

use crate::Date;

/// The years that a date can be in.
pub(crate) const YEARS: RangeInclusive<i64> = -999_999_999..=999_999_999;

/// Leap years repeat after this many days, which are 400 years and a whole number of weeks.
const CYCLE_DAYS: i64 = 146_097;

/// From the first of March of the year 0 to the first of January 1970.
const EPOCH_DAYS: i64 = 719_468;

/// A day by its year, month and day of the month.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Civil {
    pub(crate) year: i64,
    pub(crate) month: i64,
    pub(crate) day: i64,
}

impl Civil {
    pub(crate) fn of(date: Date) -> Self {
        // Both sums are of remainders, so that they cannot overflow.
        let mut cycle = date.days.div_euclid(CYCLE_DAYS) + EPOCH_DAYS / CYCLE_DAYS;
        let mut day = date.days.rem_euclid(CYCLE_DAYS) + EPOCH_DAYS % CYCLE_DAYS;
        if day >= CYCLE_DAYS {
            cycle += 1;
            day -= CYCLE_DAYS;
        }
        // Years begin in March here: a leap day is the last of its year, of its four years and of its cycle.
        let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
        let day_of_year = day - (365 * year + year / 4 - year / 100);
        let month = (5 * day_of_year + 2) / 153;
        let day = day_of_year - days_since_march(month) + 1;
        let (month, later) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
        Self { year: cycle * 400 + year + later, month, day }
    }

    /// None where the calendar has no such day, or the year is none of [`YEARS`].
    pub(crate) fn date(self) -> Option<Date> {
        let Self { year, month, day } = self;
        if !YEARS.contains(&year)
            || !(1..=12).contains(&month)
            || !(1..=days_of_month(year, month)).contains(&day)
        {
            return None;
        }
        let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
        let (cycle, year) = (year.div_euclid(400), year.rem_euclid(400));
        let day_of_cycle = 365 * year + year / 4 - year / 100 + days_since_march(month) + day - 1;
        Some(Date { days: cycle * CYCLE_DAYS + day_of_cycle - EPOCH_DAYS })
    }

    /// The same day of the month so many months later, or the last one where that month is shorter.
    pub(crate) fn plus_months(self, months: i64) -> Option<Self> {
        let month = (self.month - 1).checked_add(months)?;
        let year = self.year.checked_add(month.div_euclid(12))?;
        let month = month.rem_euclid(12) + 1;
        Some(Self { year, month, day: self.day.min(days_of_month(year, month)) })
    }

    /// From 1 to 4.
    pub(crate) fn quarter(self) -> i64 {
        (self.month + 2) / 3
    }

    /// From 1 to 92.
    pub(crate) fn day_of_quarter(self) -> i64 {
        self.ordinal_day() - days_before(self.year, self.quarter() * 3 - 2)
    }

    /// From 1 to 366.
    pub(crate) fn ordinal_day(self) -> i64 {
        days_before(self.year, self.month) + self.day
    }
}

/// A day by its week, as ISO 8601 counts them: a week belongs to the year that has its Thursday.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Week {
    pub(crate) year: i64,
    /// From 1 to 53.
    pub(crate) week: i64,
    /// From 1, a Monday, to 7.
    pub(crate) day: i64,
}

impl Week {
    pub(crate) fn of(date: Date) -> Self {
        // The first day of 1970 was a Thursday.
        let day = (date.days.rem_euclid(7) + 3) % 7 + 1;
        let thursday = Civil::of(Date { days: date.days.saturating_add(4 - day) });
        Self { year: thursday.year, week: (thursday.ordinal_day() + 6) / 7, day }
    }

    /// None where the year has no such week.
    pub(crate) fn date(self) -> Option<Date> {
        if !(1..=weeks_of_year(self.year)?).contains(&self.week) || !(1..=7).contains(&self.day) {
            return None;
        }
        // The fourth of January is in the first week of every year.
        let fourth = Civil { year: self.year, month: 1, day: 4 }.date()?;
        in_range(fourth.days - Self::of(fourth).day + (self.week - 1) * 7 + self.day)
    }
}

/// 52 or 53. None where the year is none of [`YEARS`].
pub(crate) fn weeks_of_year(year: i64) -> Option<i64> {
    // The 28th of December is in the last week of every year.
    Civil { year, month: 12, day: 28 }.date().map(|date| Week::of(date).week)
}

/// The day, if its year is one of [`YEARS`].
pub(crate) fn in_range(days: i64) -> Option<Date> {
    let date = Date { days };
    YEARS.contains(&Civil::of(date).year).then_some(date)
}

/// From 28 to 31.
pub(crate) fn days_of_month(year: i64, month: i64) -> i64 {
    match month {
        2 if is_leap(year) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// From 90 to 92.
pub(crate) fn days_of_quarter(year: i64, quarter: i64) -> i64 {
    (quarter * 3 - 2..=quarter * 3).map(|month| days_of_month(year, month)).sum()
}

/// 365 or 366.
pub(crate) fn days_of_year(year: i64) -> i64 {
    if is_leap(year) { 366 } else { 365 }
}

/// Days of the year before the first of the month.
fn days_before(year: i64, month: i64) -> i64 {
    match month {
        ..=2 => (month - 1) * 31,
        _ => days_since_march(month - 3) + 59 + i64::from(is_leap(year)),
    }
}

/// Days from the first of March to the first of the month that is so many months later, up to February.
fn days_since_march(months: i64) -> i64 {
    // The starts of the months of 30 and 31 days follow a linear formula.
    (153 * months + 2) / 5
}

fn is_leap(year: i64) -> bool {
    year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_have_numbers() {
        for (year, month, day, days) in [
            (1970, 1, 1, 0),
            (1969, 12, 31, -1),
            (2000, 2, 29, 11_016),
            (2000, 3, 1, 11_017),
            (1900, 3, 1, -25_508),
            (0, 3, 1, -719_468),
            (-1, 12, 31, -719_529),
        ] {
            let civil = Civil { year, month, day };
            assert_eq!(civil.date(), Some(Date { days }), "{civil:?}");
            assert_eq!(Civil::of(Date { days }), civil);
        }
    }

    #[test]
    fn every_day_is_the_next_of_the_one_before() {
        // With leap years, one that is left out at the end of a century, and one that is not.
        for year in [-4, 1896, 1996] {
            let mut yesterday = Civil { year: year - 1, month: 12, day: 31 };
            let first = yesterday.date().unwrap().days + 1;
            for days in first..first + 3000 {
                let today = Civil::of(Date { days });
                let last = yesterday.day == days_of_month(yesterday.year, yesterday.month);
                let expected = match (last, yesterday.month) {
                    (false, _) => Civil { day: yesterday.day + 1, ..yesterday },
                    (true, 12) => Civil { year: yesterday.year + 1, month: 1, day: 1 },
                    (true, month) => Civil { month: month + 1, day: 1, ..yesterday },
                };
                assert_eq!(today, expected);
                assert_eq!(today.date(), Some(Date { days }));
                assert_eq!(Week::of(Date { days }).date(), Some(Date { days }));
                yesterday = today;
            }
        }
    }

    #[test]
    fn weeks_belong_to_the_year_of_their_thursday() {
        for (civil, week) in [
            ((2021, 1, 3), (2020, 53, 7)),
            ((2021, 1, 4), (2021, 1, 1)),
            ((2024, 12, 30), (2025, 1, 1)),
            ((2024, 12, 29), (2024, 52, 7)),
        ] {
            let date = Civil { year: civil.0, month: civil.1, day: civil.2 }.date().unwrap();
            assert_eq!(Week::of(date), Week { year: week.0, week: week.1, day: week.2 });
        }
        assert_eq!(Week { year: 2021, week: 53, day: 1 }.date(), None);
    }

    #[test]
    fn far_away_days_are_read_and_not_named() {
        for days in [i64::MIN, i64::MIN + 1, i64::MAX - 1, i64::MAX] {
            let civil = Civil::of(Date { days });
            assert!(civil.date().is_none());
            assert!((1..=53).contains(&Week::of(Date { days }).week));
            assert!((1..=92).contains(&civil.day_of_quarter()));
            assert_eq!(in_range(days), None);
        }
        assert_eq!(Civil { year: 1_000_000_000, month: 1, day: 1 }.date(), None);
        assert_eq!(Civil { year: 2024, month: 1, day: 31 }.plus_months(i64::MAX).and_then(Civil::date), None);
    }
}
