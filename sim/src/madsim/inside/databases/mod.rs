//! The workloads of `--databases`.

pub(super) mod access;
mod jobs;
pub(super) mod repartitioning;
pub(super) mod tenants;
