//! Type inference: what all cells of a column can be, and what the user should know about it.

use std::collections::BTreeSet;

use kotoba_rpc::error::ClusterError;

use super::{
    cells::{MISSING_MARKS, Type, digits, is_direction, truth},
    dates,
    header::{Column, Header, Role},
};
use crate::{
    files::{rows::CellKind, wrong},
    import::args::Decimal,
};

const SIGNS: [Decimal; 2] = [Decimal::Point, Decimal::Comma];
/// So many cells decide whether a column looks like dates, which only leads to a notice.
const DATE_SAMPLE: u64 = 1000;

/// So few different words among numbers are probably missing-value marks.
const WORDS_MAX: usize = 3;

/// A cell and its line.
type Example = (u64, String);

#[derive(Clone, Debug, Default)]
pub(super) struct Survey {
    /// Neither blank nor a missing-value mark.
    cells: u64,
    truths: u64,
    /// Gephi's `Directed` and `Undirected`.
    directions: u64,
    /// For each of [`SIGNS`].
    numbers: [Numbers; 2],
    /// The first cell that is another number with each of them.
    doubtful: Option<Example>,
    marks: BTreeSet<&'static str>,
    first_mark: Option<u64>,
    /// What a workbook says about its cells.
    kinds: BTreeSet<CellKind>,
    /// The first few different cells that are no numbers.
    words: BTreeSet<String>,
    dates: u64,
    first_date: Option<(Example, &'static str, bool)>,
}

#[derive(Clone, Debug, Default)]
struct Numbers {
    count: u64,
    first_fraction: Option<Example>,
    /// The first cell with dots or commas between its thousands, and its digits.
    first_grouped: Option<(Example, String)>,
    /// The first integer that a float does not hold exactly.
    first_inexact: Option<Example>,
    /// The first cell that is no number.
    other: Option<Example>,
    /// The first key that would not be printed as it is written, if the column held integers or floats.
    respelled: [Option<Example>; 2],
}

/// How a column is read.
pub(super) struct Inference {
    pub(super) holds: Type,
    /// Its missing-value marks are no property.
    pub(super) drops_marks: bool,
    pub(super) notices: Vec<Example>,
}

impl Survey {
    pub(super) fn note(&mut self, line: u64, text: &str, kind: CellKind, role: Role) {
        let example = || (line, text.to_owned());
        if let Some(mark) =
            MISSING_MARKS.into_iter().find(|mark| *mark == text).filter(|_| role == Role::Property)
        {
            self.marks.insert(mark);
            self.first_mark.get_or_insert(line);
            return;
        }
        if kind != CellKind::Unknown {
            self.kinds.insert(kind);
        }
        if self.cells < DATE_SAMPLE
            && let Some((holds, is_ambiguous)) = dates::type_of(text)
        {
            self.dates += 1;
            self.first_date.get_or_insert_with(|| (example(), holds, is_ambiguous));
        }
        self.cells += 1;
        self.truths += u64::from(truth(text).is_some());
        self.directions += u64::from(is_direction(text));
        let read = SIGNS.map(|sign| digits(text, sign));
        if self.words.len() <= WORDS_MAX && read.iter().all(Option::is_none) && !self.words.contains(text) {
            self.words.insert(text.to_owned());
        }
        if read.iter().all(Option::is_some) && read[0] != read[1] {
            self.doubtful.get_or_insert_with(example);
        }
        for (numbers, digits) in self.numbers.iter_mut().zip(read) {
            let Some(digits) = digits else {
                numbers.other.get_or_insert_with(example);
                continue;
            };
            numbers.count += 1;
            let is_fraction = digits.contains(['.', 'e', 'E']);
            if is_fraction {
                numbers.first_fraction.get_or_insert_with(example);
            }
            if text.matches(['.', ',']).count() > digits.matches('.').count() {
                numbers.first_grouped.get_or_insert_with(|| (example(), digits.clone()));
            }
            if digits.parse().is_ok_and(|whole: i128| whole as f64 as i128 != whole) {
                numbers.first_inexact.get_or_insert_with(example);
            }
            if role == Role::Key {
                let is_integer = digits == text && text != "-0";
                let is_float =
                    || is_fraction && digits.parse().is_ok_and(|number: f64| format!("{number:?}") == text);
                let exact = [is_integer, is_float() || (is_integer && !is_fraction && text.len() < 16)];
                for (respelled, _) in
                    numbers.respelled.iter_mut().zip(exact).filter(|(_, is_exact)| !is_exact)
                {
                    respelled.get_or_insert_with(example);
                }
            }
        }
    }

    pub(super) fn holds_directions(&self) -> bool {
        self.cells > 0 && self.directions == self.cells
    }

    fn has_numbers(&self, sign: Decimal) -> bool {
        self.numbers[sign as usize].other.is_none()
    }

    /// The type that all cells have, apart from missing-value marks.
    fn common_type(&self, decimal: Decimal) -> Type {
        let numbers = &self.numbers[decimal as usize];
        match Vec::from_iter(self.kinds.iter().copied())[..] {
            _ if self.cells == 0 => Type::Text,
            [CellKind::Date] => Type::Temporal("date"),
            [CellKind::DateTime] | [CellKind::Date, CellKind::DateTime] => Type::Temporal("localdatetime"),
            [CellKind::Time] => Type::Temporal("localtime"),
            [CellKind::Duration] => Type::Temporal("duration"),
            _ if self.truths == self.cells => Type::Bool,
            _ if numbers.other.is_some() => Type::Text,
            _ if numbers.first_fraction.is_some() => Type::Float,
            _ => Type::Int,
        }
    }

