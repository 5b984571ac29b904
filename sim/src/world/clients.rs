//! Simulated clients, with timeouts, retries on other hosts, and a limit on attempts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kotoba_db_cluster::raft::{GroupId, Index, RoleKind};

use super::{World, event::Event, host::Asker, network::nanos};
use crate::{
    check::liveness::Liveness,
    choice::Topic,
    history::{End, History, Operation, TrueTime},
    machine::{Request, StateMachine},
    situations::Situation,
    trace::Kind,
    workload,
};

/// How long a request or an answer travels.
const TRAVEL_NANOS: u64 = 300_000;
/// The first link number for clients, above those of all links between hosts.
pub(crate) const FIRST_WAY: u32 = 1_000;
/// The linear backoff step of a redirected client.
const RETRY_NANOS: u64 = 30_000_000;

/// All clients.
#[derive(Clone, Debug)]
pub(crate) struct Clients<M: StateMachine> {
    clients: Vec<Client<M>>,
    /// The number of operations that all clients have begun.
    serials: u64,
    pub(crate) history: History<M::Operation, M::Answer>,
    /// Whether new operations are begun.
    pub(crate) open: bool,
    /// Payloads that ask for another operation under an id that was used.
    pub(crate) reused: BTreeSet<Bytes>,
    /// The answers to requests made since the core became fault-free.
    pub(crate) liveness: Liveness,
}

#[derive(Clone, Debug)]
struct Client<M: StateMachine> {
    asking: BTreeMap<u64, PendingRequest<M>>,
    /// The history position of the last answered write.
    written: Option<usize>,
    /// The host that answered last.
    favourite: BTreeMap<GroupId, usize>,
}

/// An operation under way.
#[derive(Clone, Debug)]
struct PendingRequest<M: StateMachine> {
    group: GroupId,
    operation: M::Operation,
    attempt: u32,
    /// Its position in the history.
    place: usize,
    /// The highest index that any client had been told when it began.
    after: Index,
}

impl<M: StateMachine> Clients<M> {
    pub(crate) fn new(count: u32) -> Self {
        let client = Client { asking: BTreeMap::new(), written: None, favourite: BTreeMap::new() };
        Self {
            clients: vec![client; count as usize],
            serials: 0,
            history: History::default(),
            open: true,
            reused: BTreeSet::new(),
            liveness: Liveness::default(),
        }
    }

    /// Whether a request's client still wants its answer.
    pub(crate) fn is_waiting(&self, asker: Asker) -> bool {
        self.operation(asker).is_some()
    }

    /// The operation of a request whose client still waits.
    pub(crate) fn operation(&self, asker: Asker) -> Option<&M::Operation> {
        Some(&self.clients[asker.client as usize].asking.get(&asker.serial)?.operation)
    }

    /// Whether no request is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.clients.iter().all(|client| client.asking.is_empty())
    }
}

impl<M: StateMachine> World<M> {
    /// Lets a client start an operation.
    pub(super) fn wake(&mut self, client: u32) {
        let (wait, asks) = workload::wake(&mut self.choices, client, nanos(self.profile.think));
        self.agenda.plan(self.now + wait, Event::Wake { client });
        let busy = !self.clients.clients[client as usize].asking.is_empty();
        let quiet = self.now < self.quiet_until || !self.clients.open;
        if busy || quiet || !(asks || self.insist.is_some()) {
            return;
        }
        self.maybe_reuse(client);
        let burst = self.choices.below(Topic::Burst, client, self.profile.burst) + 1;
        let mut askers: BTreeMap<GroupId, Vec<Asker>> = BTreeMap::new();
        for _ in 0..burst {
            self.clients.serials += 1;
            let serial = self.clients.serials;
            let operation = M::draw(self.insist.as_mut().unwrap_or(&mut self.choices), client, serial);
            // The final phases must reach every group, even if the machine has only one key.
            let spread = if self.insist.is_some() { serial } else { M::key(&operation) };
            let groups = u64::from(self.profile.groups);
            let group = GroupId(u32::try_from(spread % groups).expect("few groups") + 1);
            let place = self.clients.history.operations.len();
            self.say(Kind::Client, None, || {
                format!("client {client} asks {group} for {operation:?} ({serial})")
            });
            self.clients.history.operations.push(Operation {
                client,
                serial,
                group,
                operation: operation.clone(),
                invoked: self.now,
                end: End::Unknown,
            });
            let after = self.checks.real_time.invoked(group);
            let asking = PendingRequest { group, operation, attempt: 0, place, after };
            self.clients.clients[client as usize].asking.insert(serial, asking);
            askers.entry(group).or_default().push(Asker { client, serial });
        }
        for (group, askers) in askers {
            self.ask(group, askers);
        }
    }

