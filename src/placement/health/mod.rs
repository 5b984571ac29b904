//! Which nodes are sick and which links are broken.

mod view;

pub(crate) use view::{Cause, HealthView};