    /// `knows_marks`: the user has named the missing-value marks, so no others are assumed.
    pub(super) fn infer(
        &self,
        column: &Column,
        header: &Header,
        decimal: Decimal,
        knows_marks: bool,
    ) -> Inference {
        let (name, numbers) = (&column.name, &self.numbers[decimal as usize]);
        let mut inference = Inference { holds: Type::Text, drops_marks: false, notices: Vec::new() };
        let mut notice = |line: u64, text: String| inference.notices.push((line, text));
        if let Some(holds) = &column.holds {
            return Inference { holds: holds.clone(), ..inference };
        }
        let mut holds = self.common_type(decimal);
        let is_mostly_numbers =
            numbers.count * 2 >= self.cells || (numbers.count > 0 && self.words.len() <= WORDS_MAX);
        let declare = |holds: &dyn std::fmt::Display| {
            format!("--column-type {}", shell_word(&format!("{name}:{holds}")))
        };
        if holds != Type::Text && (header.is_typed || self.kinds.contains(&CellKind::Text)) {
            if column.role == Role::Property {
                notice(
                    header.line,
                    format!("column {name:?} is saved as text and stays so: {} converts it", declare(&holds)),
                );
            }
            holds = Type::Text;
        } else if let (Type::Int | Type::Float, Some((line, key))) =
            (&holds, &numbers.respelled[usize::from(holds == Type::Float)])
        {
            notice(
                *line,
                format!("the key {key:?} would change as a number, so column {name:?} holds texts"),
            );
            holds = Type::Text;
        } else if let Some((line, other)) =
            numbers.other.as_ref().filter(|_| holds == Type::Text && is_mostly_numbers)
        {
            let next = format!("if it marks a missing value, say --null {}", shell_word(other));
            notice(*line, format!("{other:?} is no number, so column {name:?} holds texts; {next}"));
        }
        if let Some(line) = self.first_mark {
            let flags = Vec::from_iter(self.marks.iter().map(|mark| format!("--null {}", shell_word(mark))))
                .join(" ");
            let marks = Vec::from_iter(self.marks.iter().copied()).join(", ");
            if holds != Type::Text && !knows_marks {
                inference.drops_marks = true;
                let next = format!("--null names the marks, and {} keeps them", declare(&Type::Text));
                notice(line, format!("{marks} in column {name:?} is read as a missing value; {next}"));
            } else {
                holds = Type::Text;
                notice(
                    line,
                    format!(
                        "{marks} in column {name:?} is kept as text; if it marks a missing value, say {flags}"
                    ),
                );
            }
        }
        if let Some(((line, date), kind, is_ambiguous)) = &self.first_date
            && holds == Type::Text
            && 2 * self.dates >= self.cells.min(DATE_SAMPLE)
        {
            let order = if *is_ambiguous { " with --date-order dmy or mdy" } else { "" };
            notice(
                *line,
                format!("{date:?} in column {name:?} stays a text: {}{order} reads dates", declare(kind)),
            );
        }
        if let (Type::Float, Decimal::Comma, Some((line, number))) =
            (&holds, decimal, &numbers.first_fraction)
            && header.separator != Some(b';')
        {
            notice(
                *line,
                format!(
                    "{number:?} in column {name:?} is read with a decimal comma; for lists say {}",
                    declare(&Type::Text)
                ),
            );
        }
        if let (Type::Int | Type::Float, Some(((line, text), digits))) = (&holds, &numbers.first_grouped) {
            let next =
                format!("--decimal names the decimal sign, and {} keeps the text", declare(&Type::Text));
            notice(*line, format!("{text:?} in column {name:?} is read as {digits}; {next}"));
        }
        if let (Type::Float, Some((line, text))) = (&holds, &numbers.first_inexact) {
            let next = format!("{} keeps its digits", declare(&Type::Text));
            notice(*line, format!("{text:?} is rounded, because column {name:?} holds floats; {next}"));
        }
        Inference { holds, ..inference }
    }
}

/// A flag's value as a shell takes it.
pub(super) fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|it| it.is_alphanumeric() || "_:/.".contains(it));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// The sign with which alone some column holds fractions. Else what goes with the separator, unless a number contradicts that.
pub(super) fn decimal_of(surveys: &[Survey], header: &Header) -> Result<Decimal, ClusterError> {
    let surveys = Vec::from_iter(surveys.iter().zip(&header.columns).filter_map(|(survey, column)| {
        let is_numeric = matches!(column.holds, Some(Type::Int | Type::Float))
            || (column.holds.is_none() && !header.is_typed);
        (is_numeric && column.role != Role::Type).then_some(survey)
    }));
    let is_either = |survey: &Survey| SIGNS.iter().all(|sign| survey.has_numbers(*sign));
    let is_shown = |sign: &Decimal| {
        surveys.iter().any(|survey| {
            survey.has_numbers(*sign)
                && survey.numbers[*sign as usize].first_fraction.is_some()
                && !is_either(survey)
        })
    };
    let shown = SIGNS.into_iter().find(is_shown);
    let (usual, sign) = if header.separator == Some(b';') && !header.is_typed {
        (Decimal::Comma, ',')
    } else {
        (Decimal::Point, '.')
    };
    let mut doubtful =
        surveys.iter().filter(|survey| is_either(survey)).filter_map(|survey| survey.doubtful.as_ref());
    // Where that is unusual, what shows it may be lists like `1,2`: nothing else becomes a thousand times larger for it.
    let is_doubtful = |text: &str| match shown {
        Some(shown) => shown != usual && text.contains(sign),
        None => !text.contains(sign),
    };
    match doubtful.find(|(_, text)| is_doubtful(text)) {
        Some((line, text)) => Err(wrong(format!(
            "line {line}: {text:?} may have thousands or a fraction: say --decimal point or --decimal comma"
        ))),
        None => Ok(shown.unwrap_or(usual)),
    }
}
