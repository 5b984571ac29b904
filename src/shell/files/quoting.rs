//! How a CSV file quotes its cells, and the check that a cell keeps to it: `csv_core` accepts anything.

use clap::ValueEnum;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Quoting {
    /// RFC 4180: a quotation mark within quotes is written twice.
    #[default]
    Double,
    /// Within quotes, \" is a quotation mark and \\ a backslash.
    Backslash,
    /// PostgreSQL's COPY and MySQL: escapes like \n and \\ count in every cell, and \N is a missing value.
    Escaped,
    /// Quotation marks are ordinary characters.
    None,
}

/// What is wrong with a cell's quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuoteError {
    #[error("a quotation mark is not closed: within a cell it is written twice")]
    Unclosed,
    #[error("text follows a closing quotation mark: within a cell it is written twice")]
    TrailingText,
    #[error("a backslash in quotes escapes neither a quotation mark nor a backslash")]
    UnknownEscape,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Start,
    Open,
    Escaped,
    Closed,
}

/// Follows the raw bytes of one quoted cell.
pub(super) struct QuoteCheck {
    separator: u8,
    has_escapes: bool,
    state: State,
    /// Blanks behind the closing quote.
    padding: usize,
    error: Option<QuoteError>,
}

impl QuoteCheck {
    pub(super) fn new(separator: u8, quoting: Quoting) -> Self {
        Self {
            separator,
            has_escapes: quoting == Quoting::Backslash,
            state: State::Start,
            padding: 0,
            error: None,
        }
    }

    pub(super) fn feed(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            match (self.state, byte) {
                (State::Start, _) | (State::Escaped, b'"' | b'\\') => self.state = State::Open,
                (State::Escaped, _) => {
                    (self.state, self.error) = (State::Open, Some(QuoteError::UnknownEscape));
                }
                (State::Open, b'"') => self.state = State::Closed,
                (State::Open, b'\\') if self.has_escapes => self.state = State::Escaped,
                (State::Open, _) | (State::Closed, b'\r' | b'\n') => {}
                (State::Closed, _) if byte == self.separator || self.error.is_some() => {}
                (State::Closed, b'"') if self.padding == 0 => self.state = State::Open,
                // MS-DOS ends a file with 0x1a.
                (State::Closed, b' ' | b'\t' | 0x1a) => self.padding += 1,
                (State::Closed, _) => self.error = Some(QuoteError::TrailingText),
            }
        }
    }

    /// Returns how many bytes at the end of the parsed cell are padding.
    pub(super) fn finish(self) -> Result<usize, QuoteError> {
        match self.error {
            Some(error) => Err(error),
            None if self.state == State::Closed => Ok(self.padding),
            None => Err(QuoteError::Unclosed),
        }
    }
}
