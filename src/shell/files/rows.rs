//! A CSV row reader. Quoted cells are taken verbatim, and others are trimmed.

use std::{io::BufRead, ops::Range};

use csv_core::ReadFieldResult;
use kotoba_base::limits::{CSV_COLUMNS_MAX, IMPORT_LINE_BYTES_MAX};
use kotoba_rpc::error::ClusterError;
use serde::{Deserialize, Serialize};

use super::{
    at_line,
    escapes::EscapedCell,
    quoting::{QuoteCheck, QuoteError, Quoting},
    read_error, too_long, unreadable, wrong,
};

/// The candidate separators. The last one wins a tie.
pub const SEPARATORS: [u8; 4] = *b"|\t;,";

/// The type that a workbook stores with a cell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CellKind {
    /// A CSV file stores none.
    #[default]
    Unknown,
    Text,
    Number,
    Boolean,
    Date,
    DateTime,
    Time,
    Duration,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Cell {
    pub text: String,
    pub is_quoted: bool,
    /// The cell as it is written, if it has blanks around its text and no quotes.
    pub padded: Option<String>,
    pub kind: CellKind,
}

/// A row that is not blank.
#[derive(Clone, Debug)]
pub struct Row {
    /// Where it begins.
    pub line: u64,
    pub cells: Vec<Cell>,
    /// Its bytes in the text.
    pub span: Range<u64>,
    /// Only [`Rows::next_unchecked`] returns rows that have one.
    pub quote_error: Option<QuoteError>,
}

impl Row {
    /// A row that does not come from a text.
    pub fn new(line: u64, cells: Vec<Cell>) -> Self {
        Self { line, cells, span: 0..0, quote_error: None }
    }
}

pub struct Rows<R> {
    from: R,
    separator: u8,
    quoting: Quoting,
    parser: csv_core::Reader,
    room: Vec<u8>,
    line: u64,
    offset: u64,
    /// Spaces that were skipped before the next cell.
    spaces: usize,
}

impl<R: BufRead> Rows<R> {
    pub fn new(from: R, separator: u8) -> Self {
        Self::with_quoting(from, separator, Quoting::Double)
    }

    pub fn with_quoting(from: R, separator: u8, quoting: Quoting) -> Self {
        let parser = csv_core::ReaderBuilder::new()
            .delimiter(separator)
            .quoting(quoting != Quoting::None)
            .escape((quoting == Quoting::Backslash).then_some(b'\\'))
            .build();
        Self { from, separator, quoting, parser, room: vec![0; 4096], line: 1, offset: 0, spaces: 0 }
    }

    /// Returns the first other byte, and counts the spaces before it.
    fn skip(&mut self, blanks: &[u8]) -> Result<Option<u8>, ClusterError> {
        loop {
            match self.from.fill_buf().map_err(read_error)?.first() {
                Some(byte) if blanks.contains(byte) && *byte != self.separator => {
                    self.line += u64::from(*byte == b'\n');
                    self.spaces = if *byte == b' ' { self.spaces + 1 } else { 0 };
                }
                other => return Ok(other.copied()),
            }
            self.from.consume(1);
            self.offset += 1;
        }
    }

    /// Adds the next cell to a row. Returns whether it is the last.
    fn cell(&mut self, row: &mut Row) -> Result<bool, ClusterError> {
        if self.quoting == Quoting::Escaped {
            return self.escaped_cell(row);
        }
        let is_quoted = self.skip(b" ")? == Some(b'"') && self.quoting != Quoting::None;
        let mut check = is_quoted.then(|| QuoteCheck::new(self.separator, self.quoting));
        let (mut text, spaces) = (Vec::new(), std::mem::take(&mut self.spaces));
        let is_last = loop {
            let bytes = self.from.fill_buf().map_err(read_error)?;
            let (result, read, written) = self.parser.read_field(bytes, &mut self.room);
            self.line += memchr::memchr_iter(b'\n', &bytes[..read]).count() as u64;
            if let Some(check) = &mut check {
                check.feed(&bytes[..read]);
            }
            self.from.consume(read);
            self.offset += read as u64;
            text.extend_from_slice(&self.room[..written]);
            match result {
                _ if self.offset - row.span.start >= IMPORT_LINE_BYTES_MAX => return Err(too_long()),
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
                ReadFieldResult::Field { record_end } => break record_end,
                ReadFieldResult::End => break true,
            }
        };
        match check.map_or(Ok(0), QuoteCheck::finish) {
            Ok(padding) => text.truncate(text.len().saturating_sub(padding)),
            Err(error) => _ = row.quote_error.get_or_insert(error),
        }
        let mut text = String::from_utf8(text).map_err(unreadable)?;
        let length = if is_quoted { text.len() } else { text.trim_end().len() };
        let padded = (!is_quoted && (spaces > 0 || length < text.len())).then(|| " ".repeat(spaces) + &text);
        text.truncate(length);
        row.cells.push(Cell { text, is_quoted, padded, kind: CellKind::Unknown });
        Ok(is_last)
    }

    fn escaped_cell(&mut self, row: &mut Row) -> Result<bool, ClusterError> {
        let (mut cell, spaces) = (EscapedCell::new(self.separator), std::mem::take(&mut self.spaces));
        let is_last = loop {
            let Some(&byte) = self.from.fill_buf().map_err(read_error)?.first() else { break true };
            self.from.consume(1);
            self.offset += 1;
            self.line += u64::from(byte == b'\n');
            if self.offset - row.span.start >= IMPORT_LINE_BYTES_MAX {
                return Err(too_long());
            }
            if let Some(is_last) = cell.feed(byte) {
                break is_last;
            }
        };
        let (text, error) = cell.finish();
        row.quote_error = row.quote_error.or(error);
        let text = " ".repeat(spaces) + str::from_utf8(&text).map_err(unreadable)?;
        // Programs write this format, so blanks are data, as in quotes.
        row.cells.push(Cell { is_quoted: !text.is_empty(), text, ..Cell::default() });
        Ok(is_last)
    }

    /// The next row, even if its quotes are wrong. Reading can go on behind such a row.
    pub fn next_unchecked(&mut self) -> Result<Option<Row>, ClusterError> {
        while self.skip(b" \r\n")?.is_some() {
            let line = self.line;
            let mut row = Row { span: self.offset - self.spaces as u64..0, ..Row::new(line, Vec::new()) };
            while !self.cell(&mut row).map_err(at_line(line))? {
                if row.cells.len() == CSV_COLUMNS_MAX {
                    return Err(wrong(format!("line {line}: more than {CSV_COLUMNS_MAX} cells")));
                }
            }
            row.span.end = self.offset;
            if row.quote_error.is_some() || row.cells.iter().any(|cell| !cell.text.is_empty()) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }
}

impl<R: BufRead> Iterator for Rows<R> {
    type Item = Result<Row, ClusterError>;

    fn next(&mut self) -> Option<Self::Item> {
        let checked = |row: Row| match row.quote_error {
            Some(error) => Err(wrong(format!("line {}: {error}", row.line))),
            None => Ok(row),
        };
        self.next_unchecked().transpose().map(|row| row.and_then(checked))
    }
}
