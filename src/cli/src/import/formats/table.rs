//! CSV files and sheets: a node or an edge a row. A table is read twice, first to check every guess against all its rows.

use kotoba_files::quoting::Quoting;
use kotoba_rpc::error::ClusterError;

use super::{
    Content, Load, Missing, Options,
    cells::{MISSING_MARKS, Notation, Type},
    header::{Header, Role},
    record::RecordReader,
    survey::{Inference, Survey, decimal_of, shell_word},
};
use crate::{
    files::{
        dialect,
        rows::{Cell, Row, Rows},
        spool::Spool,
        text::Text,
        wrong,
    },
    import::args::Decimal,
};

pub(super) enum Source<'s> {
    Text(&'s Text, Quoting),
    /// Rows by their numbers.
    Sheet(&'s mut Spool<(u64, Vec<Cell>)>),
}

/// What a row is to its table.
enum Verdict {
    Data,
    /// It has fewer cells than the header.
    Short,
    Skipped(&'static str),
    Bad(ClusterError),
}

/// What the first pass has found.
#[derive(Default)]
struct Findings {
    surveys: Vec<Survey>,
    rows: u64,
    has_quote_error: bool,
    /// How many rows are short, and the line and the cells of the first.
    short: Option<(u64, u64, usize)>,
    /// The first row with a quoted cell that spans what looks like whole rows.
    swallowing: Option<u64>,
    /// The first end of an edge like `2.0`, which pandas writes for an integer in a column with gaps.
    float_end: Option<(u64, String)>,
    /// The first end of an edge that looks like a missing value.
    missing_end: Option<(u64, String)>,
    /// The first row with what looks like a backslash escape outside quotes.
    escape: Option<u64>,
    /// The last row, if it begins like a row of totals and is read as data.
    totals: Option<u64>,
}

/// Returns how many rows there were.
pub(super) fn read(
    mut source: Source<'_>,
    mut header: Header,
    options: &Options,
    load: &mut Load,
) -> Result<u64, ClusterError> {
    let mut findings = survey(&mut source, &header, options, load)?;
    if let (Source::Text(text, quoting), Some(separator)) = (&mut source, header.separator)
        && findings.has_quote_error
        && options.quoting.is_none()
        && let Some((other, notice)) = dialect::fallback(|| text.reader(), separator, header.line)?
    {
        *quoting = other;
        load.notice(None, format_args!("{notice}; --quoting overrides that"));
        findings = survey(&mut source, &header, options, load)?;
    }
    let decimal = match (options.decimal, &source) {
        (Some(decimal), Source::Text(..)) => decimal,
        (None, Source::Text(..)) => decimal_of(&findings.surveys, &header)?,
        (_, Source::Sheet(_)) => Decimal::Point,
    };
    for (column, survey) in header.columns.iter_mut().zip(&findings.surveys) {
        if column.role == Role::Type
            && !header.is_typed
            && options.type_column.is_none()
            && survey.holds_directions()
        {
            column.role = Role::Property;
        }
    }
    let knows_marks = !options.null_marks.is_empty();
    let columns = header.columns.iter().zip(&findings.surveys);
    let columns =
        Vec::from_iter(columns.map(|(column, survey)| survey.infer(column, &header, decimal, knows_marks)));
    report(&findings, &header, &columns, options, load);

    let notation = Notation { decimal, date_order: options.date_order };
    let reader = RecordReader { header: &header, columns, notation, options };
    let text = if let Source::Text(text, _) = source { Some(text) } else { None };
    each_row(&mut source, &header, options, &mut |row, verdict| {
        let taken = match verdict {
            Verdict::Skipped(why) => {
                load.skip(row.line, why);
                Ok(())
            }
            Verdict::Bad(error) => Err(error),
            Verdict::Short if load.has_rejects() => Err(wrong(cell_count(row.cells.len(), &header))),
            Verdict::Data | Verdict::Short => reader.take(row, Content::default(), load),
        };
        let cells = || Vec::from_iter(row.cells.iter().map(|cell| cell.text.as_str())).join("\t");
        let written = || text.map_or_else(|| Ok(cells()), |text| text.slice(row.span.clone()));
        taken.or_else(|error| load.reject(row.line, error, written))
    })?;
    Ok(findings.rows)
}

fn survey(
    source: &mut Source<'_>,
    header: &Header,
    options: &Options,
    load: &mut Load,
) -> Result<Findings, ClusterError> {
    let mut findings =
        Findings { surveys: vec![Survey::default(); header.columns.len()], ..Findings::default() };
    each_row(source, header, options, &mut |row, verdict| {
        load.surveyed.one_more();
        match verdict {
            Verdict::Skipped(_) => return Ok(()),
            Verdict::Short if !load.has_rejects() => {
                findings.short.get_or_insert((0, row.line, row.cells.len())).0 += 1;
            }
            Verdict::Short | Verdict::Bad(_) => {
                findings.rows += 1;
                findings.has_quote_error |= row.quote_error.is_some();
                return Ok(());
            }
            Verdict::Data => {}
        }
        findings.rows += 1;
        let first = &row.cells[0].text;
        findings.totals = (is_total(first) && !first.eq_ignore_ascii_case("sum")).then_some(row.line);
        for ((survey, column), cell) in findings.surveys.iter_mut().zip(&header.columns).zip(&row.cells) {
            let text = cell.text.trim();
            let is_open = matches!(column.holds, Some(Type::Int | Type::Float))
                || (column.holds.is_none() && (!header.is_typed || header.is_apoc));
            if is_open
                && matches!(column.role, Role::Property | Role::Key | Role::Type)
                && !text.is_empty()
                && !options.is_null(text)
            {
                survey.note(row.line, text, cell.kind, column.role);
            }
            if matches!(column.role, Role::From | Role::To)
                && text.strip_suffix(".0").is_some_and(|whole| whole.parse::<i64>().is_ok())
            {
                findings.float_end.get_or_insert_with(|| (row.line, text.to_owned()));
            }
            if matches!(column.role, Role::From | Role::To)
                && MISSING_MARKS.contains(&text)
                && !options.is_null(text)
            {
                findings.missing_end.get_or_insert_with(|| (row.line, text.to_owned()));
            }
            if !cell.is_quoted && header.separator.is_some() && has_escape(text) {
                findings.escape.get_or_insert(row.line);
            }
            if cell.is_quoted
                && header.separator.is_some_and(|separator| spans_rows(text, separator, header.columns.len()))
            {
                findings.swallowing.get_or_insert(row.line);
            }
        }
        Ok(())
    })?;
    Ok(findings)
}

/// Prints what was inferred, and what may be wrong with it.
fn report(findings: &Findings, header: &Header, columns: &[Inference], options: &Options, load: &mut Load) {
    if findings.rows > 0 {
        let types = Vec::from_iter(columns.iter().map(|column| column.holds.to_string()));
        load.notice(None, header.describe(&types, options));
    }
    for (line, notice) in columns.iter().flat_map(|column| &column.notices) {
        load.notice(Some(*line).filter(|line| *line > 0), notice);
    }
    if let Some((count, line, cells)) = findings.short {
        let next = "their last columns are left empty, and --rejects FILE sets them aside";
        load.notice(
            Some(line),
            format_args!("{}; rows that are too short: {count}; {next}", cell_count(cells, header)),
        );
    }
    if let Some((line, end)) = &findings.float_end {
        load.notice(
            Some(*line),
            format_args!(
                "keys are compared as they are written, so {end:?} does not name {:?}",
                &end[..end.len() - 2]
            ),
        );
    }
    if let Some((line, end)) = &findings.missing_end
        && options.missing_nodes == Some(Missing::Create)
    {
        let next = format!("if it marks a missing end, say --null {} --missing-nodes skip", shell_word(end));
        load.notice(Some(*line), format_args!("{end} is read as the key of a node; {next}"));
    }
    if let Some(line) = findings.escape.filter(|_| options.quoting.is_none()) {
        let next = "if PostgreSQL or MySQL wrote them as escapes, say --quoting escaped";
        load.notice(Some(line), format_args!("backslashes are kept as they are written; {next}"));
    }
    if let Some(line) = findings.totals.filter(|_| !header.is_typed) {
        load.notice(Some(line), "the last row is read as data; if it holds totals, remove it");
    }
    if header.line > 0
        && !header.is_typed
        && options.key.is_none()
        && options.columns.is_empty()
        && let Some(column) =
            header.columns.iter().find(|column| column.name.parse::<f64>().is_ok_and(f64::is_finite))
    {
        load.notice(
            Some(header.line),
            format_args!(
                "the header has the number {}; if that row is data, name the columns with --columns",
                column.name
            ),
        );
    }
    if let Some(line) = findings.swallowing.filter(|_| options.quoting.is_none()) {
        load.notice(
            Some(line),
            "a quoted cell has lines that look like rows; if they are, say --quoting none",
        );
    }
}

fn has_escape(text: &str) -> bool {
    let is_windows_path = text.contains(":\\") && !text.contains(":\\\\");
    !is_windows_path
        && text.split('\\').skip(1).any(|rest| rest.is_empty() || rest.starts_with(['n', 'r', 't', '"']))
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

/// Whether a cell's later lines could be rows. Prose has commas, so there it takes more than one such line.
fn spans_rows(text: &str, separator: u8, columns: usize) -> bool {
    let Some((_, rest)) = text.split_once('\n') else { return false };
    let separators = |line: &str| line.bytes().filter(|byte| *byte == separator).count();
    let mut lines = rest.lines();
    let has_last = lines.next_back().is_some_and(|last| separators(last) > 0);
    has_last
        && (separator == b'\t' || rest.contains('\n'))
        && lines.all(|line| separators(line) + 1 == columns)
}

fn cell_count(cells: usize, header: &Header) -> String {
    let separator =
        header.separator.map(|it| format!(" separated by {:?}", char::from(it))).unwrap_or_default();
    format!("{cells} cells{separator}, and the header has {}", header.columns.len())
}

type Take<'t> = &'t mut dyn FnMut(&Row, Verdict) -> Result<(), ClusterError>;

fn each_row(
    source: &mut Source<'_>,
    header: &Header,
    options: &Options,
    take: Take<'_>,
) -> Result<(), ClusterError> {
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
    while let Some(row) = rows.next().transpose()? {
        let first = &row.cells[0].text;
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
            None if are_numbered == Some(true)
                && !header.is_typed
                && rows.peek().is_none()
                && is_total(first) =>
            {
                Verdict::Skipped("a row of totals")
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
            None if row.cells.len() < width && header.separator.is_some() => Verdict::Short,
            None => Verdict::Data,
        };
        if row.line > header.line {
            *are_numbered.get_or_insert(true) &= first.ends_with(|it: char| it.is_ascii_digit());
        }
        take(&row, verdict)?;
    }
    Ok(())
}
