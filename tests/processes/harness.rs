//! The test harness: a cluster of real processes on loopback ports, with fault injection.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, File, OpenOptions},
    net::{Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicU16, Ordering},
    },
    time::{Duration, Instant},
};

use kotoba_db_cluster::client::{Client, ClientOptions, v1};
use kotoba_db_cluster_proto::v1::{
    cluster_service_client::ClusterServiceClient, peer_service_client::PeerServiceClient,
};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use crate::{
    command::{Finished, Killed, run, without_settings},
    program,
};

/// The polling interval.
pub(crate) const POLL: Duration = Duration::from_millis(25);
/// How long a cluster may take to come up, elect and catch up; far more than it needs.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(45);
/// The timeout of one request to one node.
const ASK: Duration = Duration::from_secs(3);
/// Lines of each process' log that a failed test shows.
const LOG_LINES_SHOWN: usize = 60;

/// A Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    Meta,
    Partition(u32),
}

/// One node's process.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) data_dir: PathBuf,
    log: PathBuf,
    process: Option<Killed>,
    paused: bool,
}

/// Processes that form a cluster. Killed when dropped.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    partitions: u32,
    dir: TempDir,
    _share: Share,
}

/// Clusters run side by side, as many as there are test threads, unless one needs the machine to itself.
static MACHINE: RwLock<()> = RwLock::new(());

#[derive(Debug)]
enum Share {
    Shared { _guard: RwLockReadGuard<'static, ()> },
    Exclusive { _guard: RwLockWriteGuard<'static, ()> },
}

impl Share {
    /// The test harness names each thread after its test.
    fn of_this_test() -> Self {
        if std::thread::current().name().is_some_and(|test| test.starts_with("exclusive::")) {
            Self::Exclusive { _guard: MACHINE.write().unwrap_or_else(PoisonError::into_inner) }
        } else {
            Self::Shared { _guard: MACHINE.read().unwrap_or_else(PoisonError::into_inner) }
        }
    }
}

/// Polls until `check` succeeds; panics with its last reason when the time is up. The pauses grow, because a check costs the nodes CPU
/// time.
pub(crate) async fn eventually<T>(
    what: &str,
    within: Duration,
    mut check: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let began = Instant::now();
    loop {
        match check().await {
            Ok(value) => return value,
            Err(reason) if began.elapsed() >= within => panic!("no {what} within {within:?}: {reason}"),
            Err(_) => sleep((began.elapsed() / 4).clamp(2 * POLL, 10 * POLL)).await,
        }
    }
}

/// A free port below the ephemeral range, so that a restarting node finds it free again.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let spread = u16::try_from(std::process::id().wrapping_mul(37) % 18_000).expect("below 18,000");
    (0..2_000)
        .map(|_| 12_000 + (spread + NEXT.fetch_add(1, Ordering::Relaxed)) % 20_000)
        .find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
        .expect("a free port")
}

/// `127.0.0.1:PORT` with a free port.
pub(crate) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// The generated client of one node, for requests that must not be routed to another.
pub(crate) fn service(address: &str) -> ClusterServiceClient<Channel> {
    let client = ClusterServiceClient::new(channel(address));
    client.max_decoding_message_size(64 << 20).max_encoding_message_size(64 << 20)
}

/// The peer service of one node.
pub(crate) fn peer_service(address: &str) -> PeerServiceClient<Channel> {
    PeerServiceClient::new(channel(address))
}

pub(crate) fn channel(address: &str) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address of ours");
    endpoint.connect_timeout(Duration::from_secs(1)).connect_lazy()
}

impl Cluster {
    /// Three nodes, started and serving.
    pub(crate) async fn start(partitions: u32) -> Self {
        let mut cluster = Self::prepare(3, partitions);
        for node in 0..cluster.nodes.len() {
            cluster.launch(node);
        }
        cluster.until_serving().await;
        cluster
    }

    /// Stops all nodes. The first one then has no peers and no directory.
    pub(crate) fn begin_anew(&mut self) {
        self.running().into_iter().for_each(|node| self.kill(node));
        for node in 0..self.nodes.len() {
            assert!(!self.log_of(node).contains("panicked"), "{}", self.log_of(node));
        }
        self.nodes.truncate(1);
        self.wipe(0);
    }

