//! `LOAD CSV`.

use super::{
    ast::{ClauseKind, LoadCsv},
    cursor::Cursor,
    lexer::Token,
};
use crate::{CsvFormat, Error};

impl Cursor<'_> {
    /// What follows `LOAD`.
    pub(super) fn load_csv(&mut self) -> Result<ClauseKind, Error> {
        self.expect_word("CSV")?;
        let has_headers = self.eat_words(&["WITH", "HEADERS"]);
        self.expect_word("FROM")?;
        let url = self.expression()?;
        self.expect_word("AS")?;
        let variable = self.name("a variable")?;
        let separator = if self.eat_word("FIELDTERMINATOR") { Some(self.field_terminator()?) } else { None };
        let format = CsvFormat { has_headers, separator };
        let needs_position = self.calls_csv_function();
        Ok(ClauseKind::LoadCsv(Box::new(LoadCsv { url, variable, format, needs_position })))
    }

    fn field_terminator(&mut self) -> Result<u8, Error> {
        let Token::Text(text) = self.peek() else { return Err(self.unexpected("a string, such as ';'")) };
        match *text.as_bytes() {
            [separator] if !b"\"\r\n".contains(&separator) => {
                self.at += 1;
                Ok(separator)
            }
            _ => {
                let message = r"FIELDTERMINATOR is one ASCII character other than a quote or a line end, such as ';' or '\t'";
                Err(Error::syntax("UnexpectedSyntax", self.offset(), message))
            }
        }
    }
}
