//! What one expression may take. It cannot give way or be cancelled, so everybody on its thread waits for it.

use std::cell::Cell;

use super::super::{error::Error, value::Value};
use crate::limits::{EXPRESSION_BYTES_MAX, EXPRESSION_ITEMS_MAX};

/// Loops over lists that are under way, one inside the other.
#[derive(Debug, Default)]
pub(super) struct Loops {
    depth: Cell<usize>,
    /// Since the outermost one began.
    items: Cell<usize>,
}

/// One of them, until it is dropped.
pub(super) struct Loop<'a>(&'a Loops);

impl Loops {
    pub(super) fn enter(&self, items: usize) -> Result<Loop<'_>, Error> {
        self.items.set(items + if self.depth.get() == 0 { 0 } else { self.items.get() });
        if self.items.get() > EXPRESSION_ITEMS_MAX {
            let message = format!(
                "An expression goes through more than {EXPRESSION_ITEMS_MAX} items of lists: make rows of them with UNWIND"
            );
            return Err(Error::run(Error::ARGUMENT, "", message));
        }
        self.depth.update(|depth| depth + 1);
        Ok(Loop(self))
    }
}

impl Drop for Loop<'_> {
    fn drop(&mut self) {
        self.0.depth.update(|depth| depth - 1);
    }
}

/// Bytes that are copied where a value is joined to another one.
pub(super) fn length(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::List(items) => size_of_val(&items[..]),
        _ => 0,
    }
}

/// Refuses a value before it is made.
pub(super) fn check_bytes(maker: &str, bytes: usize) -> Result<(), Error> {
    if bytes <= EXPRESSION_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "{maker} would make a value of more than {} MiB: keep its parts in rows",
        EXPRESSION_BYTES_MAX >> 20
    );
    Err(Error::run(Error::MEMORY, "", message))
}
