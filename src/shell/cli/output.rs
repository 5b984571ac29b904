//! Standard output is data, standard error is messages.

use std::io::{self, Write};

use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::Value as Json;
use unicode_width::UnicodeWidthStr as _;

use super::args::Output;

/// Writes a message to standard error.
pub(super) fn message(line: &str) {
    // The error cannot be reported if standard error is closed.
    let _ = writeln!(io::stderr().lock(), "{line}");
}

/// Writes to standard output, and ignores a closed pipe.
pub(super) fn write(bytes: &[u8]) -> Result<(), ClusterError> {
    let mut stdout = io::stdout().lock();
    whole(stdout.write_all(bytes).and_then(|()| stdout.flush()))
}

/// Writes one line to standard output.
pub(super) fn line(text: &str) -> Result<(), ClusterError> {
    write(format!("{text}\n").as_bytes())
}

/// A closed pipe (`| head`) is not an error.
pub(super) fn whole(result: io::Result<()>) -> Result<(), ClusterError> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(ClusterError::new(ErrorCode::File, format!("cannot write to standard output: {error}")))
        }
        _ => Ok(()),
    }
}

/// Prints a result in the form that was asked for.
pub(super) fn print(output: Output, json: &Json, table: impl FnOnce() -> String) -> Result<(), ClusterError> {
    match output {
        Output::Json => line(&json.to_string()),
        Output::Table => line(table().trim_end_matches('\n')),
    }
}

/// Aligns columns two spaces apart, without padding the last one. Control characters are escaped, so that data cannot control the terminal.
pub(super) fn columns(rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| visible(cell)).collect()).collect();
    let mut widths = Vec::new();
    for row in &rows {
        widths.resize(widths.len().max(row.len()), 0);
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.width());
        }
    }
    let mut text = String::new();
    for row in &rows {
        let mut line = String::new();
        let mut gap = 0;
        for (width, cell) in widths.iter().zip(row) {
            line.extend(std::iter::repeat_n(' ', gap));
            line.push_str(cell);
            gap = width - cell.width() + 2;
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// The text with its control characters as escapes.
pub(super) fn visible(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}

/// Makes a row of displayable values.
macro_rules! row {
    ($($cell:expr),* $(,)?) => { vec![$($cell.to_string()),*] };
}
pub(super) use row;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_by_display_width() {
        let rows = [row!["id", "name"], row![7, "é"], row![123, ""]];
        assert_eq!(columns(&rows), "id   name\n7    é\n123\n");
        let rows = [row!["言葉", 1], row!["e\u{301}", 2], row!["word", 3]];
        assert_eq!(columns(&rows), "言葉  1\ne\u{301}     2\nword  3\n");
    }

    #[test]
    fn a_cell_may_be_of_any_length() {
        let long = "x".repeat(70_000);
        let rows = [row!["a", long], row![long, "b"]];
        let text = columns(&rows);
        assert_eq!(text.lines().next(), Some(format!("a{}{long}", " ".repeat(70_001)).as_str()));
        assert!(text.ends_with("x  b\n"));
    }

    #[test]
    fn control_characters_in_data_are_escaped() {
        assert_eq!(columns(&[row!["\u{1b}[31mred\r\n", "é\u{9b}"]]), "\\u{1b}[31mred\\r\\n  é\\u{9b}\n");
    }
}
