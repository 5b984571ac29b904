//! Checks real processes of the key-value example, on Linux. `.ci/embedding` runs it.
//!
//! Every step waits for progress, never for a fixed time, so a busy machine only makes it slower.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line program")]
#![allow(clippy::disallowed_methods, reason = "it drives real processes")]

macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+).into());
        }
    };
}

#[path = "../../examples/kv/client.rs"]
mod client;
mod cluster;

use std::{
    env,
    error::Error,
    mem,
    process::ExitCode,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use cluster::{COMPACTED, Cluster, ELECTED, INSTALLED};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const USAGE: &str = "arguments: kills|catch-up MEMBERS KILLS|MEGABYTES DIRECTORY PROGRAM...";
/// Only a hang reaches it.
const TIMEOUT: Duration = Duration::from_secs(600);
const CLIENTS: usize = 8;
const MB: usize = 1_000_000;
const SMALL_VALUE_BYTES: usize = 8;
const LARGE_VALUE_BYTES: usize = 50_000;
/// The memory that a new member may use beyond its state.
const OVERHEAD_BYTES_MAX: usize = 100 * MB;

fn main() -> ExitCode {
    run().inspect_err(|error| eprintln!("FAILED: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn run() -> Result {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [name, members, amount, directory, programs @ ..] = &arguments[..] else { return Err(USAGE.into()) };
    ensure!(!programs.is_empty(), "{USAGE}");
    let (check, log_bytes): (fn(&mut Cluster, usize) -> Result, _) = match name.as_str() {
        "kills" => (kills, 64 << 10),
        "catch-up" => (catch_up, 16 << 20),
        _ => return Err(USAGE.into()),
    };
    let mut cluster = Cluster::new(directory.into(), programs, members.parse()?, log_bytes);
    check(&mut cluster, amount.parse()?).inspect_err(|_| cluster.print_last_lines())?;
    ensure!(cluster.count(None, "panicked") == 0, "a thread of a member panicked");
    Ok(())
}

/// No acknowledged key is lost, and no read is stale, when members are killed and paused under load.
fn kills(cluster: &mut Cluster, rounds: usize) -> Result {
    let size = cluster.addresses.len();
    cluster.bootstrap(size)?;
    let writers = Writers::start(cluster, 4);
    let (mut killed, mut pauses) = (0, 0);
    for round in 0..rounds {
        writers.wait_for(cluster, 1 + round * 7 % 16)?;
        let leader = cluster.leader();
        let minority = |first: usize| (first..first + (size - 1) / 2).map(|member| member % size).collect();
        let victims: Vec<_> = match round % 3 {
            0 => minority(leader),
            1 => minority(leader + 1 + round / 6 % 2),
            _ => (0..size).collect(),
        };
        cluster.kill(&victims)?;
        killed += victims.len();
        if victims.len() < size && round % 2 == 0 {
            outrun_log(cluster, &writers)?;
        }
        victims.iter().try_for_each(|&member| cluster.start(member, "resume"))?;
        // In the other rounds, the next kill may interrupt a recovery or a snapshot transfer.
        if round % 5 == 4 {
            verify(cluster, victims[0], &writers.newest(), SMALL_VALUE_BYTES)?;
            let paused = (cluster.leader() + pauses % 2) % size;
            cluster.signal(paused, "STOP")?;
            outrun_log(cluster, &writers)?;
            cluster.signal(paused, "CONT")?;
            verify(cluster, paused, &writers.newest(), SMALL_VALUE_BYTES)?;
            pauses += 1;
        }
    }
    let keys = writers.stop().keys;
    (0..size).try_for_each(|member| verify(cluster, member, &keys, SMALL_VALUE_BYTES))?;
    let [compactions, installs, elections] =
        [COMPACTED, INSTALLED, ELECTED].map(|it| cluster.count(None, it));
    ensure!(installs > 0, "no snapshot was installed");
    println!(
        "{size} members have all {} acknowledged keys after {rounds} kills ({killed} processes)",
        keys.len()
    );
    println!(
        "  {pauses} pauses, {compactions} compactions, {installs} snapshots installed, {elections} elections"
    );
    Ok(())
}

/// Waits until an absent member needs a snapshot.
fn outrun_log(cluster: &mut Cluster, writers: &Writers) -> Result {
    writers.wait_for(cluster, 24)?;
    let members = 0..cluster.addresses.len();
    let before: Vec<_> = members.map(|member| cluster.count(Some(member), COMPACTED)).collect();
    // The first compaction may have begun before those writes.
    cluster.wait_for("compactions", |cluster| {
        let leader = cluster.leader();
        cluster.count(Some(leader), COMPACTED) >= before[leader] + 2
    })
}

/// The last member joins a large state beside a writer, in bounded memory.
fn catch_up(cluster: &mut Cluster, megabytes: usize) -> Result {
    let new = cluster.addresses.len() - 1;
    cluster.bootstrap(new)?;
    let keys: Vec<_> = (0..megabytes * MB / LARGE_VALUE_BYTES).map(|key| format!("large-{key}")).collect();
    let loaders = keys.chunks(keys.len().div_ceil(CLIENTS)).map(|keys| {
        let (keys, mut client) = (keys.to_vec(), cluster.client());
        move || {
            for key in keys {
                client.call(&format!("put {key} {}", value(&key, LARGE_VALUE_BYTES)))?;
            }
            Ok(())
        }
    });
    let loaders: Vec<_> = loaders.collect();
    let mut written = beside_writer(cluster, &format!("loading {megabytes} MB"), |it| it.run_all(loaders))?;
    written.extend(beside_writer(cluster, "catching up", |cluster| {
        cluster.start(new, "join")?;
        let mut client = cluster.client();
        cluster.run_all([move || Ok(client.call(&format!("add {}", new + 1)).map(drop)?)])?;
        verify(cluster, new, &keys[..1], LARGE_VALUE_BYTES)
    })?);
    verify(cluster, new, &keys, LARGE_VALUE_BYTES)?;
    verify(cluster, new, &written, SMALL_VALUE_BYTES)?;
    cluster.wait_for("a snapshot at the new member", |it| it.count(Some(new), INSTALLED) > 0)?;
    for member in 0..=new {
        let overhead = cluster.peak_rss_bytes(member)?.saturating_sub(megabytes * MB);
        let role = if member == cluster.leader() { " (leader)" } else { "" };
        let installs = cluster.count(Some(member), INSTALLED);
        println!(
            "  member {}{role}: peak RSS {} MB beyond the state, {installs} snapshots installed",
            member + 1,
            overhead / MB
        );
        ensure!(member != new || overhead < OVERHEAD_BYTES_MAX, "the new member used too much memory");
    }
    Ok(())
}

/// Reports how a phase disturbs a writer, and returns that writer's keys. The times depend on the machine and decide nothing.
fn beside_writer(
    cluster: &mut Cluster,
    name: &str,
    phase: impl FnOnce(&mut Cluster) -> Result,
) -> Result<Vec<String>> {
    let (began, elections) = (Instant::now(), cluster.count(None, ELECTED));
    let writer = Writers::start(cluster, 1);
    phase(cluster)?;
    writer.wait_for(cluster, 1)?;
    let Progress { keys, longest_write, .. } = writer.stop();
    let (time, elections) = (began.elapsed(), cluster.count(None, ELECTED) - elections);
    println!(
        "{name}: {time:.1?}, {elections} elections; a writer stored {} keys, longest stall {longest_write:.1?}",
        keys.len()
    );
    Ok(keys)
}

/// Reads the keys at one member.
fn verify(cluster: &mut Cluster, member: usize, keys: &[String], bytes: usize) -> Result {
    let readers = keys.chunks(keys.len().div_ceil(CLIENTS)).map(|keys| {
        let (keys, mut client, id) = (keys.to_vec(), cluster.client_of(member), member + 1);
        move || {
            for key in keys {
                let found = client.call(&format!("get {key}"))?;
                ensure!(found.is_some(), "member {id} lacks the acknowledged key {key}");
                ensure!(found == Some(value(&key, bytes)), "member {id} has a wrong value for {key}");
            }
            Ok(())
        }
    });
    cluster.run_all(readers.collect::<Vec<_>>())
}

fn value(key: &str, bytes: usize) -> String {
    let repeated = key.repeat(bytes.div_ceil(key.len()));
    repeated[repeated.len() - bytes..].to_owned()
}

/// Threads that write fresh keys until they are stopped.
struct Writers(Arc<Mutex<Progress>>);

#[derive(Default)]
struct Progress {
    /// The acknowledged keys.
    keys: Vec<String>,
    longest_write: Duration,
    stopped: bool,
}

impl Writers {
    fn start(cluster: &Cluster, threads: usize) -> Self {
        static NEXT_KEY: AtomicU64 = AtomicU64::new(0);
        let progress = Arc::new(Mutex::new(Progress::default()));
        for _ in 0..threads {
            let (progress, mut client) = (Arc::clone(&progress), cluster.client());
            thread::spawn(move || -> Result {
                // Grows the log but not the state, which keeps compactions frequent.
                let filler = format!("put filler {}", value("x", 8 << 10));
                while !progress.lock().unwrap().stopped {
                    let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed).to_string();
                    for request in [&filler, &format!("put {key} {}", value(&key, SMALL_VALUE_BYTES))] {
                        let began = Instant::now();
                        client.call(request)?;
                        let longest = &mut progress.lock().unwrap().longest_write;
                        *longest = began.elapsed().max(*longest);
                    }
                    progress.lock().unwrap().keys.push(key);
                }
                Ok(())
            });
        }
        Self(progress)
    }

    fn wait_for(&self, cluster: &mut Cluster, more_keys: usize) -> Result {
        let acknowledged = || self.0.lock().unwrap().keys.len();
        let target = acknowledged() + more_keys;
        cluster.wait_for("writes", |_| acknowledged() >= target)
    }

    fn newest(&self) -> Vec<String> {
        self.0.lock().unwrap().keys.iter().rev().take(CLIENTS).cloned().collect()
    }

    fn stop(self) -> Progress {
        mem::replace(&mut self.0.lock().unwrap(), Progress { stopped: true, ..Progress::default() })
    }
}
