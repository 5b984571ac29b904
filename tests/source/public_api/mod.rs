//! The public API of the workspace's libraries: a golden listing for review, and frozen baselines that it must stay
//! compatible with.
//!
//! `UPDATE_GOLDEN=1 cargo test --no-default-features --test source public_api` rewrites the listing, never a baseline. The listing
//! comes from the source, so it covers every feature without building any. It does not show auto traits (`Send`, `Sync`).

mod cases;
mod compatibility;
mod features;
mod listing;
mod macros;
mod modules;
mod signature;

use std::{env, fs, path::Path};

use modules::Crate;

const CRATES: [(&str, &str); 3] =
    [("kotoba_db_cluster", "."), ("kotoba_db_cluster_proto", "proto"), ("kotoba_sim", "sim")];
const GOLDEN: &str = "tests/golden/public-api.txt";
const BASELINES: [&str; 3] = [
    "tests/golden/public-api-0.1.txt",
    "tests/golden/public-api-0.2.txt",
    "tests/golden/public-api-4e3137c6.txt",
];

#[test]
fn the_public_api_is_compatible_with_every_baseline_and_matches_its_listing() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |path: &Path| fs::read_to_string(root.join(path)).ok();
    let crates = CRATES.map(|(name, directory)| Crate::load(name, Path::new(directory), &read));
    let current: String = crates.iter().map(listing::text).collect();
    if env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(root.join(GOLDEN), &current).expect("the golden file is writable");
    }

    for name in BASELINES {
        let baseline = read(Path::new(name)).expect("the baseline exists");
        assert!(baseline.lines().count() > 1_000, "{name} is truncated");
        let breaks = compatibility::breaks(&baseline, &crates);
        assert!(breaks.is_empty(), "breaking changes against {name}:\n{}", breaks.join("\n"));
    }

    let golden = read(Path::new(GOLDEN)).expect("the golden file exists");
    let difference = current.lines().zip(golden.lines()).find(|(current, golden)| current != golden);
    assert!(
        current == golden,
        "{GOLDEN} is out of date; run with UPDATE_GOLDEN=1. First difference: {difference:?}"
    );
}
