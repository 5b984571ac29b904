//! Excel workbooks (xlsx): each visible sheet with a header is a table.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    fs::File,
    io::{self, BufReader, Read as _},
    ops::Range,
};

use calamine::{
    DataRef, Dimensions, ExcelDateTime, ExcelDateTimeType, Reader as _, SheetType, SheetVisible, Xlsx,
};
use kotoba_base::limits::CSV_COLUMNS_MAX;
use kotoba_rpc::error::ClusterError;

use super::{
    Load, Options,
    header::{self, Header},
    panics::contain,
    table,
    table_rows::Source,
};
use crate::files::{
    at,
    rows::{Cell, CellKind, Row},
    spool::Spool,
    unreadable, wrong,
};

/// Larger floats are not exact as integers.
const EXACT_MAX: f64 = 9e15;
/// The serial days of the years 1 to 9999, counted from 1900. The epoch of 1904 is so many days later.
const DAYS: Range<f64> = -693_593.0..2_958_466.0;
const DAYS_TO_1904: f64 = 1462.0;
/// Beside times of day, fewer serial days are hours rather than dates.
const CLOCK_DAYS_MAX: f64 = 32.0;
/// A whole number of the calendar's cycles, in years and in days.
const CYCLES: (u16, f64) = (2000, 730_485.0);

type Workbook<'f> = Xlsx<BufReader<&'f File>>;

/// Rows by their numbers.
type SheetRows = Spool<(u64, Vec<Cell>)>;

struct Sheet {
    /// Those that are not blank.
    rows: SheetRows,
    /// The row and the column of the first formula without a saved result.
    uncomputed: Option<(u64, usize)>,
}

fn damaged(error: impl Display) -> ClusterError {
    wrong(format!(
        "this ZIP archive is no xlsx workbook that can be read ({error}): unpack it, or save each sheet as CSV"
    ))
}

pub(super) fn read(file: &File, name: &str, options: &Options, load: &mut Load) -> Result<(), ClusterError> {
    check_expansion(file, options)?;
    let mut workbook = contain(|| Xlsx::new(BufReader::new(file))).map_err(damaged)?;
    let sheets = workbook.sheets_metadata().iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
    let sheets =
        Vec::from_iter(sheets.map(|sheet| (sheet.name.clone(), sheet.visible == SheetVisible::Visible)));
    let names = Vec::from_iter(sheets.iter().map(|(sheet, _)| sheet));
    if let Some(wanted) = options.sheet.as_ref().filter(|wanted| !names.contains(wanted)) {
        return Err(wrong(format!("--sheet names {wanted:?}, and the sheets are {names:?}")));
    }
    let (mut has_table, mut refusal) = (false, None);
    for (sheet, is_visible) in &sheets {
        if options.sheet.as_ref().is_some_and(|wanted| wanted != sheet) {
            continue;
        }
        load.begin(format!("{name}: sheet {sheet:?}"));
        load.counts("row");
        if !is_visible && options.sheet.is_none() {
            load.notice(None, "left out because it is hidden; --sheet reads it");
            continue;
        }
        let within = || at(format!("sheet {sheet:?}"));
        let Sheet { mut rows, uncomputed } =
            spool(&mut workbook, sheet, &BTreeSet::new(), load).map_err(within())?;
        let first =
            rows.read()?.take(header::SAMPLE_ROWS).map(|row| row.map(|(line, cells)| Row::new(line, cells)));
        let first = first.collect::<Result<Vec<_>, _>>()?;
        match (Header::find_in_sheet(&first, options), first.first()) {
            (Some(header), _) => {
                has_table = true;
                let header = header.map_err(within())?;
                if let Some((line, column)) = uncomputed {
                    let next = "open the workbook in a spreadsheet, and save it";
                    return Err(within()(wrong(format!(
                        "row {line}: the formula in column {column} has no saved result: {next}"
                    ))));
                }
                let mut merged = contain(|| workbook.merge_cells_by_sheet_name(sheet)).map_err(damaged)?;
                merged.retain(|range| range.start.0 < range.end.0 && u64::from(range.start.0) >= header.line);
                if let Some(range) = merged.first() {
                    load.notice(
                        Some(u64::from(range.start.0) + 1),
                        "a merged cell counts in each of its rows",
                    );
                    rows = fill_merged(&mut rows, &merged)?;
                }
                table::read(Source::Sheet(&mut rows), header, options, load).map_err(within())?;
            }
            (None, Some(row)) => {
                let cells = Vec::from_iter(row.cells.iter().map(|cell| cell.text.as_str()));
                refusal.get_or_insert_with(|| within()(header::missing(&cells.join(", "))));
                load.notice(None, "left out because no header names a key or the ends of edges");
            }
            (None, None) => {}
        }
    }
    refusal.filter(|_| !has_table).map_or(Ok(()), Err)
}

