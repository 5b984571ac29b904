//! Infers whether a column holds numbers under each decimal separator, and finds the ambiguous cells.

use std::collections::BTreeMap;

use kotoba_rpc::error::ClusterError;

use super::{
    cells::{Type, digits},
    header::{Column, Header, Role},
    survey::Example,
};
use crate::{files::wrong, import::args::Decimal};

pub(super) const SIGNS: [Decimal; 2] = [Decimal::Point, Decimal::Comma];
const EITHER: &str = "say --decimal point or --decimal comma";
/// A float keeps so many decimal digits of any number.
pub(super) const FLOAT_DIGITS: usize = 15;
/// The digits of a major and of a minor version.
const VERSION_DIGITS_MAX: (usize, usize) = (4, 3);
/// Some locales leave shorter integers without a thousands separator.
const GROUPED_DIGITS_MIN: usize = 5;

#[derive(Clone, Debug, Default)]
pub(super) struct Numbers {
    /// For each of [`SIGNS`].
    readings: [Reading; 2],
    /// The first cell that is another number with each of them.
    doubtful: Option<Example>,
}

/// A column, read with one decimal sign.
#[derive(Clone, Debug, Default)]
pub(super) struct Reading {
    pub(super) count: u64,
    /// The first cell that is no number.
    pub(super) other: Option<Example>,
    pub(super) first_fraction: Option<Example>,
    /// The first cell with dots or commas between its thousands, and its digits.
    pub(super) first_grouped: Option<(Example, String)>,
    /// The first cell whose digits a float does not keep.
    pub(super) first_rounded: Option<Example>,
    /// The first key that would not be printed as it is written, if the column held integers or floats.
    pub(super) respelled: [Option<Example>; 2],
    /// The first two cells like `1.9` and `1.10`, which as floats would change places or become equal.
    pub(super) versions: Option<(u64, [String; 2])>,
    /// By the digits before the point: the shortest fraction, and the longest one that ends with a zero.
    minors: BTreeMap<u16, [Option<Minor>; 2]>,
    /// The digits of the longest integer without separators.
    plain_digits: usize,
    groups_max: usize,
    /// A cell with thousands separators cannot be a list of ids or an IP address.
    shows_thousands: bool,
    /// A cell with a fraction cannot be a pair of integers.
    shows_fraction: bool,
}

/// The length and the value of the digits behind a point.
type Minor = (usize, u16);

impl Numbers {
    /// Returns whether the cell is a number with either sign.
    pub(super) fn note(&mut self, line: u64, text: &str, role: Role) -> bool {
        let read = SIGNS.map(|sign| digits(text, sign));
        if read.iter().all(Option::is_some) && read[0] != read[1] {
            self.doubtful.get_or_insert_with(|| (line, text.to_owned()));
        }
        for (reading, digits) in self.readings.iter_mut().zip(&read) {
            match digits {
                Some(digits) => reading.note(line, text, digits, role),
                None => _ = reading.other.get_or_insert_with(|| (line, text.to_owned())),
            }
        }
        read.iter().any(Option::is_some)
    }

    pub(super) fn with(&self, sign: Decimal) -> &Reading {
        &self.readings[sign as usize]
    }

    pub(super) fn fits(&self, sign: Decimal) -> bool {
        self.with(sign).other.is_none()
    }

    fn fits_both(&self) -> bool {
        SIGNS.into_iter().all(|sign| self.fits(sign))
    }

    /// A cell of a column that holds numbers with this sign alone.
    fn evidence(&self, sign: Decimal) -> Option<&Example> {
        let reading = (self.fits(sign) && !self.fits_both()).then(|| self.with(sign))?;
        let grouped = reading.first_grouped.as_ref().filter(|_| reading.shows_thousands);
        reading.first_fraction.as_ref().or(grouped.map(|(cell, _)| cell))
    }
}

impl Reading {
    fn note(&mut self, line: u64, text: &str, digits: &str, role: Role) {
        let example = || (line, text.to_owned());
        let is_fraction = digits.contains(['.', 'e', 'E']);
        let separators = text.matches(['.', ',']).count().saturating_sub(digits.matches('.').count());
        self.count += 1;
        if is_fraction {
            self.first_fraction.get_or_insert_with(example);
            self.shows_fraction |= separators > 0
                || digits.contains(['-', 'e', 'E'])
                || digits.split_once(".0").is_some_and(|(_, rest)| !rest.is_empty());
            self.note_version(line, text);
        } else if digits == text {
            self.plain_digits = self.plain_digits.max(text.len());
        }
        if separators > 0 {
            self.first_grouped.get_or_insert_with(|| (example(), digits.to_owned()));
            self.groups_max = self.groups_max.max(separators + 1);
            let groups = || text.split(['.', ',']);
            let is_address = separators == 3 && groups().all(|group| group.parse::<u8>().is_ok());
            let is_like_id = |group: &str| group.len() == 3 && !group.starts_with(['0', '-']);
            self.shows_thousands |= is_fraction || !(is_address || groups().all(is_like_id));
        }
        if self.first_rounded.is_none() && is_rounded(digits) {
            self.first_rounded = Some(example());
        }
        if role == Role::Key {
            let is_integer = digits == text && text != "-0";
            let is_float =
                || is_fraction && digits.parse().is_ok_and(|number: f64| format!("{number:?}") == text);
            let exact =
                [is_integer, is_float() || (is_integer && !is_fraction && text.len() <= FLOAT_DIGITS)];
            for (respelled, _) in self.respelled.iter_mut().zip(exact).filter(|(_, is_exact)| !is_exact) {
                respelled.get_or_insert_with(example);
            }
        }
    }

