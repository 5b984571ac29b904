//! The simulator and the model checker, inside the test's process.

mod clocks;
mod embedded;
mod model;
