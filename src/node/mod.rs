//! The shell around the pure core: one driver loop per node, streams to its peers, gRPC services.

#[cfg_attr(madsim, expect(dead_code, reason = "the simulator's nodes are given no commands"))]
pub(crate) mod backup;
pub(crate) mod bootstrap;
pub(crate) mod data_dir;
pub(crate) mod driver;
pub(crate) mod handle;
#[cfg(not(madsim))]
mod load_csv;
pub(crate) mod monitor;
pub(crate) mod peers;
pub(crate) mod probe;
pub(crate) mod queue;
pub(crate) mod reads;
pub(crate) mod routing;
pub(crate) mod service;
pub(crate) mod start;
pub(crate) mod state;
pub(crate) mod txn;
pub(crate) mod users;
pub(crate) mod writes;