    /// Nodes that have addresses and directories, and do not run yet.
    pub(crate) fn prepare(nodes: usize, partitions: u32) -> Self {
        let share = Share::of_this_test();
        let dir = tempfile::tempdir().expect("a temporary directory");
        let node = |number: usize| {
            let id = format!("n{number}");
            Node {
                address: free_address(),
                data_dir: dir.path().join(&id),
                log: dir.path().join(format!("{id}.log")),
                process: None,
                paused: false,
                id,
            }
        };
        Self { nodes: (1..=nodes).map(node).collect(), partitions, dir, _share: share }
    }

    /// The command line of a node: the same at every start.
    pub(crate) fn command_line(&self, node: usize) -> Vec<String> {
        let own = &self.nodes[node];
        let others: Vec<&str> = self
            .nodes
            .iter()
            .filter(|other| other.id != own.id)
            .map(|other| other.address.as_str())
            .collect();
        let mut line = vec![
            format!("--node-id={}", own.id),
            format!("--address={}", own.address),
            format!("--data-dir={}", own.data_dir.display()),
        ];
        line.extend((self.partitions != AUTOMATIC).then(|| format!("--partitions={}", self.partitions)));
        if !others.is_empty() {
            line.push(format!("--peers={}", others.join(",")));
        }
        line
    }

    /// Another node under the id of this one, with an address and a directory of its own.
    pub(crate) fn add_second(&mut self, node: usize) -> usize {
        let id = self.nodes[node].id.clone();
        let name = format!("{id}-second");
        self.push(id, &name)
    }

    /// Another node, which does not run yet.
    pub(crate) fn add_node(&mut self, id: &str) -> usize {
        self.push(id.to_owned(), id)
    }

    fn push(&mut self, id: String, name: &str) -> usize {
        self.nodes.push(Node {
            address: free_address(),
            data_dir: self.dir.path().join(name),
            log: self.dir.path().join(format!("{name}.log")),
            process: None,
            paused: false,
            id,
        });
        self.nodes.len() - 1
    }

    /// Removes a stopped node from the harness.
    pub(crate) fn take_node(&mut self, node: usize) -> Node {
        let node = self.nodes.remove(node);
        assert!(node.process.is_none(), "{} still runs", node.id);
        node
    }

    /// Starts a node's process and does not wait for anything.
    pub(crate) fn launch(&mut self, node: usize) {
        let line = self.command_line(node);
        self.launch_with(node, &line);
    }

    /// Starts a node's process without peers.
    pub(crate) fn launch_alone(&mut self, node: usize) {
        let mut line = self.command_line(node);
        line.retain(|arg| !arg.starts_with("--peers"));
        self.launch_with(node, &line);
    }

    /// Starts a node with `settings` as its settings file.
    pub(crate) fn launch_with_settings(&mut self, node: usize, settings: &str) {
        let line = self.line_with_settings(node, settings);
        self.launch_with(node, &line);
    }

