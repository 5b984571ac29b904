//! Bounds on steps of an expression that cannot be interrupted.

use std::cell::Cell;

use kotoba_base::limits::{EXPRESSION_BYTES_MAX, EXPRESSION_ITEMS_MAX};

use crate::model::{error::Error, meter::Meter, value::Value};

/// The nested loops over lists that are running.
#[derive(Debug, Default)]
pub(crate) struct Loops {
    depth: Cell<usize>,
    /// Since the outermost one began.
    items: Cell<usize>,
}

/// One of them, until it is dropped.
pub(crate) struct Loop<'a>(&'a Loops);

impl Loops {
    /// Begins a loop. Without a monitor nothing could cancel it, so its length is bounded.
    pub(crate) fn enter(&self, items: usize, meter: &Meter) -> Result<Loop<'_>, Error> {
        self.items.set(items.saturating_add(if self.depth.get() == 0 { 0 } else { self.items.get() }));
        if self.items.get() > EXPRESSION_ITEMS_MAX && meter.monitor().is_none() {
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

/// Builds a text of about this length, if the limits allow it.
pub(crate) fn build_text(
    maker: &str,
    bytes: usize,
    meter: &Meter,
    build: impl FnOnce() -> String,
) -> Result<Value, Error> {
    if bytes <= EXPRESSION_BYTES_MAX {
        // The text is copied once more into its shared allocation.
        let reservation = meter.reserve(2 * bytes, maker)?;
        let text = Value::String(build().into());
        drop(reservation);
        return meter.adopt(text, maker);
    }
    let message = format!(
        "{maker} would make a value of more than {} MiB: keep its parts in rows",
        EXPRESSION_BYTES_MAX >> 20
    );
    Err(Error::run(Error::MEMORY, "", message))
}
