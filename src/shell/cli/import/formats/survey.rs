//! Type inference over all cells of a column. If two readings give different data, the user decides.

use std::collections::BTreeSet;

use super::{
    cells::{MISSING_MARKS, Notation, Type, is_direction, negative_digits, truth},
    dates::Dates,
    header::{Column, Header, Role},
    numbers::{Numbers, Reading, SIGNS},
};
use crate::{
    files::rows::CellKind,
    import::args::{DateOrder, Decimal, Options},
};

/// So few different words among numbers are probably missing-value marks.
const WORDS_MAX: usize = 3;
/// The missing-value marks that are no word of any language.
const PROGRAM_MARKS: [&str; 4] = ["\\N", "NULL", "<NA>", "#N/A"];

/// A line number, and a cell or a message about it.
pub(super) type Example = (u64, String);

#[derive(Clone, Debug, Default)]
pub(super) struct Survey {
    /// Neither blank nor a missing-value mark.
    cells: u64,
    truths: u64,
    /// Gephi's `Directed` and `Undirected`.
    directions: u64,
    pub(super) numbers: Numbers,
    pub(super) dates: Dates,
    /// The first cell that is neither blank nor a missing-value mark.
    first: Option<Example>,
    /// Each with its first line.
    marks: Vec<(u64, &'static str)>,
    /// What a workbook says about its cells.
    kinds: BTreeSet<CellKind>,
    /// The first few different cells that are no numbers.
    words: BTreeSet<String>,
    /// A cell has only digits, and perhaps a zero in front.
    has_digits: bool,
}

/// How a column is read.
pub(super) struct Inference {
    pub(super) holds: Type,
    pub(super) notation: Notation,
    /// Its missing-value marks are no property.
    pub(super) drops_marks: bool,
    pub(super) notices: Vec<Example>,
    /// Each stops the import.
    pub(super) doubts: Vec<Example>,
}

impl Inference {
    pub(super) fn of(holds: Type, notation: Notation) -> Self {
        Self { holds, notation, drops_marks: false, notices: Vec::new(), doubts: Vec::new() }
    }
}

impl Survey {
    pub(super) fn note(&mut self, line: u64, text: &str, kind: CellKind, role: Role) {
        if let Some(mark) =
            MISSING_MARKS.into_iter().find(|mark| *mark == text).filter(|_| role == Role::Property)
        {
            if self.marks.iter().all(|(_, seen)| *seen != mark) {
                self.marks.push((line, mark));
            }
            return;
        }
        if kind != CellKind::Unknown {
            self.kinds.insert(kind);
        }
        self.first.get_or_insert_with(|| (line, text.to_owned()));
        self.cells += 1;
        self.truths += u64::from(truth(text).is_some());
        self.directions += u64::from(is_direction(text));
        self.has_digits |= text.bytes().all(|byte| byte.is_ascii_digit());
        self.dates.note(line, text);
        if !self.numbers.note(line, text, role) && self.words.len() <= WORDS_MAX && !self.words.contains(text)
        {
            self.words.insert(text.to_owned());
        }
    }

    pub(super) fn holds_directions(&self) -> bool {
        self.cells > 0 && self.directions == self.cells
    }

    pub(super) fn is_empty(&self) -> bool {
        self.cells == 0
    }

    /// Whether all cells so far are numbers, or booleans, or dates.
    pub(super) fn is_uniform(&self) -> bool {
        let are_numbers = SIGNS.into_iter().any(|sign| self.numbers.fits(sign));
        self.cells > 0 && (are_numbers || self.truths == self.cells || self.dates.other.is_none())
    }

    /// Whether any cell looks like a number, a boolean or a date.
    pub(super) fn has_values(&self) -> bool {
        let has_numbers = SIGNS.into_iter().any(|sign| self.numbers.with(sign).count > 0);
        self.has_digits || has_numbers || self.truths > 0 || self.dates.first.is_some()
    }

    /// The type that all cells have, apart from missing-value marks.
    fn common_type(&self, decimal: Decimal) -> Type {
        let numbers = self.numbers.with(decimal);
        match Vec::from_iter(self.kinds.iter().copied())[..] {
            _ if self.cells == 0 => Type::Text,
            [CellKind::Date] => Type::Temporal("date"),
            [CellKind::DateTime] | [CellKind::Date, CellKind::DateTime] => Type::Temporal("localdatetime"),
            [CellKind::Time] => Type::Temporal("localtime"),
            [CellKind::Duration] => Type::Temporal("duration"),
            _ if let Some(kind) = self.dates.kind() => Type::Temporal(kind),
            _ if self.truths == self.cells => Type::Bool,
            _ if numbers.other.is_some() => Type::Text,
            _ if numbers.first_fraction.is_some() => Type::Float,
            _ => Type::Int,
        }
    }

