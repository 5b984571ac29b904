//! Storage drills: before the random faults, a cluster with tiny log segments goes through rotations, snapshot installations and
//! repairs, with a second fault aimed into each. After each drill it must recover without an operator, and free its disks.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    client::{Client, v1},
    raft::{GroupId, Index},
    storage::wal::{
        EntryKind, LogReader, PlannedRead, ReadPlan, SegmentNumber, WalOptions, WalWriter,
        codec::RECORD_HEADER_BYTES,
        recovery::{segment_name, segment_of},
    },
};
use madsim::{
    plugin::simulator,
    time::{TimeHandle, sleep, timeout},
};

use super::{
    auditor::{Auditor, Loss, stored_commits},
    clients,
    cluster::{Cluster, Machine},
    disk::{Disks, Effect, End, LOG_DIR, MAP_FILE, SNAPSHOT_DIR, Site},
    operator,
    profile::Conditions,
    random::SharedChooser,
    store::StoreDamage,
    verdict,
    wire::Wires,
};
use crate::{
    check::{Check, Violation},
    choice::Topic,
    madsim::outcome::Failure,
};

/// Drills of a run.
const DRILLS: usize = 2;
/// Time for anything that must happen.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for a trap to spring.
const TRAP_PATIENCE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);
/// A few writes with this much padding fill a segment.
const PADDING_BYTES: usize = 3000;
/// Padded writes that fill several apply windows.
const BACKLOG_WRITES: usize = 40;
/// A segment must be deleted before so many newer ones exist: four times the disk budget, and a margin for a lazy store.
const SEGMENTS_MAX: u32 = 24;
/// Spares, the flush mark and the commit indexes.
const OTHER_FILES_MAX: usize = 14;

#[derive(Clone, Copy, Debug)]
enum Drill {
    Housekeeping,
    Outage,
    Snapshot,
    SlowSnapshot,
    UnreadableEntry,
    GracefulRestart,
    Move,
    DivergentLog,
    Repair(Loss),
}

/// Runs on a client's machine.
pub(super) struct Drills {
    pub(super) cluster: Arc<Cluster>,
    pub(super) auditor: Auditor,
    pub(super) conditions: Conditions,
    pub(super) random: SharedChooser,
    pub(super) client: Client,
    /// Whether the first drill is a move, and every loss of a state takes the whole store and the placement map.
    pub(super) loses_map: bool,
}

fn now() -> Duration {
    TimeHandle::current().elapsed()
}

fn segments(machine: &Machine) -> Vec<SegmentNumber> {
    simulator::<Disks>().names(machine.id, LOG_DIR).iter().filter_map(|name| segment_of(name)).collect()
}

impl Drills {
    /// # Errors
    /// If the cluster does not recover from a drill.
    pub(super) async fn run(self) -> Result<(), Failure> {
        use Drill::{
            DivergentLog, GracefulRestart, Housekeeping, Move, Outage, Repair, SlowSnapshot, Snapshot,
            UnreadableEntry,
        };
        let all = [
            Housekeeping,
            Outage,
            GracefulRestart,
            Move,
            Snapshot,
            Snapshot,
            DivergentLog,
            Repair(Loss::Payloads),
            Repair(Loss::Payloads),
            Repair(Loss::Records),
            Repair(Loss::Records),
            Repair(Loss::State),
            SlowSnapshot,
            UnreadableEntry,
        ];
        let nodes = self.cluster.nodes();
        // The others need a quorum without the victim.
        let possible = if nodes.len() < 3 { &all[..3] } else { &all[..] };
        for turn in 0..DRILLS {
            self.random.with(|choices| choices.next_turn_of_faults());
            let Some(drawn) = self.below(possible.len() + 1).checked_sub(1) else { continue };
            let drill = if turn == 0 && self.loses_map && nodes.len() >= 3 { Move } else { possible[drawn] };
            let victim = &nodes[self.below(nodes.len())];
            self.cluster.tell("drill", &format!("{drill:?} on {}", victim.name()));
            self.play(drill, victim).await.map_err(|Failure { check, message }| Failure {
                check,
                message: format!("drill {drill:?} on {}: {message}", victim.name()),
            })?;
        }
        Ok(())
    }

