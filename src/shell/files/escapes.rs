//! Decodes a cell of [`Quoting::Escaped`](super::quoting::Quoting::Escaped), which `csv_core` cannot.

use super::quoting::QuoteError;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Start,
    Bare,
    Quoted,
    Closed,
}

pub(super) struct EscapedCell {
    separator: u8,
    state: State,
    is_escaping: bool,
    is_null: bool,
    text: Vec<u8>,
    error: Option<QuoteError>,
}

impl EscapedCell {
    pub(super) fn new(separator: u8) -> Self {
        // Neither database quotes the cells between tabs.
        let state = if separator == b'\t' { State::Bare } else { State::Start };
        Self { separator, state, is_escaping: false, is_null: false, text: Vec::new(), error: None }
    }

    /// Takes the next byte. If that ends the cell, returns whether it also ends the row.
    pub(super) fn feed(&mut self, byte: u8) -> Option<bool> {
        match (self.state, byte) {
            _ if std::mem::take(&mut self.is_escaping) => {
                self.is_null = byte == b'N' && self.text.is_empty();
                self.text.push(unescape(byte));
            }
            (State::Start, b'"') => self.state = State::Quoted,
            (State::Quoted, b'"') => self.state = State::Closed,
            (State::Closed, b'"') => {
                self.state = State::Quoted;
                self.text.push(byte);
            }
            (State::Start | State::Bare | State::Closed, b'\r' | b'\n') => return Some(true),
            (State::Start | State::Bare | State::Closed, _) if byte == self.separator => return Some(false),
            (State::Closed, _) => self.error = Some(QuoteError::TrailingText),
            (state, _) => {
                self.state = if state == State::Start { State::Bare } else { state };
                self.is_escaping = byte == b'\\';
                self.text.extend((!self.is_escaping).then_some(byte));
            }
        }
        None
    }

    /// The text, which is empty for `\N`, and what is wrong with it.
    pub(super) fn finish(mut self) -> (Vec<u8>, Option<QuoteError>) {
        if self.is_null && self.text.len() == 1 {
            self.text.clear();
        }
        self.text.extend(self.is_escaping.then_some(b'\\'));
        (self.text, self.error.or((self.state == State::Quoted).then_some(QuoteError::Unclosed)))
    }
}

fn unescape(byte: u8) -> u8 {
    match byte {
        b'0' => 0,
        b'b' => 0x08,
        b't' => b'\t',
        b'n' => b'\n',
        b'v' => 0x0b,
        b'f' => 0x0c,
        b'r' => b'\r',
        b'Z' => 0x1a,
        other => other,
    }
}
