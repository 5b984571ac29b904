//! CSV files and sheets: a node or an edge a row. A table is read twice, first to check every guess against all its rows.

use kotoba_rpc::error::ClusterError;

use super::{
    Content, Load, Missing, Options,
    cells::{MISSING_MARKS, Notation, Type},
    dates::Dates,
    header::{Column, Header, Role},
    numbers::decimal_of,
    record::RecordReader,
    survey::{Example, Inference, Survey, shell_word},
    table_rows::{Source, Verdict, cell_count, each_row},
};
use crate::{
    files::{dialect, formula, rows::Cell, wrong},
    import::args::Decimal,
};

const DOUBTS_MAX: usize = 20;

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
    /// The first cell of a short row that does not fit its column, and that column.
    shifted: Option<(Example, usize)>,
    /// The first end of an edge like `2.0`, which pandas writes for an integer in a column with gaps, and its column.
    float_end: Option<(Example, usize)>,
    has_integer_end: bool,
    /// The first end of an edge that looks like a missing value, and its column.
    missing_end: Option<(Example, usize)>,
    /// The first cell with what looks like a backslash escape outside quotes.
    escape: Option<Example>,
    /// The first cell with a `'` before what looks like a formula.
    guard: Option<Example>,
    /// A text looks like a formula and has none.
    has_formula: bool,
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
    for (column, survey) in header.columns.iter_mut().zip(&findings.surveys) {
        if column.role == Role::Type
            && !header.is_typed
            && options.type_column.is_none()
            && survey.holds_directions()
        {
            column.role = Role::Property;
        }
    }
    let notation = notation_of(&findings, &header, options).map_err(|doubt| refusal(vec![doubt], &header))?;
    let columns = header.columns.iter().zip(&findings.surveys);
    let columns =
        Vec::from_iter(columns.map(|(column, survey)| survey.infer(column, &header, notation, options)));
    let mut doubts = doubts(&findings, &header, options);
    doubts.extend(columns.iter().flat_map(|column| column.doubts.iter().cloned()));
    if doubts.is_empty() && !header.is_typed {
        let types = header.columns.iter().zip(&findings.surveys).zip(&columns);
        let types = types.map(|((column, survey), inference)| (column, survey, &inference.holds));
        let disagreements = load.column_types.add(load.files.position(load.place(0)).0, &header, types);
        doubts.extend(disagreements.into_iter().map(|what| (header.line.max(1), what)));
    }
    if !doubts.is_empty() {
        return Err(refusal(doubts, &header));
    }
    findings.guard.take_if(|_| findings.has_formula || options.quoting.is_some());
    report(&findings, &header, &columns, options, load);

    let reader = RecordReader { header: &header, columns, has_guards: findings.guard.is_some(), options };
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

/// How numbers and dates are written: as the flags say, or as some column shows.
fn notation_of(findings: &Findings, header: &Header, options: &Options) -> Result<Notation, Example> {
    let columns = header.columns.iter().zip(&findings.surveys);
    let numeric = columns.filter(|(column, _)| match column.holds {
        Some(Type::Int | Type::Float) => true,
        Some(_) => false,
        None => column.role == Role::Property && !header.is_typed,
    });
    let decimal = match (header.separator, options.decimal) {
        // A workbook stores its numbers.
        (None, _) => Decimal::Point,
        (Some(_), Some(named)) => named,
        (Some(_), None) => {
            decimal_of(&Vec::from_iter(numeric.map(|(column, survey)| (column, &survey.numbers))), header)?
        }
    };
    let dates = findings.surveys.iter().map(|survey| &survey.dates).filter(|dates| dates.kind().is_some());
    let mut orders = dates.filter_map(Dates::order);
    let shown = orders.next().filter(|first| orders.all(|other| other == *first));
    Ok(Notation { decimal, date_order: options.date_order.or(shown) })
}