    async fn play(&self, drill: Drill, victim: &Machine) -> Result<(), Failure> {
        self.write(6).await;
        match drill {
            Drill::Housekeeping => {
                for _ in 0..3 {
                    self.trap(victim, &[Site::Rotation, Site::Rotation, Site::CommitFiles, Site::StoreFlush]);
                    self.await_trap(Duration::from_millis(100)).await;
                }
            }
            Drill::GracefulRestart => {
                for _ in 0..8 {
                    self.pad().await;
                }
                // A restart that an earlier crash has scheduled may follow the exit between two polls.
                let exits = victim.exits();
                self.cluster.stop(victim);
                let is_running = || self.cluster.is_up(victim) && victim.exits() == exits;
                self.until(|| is_running().then(|| "the node has not stopped".to_owned())).await?;
                self.settle().await?;
                self.turn_logs_over().await?;
            }
            Drill::Move => {
                self.move_replicas(victim).await?;
                // Its replicas are no longer those of the cluster's first map, which is all that a lost store leaves it.
                self.repair(victim, Loss::State).await?;
            }
            Drill::Outage => self.outage(victim).await?,
            Drill::Snapshot => {
                self.kill(victim);
                self.turn_logs_over().await?;
                self.restart_disturbed(
                    victim,
                    &[Site::Installation, Site::Installation, Site::SnapshotReceipt],
                )
                .await;
            }
            Drill::SlowSnapshot => self.install_slowly(victim).await?,
            Drill::UnreadableEntry => self.damage_running_leader(victim).await?,
            Drill::DivergentLog => self.diverge().await?,
            Drill::Repair(loss) => self.repair(victim, loss).await?,
        }
        self.settle().await
    }

    fn below(&self, bound: usize) -> usize {
        usize::try_from(self.random.below(Topic::Spoil, 0, bound as u64)).expect("below a size")
    }

    fn pick<T: Copy>(&self, list: &[T]) -> T {
        list[self.below(list.len())]
    }

    fn kill(&self, machine: &Machine) {
        if self.cluster.is_up(machine) {
            self.cluster.kill(machine, self.pick(&[End::Killed, End::PowerLost]));
        }
    }

    fn restart_all_but(&self, victim: &Machine) {
        for other in self.cluster.nodes().iter().filter(|other| other.id != victim.id) {
            self.kill(other);
            self.cluster.restart(other);
        }
    }

    fn some_leader(&self) -> Option<&Machine> {
        let leader = self.pick(&self.auditor.leaders()).1?;
        self.cluster.nodes().iter().find(|node| node.id == leader)
    }

    /// Small writes that change the state.
    async fn write(&self, count: usize) {
        for _ in 0..count {
            self.create(&format!("drill-{:?}", now()), "").await;
        }
    }

    /// A large write. Keys repeat, so the log grows and the state does not.
    async fn pad(&self) {
        self.create(&format!("padding-{}", now().as_micros() % 11), &"x".repeat(PADDING_BYTES)).await;
    }

    /// The outcome does not matter: the overseer compares logs and states.
    async fn create(&self, key: &str, value: &str) {
        drop(
            timeout(Duration::from_millis(500), self.client.execute(clients::create(key, value), None)).await,
        );
    }

    fn trap(&self, machine: &Machine, sites: &[Site]) {
        let (site, effect) = (
            self.pick(sites),
            self.pick(&[Effect::PowerLoss, Effect::Kill, Effect::IoError, Effect::NoSpace]),
        );
        let corrupts =
            matches!(site, Site::SnapshotBuild | Site::SnapshotReceipt) && self.pick(&[false, true]);
        let skip = self.random.below(Topic::Spoil, 0, site.operations());
        simulator::<Disks>().set_trap(
            machine.id,
            site,
            if corrupts { Effect::Corruption } else { effect },
            skip,
        );
    }

