//! CSV: a node or an edge a row. It is read twice, first to see what its columns hold.

use super::{
    Content, Load, Options,
    cells::{Type, digits, truth},
    header::{Header, Role},
    spaced,
};
use crate::{
    cli::{
        files::{
            at, formula,
            rows::{Row, Rows},
            text::Text,
            wrong,
        },
        import::args::Decimal,
        output,
    },
    error::ClusterError,
};

const SIGNS: [Decimal; 2] = [Decimal::Point, Decimal::Comma];

/// What the cells of a column can be.
#[derive(Clone, Debug, Default)]
struct Survey {
    cells: u64,
    truths: u64,
    /// For each of [`SIGNS`].
    numbers: [Numbers; 2],
    /// The first cell that is another number with each of them.
    doubtful: Option<(u64, String)>,
}

#[derive(Clone, Debug, Default)]
struct Numbers {
    count: u64,
    has_fractions: bool,
    /// The first cell that is none.
    other: Option<(u64, String)>,
}

impl Survey {
    fn note(&mut self, line: u64, text: &str) {
        self.cells += 1;
        self.truths += u64::from(truth(text).is_some());
        let read = SIGNS.map(|sign| digits(text, sign));
        if read.iter().all(Option::is_some) && read[0] != read[1] {
            self.doubtful.get_or_insert_with(|| (line, text.to_owned()));
        }
        for (numbers, digits) in self.numbers.iter_mut().zip(read) {
            match digits {
                Some(digits) => {
                    numbers.count += 1;
                    numbers.has_fractions |= digits.contains(['.', 'e', 'E']);
                }
                None => _ = numbers.other.get_or_insert_with(|| (line, text.to_owned())),
            }
        }
    }

    fn has_numbers(&self, sign: Decimal) -> bool {
        self.numbers[sign as usize].other.is_none()
    }
}

/// Returns how many rows there were.
pub(super) fn read(
    text: &Text,
    header: &Header,
    options: &Options,
    load: &mut Load,
) -> Result<u64, ClusterError> {
    let (mut surveys, mut count) = (vec![Survey::default(); header.columns.len()], 0);
    each_row(text, header, &mut |row, skipped| {
        if let Some(why) = skipped {
            load.skip(row.line, why);
            return Ok(());
        }
        count += 1;
        for ((survey, column), cell) in surveys.iter_mut().zip(&header.columns).zip(&row.cells) {
            let may_be_number = matches!(column.holds, Some(Type::Int | Type::Float))
                || (column.holds.is_none() && !header.is_typed);
            if may_be_number
                && matches!(column.role, Role::Property | Role::Key)
                && !cell.text.trim().is_empty()
            {
                survey.note(row.line, cell.text.trim());
            }
        }
        Ok(())
    })?;
    let decimal = options.decimal.map_or_else(|| decimal_of(&surveys, header), Ok)?;
    let mut types = Vec::new();
    for (column, survey) in header.columns.iter().zip(&surveys) {
        let numbers = &survey.numbers[decimal as usize];
        types.push(match (&column.holds, &numbers.other) {
            (Some(holds), _) => holds.clone(),
            _ if survey.cells == 0 => Type::Text,
            _ if survey.truths == survey.cells => Type::Bool,
            (None, None) if numbers.has_fractions => Type::Float,
            (None, None) => Type::Int,
            (None, Some((line, other))) => {
                if numbers.count * 2 >= survey.cells {
                    let place = load.files.name(load.place(*line));
                    output::message(&format!(
                        "{place}: {other:?} is no number, so column {:?} holds texts",
                        column.name
                    ));
                }
                Type::Text
            }
        });
    }
    let table = Table { header, types, decimal, options };
    each_row(text, header, &mut |row, skipped| {
        if skipped.is_some() { Ok(()) } else { table.take(row, load) }
    })?;
    Ok(count)
}