/// Where the rows could be read in two ways.
fn doubts(findings: &Findings, header: &Header, options: &Options) -> Vec<Example> {
    let mut doubts = Vec::new();
    let mut about = |found: Option<&(Example, usize)>, what: &str, next: &dyn Fn(&str, &Column) -> String| {
        if let Some(((line, text), column)) = found.map(|(cell, column)| (cell, &header.columns[*column])) {
            let (next, keep) = (next(text, column), column.declare(&Type::Text));
            doubts
                .push((*line, format!("{text:?} in column {:?} {what}: {next}, or say {keep}", column.name)));
        }
    };
    about(findings.shifted.as_ref(), "may belong to a later one, since its row is too short", &|_, _| {
        "add the missing separator, set such rows aside with --rejects FILE".to_owned()
    });
    // By default an end that names no node is an error.
    let is_lenient = matches!(options.missing_nodes, Some(Missing::Create | Missing::Skip));
    about(
        findings.float_end.as_ref().filter(|_| is_lenient && findings.has_integer_end),
        "may name the node of an integer, or one of its own",
        &|_, column| format!("say {}", column.declare(&Type::Int)),
    );
    about(
        findings.missing_end.as_ref().filter(|_| options.missing_nodes == Some(Missing::Create)),
        "may be a key or a missing value",
        &|text, _| format!("say --null {} --rejects FILE", shell_word(text)),
    );
    // Between tabs no standard says what quotes and backslashes mean.
    if header.separator == Some(b'\t') && !header.is_typed && options.quoting.is_none() {
        doubts.extend(findings.escape.iter().map(|(line, text)| {
            let next = "say --quoting escaped if PostgreSQL or MySQL wrote it, else --quoting double";
            (*line, format!("{text:?} may have an escape or a backslash: {next}"))
        }));
        doubts.extend(findings.swallowing.map(|line| {
            (line, "quotes may enclose one cell, or be text in several rows: say --quoting double or --quoting none".to_owned())
        }));
    }
    doubts
}

/// Names all doubts at once, so that one more run suffices.
fn refusal(doubts: Vec<Example>, header: &Header) -> ClusterError {
    let unit = if header.separator.is_some() { "line" } else { "row" };
    let said = doubts.into_iter().take(DOUBTS_MAX).map(|(line, what)| format!("{unit} {line}: {what}"));
    wrong(Vec::from_iter(said).join("; "))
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
        load.surveyed.increment();
        match &verdict {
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
        for (place, (column, cell)) in header.columns.iter().zip(&row.cells).enumerate() {
            let text = cell.text.trim();
            if text.is_empty() || options.is_null(text) {
                continue;
            }
            let is_open = match column.holds {
                Some(Type::Int | Type::Float | Type::Temporal(_)) => true,
                Some(_) => false,
                None => !header.is_typed || header.is_apoc,
            };
            match column.role {
                Role::Property | Role::Key | Role::Type if is_open => {
                    let survey = &mut findings.surveys[place];
                    let may_shift =
                        matches!(verdict, Verdict::Short) && column.holds.is_none() && survey.is_uniform();
                    survey.note(row.line, text, cell.kind, column.role);
                    if may_shift && column.role == Role::Property && !survey.is_uniform() {
                        findings.shifted.get_or_insert(((row.line, text.to_owned()), place));
                    }
                }
                Role::From | Role::To if !header.is_typed => findings.note_end(row.line, text, column, place),
                _ => {}
            }
            if let Some(separator) = header.separator {
                findings.note_quoting(row.line, cell, separator, header);
            }
        }
        Ok(())
    })?;
    Ok(findings)
}

impl Findings {
    fn note_end(&mut self, line: u64, text: &str, column: &Column, place: usize) {
        let example = || ((line, text.to_owned()), place);
        match text.strip_suffix(".0") {
            _ if text.parse::<i64>().is_ok() => self.has_integer_end = true,
            _ if column.holds.is_some() => {}
            Some(whole) if whole.parse::<i64>().is_ok() => _ = self.float_end.get_or_insert_with(example),
            _ if MISSING_MARKS.contains(&text) => _ = self.missing_end.get_or_insert_with(example),
            _ => {}
        }
    }

    fn note_quoting(&mut self, line: u64, cell: &Cell, separator: u8, header: &Header) {
        let (text, example) = (&cell.text, || (line, cell.text.clone()));
        if !cell.is_quoted && has_escape(text) {
            self.escape.get_or_insert_with(example);
        }
        if cell.is_quoted && spans_rows(text, separator, header.columns.len()) {
            self.swallowing.get_or_insert(line);
        }
        if !header.is_typed && !self.has_formula {
            for is_guarded in formula::guards(text) {
                match is_guarded {
                    true => _ = self.guard.get_or_insert_with(example),
                    false => self.has_formula |= text.trim_matches('"').parse::<f64>().is_err(),
                }
            }
        }
    }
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
    if let Some(((line, end), column)) = &findings.float_end {
        let next = format!("{} makes it", header.columns[*column].declare(&Type::Int));
        load.notice(
            Some(*line),
            format_args!("{end:?} does not name the key {:?}; {next}", &end[..end.len() - 2]),
        );
    }
    if let Some((line, _)) = findings.escape.as_ref().filter(|_| options.quoting.is_none()) {
        let next = "if PostgreSQL or MySQL wrote them as escapes, say --quoting escaped";
        load.notice(Some(*line), format_args!("backslashes are kept as they are written; {next}"));
    }
    if let Some((line, text)) = &findings.guard {
        let what = "all that looks like a formula has a ' in front for spreadsheets, which is removed";
        load.notice(Some(*line), format_args!("as in {text:?}, {what}; --quoting double keeps it"));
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