    /// Programs write a fixed number of decimals or the fewest. A zero that neither explains may count, as in a version.
    fn note_version(&mut self, line: u64, text: &str) {
        let Some((major, minor)) = text.split_once('.') else { return };
        let is_short = major.len() <= VERSION_DIGITS_MAX.0 && minor.len() <= VERSION_DIGITS_MAX.1;
        if !is_short || self.versions.is_some() || minor.starts_with('0') {
            return;
        }
        let (Ok(major), Ok(value)) = (major.parse(), minor.parse()) else { return };
        let ([shortest, padded], own) = (self.minors.entry(major).or_default(), (minor.len(), value));
        *shortest = Some(shortest.map_or(own, |other| other.min(own)));
        *padded = (*padded).max(minor.ends_with('0').then_some(own));
        if let Some((shortest, padded)) =
            shortest.zip(*padded).filter(|(shortest, padded)| shortest.0 < padded.0)
        {
            self.versions = Some((line, [padded, shortest].map(|(_, minor)| format!("{major}.{minor}"))));
        }
    }

    /// A cell like `101,102,103`, if nothing tells its groups from the items of a list. A named sign decides for two groups.
    pub(super) fn possible_list(&self, is_sign_named: bool) -> Option<&Example> {
        let is_consistent = self.shows_thousands && self.plain_digits < GROUPED_DIGITS_MIN;
        let is_decided = is_consistent || (is_sign_named && (self.groups_max == 2 || self.shows_thousands));
        self.first_grouped.as_ref().filter(|_| !is_decided).map(|(cell, _)| cell)
    }
}

pub(super) fn either_sign(text: &str) -> ClusterError {
    wrong(format!("{text:?} may have thousands or a fraction: {EITHER}"))
}

/// Whether a float loses digits of a number. A float that a program has printed with many digits loses none.
pub(super) fn is_rounded(digits: &str) -> bool {
    if digits.len() <= FLOAT_DIGITS && !digits.contains(['e', 'E']) {
        return false;
    }
    if let Ok(whole) = digits.parse::<i128>() {
        return whole as f64 as i128 != whole;
    }
    let significant = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['-', '+', '.'], "").trim_matches('0').to_owned()
    };
    let (Ok(number), own) = (digits.parse::<f64>(), significant(digits)) else { return false };
    // The formatter takes no larger precision, and no float has more digits.
    let precision = own.len().saturating_sub(1).min(u16::MAX.into());
    own != significant(&format!("{number:e}")) && own != significant(&format!("{number:.precision$e}"))
}

/// The sign with which alone some column holds numbers. Fails with a cell that could be read in two ways.
pub(super) fn decimal_of(columns: &[(&Column, &Numbers)], header: &Header) -> Result<Decimal, Example> {
    let evidence =
        |sign| columns.iter().find_map(|(column, numbers)| Some((*column, numbers.evidence(sign)?)));
    let has_semicolons = header.separator == Some(b';') && !header.is_typed;
    // Where the comma is decimal, spreadsheets separate cells by something else.
    let is_point_usual = header.separator == Some(b',') || header.is_typed;
    let is_certain = |(column, numbers): &(&Column, &Numbers)| {
        let reading = numbers.with(Decimal::Comma);
        numbers.evidence(Decimal::Comma).is_some()
            && (column.holds.is_some() || reading.shows_fraction || reading.shows_thousands)
    };
    let shown = match (evidence(Decimal::Point), evidence(Decimal::Comma)) {
        (Some((_, (_, point))), Some((_, (line, comma)))) if has_semicolons => {
            return Err((*line, format!("{comma:?} and {point:?} cannot both be numbers: {EITHER}")));
        }
        (None, Some((column, (line, text)))) if !has_semicolons && !columns.iter().any(is_certain) => {
            let next = format!("say --decimal comma, or {}", column.declare(&Type::Text));
            return Err((
                *line,
                format!("{text:?} in column {:?} may be a number or a list: {next}", column.name),
            ));
        }
        (Some(_), None) => Some(Decimal::Point),
        (None, Some(_)) => Some(Decimal::Comma),
        (Some(_), Some(_)) | (None, None) => None,
    };
    for (column, numbers) in columns.iter().filter(|(_, numbers)| numbers.fits_both()) {
        let Some((line, text)) = &numbers.doubtful else { continue };
        let is_decided = match shown {
            // What shows an unusual sign may be versions or lists, so nothing becomes a thousand times larger for it.
            Some(Decimal::Point) => !has_semicolons || !text.contains(','),
            Some(Decimal::Comma) => !is_point_usual || !text.contains('.'),
            // Beside integers, cells that all have three decimals may be larger integers.
            None => {
                let reading = numbers.with(Decimal::Point);
                is_point_usual
                    && reading.first_grouped.is_none()
                    && (reading.plain_digits == 0 || column.holds.is_some())
            }
        };
        if !is_decided {
            let name = &column.name;
            return Err((
                *line,
                format!("{text:?} in column {name:?} may have thousands or a fraction: {EITHER}"),
            ));
        }
    }
    Ok(shown.unwrap_or_default())
}