/// Unpacks all parts once, because the sizes that an archive declares may be false.
fn check_expansion(file: &File, options: &Options) -> Result<(), ClusterError> {
    let (packed, limit) = (file.metadata().map_err(unreadable)?.len(), options.expansion_limit());
    let (mut archive, mut unpacked) = (zip::ZipArchive::new(BufReader::new(file)).map_err(damaged)?, 0_u64);
    for index in 0..archive.len() {
        let part = archive.by_index(index).map_err(damaged)?;
        limit.check(packed, unpacked.saturating_add(part.size()))?;
        let room = (limit.for_size(packed) - unpacked).saturating_add(1);
        unpacked += io::copy(&mut part.take(room), &mut io::sink()).map_err(damaged)?;
        limit.check(packed, unpacked)?;
    }
    Ok(())
}

/// Repeats the value of a merged cell in its later rows.
fn fill_merged(rows: &mut SheetRows, merged: &[Dimensions]) -> Result<SheetRows, ClusterError> {
    let ends = merged
        .iter()
        .map(|range| ((u64::from(range.start.0) + 1, range.start.1 as usize), u64::from(range.end.0) + 1));
    let (ends, mut open, mut filled) =
        (BTreeMap::from_iter(ends), BTreeMap::<usize, (u64, Cell)>::new(), Spool::new()?);
    for row in rows.read()? {
        let (line, mut cells) = row?;
        open.retain(|_, (end, _)| *end >= line);
        for (column, (_, cell)) in &open {
            cells.resize(cells.len().max(column + 1), Cell::default());
            cells[*column] = cell.clone();
        }
        for ((_, column), end) in ends.range((line, 0)..(line + 1, 0)) {
            open.extend(cells.get(*column).map(|cell| (*column, (*end, cell.clone()))));
        }
        filled.push(&(line, cells))?;
    }
    Ok(filled)
}

