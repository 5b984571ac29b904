//! The example `bank` of commit `f32e9b9`, with its tests. It is frozen: every later version must compile and run it.

#[allow(dead_code, reason = "its main function only has to compile")]
#[path = "released/0.2/bank.rs"]
mod bank;
