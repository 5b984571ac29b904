//! Checks that read the source: layers, documented limits, and what the simulator calls.

mod layers;
mod limits_page;
mod simulated_procedures;
