//! Clusters of real `kotoba-cluster` processes under faults: kills, pauses, deleted directories, wrong commands.
//! `docs/internals/testing.md` has the rules for these tests.
//!
//! Every wait polls for what it waits for and has a deadline; no sleep decides a test. Clusters run side
//! by side, except those of the module `exclusive`.
#![allow(clippy::disallowed_methods, reason = "tests of real processes live in real time")]
#![allow(clippy::print_stderr, reason = "a failed test shows what its processes said")]

mod all_killed;
mod altered_state;
mod applications;
mod archive;
mod archive_s3;
mod automatic_partitions;
mod backup;
mod bad_luck;
mod bolt;
mod branches;
mod bulk_load;
mod certificates;
mod checks;
mod cli_usage;
mod cluster_secret;
mod command;
mod commits;
mod committed_states;
mod conflicts;
mod constraints;
mod damaged_log;
mod databases;
mod destruction;
mod disk_budget;
mod effects;
mod erasure;
mod eventual_writes;
mod exclusive;
mod feed_bounds;
mod file_modes;
mod full_disk;
mod harness;
mod history;
mod http;
mod identity;
mod imports;
mod load;
mod load_csv;
mod long_statements;
mod many_connections;
mod member_authentication;
mod members;
mod metrics;
mod moved_node;
mod notifications;
mod numeric_ids;
mod page;
mod probes;
mod projection;
mod prompt;
mod rebuild;
mod recover;
mod reflection;
mod refused_values;
mod regions;
mod released;
mod restored_constraints;
mod restored_history;
mod retention;
mod roles;
mod search;
mod spread_leaders;
mod spread_partitions;
mod standalone;
mod stopped_node;
mod supervised;
mod tenants;
mod texts;
mod tie_breaker;
mod tutorial;
mod unknown_outcome;
mod upgrade;
mod users;
mod value_limits;
mod whole_cluster;
mod wiped_node;
mod zones;

use std::path::{Path, PathBuf};

/// The program under test.
fn program() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_kotoba-cluster")).to_owned()
}