    /// Writes at this interval until a trap has sprung, and removes the others.
    async fn await_trap(&self, interval: Duration) {
        let (disks, nodes, end) = (simulator::<Disks>(), self.cluster.nodes(), now() + TRAP_PATIENCE);
        let mut sprung = Vec::new();
        while sprung.is_empty() && now() < end {
            self.pad().await;
            sleep(interval).await;
            sprung.extend(nodes.iter().filter_map(|node| Some((node, disks.take_sprung(node.id)?))));
        }
        nodes.iter().for_each(|node| disks.heal(node.id));
        for (machine, (site, effect)) in sprung {
            let class = match site {
                Site::Log | Site::Rotation | Site::CommitFiles | Site::StoreFlush => "faults-in-housekeeping",
                Site::SnapshotBuild | Site::SnapshotReceipt | Site::Installation => "faults-in-snapshots",
            };
            self.cluster.note(class, &format!("{}: {effect:?} in {site:?}", machine.name()));
            let needs_restart = match site {
                Site::CommitFiles | Site::SnapshotBuild => false,
                Site::Log
                | Site::Rotation
                | Site::StoreFlush
                | Site::SnapshotReceipt
                | Site::Installation => effect == Effect::IoError,
            };
            if needs_restart {
                self.write(2).await;
                self.kill(machine);
            }
            self.cluster.restart(machine);
        }
    }

    /// Restarts a node that has to catch up, mostly with a second fault. Returns whether one was tried.
    async fn restart_disturbed(&self, victim: &Machine, sites: &[Site]) -> bool {
        self.cluster.restart(victim);
        match self.below(6) {
            0 => return false,
            1 => {
                sleep(Duration::from_millis(self.pick(&[20, 100, 500, 2_000]) + self.below(100) as u64))
                    .await;
                let target = self.some_leader().unwrap_or(victim);
                self.kill(target);
                self.write(3).await;
                self.cluster.restart(target);
                return true;
            }
            2 => self.cluster.nodes().iter().for_each(|node| self.trap(node, &[Site::SnapshotBuild])),
            _ => {
                // Into the start, or into what follows it.
                sleep(Duration::from_millis(self.pick(&[0, 10, 10]))).await;
                self.trap(victim, sites);
            }
        }
        self.await_trap(Duration::from_millis(400)).await;
        true
    }

    /// A snapshot overtakes a backlog that is read from disk, or a new leader's snapshot overtakes the check of the first.
    async fn install_slowly(&self, victim: &Machine) -> Result<(), Failure> {
        let slow_down =
            |thread, millis| self.conditions.slow_down(victim.id, thread, Duration::from_millis(millis));
        slow_down("applier", 60_000);
        for _ in 0..BACKLOG_WRITES {
            drop(timeout(2 * POLL, self.create("padding-0", &"x".repeat(PADDING_BYTES))).await);
        }
        // The commit indexes are stored meanwhile.
        sleep(Duration::from_secs(1)).await;
        self.kill(victim);
        slow_down("applier", self.pick(&[0, 0, 100]));
        self.turn_logs_over().await?;
        if self.pick(&[false, true]) {
            slow_down("snapshots", 150);
            self.cluster.restart(victim);
            sleep(Duration::from_secs(4)).await;
        } else {
            slow_down("builder", 2_000);
            slow_down("snapshots", self.pick(&[0, 100]));
            self.cluster.restart(victim);
            for _ in 0..4 {
                sleep(Duration::from_millis(1_000 + self.below(500) as u64)).await;
                self.restart_all_but(victim);
            }
        }
        self.cluster.note("snapshots-slowed", &victim.name());
        ["applier", "builder", "snapshots"].into_iter().for_each(|thread| slow_down(thread, 0));
        Ok(())
    }

    /// A follower catches up in a quiet cluster, although the entries that it needs are corrupt on its leader's disk.
    async fn damage_running_leader(&self, victim: &Machine) -> Result<(), Failure> {
        self.kill(victim);
        self.write(8).await;
        // A restart empties the entry cache, so the leader has to read from disk.
        self.restart_all_but(victim);
        sleep(Duration::from_secs(3)).await;
        let Some(leader) = self.some_leader().filter(|leader| leader.id != victim.id) else { return Ok(()) };
        let applied =
            self.auditor.replicas(leader.id).iter().map(|(group, status)| (*group, status.applied)).collect();
        self.auditor.set_loss(leader.id, Some(Loss::Payloads));
        self.damage_payloads(leader, &applied, leader);
        self.cluster.note("running-leaders-damaged", &leader.name());
        self.settle().await?;
        self.turn_logs_over().await?;
        self.auditor.set_loss(leader.id, None);
        Ok(())
    }

