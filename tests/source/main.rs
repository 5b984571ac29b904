//! Checks that read the source: layers, documented limits, the manual's links, and what the simulator calls.

mod layers;
mod limits_page;
mod links;
mod simulated_procedures;