fn spool(
    workbook: &mut Workbook<'_>,
    sheet: &str,
    duration_columns: &BTreeSet<usize>,
    load: &mut Load,
) -> Result<Sheet, ClusterError> {
    let is_1904 = workbook.has_1904_epoch();
    let mut reader = contain(|| workbook.worksheet_cells_reader(sheet)).map_err(damaged)?;
    let (mut rows, mut row) = (Spool::new()?, (0, Vec::new()));
    let (mut serial_ranges, mut uncomputed) = (BTreeMap::new(), None);
    while let Some(found) = contain(|| reader.next_cell_with_formula()).map_err(damaged)? {
        let (line, column) = (u64::from(found.pos.0) + 1, found.pos.1 as usize);
        let (text, kind) = match &found.value {
            DataRef::DateTime(value) if duration_columns.contains(&column) => duration(value),
            DataRef::DateTime(value) if !value.is_duration() => {
                let (min, max) = serial_ranges.entry(column).or_insert((f64::MAX, f64::MIN));
                (*min, *max) = (value.as_f64().min(*min), value.as_f64().max(*max));
                temporal(value, is_1904)
            }
            other => cell(other, is_1904),
        };
        if found.formula.is_some() && found.value == DataRef::Empty {
            uncomputed.get_or_insert((line, column + 1));
        }
        if text.trim().is_empty() {
            continue;
        }
        if column >= CSV_COLUMNS_MAX {
            return Err(wrong(format!("row {line}: more than {CSV_COLUMNS_MAX} cells")));
        }
        if line != row.0 && !row.1.is_empty() {
            rows.push(&row)?;
            row.1.clear();
            load.surveyed.increment();
        }
        row.0 = line;
        row.1.resize(row.1.len().max(column + 1), Cell::default());
        row.1[column] = Cell { text, kind, ..Cell::default() };
    }
    if !row.1.is_empty() {
        rows.push(&row)?;
    }
    drop(reader);
    // The library reports one format for dates and times, so 24:00 looks like the first day of the epoch.
    serial_ranges.retain(|_, (min, max)| (0.0..1.0).contains(min) && (1.0..CLOCK_DAYS_MAX).contains(max));
    if serial_ranges.is_empty() {
        return Ok(Sheet { rows, uncomputed });
    }
    load.notice_once("a column of times that reach 24:00 is read as durations");
    spool(workbook, sheet, &serial_ranges.into_keys().collect(), load)
}

/// A cell as a CSV file would have it. Of a formula that is its last result.
fn cell(data: &DataRef<'_>, is_1904: bool) -> (String, CellKind) {
    match data {
        DataRef::Empty => (String::new(), CellKind::Unknown),
        DataRef::Int(number) => (number.to_string(), CellKind::Number),
        DataRef::Float(number) if number.abs() < EXACT_MAX => (number.to_string(), CellKind::Number),
        DataRef::Float(number) => (format!("{number:e}").replace('e', "e+"), CellKind::Number),
        DataRef::Bool(truth) => (truth.to_string(), CellKind::Boolean),
        DataRef::String(text) => (text.clone(), CellKind::Text),
        DataRef::SharedString(text) => ((*text).to_owned(), CellKind::Text),
        DataRef::Error(error) => (error.to_string(), CellKind::Text),
        DataRef::DateTime(value) => temporal(value, is_1904),
        DataRef::DateTimeIso(text) => {
            let kind = match (text.contains('-'), text.contains(':')) {
                (true, true) => CellKind::DateTime,
                (true, false) => CellKind::Date,
                (false, _) => CellKind::Time,
            };
            (text.trim_end_matches('Z').to_owned(), kind)
        }
        DataRef::DurationIso(text) => (text.clone(), CellKind::Duration),
    }
}

fn duration(value: &ExcelDateTime) -> (String, CellKind) {
    (format!("PT{:.3}S", value.as_f64() * 86_400.0), CellKind::Duration)
}

/// Excel stores days since its epoch, and a time of day as less than one.
fn temporal(value: &ExcelDateTime, is_1904: bool) -> (String, CellKind) {
    if value.is_duration() {
        return duration(value);
    }
    let days = value.as_f64();
    if !DAYS.contains(&(days + if is_1904 { DAYS_TO_1904 } else { 0.0 })) {
        return cell(&DataRef::Float(days), is_1904);
    }
    // The library reads no date before the epoch, which LibreOffice and openpyxl write as negative days.
    let (years, shift) = if days < 0.0 { CYCLES } else { (0, 0.0) };
    let (year, month, day, hour, minute, second, milli) =
        ExcelDateTime::new(days + shift, ExcelDateTimeType::DateTime, is_1904).to_ymd_hms_milli();
    let year = year - years;
    let (date, time) =
        (format!("{year:04}-{month:02}-{day:02}"), format!("{hour:02}:{minute:02}:{second:02}.{milli:03}"));
    match days {
        days if (0.0..1.0).contains(&days) => (time, CellKind::Time),
        days if days.fract() == 0.0 => (date, CellKind::Date),
        _ => (format!("{date}T{time}"), CellKind::DateTime),
    }
}