    /// A quiet node stores its commit indexes, and after an outage applies its log without a leader.
    async fn outage(&self, victim: &Machine) -> Result<(), Failure> {
        self.settle().await?;
        if self.pick(&[false, true]) {
            // The last write of commit indexes fails.
            sleep(Duration::from_secs(1)).await;
            simulator::<Disks>().set_trap(victim.id, Site::CommitFiles, Effect::IoError, self.pick(&[0, 1]));
            self.write(1).await;
            sleep(Duration::from_secs(1)).await;
            simulator::<Disks>().take_sprung(victim.id);
        }
        let before = self.auditor.replicas(victim.id);
        self.until(|| {
            let (stored, replicas) = (stored_commits(victim.id).1, self.auditor.replicas(victim.id));
            let (group, _) = replicas.iter().find(|(group, status)| {
                status.commit
                    > stored.get(group).map_or(Index::ZERO, |(_, at)| at.index).max(status.start.index)
            })?;
            Some(format!("the commit index of {group} is not stored"))
        })
        .await?;
        self.cluster.note("restarts-without-a-leader", &victim.name());
        self.cluster.nodes().iter().for_each(|node| self.kill(node));
        self.cluster.restart(victim);
        self.until(|| {
            let after = self.auditor.replicas(victim.id);
            let (group, _) = before
                .iter()
                .find(|(group, old)| after.get(group).is_none_or(|new| new.applied < old.commit))?;
            Some(format!("the committed entries of {group} are not applied"))
        })
        .await
    }

    /// A leader is cut off with uncommitted entries, and returns after others have overwritten or compacted them.
    async fn diverge(&self) -> Result<(), Failure> {
        let Some(leader) = self.some_leader() else { return Ok(()) };
        self.cluster.note("leaders-isolated", &leader.name());
        for other in self.cluster.nodes().iter().filter(|other| other.id != leader.id) {
            simulator::<Wires>().cut(leader.id, other.id);
        }
        for _ in 0..8 {
            drop(timeout(POLL, self.write(1)).await);
        }
        sleep(Duration::from_secs(1)).await;
        self.kill(leader);
        simulator::<Wires>().heal();
        if self.pick(&[false, true]) {
            self.turn_logs_over().await?;
        }
        if self.pick(&[false, true, true]) {
            self.auditor.advance_stored_commits(leader.id);
        }
        self.restart_disturbed(leader, &[Site::Log, Site::Installation]).await;
        Ok(())
    }

    /// A node gives up its partitions, keeps nothing of them, and gets them back.
    async fn move_replicas(&self, victim: &Machine) -> Result<(), Failure> {
        self.trap(victim, &[Site::Log, Site::StoreFlush]);
        if self.client.assign_duty(&victim.name(), v1::MemberRole::Drained, 1).await.is_ok() {
            self.cluster.note("nodes-drained", &victim.name());
        }
        self.await_trap(Duration::from_millis(400)).await;
        self.await_placement(&[]).await?;
        self.until(|| self.auditor.leftover(victim.id).map(|group| format!("data of {group} is left")))
            .await?;
        self.await_placement(&[victim.name()]).await
    }

    /// Makes these nodes voters, and waits until no replica moves.
    async fn await_placement(&self, voters: &[String]) -> Result<(), Failure> {
        let end = now() + WAIT_TIMEOUT;
        while let Some(left) = operator::restore_roles(&self.client, voters)
            .await
            .unwrap_or_else(|error| Some(error.to_string()))
        {
            if now() >= end {
                return Err(
                    Violation::new(Check::Convergence, format!("after {WAIT_TIMEOUT:?}, {left}")).into()
                );
            }
            sleep(10 * POLL).await;
        }
        Ok(())
    }

