//! The rows of a CSV file, as spreadsheets and people save it.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_files::quoting::Quoting;
use kotoba_query::{Map, Value};

use crate::files::{
    dialect,
    rows::{Row, Rows, SEPARATORS},
};

/// Lines by which the separator and the header are found.
const SAMPLE: usize = 50;

/// What a file holds.
#[derive(Debug)]
pub(super) struct Sheet {
    /// The rows, as maps from column names to strings. Blank cells are omitted.
    pub(super) rows: Vec<Value>,
    /// What was inferred, and what may be wrong with it.
    pub(super) notices: Vec<String>,
}

/// Reads a text, or says what is wrong in which line.
pub(super) fn read(text: &str) -> Result<Sheet, String> {
    let text = text.trim_end_matches('\u{1a}').replace("\r\n", "\n").replace('\r', "\n");
    let (separator, text) = match text.as_bytes() {
        // Excel's `sep=` line.
        [b's', b'e', b'p', b'=', separator, b'\n', ..] => (*separator, &text[5..]),
        _ => (separator(&text), &text[..]),
    };
    let parse =
        |quoting| Rows::with_quoting(text.as_bytes(), separator, quoting).collect::<Result<Vec<_>, _>>();
    let mut notices = Vec::new();
    let records = parse(Quoting::Double).or_else(|error| {
        let (quoting, notice) = dialect::fallback(|| Ok(text.as_bytes()), separator, 0)?.ok_or(error)?;
        notices.push(notice.to_owned());
        parse(quoting)
    });
    let records = records.map_err(|error| error.what())?;
    let titles = header_position(&records);
    let titles = titles.filter(|titles| *titles == 0 || is_table(&records)).unwrap_or(0);
    let (header, records) =
        records[titles..].split_first().ok_or("it is empty: its first line must name the columns")?;
    let names: Vec<Arc<str>> = header.cells.iter().map(|name| name.text.trim().into()).collect();
    let mut seen = BTreeSet::new();
    if let Some(twice) = names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
        return Err(format!("the header in line {} names {twice:?} twice: rename one", header.line));
    }
    let row = |record: &Row| {
        if width(record) > width(header) {
            return Err(format!(
                "line {} has {} cells, the header {}: name each column, and put quotes around a cell with {:?} in it",
                record.line,
                width(record),
                width(header),
                char::from(separator)
            ));
        }
        let cells = names
            .iter()
            .zip(record.cells.iter().map(|cell| if cell.is_quoted { &cell.text } else { cell.text.trim() }))
            .filter(|(name, cell)| !name.is_empty() && !cell.trim().is_empty());
        let row: Map = cells.map(|(name, cell)| (Arc::clone(name), Value::String(cell.into()))).collect();
        Ok(Value::Map(Arc::new(row)))
    };
    if titles > 0 {
        notices.push(format!("line {} is the header, and what is above it is left out", header.line));
    }
    if let Some(short) = records.iter().find(|record| record.cells.len() < width(header)) {
        let (line, cells, separator) = (short.line, short.cells.len(), char::from(separator));
        notices.push(format!("line {line} is the first that is too short: {cells} cells separated by {separator:?}, and the header has {}", width(header)));
    }
    Ok(Sheet { rows: records.iter().map(row).collect::<Result<_, _>>()?, notices })
}

/// The first row of several cells. A header may begin with `#` too, so such a row is a comment only above a row that is wider, or
/// that has words above numbers.
fn header_position(records: &[Row]) -> Option<usize> {
    let mut wide = records.iter().enumerate().take(SAMPLE).filter(|(_, record)| width(record) > 1).peekable();
    let (first, first_record) = *wide.peek()?;
    let is_comment = |record: &Row| !record.cells[0].is_quoted && record.cells[0].text.starts_with("# ");
    let has_number =
        |record: &Row| record.cells.iter().any(|cell| cell.text.replace(',', ".").parse::<f64>().is_ok());
    let is_header = |(at, record): &(usize, &Row)| {
        let heads_numbers = records.get(at + 1).is_some_and(has_number);
        !has_number(record) && (width(record) > width(first_record) || heads_numbers)
    };
    Some(wide.find(|(_, record)| !is_comment(record)).filter(is_header).map_or(first, |(at, _)| at))
}

/// Cells up to the last one that is not blank.
fn width(record: &Row) -> usize {
    record.cells.iter().rposition(|cell| !cell.text.trim().is_empty()).map_or(0, |last| last + 1)
}

/// Whether most lines have several cells. Else there is one column, and its name is no title.
fn is_table(records: &[Row]) -> bool {
    2 * records.iter().filter(|record| width(record) > 1).count() > records.len()
}

/// The separator that splits most lines like the first one that it splits. A decimal comma does not occur in the header.
fn separator(text: &str) -> u8 {
    let fit = |separator: &u8| {
        let mut rows = Rows::new(text.as_bytes(), *separator);
        let sample: Vec<_> = std::iter::from_fn(|| rows.next_unchecked().ok()?).take(SAMPLE).collect();
        let first = sample
            .iter()
            .position(|record| record.cells.len() > 1)
            .filter(|at| *at == 0 || is_table(&sample))?;
        let cells = sample[first].cells.len();
        Some((sample.iter().filter(|record| (2..=cells).contains(&record.cells.len())).count(), cells))
    };
    SEPARATORS.into_iter().max_by_key(fit).unwrap_or(b',')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sheet_is_the_same_however_it_was_saved() {
        let row = |cells: &[(&str, &str)]| {
            Value::Map(Arc::new(
                cells.iter().map(|&(name, cell)| (name.into(), Value::String(cell.into()))).collect(),
            ))
        };
        let rows = [row(&[("name", "Ann"), ("size", "1,5")]), row(&[("name", "Bo"), ("size", "2,5")])];
        for text in [
            "name,size\nAnn,\"1,5\"\nBo,\"2,5\"",
            "name;size\rAnn;1,5\rBo;2,5\r",
            "# exported today, 2 rows\nname,size\nAnn,\"1,5\"\nBo,\"2,5\"",
            "sep=|\r\nname|size\r\nAnn|1,5\r\nBo|2,5\r\n",
            "People;;\n;;\nname;size;\nAnn;1,5;\n;;\nBo;2,5;\n",
            "\tname \t size\n0\t \"Ann\"\t1,5\n1\tBo \t2,5\n",
        ] {
            assert_eq!(read(text).unwrap().rows, rows, "{text:?}");
        }
        assert_eq!(read("# name,city\nAnn,Oslo\nBo,Rome").unwrap().rows.len(), 2);
        assert_eq!(read("name\nAnn\na;b").unwrap().rows, [row(&[("name", "Ann")]), row(&[("name", "a;b")])]);
    }

    #[test]
    fn what_cannot_be_read_is_named_by_its_line() {
        for (text, expected) in [
            ("a,b\n\n1,\"2\n3,4\n", "line 3: a quotation mark"),
            ("a,b\r\n1,2,3\r\n", "line 2 has 3 cells"),
            ("name\nAnn\nLee, Bo\n", "line 3 has 2 cells"),
            ("a,a\n", "twice"),
            ("\n", "empty"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
