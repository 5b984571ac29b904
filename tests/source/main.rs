//! Checks that read the source: layers, documented limits, the public API and what the simulator calls.

mod layers;
mod limits_page;
mod public_api;
mod simulated_procedures;
