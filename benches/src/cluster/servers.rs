//! Three processes that form a cluster, and what they used so far.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use tempfile::TempDir;

use super::{Figures, Load, Op, etcd};

/// How long a cluster may take until it serves.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often it is asked meanwhile.
const POLL: Duration = Duration::from_millis(100);
/// How the names begin of threads that apply entries and keep the graph on disk, those of release 0.1 included.
const STATE_THREADS: [&str; 3] = ["applier", "store-", "fjall"];

/// A running cluster.
pub(super) trait Servers {
    /// Clients use it for so long.
    fn load(&self, load: Load, time: Duration) -> anyhow::Result<Figures>;

    /// Processor time of all processes so far.
    fn cpu(&self) -> anyhow::Result<Duration>;

    /// Flushes to disk of all processes so far, where they tell.
    fn fsyncs(&self) -> anyhow::Result<Option<u64>>;
}

/// Processes that end with this value, and their directory.
struct Processes {
    children: Vec<Child>,
    dir: TempDir,
}

impl Processes {
    fn new() -> anyhow::Result<Self> {
        Ok(Self { children: Vec::new(), dir: TempDir::new()? })
    }

    /// Starts another one; it writes its log into the directory.
    fn spawn(&mut self, command: &mut Command) -> anyhow::Result<()> {
        let log = fs::File::create(self.dir.path().join(format!("{}.log", self.children.len())))?;
        self.children.push(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }

    fn cpu(&self) -> anyhow::Result<Duration> {
        self.children.iter().map(|child| cpu_of(child.id())).sum()
    }

    /// Adds up what the kernel says of the status of each process (`man 5 proc`).
    fn sum(&self, name: &str) -> anyhow::Result<u64> {
        let mut sum = 0;
        for child in &self.children {
            let text = fs::read_to_string(format!("/proc/{}/status", child.id())).context("needs Linux")?;
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
            sum += value.context("the kernel tells")?.parse::<u64>()?;
        }
        Ok(sum)
    }

    /// Asks until the answer is yes.
    fn await_that(&mut self, what: &str, mut serves: impl FnMut() -> bool) -> anyhow::Result<()> {
        let begun = Instant::now();
        while !serves() {
            for (number, child) in self.children.iter_mut().enumerate() {
                if let Some(status) = child.try_wait()? {
                    let log = fs::read_to_string(self.dir.path().join(format!("{number}.log")))?;
                    bail!("{what} ended with {status}:\n{log}");
                }
            }
            ensure!(begun.elapsed() < PATIENCE, "{what} does not serve within {PATIENCE:?}");
            sleep(POLL);
        }
        Ok(())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in &mut self.children {
            // One that has ended already needs no end.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn cpu_of(process: u32) -> anyhow::Result<Duration> {
    cpu_in(Path::new(&format!("/proc/{process}")))
}

/// User and system time of a process or thread, as the kernel counts it (`man 5 proc`).
fn cpu_in(directory: &Path) -> anyhow::Result<Duration> {
    let stat = fs::read_to_string(directory.join("stat")).context("needs Linux")?;
    let behind_name = stat.rsplit(')').next().unwrap_or_default();
    let ticks: u64 =
        behind_name.split_whitespace().skip(11).take(2).filter_map(|n| n.parse::<u64>().ok()).sum();
    Ok(Duration::from_millis(ticks * 10))
}

fn free_addresses(count: usize) -> anyhow::Result<Vec<String>> {
    let listeners: Vec<_> =
        (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<_, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}

/// Three nodes of ours, with default settings.
pub(super) struct Kotoba {
    program: PathBuf,
    processes: Processes,
    endpoints: String,
}

impl Kotoba {
    pub(super) fn start(program: &Path) -> anyhow::Result<Self> {
        Self::with_partitions(program, None)
    }

    pub(super) fn with_partitions(program: &Path, partitions: Option<u32>) -> anyhow::Result<Self> {
        let (mut processes, addresses) = (Processes::new()?, free_addresses(3)?);
        let endpoints = addresses.join(",");
        for address in &addresses {
            let id = format!("n{}", processes.children.len());
            let data = processes.dir.path().join(&id);
            let mut command = Command::new(program);
            command
                .args(["--node-id", &id, "--address", address, "--peers", &endpoints])
                .args(partitions.map(|count| format!("--partitions={count}")))
                .arg("--data-dir")
                .arg(data);
            processes.spawn(command.env("KOTOBA_LOG", "warn"))?;
        }
        let client = |command: &str| {
            let mut client = Command::new(program);
            client.args([command, "--output", "json", "--endpoints", &endpoints]);
            client
        };
        processes
            .await_that("our cluster", || client("status").output().is_ok_and(|out| out.status.success()))?;
        Ok(Self { program: program.to_owned(), processes, endpoints })
    }

    fn ask(&self, arguments: &[&str]) -> anyhow::Result<serde_json::Value> {
        let mut client = Command::new(&self.program);
        let output =
            client.args(arguments).args(["--output", "json", "--endpoints", &self.endpoints]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout)?;
        Ok(serde_json::from_str(text.lines().last().unwrap_or_default())?)
    }
}

impl Kotoba {
    /// How long a command takes.
    pub(super) fn time(&self, arguments: &[&str], stdout: Stdio) -> anyhow::Result<Duration> {
        let mut client = Command::new(&self.program);
        client.args(arguments).args(["--endpoints", &self.endpoints]).stdout(stdout).stderr(Stdio::null());
        let begun = Instant::now();
        ensure!(client.status()?.success(), "{arguments:?} failed");
        Ok(begun.elapsed())
    }

    /// Bytes that have been written to the device on which the nodes' directories are, by whomever.
    pub(super) fn written(&self) -> anyhow::Result<u64> {
        let device = fs::metadata(self.processes.dir.path())?.dev();
        // As `man 3 makedev` puts them together.
        let (major, minor) = ((device >> 8) & 0xfff, (device & 0xff) | ((device >> 12) & 0xf_ff00));
        ensure!(Command::new("sync").status()?.success(), "what waits in memory could not be written");
        let stat = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat"))
            .context("the temporary directory (TMPDIR) must be on a disk")?;
        let sectors: u64 = stat.split_whitespace().nth(6).context("the kernel tells")?.parse()?;
        Ok(sectors * 512)
    }

    /// Processor time of the threads that apply entries and keep the graph on disk.
    pub(super) fn state_cpu(&self) -> anyhow::Result<Duration> {
        let mut sum = Duration::ZERO;
        for child in &self.processes.children {
            for thread in fs::read_dir(format!("/proc/{}/task", child.id())).context("needs Linux")? {
                let thread = thread?.path();
                let name = fs::read_to_string(thread.join("comm"))?;
                if STATE_THREADS.iter().any(|prefix| name.starts_with(prefix)) {
                    sum += cpu_in(&thread)?;
                }
            }
        }
        Ok(sum)
    }

    /// The most memory that a node took.
    pub(super) fn memory(&self) -> anyhow::Result<u64> {
        Ok(self.processes.sum("VmHWM:")? * 1024 / self.processes.children.len() as u64)
    }
}

impl Servers for Kotoba {
    fn load(&self, load: Load, time: Duration) -> anyhow::Result<Figures> {
        let (op, consistency) = match load.op {
            Op::Put => ("put", "strong"),
            Op::Get => ("get", "strong"),
            Op::GetEventual => ("get", "eventual"),
        };
        let mode = if load.stream { "stream" } else { "unary" };
        let (clients, seconds) = (load.clients.to_string(), time.as_secs().to_string());
        let payload = load.payload.to_string();
        let answer = self.ask(&[
            "bench",
            "--op",
            op,
            "--mode",
            mode,
            "--consistency",
            consistency,
            "--clients",
            &clients,
            "--seconds",
            &seconds,
            "--value-bytes",
            &payload,
        ])?;
        Ok(serde_json::from_value(answer)?)
    }

    fn cpu(&self) -> anyhow::Result<Duration> {
        self.processes.cpu()
    }

    fn fsyncs(&self) -> anyhow::Result<Option<u64>> {
        let status = self.ask(&["status"])?;
        let nodes = status["nodes"].as_array().context("status tells of nodes")?;
        Ok(Some(nodes.iter().filter_map(|node| node["fsyncs"].as_u64()).sum()))
    }
}

/// Three nodes of etcd, with default settings.
pub(super) struct Etcd {
    processes: Processes,
    addresses: Vec<String>,
}

impl Etcd {
    /// None where it is not installed.
    pub(super) fn start() -> anyhow::Result<Option<Self>> {
        if Command::new("etcd").arg("--version").output().is_err() {
            return Ok(None);
        }
        let (mut processes, mut addresses) = (Processes::new()?, free_addresses(6)?);
        let peers = addresses.split_off(3);
        let named = peers.iter().enumerate().map(|(number, peer)| format!("n{number}=http://{peer}"));
        let cluster = named.collect::<Vec<_>>().join(",");
        for (address, peer) in addresses.iter().zip(&peers) {
            let name = format!("n{}", processes.children.len());
            let data = processes.dir.path().join(&name);
            let (address, peer) = (format!("http://{address}"), format!("http://{peer}"));
            let mut command = Command::new("etcd");
            command.args(["--name", &name, "--initial-cluster", &cluster, "--log-level", "error"]);
            command.args(["--listen-client-urls", &address, "--advertise-client-urls", &address]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            processes.spawn(command.arg("--data-dir").arg(data))?;
        }
        processes.await_that("etcd", || etcd::leader(&addresses).is_ok())?;
        Ok(Some(Self { processes, addresses }))
    }
}

impl Etcd {
    /// Kills the leader. Returns how long it takes until the others acknowledge a write.
    pub(super) fn fail_over(mut self) -> anyhow::Result<Duration> {
        let leader = etcd::leader(&self.addresses)?;
        let number =
            self.addresses.iter().position(|address| *address == leader).context("it is one of them")?;
        self.addresses.remove(number);
        let killed = Instant::now();
        self.processes.children[number].kill()?;
        etcd::await_write(&self.addresses)?;
        Ok(killed.elapsed())
    }
}

impl Servers for Etcd {
    fn load(&self, load: Load, time: Duration) -> anyhow::Result<Figures> {
        etcd::load(&etcd::leader(&self.addresses)?, load, time)
    }

    fn cpu(&self) -> anyhow::Result<Duration> {
        self.processes.cpu()
    }

    fn fsyncs(&self) -> anyhow::Result<Option<u64>> {
        let count = |address: &String| -> anyhow::Result<u64> {
            let mut connection = TcpStream::connect(address)?;
            connection.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
            let mut metrics = String::new();
            connection.read_to_string(&mut metrics)?;
            let counted = metrics
                .lines()
                .find_map(|line| line.strip_prefix("etcd_disk_wal_fsync_duration_seconds_count "));
            Ok(counted.context("etcd tells how often it flushed")?.parse::<f64>()? as u64)
        };
        self.addresses.iter().map(count).sum::<anyhow::Result<u64>>().map(Some)
    }
}

/// Three members of `examples/etcd`.
pub(super) struct EtcdExample {
    processes: Processes,
    commands: Vec<Command>,
    addresses: Vec<String>,
}

impl EtcdExample {
    pub(super) fn start(program: &Path) -> anyhow::Result<Self> {
        let (mut processes, mut addresses) = (Processes::new()?, free_addresses(6)?);
        let (peers, mut commands) = (addresses.split_off(3).join(","), Vec::new());
        for (id, address) in ["1", "2", "3"].into_iter().zip(&addresses) {
            let mut command = Command::new(program);
            processes.spawn(command.arg(id).arg(processes.dir.path().join(id)).args([address, &peers]))?;
            commands.push(command);
        }
        processes.await_that("the example", || etcd::leader(&addresses).is_ok())?;
        Ok(Self { processes, commands, addresses })
    }

    pub(super) fn fill(&self, keys: u64, value_bytes: usize) -> anyhow::Result<()> {
        etcd::fill(&etcd::leader(&self.addresses)?, keys, value_bytes)
    }

    /// Kills a follower that has caught up. Returns the time from its next start to its first linearizable read.
    pub(super) fn restart_follower(&mut self) -> anyhow::Result<Duration> {
        let leader = etcd::leader(&self.addresses)?;
        let number = self.addresses.iter().position(|address| *address != leader).context("a follower")?;
        let (child, address) = (&mut self.processes.children[number], &self.addresses[number]);
        etcd::await_read(address, PATIENCE)?;
        child.kill()?;
        child.wait()?;
        let begun = Instant::now();
        *child = self.commands[number].spawn()?;
        etcd::await_read(address, PATIENCE)?;
        Ok(begun.elapsed())
    }
}

impl Servers for EtcdExample {
    fn load(&self, load: Load, time: Duration) -> anyhow::Result<Figures> {
        etcd::load(&etcd::leader(&self.addresses)?, load, time)
    }

    fn cpu(&self) -> anyhow::Result<Duration> {
        self.processes.cpu()
    }

    fn fsyncs(&self) -> anyhow::Result<Option<u64>> {
        Ok(None)
    }
}

/// Three processes of this program, one of which takes etcd's `Put` call.
pub(super) struct PutServers {
    processes: Processes,
    address: String,
}

impl PutServers {
    /// They do nothing but copy and flush.
    pub(super) fn floor() -> anyhow::Result<Self> {
        let (mut processes, mut addresses) = (Processes::new()?, free_addresses(3)?);
        let address = addresses.remove(0);
        let mut start = |address: &str, followers: &[String]| {
            let mut command = Command::new(std::env::current_exe()?);
            let file = processes.dir.path().join(format!("log{}", processes.children.len()));
            command.args(["floor-node", "--address", address, "--file"]).arg(file);
            if !followers.is_empty() {
                command.args(["--followers", &followers.join(",")]);
            }
            processes.spawn(&mut command)
        };
        addresses.iter().try_for_each(|follower| start(follower, &[]))?;
        start(&address, &addresses)?;
        processes.await_that("the floor", || TcpStream::connect(&address).is_ok())?;
        Ok(Self { processes, address })
    }
}

impl Servers for PutServers {
    fn load(&self, load: Load, time: Duration) -> anyhow::Result<Figures> {
        etcd::load(&self.address, load, time)
    }

    fn cpu(&self) -> anyhow::Result<Duration> {
        self.processes.cpu()
    }

    fn fsyncs(&self) -> anyhow::Result<Option<u64>> {
        Ok(None)
    }
}
