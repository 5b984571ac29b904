//! The simulator and the model checker, inside the test's process.

mod causes;
mod clocks;
mod embedded;
mod locks;
#[path = "../../../examples/locks/machine.rs"]
mod machine;
mod model;