    /// The same for a process that can have no more than `files` open.
    pub(crate) fn launch_with_files(&mut self, node: usize, files: u32, settings: &str) {
        let line = self.line_with_settings(node, settings);
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("ulimit -n {files} && exec \"$0\" \"$@\"")]).arg(program());
        self.launch_by(node, shell, &line);
    }

    fn line_with_settings(&self, node: usize, settings: &str) -> Vec<String> {
        let path = self.path(&format!("settings-{node}.toml"));
        fs::write(&path, settings).expect("a temporary file");
        let mut line = self.command_line(node);
        line.push(format!("--config={}", path.display()));
        line
    }

    /// Starts a node's process with this command line.
    pub(crate) fn launch_with(&mut self, node: usize, line: &[impl AsRef<OsStr>]) {
        self.launch_by(node, Command::new(program()), line);
    }

    /// The same with another program, or another way to run it.
    pub(crate) fn launch_by(&mut self, node: usize, mut command: Command, line: &[impl AsRef<OsStr>]) {
        let node = &mut self.nodes[node];
        assert!(node.process.is_none(), "{} runs already", node.id);
        let log = OpenOptions::new().create(true).append(true).open(&node.log).expect("a log of ours");
        let copy = || log.try_clone().expect("another handle of the log");
        command.args(line).stdin(Stdio::null()).stdout(copy()).stderr(copy());
        without_settings(&mut command);
        node.process = Some(Killed(command.spawn().expect("the program starts")));
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        assert!(node.process.take().is_some(), "{} does not run", node.id);
        node.paused = false;
    }

    /// Deletes a stopped node's data directory.
    pub(crate) fn wipe(&mut self, node: usize) {
        let node = &self.nodes[node];
        assert!(node.process.is_none(), "{} still runs", node.id);
        fs::remove_dir_all(&node.data_dir).expect("a directory of ours");
    }

    /// Sends SIGSTOP.
    pub(crate) fn pause(&mut self, node: usize) {
        self.signal(node, Signal::STOP);
        self.nodes[node].paused = true;
    }

    /// Sends SIGCONT.
    pub(crate) fn resume(&mut self, node: usize) {
        self.signal(node, Signal::CONT);
        self.nodes[node].paused = false;
    }

    /// Stops a process gracefully, and waits for it to exit.
    pub(crate) async fn terminate(&mut self, node: usize) -> i32 {
        self.signal(node, Signal::TERM);
        self.ended(node).await
    }

    /// Waits until a process exits by itself, and returns its exit code.
    pub(crate) async fn ended(&mut self, node: usize) -> i32 {
        let node = &mut self.nodes[node];
        let process = &mut node.process.as_mut().expect("it was started").0;
        let status = eventually("end of the process", WAIT_TIMEOUT, async || {
            process.try_wait().expect("a child of ours").ok_or_else(|| "it still runs".to_owned())
        })
        .await;
        node.process = None;
        status.code().unwrap_or(-1)
    }

    fn signal(&self, node: usize, signal: Signal) {
        kill_process(self.pid(node), signal).expect("a child of ours");
    }

    pub(crate) fn pid(&self, node: usize) -> Pid {
        Pid::from_child(&self.nodes[node].process.as_ref().expect("it runs").0)
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.address.clone()).collect()
    }

    /// A client with its own session, which retries for this long.
    pub(crate) async fn client(&self, deadline: Duration) -> Client {
        let options = ClientOptions { deadline, ..ClientOptions::default() };
        Client::connect(self.addresses(), options).await.expect("addresses of ours")
    }

    /// Runs a client command of the program against this cluster.
    pub(crate) async fn command(&self, args: &[&str]) -> Finished {
        let endpoints = self.addresses().join(",");
        let mut line = args.to_vec();
        line.extend(["--endpoints", &endpoints]);
        run(&line).await
    }

    /// The cluster's status according to one node.
    pub(crate) async fn status_of(&self, node: usize) -> Result<v1::StatusResponse, String> {
        let mut service = service(&self.nodes[node].address);
        match timeout(ASK, service.status(v1::StatusRequest { local: false })).await {
            Err(_) => Err(format!("{} does not answer", self.nodes[node].id)),
            Ok(Err(status)) => Err(status.to_string()),
            Ok(Ok(answer)) => Ok(answer.into_inner()),
        }
    }

    /// The cluster's status according to the first node that answers.
    pub(crate) async fn status(&self) -> Result<v1::StatusResponse, String> {
        let mut last = "no node runs".to_owned();
        for node in 0..self.nodes.len() {
            if self.nodes[node].process.is_none() || self.nodes[node].paused {
                continue;
            }
            match self.status_of(node).await {
                Ok(status) => return Ok(status),
                Err(reason) => last = reason,
            }
        }
        Err(last)
    }

    /// Waits until every group has a leader that answers, as each running node sees it.
    pub(crate) async fn until_serving(&self) {
        for node in self.running() {
            let who = format!("serving cluster, seen from {}", self.nodes[node].id);
            eventually(&who, WAIT_TIMEOUT, async || {
                let status = self.status_of(node).await?;
                if status.serving { Ok(()) } else { Err(format!("waiting for {:?}", status.waiting_for)) }
            })
            .await;
        }
    }

    /// The nodes that run and are not paused.
    pub(crate) fn running(&self) -> Vec<usize> {
        let runs = |node: &usize| self.nodes[*node].process.is_some() && !self.nodes[*node].paused;
        (0..self.nodes.len()).filter(runs).collect()
    }

    /// The node that leads a group, as soon as there is one.
    pub(crate) async fn leader_of(&self, group: Group) -> usize {
        eventually(&format!("leader of {group:?}"), WAIT_TIMEOUT, async || {
            let status = self.status().await?;
            let id = leader_in(&status, group).ok_or_else(|| format!("{:?}", status.waiting_for))?;
            self.number_of(&id).filter(|node| self.running().contains(node)).ok_or(format!("{id} is gone"))
        })
        .await
    }

    fn number_of(&self, id: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == id)
    }

    /// Waits until a node is a voter in each of its groups, and has applied all that was committed when the wait began.
    pub(crate) async fn until_caught_up(&self, node: usize) {
        let id = self.nodes[node].id.clone();
        let goal = eventually("status with all leaders", WAIT_TIMEOUT, async || {
            let status = self.status().await?;
            if status.serving { Ok(commits(&status)) } else { Err(format!("{:?}", status.waiting_for)) }
        })
        .await;
        eventually(&format!("{id} that has caught up"), WAIT_TIMEOUT, async || {
            let status = self.status().await?;
            let own = status.nodes.iter().find(|node| node.id == id).ok_or("it is no member")?;
            if own.state != "up" {
                return Err(format!("it is {}", own.state));
            }
            for (group, commit) in &goal {
                let belongs = |(its, row): (Option<u32>, &v1::PartitionStatus)| {
                    its == *group && row.replicas.contains(&id)
                };
                if !status.nodes.iter().flat_map(rows).any(belongs) {
                    continue;
                }
                let row = rows(own).find(|(its, _)| its == group).ok_or(format!("no group {group:?}"))?.1;
                if row.applied < *commit
                    || !["leader", "follower", "tie-breaker"].contains(&row.role.as_str())
                {
                    return Err(format!("group {group:?} needs {commit}: {row:?}"));
                }
            }
            Ok(())
        })
        .await;
    }

    /// A path beside the nodes' directories, which is deleted with the cluster.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The log output of a node's processes so far.
    pub(crate) fn log_of(&self, node: usize) -> String {
        read(&self.nodes[node].log)
    }

    /// Waits until a node's log has these words.
    pub(crate) async fn until_logged(&self, node: usize, words: &str) {
        let said = async || self.log_of(node).contains(words).then_some(()).ok_or_else(String::new);
        eventually(&format!("{words:?} in the log"), WAIT_TIMEOUT, said).await;
    }

    /// Asserts that no process of the cluster ever panicked, and ends them all.
    pub(crate) fn finish(self) {
        for (number, node) in self.nodes.iter().enumerate() {
            assert!(!self.log_of(number).contains("panicked"), "{} panicked", node.id);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for node in &self.nodes {
            let log = read(&node.log);
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("---- {} at {} said:", node.id, node.address);
            for line in &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..] {
                eprintln!("{line}");
            }
        }
    }
}

