//! User input in messages, which must stay short however long the input is.

use std::borrow::Cow;

/// Bytes of input that a message quotes.
pub(crate) const EXCERPT_BYTES_MAX: usize = 200;

/// The text, or its beginning and `...`.
pub fn excerpt(text: &str) -> Cow<'_, str> {
    if text.len() <= EXCERPT_BYTES_MAX {
        return text.into();
    }
    format!("{}...", &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)]).into()
}
