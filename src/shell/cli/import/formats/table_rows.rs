//! Classifies the rows of a table: data, a title, a repeated header, totals, a note, or damaged.

use kotoba_files::quoting::Quoting;
use kotoba_rpc::error::ClusterError;

use super::{
    Options,
    header::{Header, Role},
};
use crate::files::{
    rows::{Cell, Row, Rows},
    spool::Spool,
    text::Text,
    wrong,
};

pub(super) enum Source<'s> {
    Text(&'s Text, Quoting),
    /// Rows by their numbers.
    #[cfg_attr(not(feature = "excel"), expect(dead_code, reason = "only workbooks have sheets"))]
    Sheet(&'s mut Spool<(u64, Vec<Cell>)>),
}

/// The class of a row.
pub(super) enum Verdict {
    Data,
    /// It has fewer cells than the header.
    Short,
    Skipped(&'static str),
    Bad(ClusterError),
}

pub(super) fn cell_count(cells: usize, header: &Header) -> String {
    let separator =
        header.separator.map(|it| format!(" separated by {:?}", char::from(it))).unwrap_or_default();
    format!("{cells} cells{separator}, and the header has {}", header.columns.len())
}

type Take<'t> = &'t mut dyn FnMut(&Row, Verdict) -> Result<(), ClusterError>;

pub(super) fn each_row(
    source: &mut Source<'_>,
    header: &Header,
    options: &Options,
    take: Take<'_>,
) -> Result<(), ClusterError> {
    let may_be_cut = matches!(source, Source::Text(text, _) if text.ends_within_line()?);
    let rows: Box<dyn Iterator<Item = Result<Row, ClusterError>>> = match source {
        Source::Text(text, quoting) => {
            let mut rows = Rows::with_quoting(text.reader()?, header.separator.unwrap_or(b','), *quoting);
            Box::new(std::iter::from_fn(move || rows.next_unchecked().transpose()))
        }
        Source::Sheet(rows) => {
            Box::new(rows.read()?.map(|row| row.map(|(line, cells)| Row::new(line, cells))))
        }
    };
    let width = header
        .columns
        .iter()
        .rposition(|it| !it.name.is_empty() || it.role != Role::Property)
        .map_or(0, |last| last + 1);
    let (mut rows, mut are_numbered, mut names) = (rows.peekable(), None, Vec::new());
    // Whether a first cell has had blanks in it, and whether rows may be anything but data.
    let (mut has_phrases, is_plain) = (false, !header.is_typed && options.columns.is_empty());
    while let Some(row) = rows.next().transpose()? {
        let (first, is_last) = (&row.cells[0].text, rows.peek().is_none());
        let is_short = row.cells.len() < width && header.separator.is_some();
        let is_phrase = first.contains(' ');
        let is_alone = || width > 1 && row.cells[1..].iter().all(|cell| cell.text.is_empty());
        let no_data = |what: &str| {
            let next = "remove the row or say --rejects FILE; if it is data, name the columns with --columns";
            Verdict::Bad(wrong(format!("{first:?} may begin {what}: {next}")))
        };
        let verdict = match row.quote_error {
            _ if row.line < header.line => Verdict::Skipped("a row above the header"),
            Some(error) => Verdict::Bad(wrong(format!(
                "{error}; --quoting names the file's style: double, backslash, escaped or none"
            ))),
            None if row.line == header.line => {
                names = row.cells;
                continue;
            }
            None if !header.is_guarded && options.columns.is_empty() && repeats(&row, &names) => {
                take(&row, Verdict::Skipped("a repeated header, which --columns would make data"))?;
                continue;
            }
            None if is_plain && are_numbered == Some(true) && is_total(first) => {
                if is_last {
                    Verdict::Skipped("a row of totals")
                } else {
                    no_data("a row of totals")
                }
            }
            None if is_plain && is_last && is_total(first) && !first.eq_ignore_ascii_case("sum") => {
                no_data("a row of totals")
            }
            None if is_plain
                && is_phrase
                && !has_phrases
                && are_numbered.is_some_and(|it| it || is_short)
                && is_alone() =>
            {
                no_data("a note")
            }
            None if row.cells.iter().skip(header.columns.len()).any(|cell| !cell.text.is_empty()) => {
                let next = match header.separator {
                    Some(_) => {
                        "a cell with the separator in it needs quotes, and --separator names another one"
                    }
                    None => "name each column",
                };
                Verdict::Bad(wrong(format!("{}: {next}", cell_count(row.cells.len(), header))))
            }
            None if is_short && is_last && may_be_cut => Verdict::Bad(wrong(format!(
                "{}, and the file ends within this row: if it is not cut off, end the line, or say --rejects FILE",
                cell_count(row.cells.len(), header)
            ))),
            None if is_short => Verdict::Short,
            None => Verdict::Data,
        };
        if matches!(verdict, Verdict::Data | Verdict::Short) {
            has_phrases |= is_phrase;
            *are_numbered.get_or_insert(true) &= first.ends_with(|it: char| it.is_ascii_digit());
        }
        take(&row, verdict)?;
    }
    Ok(())
}

fn is_total(text: &str) -> bool {
    ["total", "totals", "sum", "grand total"].iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Whether a row has the header's cells again, as in files that were joined with `cat`.
fn repeats(row: &Row, header: &[Cell]) -> bool {
    let is_same = |(cell, name): (&Cell, &Cell)| {
        // A quote behind a byte order mark does not open a cell.
        cell.text.strip_prefix('\u{feff}').map_or(cell.text.as_str(), |text| text.trim_matches('"'))
            == name.text
    };
    header.len() > 1 && row.cells.len() == header.len() && row.cells.iter().zip(header).all(is_same)
}