    async fn repair(&self, victim: &Machine, loss: Loss) -> Result<(), Failure> {
        self.settle().await?;
        let hits_all = loss == Loss::Payloads && self.pick(&[false, true]);
        // One intact state is enough.
        let second = (loss == Loss::State && !self.loses_map && self.pick(&[false, true]))
            .then(|| 1 + victim.number % 3);
        for machine in self
            .cluster
            .nodes()
            .iter()
            .filter(|node| hits_all || node.id == victim.id || Some(node.number) == second)
        {
            let commits: BTreeMap<_, _> = self
                .auditor
                .replicas(machine.id)
                .iter()
                .map(|(group, status)| (*group, status.commit))
                .collect();
            self.cluster.kill(machine, End::Killed);
            simulator::<Disks>().write_back(machine.id);
            self.auditor.set_loss(machine.id, Some(loss));
            match loss {
                Loss::Payloads => self.damage_payloads(machine, &commits, victim),
                Loss::Records => self.damage_records(machine),
                Loss::State => {
                    self.damage_state(machine, &Vec::from_iter(commits.into_keys()), second.is_none());
                }
            }
            if machine.id != victim.id {
                self.cluster.restart(machine);
            }
        }
        if !hits_all && second.is_none() && self.pick(&[false, false, true]) {
            self.turn_logs_over().await?;
        }
        if loss != Loss::Payloads && self.pick(&[false, true]) {
            // Healing begins after a pause.
            self.cluster.restart(victim);
            sleep(Duration::from_millis(1_900)).await;
        }
        if self.restart_disturbed(victim, &[Site::Log, Site::StoreFlush, Site::Installation]).await {
            self.cluster.note("faults-during-repair", &victim.name());
        }
        self.settle().await?;
        if self.pick(&[false, true]) {
            // The repair must be durable.
            self.kill(victim);
            self.settle().await?;
        }
        if loss != Loss::State {
            self.turn_logs_over().await?;
        }
        self.cluster.nodes().iter().for_each(|node| self.auditor.set_loss(node.id, None));
        self.cluster.note("nodes-self-repaired", &victim.name());
        Ok(())
    }

    /// Damages recent committed entries. Each is damaged on one node at most: the victim has every second pair of indexes, and
    /// all share the rest.
    fn damage_payloads(&self, machine: &Machine, commits: &BTreeMap<GroupId, Index>, victim: &Machine) {
        let nodes = self.cluster.nodes().len() as u64;
        for (group, read) in recent_commands(machine) {
            let index = read.position.index;
            let owner = if index.0 % 4 < 2 { victim.number.into() } else { 1 + index.0 % nodes };
            if owner == u64::from(machine.number) && Some(&index) <= commits.get(&group) && self.below(4) > 0
            {
                simulator::<Disks>().flip(
                    machine.id,
                    &segment_name(read.segment),
                    read.offset as usize + RECORD_HEADER_BYTES,
                );
                self.cluster.note("payloads-damaged", &format!("{} {group} {index}", machine.name()));
            }
        }
    }

    /// Damages the header of a record, or deletes a segment.
    fn damage_records(&self, machine: &Machine) {
        let commands = recent_commands(machine);
        let what = if commands.is_empty() || self.pick(&[false, true]) {
            let name = segment_name(self.pick(&segments(machine)));
            simulator::<Disks>().wipe(machine.id, &Path::new(LOG_DIR).join(&name));
            name
        } else {
            let (group, read) = &commands[self.below(commands.len())];
            simulator::<Disks>().flip(
                machine.id,
                &segment_name(read.segment),
                read.offset as usize + self.below(RECORD_HEADER_BYTES),
            );
            format!("{group} {}", read.position)
        };
        self.cluster.note("records-lost", &format!("{}: {what}", machine.name()));
    }

    /// Damages the state of a partition, or loses the whole store. A node that loses the map's second copy too
    /// loses its votes, so only a sole victim may.
    fn damage_state(&self, machine: &Machine, groups: &[GroupId], is_sole_victim: bool) {
        let group =
            if self.loses_map { GroupId::META } else { self.pick(&[GroupId::META, self.pick(groups)]) };
        let damage = match group {
            GroupId::META => {
                if (self.loses_map || self.pick(&[false, true])) && is_sole_victim {
                    simulator::<Disks>().wipe(machine.id, Path::new(MAP_FILE));
                }
                groups.iter().copied().map(StoreDamage::Lost).collect()
            }
            group => vec![self.pick(&[StoreDamage::Lost(group), StoreDamage::Garbled(group)])],
        };
        self.cluster.note("states-damaged", &format!("{}: {damage:?}", machine.name()));
        machine.damage_store(damage);
    }

