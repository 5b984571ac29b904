//! Services in memory, and servers on real ports and files.

mod clients;
mod machines;
mod memory;
mod ports;
mod safety;
mod server;
