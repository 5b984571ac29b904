//! Rate-limited snapshot transfers, and a snapshot that is corrupted before it is sent.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use tokio::time::sleep;

use crate::{
    harness::{Cluster, eventually},
    texts::{self, TEXT_BYTES},
};

/// The log is compacted as soon as it is applied, so a wiped node needs a snapshot.
pub(crate) const SETTINGS: &str = "[raft]\nkeep_bytes = 0\n[store]\npersist_interval = \"100ms\"\n\
    [network]\nsnapshot_bytes_per_second = 1048576\n";
const FORGETTING: Duration = Duration::from_secs(2);
/// Four megabytes together.
const TEXTS: u64 = 8;

/// Changes a letter of the last text in a snapshot.
fn spoil(snapshot: &Path) {
    let file = File::options().read(true).write(true).open(snapshot).expect("a file of a node");
    let place = file.metadata().expect("its length").len() - TEXT_BYTES as u64 / 2;
    let mut letter = [0];
    file.read_exact_at(&mut letter, place).expect("within the file");
    file.write_all_at(&[letter[0] ^ 1], place).expect("within the file");
}

impl Cluster {
    /// The snapshot with the texts, as soon as one of the first two nodes has built it.
    fn built_snapshot(&self) -> Option<PathBuf> {
        let directories = self.nodes[..2].iter().map(|node| node.data_dir.join("snapshots"));
        let mut files = directories.filter_map(|path| fs::read_dir(path).ok()).flatten().flatten();
        let built = |file: &fs::DirEntry| {
            let whole = file.metadata().is_ok_and(|metadata| metadata.len() > TEXTS * TEXT_BYTES as u64);
            whole && file.file_name().to_string_lossy().starts_with("built-")
        };
        files.find(built).map(|file| file.path())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn snapshots_obey_the_rate_limit_and_are_resent_after_corruption() {
    let mut cluster = Cluster::prepare(3, 1);
    (0..3).for_each(|node| cluster.launch_with_settings(node, SETTINGS));
    cluster.until_serving().await;
    let client = cluster.client(Duration::from_secs(30)).await;
    for nth in 0..TEXTS {
        client.execute(texts::create(nth), None).await.expect("a serving cluster");
    }
    cluster.kill(2);
    cluster.wipe(2);
    sleep(FORGETTING).await;

    let begun = Instant::now();
    cluster.launch_with_settings(2, SETTINGS);
    let built = eventually("snapshot", Duration::from_secs(60), async || {
        cluster.built_snapshot().ok_or_else(|| "nobody has built one".to_owned())
    });
    // Its last part leaves seconds later.
    spoil(&built.await);

    // It waits for the replica that has no state yet.
    cluster.check_digests().await;
    cluster.until_caught_up(2).await;
    // Twice four megabytes at one a second; the first part leaves at once.
    assert!(begun.elapsed() >= Duration::from_secs(6), "it took only {:?}", begun.elapsed());
    let told = |node: usize, what: &str| cluster.log_of(node).contains(what);
    assert!(told(2, "a snapshot that arrived is fetched again"));
    assert!((0..2).any(|node| told(node, "a snapshot is built again, because it is damaged")));
    cluster.finish();
}
