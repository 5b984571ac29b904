//! The background tasks that remove expired history.

pub(crate) mod horizon;
pub(crate) mod purge;