    /// Writes until the running nodes have deleted all their present segments.
    async fn turn_logs_over(&self) -> Result<(), Failure> {
        let running = self.cluster.nodes().iter().filter(|node| self.cluster.is_up(node));
        let marks: Vec<_> = running.filter_map(|node| Some((node, segments(node).pop()?))).collect();
        // Where every node holds every partition, all partitions but one may be quiet.
        let is_skewed = self.cluster.nodes().len() <= 3 && self.pick(&[false, true]);
        for (machine, mark) in marks {
            let mut rotated = (mark, now());
            while let kept = segments(machine)
                && kept[0] <= mark
            {
                let newest = kept[kept.len() - 1];
                if newest.0 > mark.0 + SEGMENTS_MAX {
                    let replicas: Vec<_> = self
                        .auditor
                        .replicas(machine.id)
                        .iter()
                        .map(|(group, status)| format!("{group} {status}"))
                        .collect();
                    let what =
                        format!("{} keeps segments {} to {newest}: {replicas:?}", machine.name(), kept[0]);
                    return Err(Violation::new(Check::Bounds, what).into());
                }
                if newest > rotated.0 {
                    rotated = (newest, now());
                } else if self.auditor.replicas(machine.id).len() < 2 || now() > rotated.1 + TRAP_PATIENCE {
                    // It holds no partition that is written to. Each start begins a segment.
                    self.kill(machine);
                    self.cluster.restart(machine);
                    sleep(Duration::from_secs(1)).await;
                }
                if is_skewed {
                    self.create("padding-0", &"x".repeat(PADDING_BYTES)).await;
                } else {
                    self.pad().await;
                }
                sleep(2 * POLL).await;
            }
        }
        Ok(())
    }

    /// Waits until there is no problem.
    async fn until(&self, problem: impl Fn() -> Option<String>) -> Result<(), Failure> {
        let end = now() + WAIT_TIMEOUT;
        while let Some(problem) = problem() {
            if now() >= end {
                return Err(
                    Violation::new(Check::Convergence, format!("after {WAIT_TIMEOUT:?}, {problem}")).into()
                );
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Waits until all replicas are in service and current. No files may have piled up.
    async fn settle(&self) -> Result<(), Failure> {
        self.auditor.failure().map_or(Ok(()), Err)?;
        self.cluster.reconnect();
        self.until(|| {
            self.auditor
                .unsettled()
                .or_else(|| self.auditor.unrepaired())
                .map(|group| format!("{group} has not recovered:{}", self.auditor.describe(group)))
        })
        .await?;
        verdict::serves(&self.client).await?;
        for machine in self.cluster.nodes() {
            let [log, snapshots] =
                [LOG_DIR, SNAPSHOT_DIR].map(|directory| simulator::<Disks>().names(machine.id, directory));
            let is_duplicate = |pair: &[String]| pair[0].split('-').take(2).eq(pair[1].split('-').take(2));
            if log.len() > segments(machine).len() + OTHER_FILES_MAX || snapshots.windows(2).any(is_duplicate)
            {
                let what = format!("{} keeps {log:?} and {snapshots:?}", machine.name());
                return Err(Violation::new(Check::Bounds, what).into());
            }
        }
        Ok(())
    }
}

/// Where the commands among the last entries of a stopped node are.
fn recent_commands(machine: &Machine) -> Vec<(GroupId, PlannedRead)> {
    let image = simulator::<Disks>().log_image(machine.id, |_| true);
    let in_place = WalOptions { rewrite_bytes_max: 0, ..super::log_image::OPTIONS };
    let (_, recovery) = WalWriter::open(image.clone(), in_place).expect("the log is undamaged");
    let reader = LogReader::new(&image, recovery.log_id);
    let mut commands = Vec::new();
    for (&group, found) in &recovery.groups {
        let last = found.last().index;
        for (position, place) in found.index.range(Index(last.0.saturating_sub(8)), last) {
            let read = PlannedRead {
                position,
                segment: place.segment.unwrap_or_default(),
                offset: place.offset,
                length: place.length,
            };
            let entries = reader.read(&ReadPlan { group, reads: vec![read], tail: Vec::new() });
            if read.length > 0 && entries.is_ok_and(|entries| entries[0].kind == EntryKind::Normal) {
                commands.push((group, read));
            }
        }
    }
    commands
}