/// Takes a row, with why it is no part of the table where it is not.
type Take<'t> = &'t mut dyn FnMut(&Row, Option<&'static str>) -> Result<(), ClusterError>;

fn each_row(text: &Text, header: &Header, take: Take<'_>) -> Result<(), ClusterError> {
    let (mut rows, mut are_numbered) = (Rows::new(text.reader()?, header.separator).peekable(), None);
    while let Some(row) = rows.next().transpose()? {
        let first = &row.cells[0].text;
        let is_sum = || ["total", "totals", "sum", "grand total"].contains(&first.to_lowercase().as_str());
        let skipped = match row.line.cmp(&header.line) {
            std::cmp::Ordering::Less => Some("a row above the header"),
            std::cmp::Ordering::Equal => continue,
            _ if are_numbered == Some(true) && !header.is_typed && rows.peek().is_none() && is_sum() => {
                Some("a row of totals")
            }
            std::cmp::Ordering::Greater => {
                *are_numbered.get_or_insert(true) &= first.ends_with(|it: char| it.is_ascii_digit());
                None
            }
        };
        take(&row, skipped).map_err(at(format_args!("line {}", row.line)))?;
    }
    Ok(())
}

/// The sign with which alone some column holds fractions. Else what goes with the separator, unless a number contradicts that.
fn decimal_of(surveys: &[Survey], header: &Header) -> Result<Decimal, ClusterError> {
    let is_either = |survey: &Survey| SIGNS.iter().all(|sign| survey.has_numbers(*sign));
    let is_shown = |sign: &Decimal| {
        surveys.iter().any(|survey| {
            survey.has_numbers(*sign) && survey.numbers[*sign as usize].has_fractions && !is_either(survey)
        })
    };
    let shown = SIGNS.into_iter().find(is_shown);
    let (usual, sign) = if header.separator == b';' && !header.is_typed {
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

struct Table<'t> {
    header: &'t Header,
    types: Vec<Type>,
    decimal: Decimal,
    options: &'t Options,
}

impl Table<'_> {
    fn take(&self, row: &Row, load: &mut Load) -> Result<(), ClusterError> {
        let Header { columns, is_typed, is_guarded, is_padded, .. } = self.header;
        if row.cells.iter().skip(columns.len()).any(|cell| !cell.text.is_empty()) {
            let (cells, columns) = (row.cells.len(), columns.len());
            return Err(wrong(format!(
                "{cells} cells, and the header has {columns}: a cell with the separator in it needs quotes"
            )));
        }
        let (mut content, mut key, mut from, mut to, mut kind) = (Content::default(), None, None, None, None);
        for (place, ((column, holds), cell)) in columns.iter().zip(&self.types).zip(&row.cells).enumerate() {
            let text = if *is_typed { &cell.text } else { cell.text.trim() };
            if text.is_empty()
                && !(*is_typed && cell.is_quoted && column.role == Role::Property && *holds == Type::Text)
            {
                continue;
            }
            // A column that is declared as text keeps its cells as they are written.
            let is_verbatim = column.role == Role::Property && column.holds == Some(Type::Text) && !is_padded;
            let text = if is_verbatim { cell.padded.as_deref().unwrap_or(&cell.text) } else { text };
            let unguarded = (*is_guarded && text.contains('\'')).then(|| formula::unguard(text));
            let text = &*column.completed(unguarded.as_deref().unwrap_or(text));
            // Several columns make one key.
            let join =
                |before: Option<String>| Some(spaced(before.as_deref().or(column.space.as_deref()), text));
            match column.role {
                Role::Property if column.name.is_empty() && column.holds.is_none() => {
                    holds.put(&format!("column {}", place + 1), text, self.decimal, &mut content)?;
                }
                Role::Property => holds.put(&column.name, text, self.decimal, &mut content)?,
                Role::Key => {
                    key = join(key);
                    content.marks.labels.extend(column.option("label").map(str::to_owned));
                    if !column.name.is_empty() {
                        holds.put(&column.name, text, self.decimal, &mut content)?;
                    }
                }
                Role::Labels => content.marks.labels.extend(labels(text)),
                Role::From => from = join(from),
                Role::To => to = join(to),
                Role::Type => kind = Some(text.to_owned()),
                Role::EdgeKey => content.marks.edge_key = Some(text.to_owned()),
                Role::Ignored => {}
            }
        }
        match (key, from, to) {
            (_, Some(from), Some(to)) => self.options.edge(load, row.line, [&from, &to], kind, content),
            (Some(key), None, None) => self.options.node(load, row.line, &key, content),
            (None, None, None) if columns.iter().any(|column| column.role == Role::Key) => {
                Err(wrong("the row has no key: give it one, or remove it"))
            }
            _ if self.options.missing_nodes == Some(super::Missing::Skip) => {
                load.skip(row.line, "an end of the edge is blank");
                Ok(())
            }
            _ => Err(wrong("an end of the edge is blank: --missing-nodes skip leaves such rows out")),
        }
    }
}

/// `A;B`, `:A:B`, or JSON where a label has such signs.
pub(super) fn labels(text: &str) -> Vec<String> {
    let split = text
        .split(if text.starts_with(':') { ':' } else { ';' })
        .map(str::trim)
        .filter(|label| !label.is_empty());
    let listed = text.starts_with('[').then(|| serde_json::from_str(text).ok()).flatten();
    listed.unwrap_or_else(|| split.map(str::to_owned).collect())
}
