//! Server processes, and the events that they log. Members are numbered from 0 here; their ids begin at 1.

use std::{
    fs,
    io::{BufRead, BufReader},
    net::SocketAddr,
    path::PathBuf,
    process::{self, Child, Command, Stdio},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use crate::{Result, TIMEOUT, client::Client};

pub(crate) const COMPACTED: &str = "compacted the log";
pub(crate) const INSTALLED: &str = "installed a snapshot";
pub(crate) const ELECTED: &str = "Leader in term ";

pub(crate) struct Cluster {
    pub(crate) addresses: Vec<SocketAddr>,
    directory: PathBuf,
    programs: Vec<String>,
    log_bytes: u64,
    processes: Vec<Option<Child>>,
    /// Every line of standard error, with its member.
    lines: Arc<Mutex<Vec<(usize, String)>>>,
}

impl Cluster {
    /// Room for `size` members, which take the programs in turn.
    pub(crate) fn new(directory: PathBuf, programs: &[String], size: u16, log_bytes: u64) -> Self {
        // A loopback address of this process alone, and no ephemeral ports: nobody takes the port of a killed member.
        let [_, high, middle, low] = process::id().to_be_bytes();
        let address = |member| SocketAddr::from(([127, high + 64, middle, low], 9701 + member));
        Self {
            addresses: (0..size).map(address).collect(),
            directory,
            programs: programs.to_vec(),
            log_bytes,
            processes: (0..size).map(|_| None).collect(),
            lines: Arc::default(),
        }
    }

    /// Starts the first members, and waits until each serves reads.
    pub(crate) fn bootstrap(&mut self, voters: usize) -> Result {
        let ids: Vec<_> = (1..=voters).map(|id| id.to_string()).collect();
        (0..voters).try_for_each(|member| self.start(member, &format!("bootstrap={}", ids.join(","))))?;
        let clients: Vec<_> = (0..voters).map(|member| self.client_of(member)).collect();
        self.run_all(clients.into_iter().map(|mut client| move || Ok(client.call("get ready").map(drop)?)))
    }

    pub(crate) fn start(&mut self, member: usize, start: &str) -> Result {
        let id = (member + 1).to_string();
        let mut child = Command::new(&self.programs[member % self.programs.len()])
            .arg(&id)
            .arg(self.directory.join(&id))
            .arg(start)
            .args(self.addresses.iter().zip(1..).map(|(address, id)| format!("{id}={address}")))
            .env("KV_LOG_BYTES", self.log_bytes.to_string())
            .stderr(Stdio::piped())
            .spawn()?;
        let (stderr, lines) = (child.stderr.take().expect("piped"), Arc::clone(&self.lines));
        thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(|line| line.ok()) {
                lines.lock().unwrap().push((member, line));
            }
        });
        self.processes[member] = Some(child);
        Ok(())
    }

    /// Sends SIGKILL to all of them before waiting for any.
    pub(crate) fn kill(&mut self, members: &[usize]) -> Result {
        self.check_health()?;
        members.iter().try_for_each(|&member| self.process(member).kill())?;
        for &member in members {
            self.process(member).wait()?;
            self.processes[member] = None;
        }
        Ok(())
    }

    pub(crate) fn signal(&mut self, member: usize, signal: &str) -> Result {
        let command = format!("kill -{signal} {}", self.process(member).id());
        ensure!(Command::new("sh").args(["-c", &command]).status()?.success(), "`{command}` failed");
        Ok(())
    }

    pub(crate) fn peak_rss_bytes(&mut self, member: usize) -> Result<usize> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process(member).id()))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
        Ok(peak.ok_or("no VmHWM in /proc")?.trim().parse::<usize>()? << 10)
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(&self.addresses, TIMEOUT)
    }

    pub(crate) fn client_of(&self, member: usize) -> Client {
        Client::new(&[self.addresses[member]], TIMEOUT)
    }

    /// The winner of the latest election.
    pub(crate) fn leader(&self) -> usize {
        let term = |line: &str| line.split_once(ELECTED)?.1.split(',').next()?.parse::<u64>().ok();
        self.lines.lock().unwrap().iter().max_by_key(|(_, line)| term(line)).map_or(0, |(member, _)| *member)
    }

    /// How often an event was logged, by one member or by all.
    pub(crate) fn count(&self, member: Option<usize>, event: &str) -> usize {
        let lines = self.lines.lock().unwrap();
        lines.iter().filter(|(by, line)| member.is_none_or(|it| it == *by) && line.contains(event)).count()
    }

    /// Polls a condition. Fails at once if a member exits.
    pub(crate) fn wait_for(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result {
        let began = Instant::now();
        while !holds(self) {
            self.check_health()?;
            ensure!(began.elapsed() < TIMEOUT, "timed out waiting for {what}");
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    /// Runs clients concurrently. Fails at once if a member exits.
    pub(crate) fn run_all(
        &mut self,
        jobs: impl IntoIterator<Item: FnOnce() -> Result + Send + 'static>,
    ) -> Result {
        for job in jobs.into_iter().map(thread::spawn).collect::<Vec<_>>() {
            self.wait_for("a client", |_| job.is_finished())?;
            job.join().map_err(|_| "a client panicked")??;
        }
        Ok(())
    }

    pub(crate) fn print_last_lines(&self) {
        let lines = self.lines.lock().unwrap();
        for (member, line) in &lines[lines.len().saturating_sub(60)..] {
            eprintln!("member {}: {line}", member + 1);
        }
    }

    fn check_health(&mut self) -> Result {
        for (process, id) in self.processes.iter_mut().zip(1..) {
            if let Some(status) = process.as_mut().map_or(Ok(None), Child::try_wait)? {
                return Err(format!("member {id} exited: {status}").into());
            }
        }
        Ok(())
    }

    fn process(&mut self, member: usize) -> &mut Child {
        self.processes[member].as_mut().expect("the member was started")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            _ = process.kill().and_then(|()| process.wait());
        }
    }
}