    /// `file` is the notation that the flags name, or that the other columns show.
    pub(super) fn infer(
        &self,
        column: &Column,
        header: &Header,
        file: Notation,
        options: &Options,
    ) -> Inference {
        let date_order = options.date_order.or_else(|| self.dates.order()).or(file.date_order);
        let notation = Notation { date_order, ..file };
        if let Some(holds) = &column.holds {
            return Inference::of(holds.clone(), notation);
        }
        let (name, numbers) = (&column.name, self.numbers.with(file.decimal));
        let mut found = Inference::of(self.common_type(file.decimal), notation);
        let (declare, keep) = (column.declare(&found.holds), column.declare(&Type::Text));
        match (&found.holds, &self.first) {
            (_, None) => {}
            (Type::Text, _) => self.explain_text(column, numbers, &mut found),
            // APOC without `useTypes` writes all values alike.
            (holds, Some((line, text))) if header.is_typed => {
                let what = format!("{text:?} in column {name:?} may have had the type string or {holds}");
                found.doubts.extend(
                    (column.role == Role::Property)
                        .then(|| (*line, format!("{what}: say {declare} or {keep}"))),
                );
                found.holds = Type::Text;
            }
            (Type::Temporal(_), _)
                if column.role != Role::Property && self.kinds.iter().all(|it| *it == CellKind::Text) =>
            {
                found.holds = Type::Text;
            }
            (Type::Temporal(_), _) => self.check_dates(column, date_order, &mut found),
            _ if self.kinds.contains(&CellKind::Text)
                && self.kinds.len() > 1
                && column.role == Role::Property =>
            {
                let what = format!("only some cells of column {name:?} are saved as text");
                found.doubts.push((header.line.max(1), format!("{what}: say {declare} or {keep}")));
            }
            _ if self.kinds.contains(&CellKind::Text) => {
                let notice = format!("column {name:?} is saved as text and stays so: {declare} converts it");
                found.notices.extend((column.role == Role::Property).then_some((header.line, notice)));
                found.holds = Type::Text;
            }
            (Type::Int | Type::Float, _) => check_numbers(column, numbers, options, &mut found),
            _ => {}
        }
        self.check_marks(column, options, &mut found);
        found
    }

    /// Names the cell for which a column of mostly numbers or dates would hold texts.
    fn explain_text(&self, column: &Column, numbers: &Reading, found: &mut Inference) {
        let (name, keep) = (&column.name, column.declare(&Type::Text));
        let has_few_words = numbers.count > 0 && self.words.len() <= WORDS_MAX;
        // A dash, or a spreadsheet's `#DIV/0!`.
        let is_mark = |word: &String| {
            !word.contains(char::is_alphanumeric) || (word.starts_with('#') && word.ends_with(['!', '?']))
        };
        let (kind, (line, other), is_doubtful) = match (&self.dates.other, &numbers.other) {
            (Some(other), _) if self.dates.are_most() => ("date", other, true),
            (None, _) if let Some((line, date)) = &self.dates.first => {
                let what = format!(
                    "{date:?} and the other dates of column {name:?} differ in their order, or in having a zone"
                );
                found.doubts.push((*line, format!("{what}: write them alike, or say {keep}")));
                return;
            }
            (_, Some((line, other)))
                if column.role == Role::Property
                    && numbers.count > 0
                    && negative_digits(other, found.notation.decimal).is_some() =>
            {
                let negative =
                    column.declare(if numbers.first_fraction.is_some() { &Type::Float } else { &Type::Int });
                let what = format!("{other:?} in column {name:?} may be a negative number");
                found.doubts.push((*line, format!("{what}: say {negative} or {keep}")));
                return;
            }
            (_, Some(other)) if 2 * numbers.count >= self.cells || has_few_words => {
                // Integers beside words are often codes, like house numbers, and `1.2` beside `1.2.1` is a version.
                let are_measures = numbers.first_fraction.is_some()
                    && 2 * numbers.count > self.cells
                    && other.1.matches('.').count() < 2;
                let are_marks = has_few_words && is_mark(&other.1) && self.words.iter().all(is_mark);
                ("number", other, are_measures || are_marks)
            }
            (Some(other), _) if self.dates.are_half() => ("date", other, false),
            _ => return,
        };
        let mark = format!("--null {} if it marks a missing value", shell_word(other));
        if is_doubtful && column.role == Role::Property {
            found.doubts.push((
                *line,
                format!("{other:?} in column {name:?} is no {kind}: correct it, say {mark}, or say {keep}"),
            ));
        } else {
            found
                .notices
                .push((*line, format!("{other:?} is no {kind}, so column {name:?} holds texts; say {mark}")));
        }
    }

