//! The rows of a CSV file, cell by cell: what stands in quotes is taken as it is, all else without blanks around it.

use std::io::BufRead;

use csv_core::ReadFieldResult;

use super::{at_line, read_error, too_long, unreadable, wrong};
use crate::{
    error::ClusterError,
    limits::{CSV_COLUMNS_MAX, IMPORT_LINE_BYTES_MAX},
};

/// What may stand between cells. Of those that explain a header equally well the last one is taken.
pub(crate) const SEPARATORS: [u8; 4] = *b"|\t;,";

#[derive(Clone, Debug, Default)]
pub(crate) struct Cell {
    pub(crate) text: String,
    pub(crate) is_quoted: bool,
    /// The cell as it is written, if it has blanks around its text and no quotes.
    pub(crate) padded: Option<String>,
}

/// One that is not blank.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// Where it begins.
    pub(crate) line: u64,
    pub(crate) cells: Vec<Cell>,
}

pub(crate) struct Rows<R> {
    from: R,
    separator: u8,
    parser: csv_core::Reader,
    room: Vec<u8>,
    line: u64,
    /// Spaces that were skipped before the next cell.
    spaces: usize,
}

impl<R: BufRead> Rows<R> {
    pub(crate) fn new(from: R, separator: u8) -> Self {
        let parser = csv_core::ReaderBuilder::new().delimiter(separator).build();
        Self { from, separator, parser, room: vec![0; 4096], line: 1, spaces: 0 }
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
        }
    }

    /// The next cell, and whether it is the last of its row.
    fn cell(&mut self, row_bytes: &mut u64) -> Result<(Cell, bool), ClusterError> {
        let is_quoted = self.skip(b" ")? == Some(b'"');
        let (mut text, mut quotes, spaces) = (Vec::new(), 0, std::mem::take(&mut self.spaces));
        *row_bytes += spaces as u64;
        let is_last = loop {
            let bytes = self.from.fill_buf().map_err(read_error)?;
            let (result, read, written) = self.parser.read_field(bytes, &mut self.room);
            let count = |wanted| memchr::memchr_iter(wanted, &bytes[..read]).count() as u64;
            self.line += count(b'\n');
            quotes += if is_quoted { count(b'"') } else { 0 };
            self.from.consume(read);
            text.extend_from_slice(&self.room[..written]);
            *row_bytes += read as u64;
            match result {
                _ if *row_bytes >= IMPORT_LINE_BYTES_MAX => return Err(too_long()),
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
                ReadFieldResult::Field { record_end } => break record_end,
                ReadFieldResult::End => break true,
            }
        };
        if quotes % 2 == 1 {
            return Err(wrong("a quotation mark is not closed: within a cell it is written twice"));
        }
        let mut text = String::from_utf8(text).map_err(unreadable)?;
        let length = if is_quoted { text.len() } else { text.trim_end().len() };
        let padded = (!is_quoted && (spaces > 0 || length < text.len())).then(|| " ".repeat(spaces) + &text);
        text.truncate(length);
        Ok((Cell { text, is_quoted, padded }, is_last))
    }

    fn row(&mut self) -> Result<Option<Row>, ClusterError> {
        while self.skip(b" \r\n")?.is_some() {
            let (line, mut cells, mut bytes, mut is_whole) = (self.line, Vec::new(), 0, false);
            while !is_whole {
                let (cell, is_last) = self.cell(&mut bytes).map_err(at_line(line))?;
                if cells.len() == CSV_COLUMNS_MAX {
                    return Err(wrong(format!("line {line}: more than {CSV_COLUMNS_MAX} cells")));
                }
                cells.push(cell);
                is_whole = is_last;
            }
            if cells.iter().any(|cell| !cell.text.is_empty()) {
                return Ok(Some(Row { line, cells }));
            }
        }
        Ok(None)
    }
}

impl<R: BufRead> Iterator for Rows<R> {
    type Item = Result<Row, ClusterError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.row().transpose()
    }
}