fn read(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// A node's groups, with the meta group as `None`.
pub(crate) fn rows(node: &v1::NodeStatus) -> impl Iterator<Item = (Option<u32>, &v1::PartitionStatus)> {
    let meta = node.meta.iter().map(|row| (None, row));
    meta.chain(node.partitions.iter().map(|row| (Some(row.partition), row)))
}

/// A group's leader: the claimant with the highest term.
pub(crate) fn leader_in(status: &v1::StatusResponse, group: Group) -> Option<String> {
    let wanted = match group {
        Group::Meta => None,
        Group::Partition(partition) => Some(partition),
    };
    let leads = |node: &v1::NodeStatus| {
        rows(node).find(|(its, row)| *its == wanted && row.role == "leader").map(|(_, row)| row.term)
    };
    let claims = status.nodes.iter().filter_map(|node| leads(node).map(|term| (term, node.id.clone())));
    claims.max().map(|(_, id)| id)
}

/// The highest commit index that any node reports for each group.
fn commits(status: &v1::StatusResponse) -> BTreeMap<Option<u32>, u64> {
    let mut highest = BTreeMap::new();
    for (group, row) in status.nodes.iter().flat_map(rows) {
        let known = highest.entry(group).or_insert(0);
        *known = row.commit.max(*known);
    }
    highest
}

/// Numbers drawn from a seed (SplitMix64), which is printed so that a run can be repeated.
#[derive(Debug)]
pub(crate) struct Draws(u64);

impl Draws {
    /// The seed of the environment variable `TEST_SEED`, else one of the clock.
    pub(crate) fn new() -> Self {
        let given = std::env::var("TEST_SEED").ok().and_then(|text| text.parse().ok());
        let clock =
            || std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros() as u64);
        let seed = given.unwrap_or_else(clock);
        eprintln!("TEST_SEED={seed}");
        Self(seed)
    }

    /// A number below `bound`.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }
}

/// An empty file, for commands that need one.
pub(crate) fn touch(path: &Path) {
    File::create(path).expect("a path of ours");
}

/// In place of a partition count: the nodes state none.
pub(crate) const AUTOMATIC: u32 = 0;