    /// May simulate a buggy client, which reuses the id of its last write for another operation.
    fn maybe_reuse(&mut self, client: u32) {
        if M::refuses_reuse(None).is_none()
            || !self.choices.chance(Topic::Client, client, self.profile.reused_ids)
        {
            return;
        }
        let Some(place) = self.clients.clients[client as usize].written else { return };
        let Operation { serial, group, operation, .. } = self.clients.history.operations[place].clone();
        let other = M::draw(&mut self.choices, client, self.clients.serials + 1);
        if M::is_read(&other) || other == operation {
            return;
        }
        let payload = M::encode(Request { client, serial, acked_below: serial }, &other);
        self.clients.reused.insert(payload.clone());
        self.say(Kind::Client, None, || {
            format!("client {client} asks {group} for {other:?} under a used id ({serial})")
        });
        let host = self.leaders.get(&group).map_or(0, |&(at, _)| at);
        self.agenda.plan(self.now + TRAVEL_NANOS, Event::Reuse { host, group, payload });
    }

    fn ask(&mut self, group: GroupId, askers: Vec<Asker>) {
        let client = askers[0].client;
        let hosts = self.hosts.len() as u64;
        let favourite = self.clients.clients[client as usize].favourite.get(&group).copied();
        let stray = self.choices.chance(Topic::Stray, client, 50);
        let host = match favourite {
            Some(favourite) if !stray => favourite,
            _ => {
                // The calm client knows who leads.
                let leader = self.leaders.get(&group).map(|&(at, _)| at);
                match (self.choices.below(Topic::Asked, client, hosts + 1), leader) {
                    (0, Some(leader)) => leader,
                    (host, _) => usize::try_from(host.saturating_sub(1)).expect("few hosts"),
                }
            }
        };
        let patience = nanos(self.profile.patience.0);
        for asker in &askers {
            let asking = self.clients.clients[client as usize].asking.get_mut(&asker.serial);
            let attempt = asking.map_or(0, |asking| {
                asking.attempt += 1;
                asking.attempt
            });
            self.agenda.plan(self.now + patience, Event::Timeout { asker: *asker, attempt });
        }
        if !self.choices.chance(Topic::Message, way_to(client), self.profile.network.loss) {
            if self.choices.chance(Topic::Repeat, way_to(client), self.profile.network.duplication) {
                let again = self.choices.below(Topic::Delay, way_to(client), 2 * patience);
                let wait = TRAVEL_NANOS + again;
                self.agenda.plan(self.now + wait, Event::Request { host, askers: askers.clone() });
            }
            self.agenda.plan(self.now + TRAVEL_NANOS, Event::Request { host, askers });
        }
    }

    /// Requests arrive at a host.
    pub(super) fn request(&mut self, at: usize, askers: Vec<Asker>) {
        if !self.hosts[at].is_running(self.now) {
            return;
        }
        let mut writes = Vec::new();
        let mut group_of = None;
        for asker in askers {
            // A repeated request may outlive its client's interest.
            let place = usize::try_from(asker.serial - 1).expect("operations are counted from 1");
            let Operation { group, operation, .. } = &self.clients.history.operations[place];
            let group = *group;
            let process = self.hosts[at].process.as_ref().expect("it runs");
            if !process.groups.contains_key(&group) {
                // The core has no such group, and answers nothing.
                self.reply(at, asker, None);
                continue;
            }
            if M::is_read(operation) {
                self.begin_read(at, group, Some((asker, operation.clone())));
            } else {
                let asking = &self.clients.clients[asker.client as usize].asking;
                let oldest = asking.keys().next().copied().unwrap_or(asker.serial);
                let acked_below = oldest.min(asker.serial);
                let request = Request { client: asker.client, serial: asker.serial, acked_below };
                writes.push((Some(asker), M::encode(request, operation)));
                group_of = Some(group);
            }
        }
        let Some(group) = group_of else { return };
        let most = usize::try_from(self.profile.limits.append_entries).expect("bounds are small").max(1);
        let mut writes = writes.into_iter();
        loop {
            let batch: Vec<_> = writes.by_ref().take(most).collect();
            if batch.is_empty() || self.hosts[at].process.is_none() {
                return;
            }
            let (askers, commands) = batch.into_iter().unzip();
            self.propose(at, group, askers, commands);
        }
    }

