//! Which member a client tries next, how long it waits, and when it gives up.

use core::time::Duration;

use kotoba_host::Index;

use super::CallError;
use crate::{
    ServiceError,
    protocol::{Reply, Topology},
};

/// The election timeout to assume before a member has told its own.
const FIRST_ELECTION: Duration = Duration::from_millis(600);
/// No member can have a longer one.
const ELECTION_MS_MAX: u64 = 3_600_000;
/// An attempt may take this many election timeouts, which is longer than a member holds a subscriber. Each round of all members adds as
/// many, for slow commands.
const ATTEMPT_ELECTIONS: u32 = 3;
/// The pause after a round of all members starts at this fraction of an election timeout, and doubles up to all of it.
const FIRST_PAUSE_DIVISOR: u32 = 16;

#[derive(Debug)]
pub(super) struct Router {
    seeds: Vec<String>,
    /// The members' addresses, then the seeds that are not among them.
    addresses: Vec<String>,
    /// The one that has worked last, or the leader.
    preferred: usize,
    cluster: Option<u64>,
    election: Duration,
}

/// The progress of one request.
#[derive(Debug)]
pub(super) struct Attempts {
    is_command: bool,
    deadline: Duration,
    /// The addresses that have failed in this round, and whether one of them had no events that old.
    failed: Vec<String>,
    is_compacted: bool,
    rounds: u32,
    /// The error to report if the request fails now. Once it is `Unknown`, it never changes.
    error: ServiceError,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// With the attempt's timeout.
    Call(String, Duration),
    Sleep(Duration),
    GiveUp(ServiceError),
}

impl Attempts {
    pub(super) fn new(is_command: bool, deadline: Duration) -> Self {
        Self {
            is_command,
            deadline,
            failed: Vec::new(),
            is_compacted: false,
            rounds: 0,
            error: ServiceError::Unavailable,
        }
    }
}

impl Router {
    pub(super) fn new(seeds: Vec<String>, random: usize) -> Self {
        let preferred = random.checked_rem(seeds.len()).unwrap_or(0);
        Self { addresses: seeds.clone(), seeds, preferred, cluster: None, election: FIRST_ELECTION }
    }

    pub(super) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    pub(super) fn preferred(&self) -> Option<&str> {
        self.addresses.get(self.preferred).map(String::as_str)
    }

    pub(super) fn cluster(&self) -> Option<u64> {
        self.cluster
    }

    pub(super) fn next_step(&self, attempts: &mut Attempts, now: Duration) -> Step {
        let left = attempts.deadline.saturating_sub(now);
        let (before, after) = self.addresses.split_at(self.preferred);
        match after.iter().chain(before).find(|address| !attempts.failed.contains(address)) {
            _ if self.addresses.is_empty() => {
                Step::GiveUp(ServiceError::Refused("the client has no address".into()))
            }
            _ if left.is_zero() => Step::GiveUp(attempts.error.clone()),
            Some(address) => Step::Call(
                address.clone(),
                left.min(self.election * ATTEMPT_ELECTIONS * (attempts.rounds + 1)),
            ),
            None if attempts.is_compacted => Step::GiveUp(ServiceError::Compacted),
            None => {
                attempts.failed.clear();
                attempts.rounds += 1;
                let pause = self.election / FIRST_PAUSE_DIVISOR
                    * (1 << (attempts.rounds - 1).min(FIRST_PAUSE_DIVISOR.ilog2()));
                Step::Sleep(left.min(pause))
            }
        }
    }

    /// Records an attempt. Returns the request's result, if that is final.
    pub(super) fn record<'a>(
        &mut self,
        attempts: &mut Attempts,
        address: &str,
        reply: Result<Reply<'a>, CallError>,
    ) -> Option<Result<(Index, &'a [u8]), ServiceError>> {
        let error = match reply {
            Ok(Reply { topology, result }) => {
                let is_final = result.as_ref().err().is_none_or(|error| !error.is_transient());
                if is_final {
                    self.prefer(address);
                }
                if let Some(topology) = topology {
                    self.learn(topology, result.is_ok());
                }
                match result {
                    Err(error) if !is_final => error,
                    // Members may have different limits, so an earlier attempt may have passed.
                    Err(ServiceError::Refused(_)) if attempts.error == ServiceError::Unknown => {
                        return Some(Err(ServiceError::Unknown));
                    }
                    result => return Some(result),
                }
            }
            Err(CallError::Lost(_)) if attempts.is_command && !mutant!(ClientTimeoutReportedRefused) => {
                ServiceError::Unknown
            }
            Err(CallError::NotSent(reason) | CallError::Lost(reason)) => {
                ServiceError::Unreachable(format!("{address}: {reason}"))
            }
        };
        if self.preferred() == Some(address) {
            self.preferred = (self.preferred + 1) % self.addresses.len();
        }
        attempts.failed.push(address.into());
        attempts.is_compacted |= error == ServiceError::Compacted;
        if attempts.error != ServiceError::Unknown {
            attempts.error = error;
        }
        None
    }

    fn prefer(&mut self, address: &str) {
        self.preferred = self.addresses.iter().position(|known| known == address).unwrap_or(self.preferred);
    }

    /// A member that has failed may know only some addresses, or outdated ones, so it only adds to the list.
    fn learn(&mut self, topology: Topology, has_succeeded: bool) {
        if *self.cluster.get_or_insert(topology.cluster) != topology.cluster {
            return;
        }
        self.election = Duration::from_millis(topology.election_ms.clamp(1, ELECTION_MS_MAX));
        let preferred = topology.leader.filter(|_| has_succeeded).or(self.preferred().map(str::to_owned));
        if has_succeeded {
            self.addresses.clear();
        }
        for address in topology.members.iter().chain(&self.seeds).chain(&preferred) {
            if !self.addresses.contains(address) {
                self.addresses.push(address.clone());
            }
        }
        preferred.inspect(|address| self.prefer(address));
    }
}
