//! The fuzz targets, as plain functions of bytes.
//!
//! A target's body reads its input as a list of choices, drives a part of the product with them and
//! asserts what must hold. It knows nothing of libFuzzer: `fuzz_targets/` makes a program of each
//! body, and the test below runs every checked-in seed through it on a stable toolchain. A body returns
//! the [`Situations`] that its input reached, so that the test can tell that the seeds still reach what
//! they are for.
//!
//! | target | drives | against |
//! |---|---|---|
//! | [`raft_step`] | one `raft::Replica` | the contract: no promise before its write |
//! | [`wire_decode`] | every decoder of bytes from the network or a disk | round trips |
//! | [`wal_recover`] | recovery of the log, from damaged and forged disks | everything that was ever written |
//! | [`graph_ops`] | the graph's state machine, sessions, snapshots | a naive reference model |
//! | [`world`] | a cluster in the simulator's world | all of the simulator's checks |
//! | [`bolt_talk`] | one `bolt::Connection` | one answer to each message; values come back as they were sent |
//! | [`cypher_run`] | the parser, planner and executor | resource limits, counters, a second plan |
//! | [`temporal_text`] | temporal parsers and arithmetic | round trips and algebraic laws |
//! | [`import_read`] | the readers of `import` | `export`, other encodings, graphs with known contents |
//! | [`txn_decode`] | transaction messages between nodes | encoding again, other page sizes, other replicas |
//! | [`service_decode`] | a service's packets, client protocol, entries, snapshots and files | no harm from a client |
//! | [`backup_decode`] | archives, backups and registers | bounded memory; round trips |
//! | [`node_decode`] | a node's identity, queue and vector indexes; cursors and headers | what is accepted can be used |

#[cfg(feature = "backup_decode")]
pub mod backup_decode;
#[cfg(feature = "bolt_talk")]
pub mod bolt_talk;
#[cfg(any(feature = "cypher_run", feature = "txn_decode"))]
#[cfg_attr(not(feature = "cypher_run"), allow(dead_code, reason = "fragments need only the monitor"))]
mod budget;
#[cfg_attr(not(feature = "default"), allow(dead_code, reason = "each target uses only some methods"))]
mod choices;
#[cfg(feature = "cypher_run")]
pub mod cypher_run;
#[cfg(any(feature = "backup_decode", feature = "node_decode", feature = "service_decode"))]
mod edit;
#[cfg(feature = "graph_ops")]
pub mod graph_ops;
#[cfg(any(
    feature = "backup_decode",
    feature = "cypher_run",
    feature = "import_read",
    feature = "node_decode",
    feature = "service_decode",
    feature = "txn_decode"
))]
mod heap;
#[cfg(feature = "import_read")]
pub mod import_read;
#[cfg(test)]
mod mutation;
#[cfg(feature = "node_decode")]
pub mod node_decode;
#[cfg(feature = "raft_step")]
pub mod raft_step;
mod rng;
pub mod seeds;
#[cfg(feature = "service_decode")]
pub mod service_decode;
mod situations;
#[cfg(feature = "temporal_text")]
pub mod temporal_text;
#[cfg(feature = "txn_decode")]
pub mod txn_decode;
#[cfg(feature = "wal_recover")]
pub mod wal_recover;
#[cfg(feature = "wire_decode")]
pub mod wire_decode;
#[cfg(feature = "world")]
pub mod world;

pub use situations::Situations;

/// The program of a target. Only `cargo fuzz` links libFuzzer.
#[macro_export]
macro_rules! program {
    ($target:ident) => {
        #[cfg(fuzzing)]
        libfuzzer_sys::fuzz_target!(|data: &[u8]| {
            $crate::$target::run(data);
        });

        #[cfg(not(fuzzing))]
        fn main() -> Result<(), &'static str> {
            Err(concat!("built without libFuzzer; next: fuzz/run ", stringify!($target)))
        }
    };
}

/// One target: its name, its body, and what its seeds must reach together.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its name, which is also that of its seeds' folder.
    pub name: &'static str,
    /// Its body.
    pub run: fn(&[u8]) -> Situations,
    /// Every situation it knows.
    pub situations: &'static [&'static str],
    /// The longest input that is of use.
    pub bytes_max: usize,
}