    fn check_dates(&self, column: &Column, order: Option<DateOrder>, found: &mut Inference) {
        let (name, keep) = (&column.name, column.declare(&Type::Text));
        if let Some((line, date)) = &self.dates.first_without_century {
            let next = format!("write years with four digits, or say {keep}");
            found.doubts.push((*line, format!("{date:?} in column {name:?} has no century: {next}")));
        } else if let Some((line, date)) = self.dates.first_ambiguous.as_ref().filter(|_| order.is_none()) {
            let next = format!("say --date-order dmy, --date-order mdy or {keep}");
            found.doubts.push((
                *line,
                format!("{date:?} in column {name:?} may begin with the day or the month: {next}"),
            ));
        }
    }

    fn check_marks(&self, column: &Column, options: &Options, found: &mut Inference) {
        let Some((line, _)) = self.marks.first() else { return };
        let (name, keep) = (&column.name, column.declare(&Type::Text));
        let marks = Vec::from_iter(self.marks.iter().map(|(_, mark)| *mark));
        let flags = Vec::from_iter(marks.iter().map(|mark| format!("--null {}", shell_word(mark)))).join(" ");
        let (marks, are_named) = (marks.join(", "), !options.null_marks.is_empty());
        if found.holds != Type::Text && !are_named {
            found.drops_marks = true;
            let next = format!("--null names the marks, and {keep} keeps them");
            found
                .notices
                .push((*line, format!("{marks} in column {name:?} is read as a missing value; {next}")));
        } else if let Some((line, mark)) =
            self.marks.iter().find(|(_, mark)| found.holds != Type::Text || PROGRAM_MARKS.contains(mark))
        {
            let what = format!("{mark} in column {name:?} may be a text or a missing value");
            found.doubts.push((*line, format!("{what}: say --null {} or {keep}", shell_word(mark))));
        } else {
            let next = format!("if it marks a missing value, say {flags}");
            found.notices.push((*line, format!("{marks} in column {name:?} is kept as text; {next}")));
        }
    }
}

fn check_numbers(column: &Column, numbers: &Reading, options: &Options, found: &mut Inference) {
    let (name, is_float) = (&column.name, found.holds == Type::Float);
    let either = format!("say {} or {}", column.declare(&found.holds), column.declare(&Type::Text));
    if let Some((line, key)) = &numbers.respelled[usize::from(is_float)] {
        found.notices.push((
            *line,
            format!("the key {key:?} would change as a number, so column {name:?} holds texts"),
        ));
        found.holds = Type::Text;
    } else if let Some((line, text)) = numbers.possible_list(options.decimal.is_some()) {
        found
            .doubts
            .push((*line, format!("{text:?} in column {name:?} may be one number or several: {either}")));
    } else if let Some((line, text)) = numbers.first_rounded.as_ref().filter(|_| is_float) {
        found
            .doubts
            .push((*line, format!("{text:?} in column {name:?} would be rounded as a float: {either}")));
    } else if let Some((line, [padded, short])) = &numbers.versions {
        let what = format!("{padded:?} and {short:?} in column {name:?} may be numbers or versions");
        found.doubts.push((*line, format!("{what}: {either}")));
    } else if let Some(((line, text), digits)) = &numbers.first_grouped {
        let next = format!("{} keeps the text", column.declare(&Type::Text));
        found.notices.push((*line, format!("{text:?} in column {name:?} is read as {digits}; {next}")));
    }
}

/// A flag's value as a shell takes it.
pub(super) fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|it| it.is_alphanumeric() || "_:/.".contains(it));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// The flag that gives a column or a property its type.
pub(in crate::import) fn declare(name: &str, holds: &dyn std::fmt::Display) -> String {
    format!("--column-type {}", shell_word(&format!("{name}:{holds}")))
}