    /// Sends a host's reply. `None` tells the client to try another host.
    pub(super) fn reply(&mut self, at: usize, asker: Asker, answer: Option<(Index, M::Answer)>) {
        if self.choices.chance(Topic::Message, way_to(asker.client), self.profile.network.loss) {
            return;
        }
        let asking = self.clients.clients[asker.client as usize].asking.get(&asker.serial);
        let attempts = asking.map_or(1, |asking| u64::from(asking.attempt));
        let wait = TRAVEL_NANOS + if answer.is_none() { RETRY_NANOS * attempts } else { 0 };
        self.agenda.plan(self.now + wait, Event::Reply { host: at, asker, answer });
    }

    /// An answer arrives.
    pub(super) fn on_reply(&mut self, at: usize, asker: Asker, answer: Option<(Index, M::Answer)>) {
        let client = &mut self.clients.clients[asker.client as usize];
        // Only the first answer counts.
        let Some(asking) = client.asking.get(&asker.serial) else { return };
        let group = asking.group;
        let Some((index, answer)) = answer else {
            client.favourite.remove(&group);
            if asking.attempt < self.profile.patience.1 {
                self.situations.count(Situation::Retried);
                return self.ask(group, vec![asker]);
            }
            return self.give_up(asker);
        };
        client.favourite.insert(group, at);
        let PendingRequest { operation, place, after, .. } =
            client.asking.remove(&asker.serial).expect("looked at above");
        self.say(Kind::Client, Some(at), || {
            format!("client {} is answered {answer:?} at {index} ({})", asker.client, asker.serial)
        });
        crate::probe::result(format_args!("{operation:?} {answer:?}"));
        let invoked = self.clients.history.operations[place].invoked;
        let verdict = if M::is_read(&operation) {
            self.clients.liveness.read(group, invoked);
            self.situations.count(Situation::ReadAnswered);
            self.checks.real_time.read(group, after, index)
        } else {
            self.clients.liveness.wrote(group, invoked);
            self.situations.count(Situation::WriteAnswered);
            let request = (asker.client, asker.serial);
            self.clients.clients[asker.client as usize].written = Some(place);
            self.checks
                .exactly_once
                .answered(group, request, &answer)
                .and_then(|effect| self.checks.real_time.wrote(group, after, effect))
        };
        self.clients.history.operations[place].end = End::Answered { at: self.now, answer, index };
        self.judge(verdict);
    }

    /// Handles a client's timeout.
    pub(super) fn timeout(&mut self, asker: Asker, attempt: u32) {
        let client = &self.clients.clients[asker.client as usize];
        let Some(asking) = client.asking.get(&asker.serial) else { return };
        if asking.attempt != attempt {
            return;
        }
        let group = asking.group;
        if attempt >= self.profile.patience.1 {
            return self.give_up(asker);
        }
        self.situations.count(Situation::Retried);
        self.clients.clients[asker.client as usize].favourite.remove(&group);
        self.ask(group, vec![asker]);
    }

    fn give_up(&mut self, asker: Asker) {
        self.situations.count(Situation::GivenUp);
        self.clients.clients[asker.client as usize].asking.remove(&asker.serial);
    }

    /// The host of the running replica that leads a group in the highest term.
    pub(super) fn leader_of(&self, group: GroupId) -> Option<usize> {
        let leads = |at: &usize| {
            let replica = self.hosts[*at].process.as_ref()?.node().replica(group)?;
            let report = replica.role();
            (report.role == RoleKind::Leader).then_some((report.term, *at))
        };
        (0..self.hosts.len()).filter_map(|at| leads(&at)).max().map(|(_, at)| at)
    }

    /// How long a run may still take before every client has its answer or gave up.
    pub(super) fn longest_wait(&self) -> TrueTime {
        let (patience, attempts) = self.profile.patience;
        u64::from(attempts + 1) * nanos(patience)
    }
}

/// A client's link number, which keys the choices about its messages.
fn way_to(client: u32) -> u32 {
    FIRST_WAY + client
}
