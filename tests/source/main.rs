//! Checks that read the source: layers, documented limits and the public API.

mod layers;
mod limits_page;
mod public_api;