/// All targets whose Cargo feature is enabled.
pub const TARGETS: &[Target] = &[
    #[cfg(feature = "raft_step")]
    Target { name: "raft_step", run: raft_step::run, situations: raft_step::SITUATIONS, bytes_max: 4096 },
    #[cfg(feature = "graph_ops")]
    Target { name: "graph_ops", run: graph_ops::run, situations: graph_ops::SITUATIONS, bytes_max: 4096 },
    #[cfg(feature = "wire_decode")]
    Target {
        name: "wire_decode",
        run: wire_decode::run,
        situations: wire_decode::SITUATIONS,
        bytes_max: 4096,
    },
    #[cfg(feature = "wal_recover")]
    Target {
        name: "wal_recover",
        run: wal_recover::run,
        situations: wal_recover::SITUATIONS,
        bytes_max: 4096,
    },
    #[cfg(feature = "world")]
    Target { name: "world", run: world::run, situations: world::SITUATIONS, bytes_max: 4096 },
    #[cfg(feature = "bolt_talk")]
    Target { name: "bolt_talk", run: bolt_talk::run, situations: bolt_talk::SITUATIONS, bytes_max: 4096 },
    #[cfg(feature = "cypher_run")]
    Target { name: "cypher_run", run: cypher_run::run, situations: cypher_run::SITUATIONS, bytes_max: 4096 },
    #[cfg(feature = "temporal_text")]
    Target {
        name: "temporal_text",
        run: temporal_text::run,
        situations: temporal_text::SITUATIONS,
        bytes_max: 4096,
    },
    #[cfg(feature = "import_read")]
    Target {
        name: "import_read",
        run: import_read::run,
        situations: import_read::SITUATIONS,
        bytes_max: 4096,
    },
    #[cfg(feature = "txn_decode")]
    Target { name: "txn_decode", run: txn_decode::run, situations: txn_decode::SITUATIONS, bytes_max: 4096 },
    #[cfg(feature = "service_decode")]
    Target {
        name: "service_decode",
        run: service_decode::run,
        situations: service_decode::SITUATIONS,
        bytes_max: 1024,
    },
    #[cfg(feature = "backup_decode")]
    Target {
        name: "backup_decode",
        run: backup_decode::run,
        situations: backup_decode::SITUATIONS,
        bytes_max: 1024,
    },
    #[cfg(feature = "node_decode")]
    Target {
        name: "node_decode",
        run: node_decode::run,
        situations: node_decode::SITUATIONS,
        bytes_max: 512,
    },
];

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path, process::Command};

    use super::*;

    /// All seeds of a target together.
    const SEED_BYTES_MAX: usize = 16 << 10;

    #[test]
    fn every_seed_passes_and_together_they_reach_every_situation() {
        for target in TARGETS {
            let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds").join(target.name);
            let (mut reached, mut bytes, mut count) = (Situations::default(), 0, 0);
            for file in fs::read_dir(&folder).expect("each target has seeds") {
                let path = file.expect("a folder is listed").path();
                let input = fs::read(&path).expect("a seed is read");
                assert!(input.len() <= target.bytes_max, "{} is too long", path.display());
                reached.merge(&(target.run)(&input));
                bytes += input.len();
                count += 1;
            }
            let (reached, known): (BTreeSet<_>, BTreeSet<_>) =
                (reached.iter().collect(), target.situations.iter().copied().collect());
            assert_eq!(reached, known, "{}: what the seeds reach, and what they are for", target.name);
            assert!(count > 0 && bytes <= SEED_BYTES_MAX, "{}: {count} seeds of {bytes} bytes", target.name);
        }
    }

    /// `wire_decode` needs the generated protobuf code, whose crate also holds the gRPC services. The others fuzz
    /// private parts of the node.
    #[test]
    fn only_targets_that_need_it_depend_on_tonic() {
        for target in TARGETS {
            let tree = Command::new(env!("CARGO"))
                .args(["tree", "--frozen", "--edges=no-dev", "--prefix=none", "--no-default-features"])
                .args(["--package", "kotoba-fuzz", "--features", target.name])
                .output()
                .expect("cargo starts");
            assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
            let crates = String::from_utf8_lossy(&tree.stdout);
            let has_tonic = crates.lines().any(|line| line.starts_with("tonic "));
            let needs_tonic = matches!(
                target.name,
                "wire_decode" | "backup_decode" | "import_read" | "node_decode" | "txn_decode"
            );
            assert_eq!(has_tonic, needs_tonic, "{} depends on:\n{crates}", target.name);
        }
    }

    /// The empty input is valid too.
    #[test]
    fn no_input_at_all_passes() {
        for target in TARGETS {
            let _reached = (target.run)(&[]);
        }
    }
}
