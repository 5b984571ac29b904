//! Contains the panics with which the Parquet and workbook libraries answer some damaged files.

use std::{
    cell::Cell,
    fmt::Display,
    panic::{self, AssertUnwindSafe},
    sync::Once,
};

thread_local!(static IS_CONTAINED: Cell<bool> = const { Cell::new(false) });

/// Calls a library, and makes an error of its panic. The panic hook does not see it: it would print a backtrace, or end a fuzzer.
pub(super) fn contain<T, E: Display>(call: impl FnOnce() -> Result<T, E>) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let outer = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !IS_CONTAINED.get() {
                outer(panic);
            }
        }));
    });
    let was_contained = IS_CONTAINED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(call));
    IS_CONTAINED.set(was_contained);
    result
        .map_err(|_| "it is damaged, or uses a feature that is not supported".to_owned())?
        .map_err(|error| error.to_string())
}
