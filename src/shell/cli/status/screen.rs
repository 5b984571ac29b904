//! What `status --watch` draws on a terminal: as much as fits, what needs attention first.

use std::io::{self, IsTerminal as _};

use kotoba_rpc::error::ClusterError;

use crate::output;

/// The size to assume if the terminal reports none.
const USUAL_SIZE: (usize, usize) = (24, 80);

/// The terminal's alternate screen. Dropping it restores the normal one.
#[derive(Debug)]
pub(super) struct Screen(());

impl Screen {
    /// Enters the alternate screen, if standard output is a terminal.
    pub(super) fn take() -> Result<Option<Self>, ClusterError> {
        if !io::stdout().is_terminal() {
            return Ok(None);
        }
        // Switches to the alternate screen and hides the cursor.
        output::write(b"\x1b[?1049h\x1b[?25l")?;
        Ok(Some(Self(())))
    }

    /// The current rows and columns.
    pub(super) fn size(&self) -> (usize, usize) {
        match rustix::termios::tcgetwinsize(io::stdout()) {
            Ok(size) if size.ws_row > 0 && size.ws_col > 0 => (size.ws_row.into(), size.ws_col.into()),
            Ok(_) | Err(_) => USUAL_SIZE,
        }
    }

    /// Shows these lines, from the top.
    pub(super) fn draw(&self, text: &str) -> Result<(), ClusterError> {
        output::write(frame(text, self.size()).as_bytes())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // There is nothing to restore if the terminal is gone.
        let _ = output::write(b"\x1b[?25h\x1b[?1049l");
    }
}

/// The bytes that overwrite the screen without flicker. Lines are truncated, since a wrapped one would push others off the screen.
fn frame(text: &str, (rows, columns): (usize, usize)) -> String {
    let mut frame = "\x1b[H".to_owned();
    for (at, line) in text.lines().take(rows).enumerate() {
        if at > 0 {
            frame.push_str("\r\n");
        }
        frame.extend(line.chars().take(columns));
        frame.push_str("\x1b[K");
    }
    frame + "\x1b[J"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_fits_the_screen() {
        let text = "a long line\nb\nc\nd\n";
        assert_eq!(frame(text, (3, 6)), "\x1b[Ha long\x1b[K\r\nb\x1b[K\r\nc\x1b[K\x1b[J");
        assert_eq!(frame("", (3, 6)), "\x1b[H\x1b[J");
    }
}
