//! A hook through which a simulator sees the steps of pure state machines on its thread.
//!
//! Nothing is recorded before [`set_recording`], and the machines never read the journal.

use std::{any::Any, cell::RefCell};

thread_local! {
    static RECORDS: RefCell<Option<Vec<Box<dyn Any>>>> = const { RefCell::new(None) };
}

/// Starts or ends the recording, and drops what was recorded.
pub fn set_recording(is_recording: bool) {
    RECORDS.set(is_recording.then(Vec::new));
}

/// Appends a record, which is made only while recording.
pub fn record<T: Any>(make: impl FnOnce() -> T) {
    RECORDS.with_borrow_mut(|records| records.as_mut().map(|records| records.push(Box::new(make()))));
}

/// Removes the records of one type, in order.
#[must_use]
pub fn take<T: Any>() -> Vec<Box<T>> {
    RECORDS.with_borrow_mut(|records| {
        let taken = records.iter_mut().flat_map(|records| records.extract_if(.., |record| record.is::<T>()));
        taken.flat_map(|record| record.downcast()).collect()
    })
}
