//! Fault injection: each function holds its fault for the trial's duration, and returns the severity in words.

use std::time::Duration;

use madsim::{
    plugin::simulator,
    rand::{Rng as _, thread_rng},
    time::{TimeHandle, sleep},
};

use super::{
    super::{
        cluster::Machine,
        disk::{Disks, End, Full},
        verdict,
        wire::{Impairment, Path, Wires},
    },
    POLL, Stage, miss, now,
};
use crate::madsim::{
    outcome::Failure,
    scenarios::{Control, Direction, Fault, LinkFault},
};

/// How long a graceful stop may take.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a rebuild may outlast the trial's duration.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(60);

impl Stage<'_> {
    /// `peer` is the other end of a single link.
    pub(super) async fn inject(&self, victim: &Machine, peer: &Machine) -> Result<String, Failure> {
        let (all, one) = (self.cluster.nodes(), std::slice::from_ref(victim));
        let (name, duration) = (victim.name(), self.trial.duration);
        let until = TimeHandle::current().now_instant() + duration;
        let mut detail = "";
        match self.trial.scenario.fault {
            Fault::Link(fault, direction) => {
                let severity = self.impair(&paths(one, std::slice::from_ref(peer), direction), fault).await;
                return Ok(format!("{name} and {}, {severity}", peer.name()));
            }
            Fault::Links(fault, direction) => {
                return Ok(format!("{name}, {}", self.impair(&paths(one, all, direction), fault).await));
            }
            Fault::SlowDisk => {
                return Ok(format!("{name}, {}", self.slow_disks(one, &[100, 300, 1_000, 3_000]).await));
            }
            Fault::Starved => return Ok(format!("{name}, {}", self.starve(one, &[100, 300, 1_000]).await)),
            Fault::Rebuild => return self.kill_until_rebuilt(victim).await,
            Fault::RollingRestart => return self.restart_all(victim).await,
            Fault::Control(control) => return Ok(self.control(control).await),
            Fault::HungDisk if self.trial.draw("severity", &[false, true]) => {
                simulator::<Disks>().stall(victim.id, until);
                detail = ", all I/O";
            }
            Fault::HungDisk => {
                simulator::<Disks>().slow_down(victim.id, duration, until);
                detail = ", flushes";
            }
            Fault::FullDisk => simulator::<Disks>().set_full(victim.id, Some(Full::Reported)),
            Fault::Paused => self.cluster.pause(victim),
            Fault::Killed => self.cluster.kill(victim, End::Killed),
            Fault::Unplugged => self.cluster.kill(victim, End::PowerLost),
        }
        sleep(duration).await;
        Ok(format!("{name}{detail}"))
    }

    /// The severities are those at which Raft's default timeouts still let a cluster work.
    async fn control(&self, control: Control) -> String {
        let all = self.cluster.nodes();
        match control {
            Control::SlowDisks => self.slow_disks(all, &[100, 300, 1_000]).await,
            Control::SlowLinks => self.delay(&paths(all, all, Direction::Both), &[50, 100, 200]).await,
            Control::Starved => self.starve(all, &[100, 300]).await,
            Control::Healthy | Control::Regions => {
                sleep(self.trial.duration).await;
                "none".to_owned()
            }
        }
    }

    fn severity(&self, millis: &[u64]) -> Duration {
        Duration::from_millis(self.trial.draw("severity", millis))
    }

    async fn impair(&self, paths: &[Path], fault: LinkFault) -> String {
        match fault {
            LinkFault::Cut => {
                hold(paths, Some(Impairment::Cut), self.trial.duration).await;
                "cut".to_owned()
            }
            LinkFault::Lossy => {
                let permille = self.trial.draw("severity", &[100, 200, 400]);
                hold(paths, Some(Impairment::Loss { permille }), self.trial.duration).await;
                format!("{}% loss", permille / 10)
            }
            LinkFault::Slow => self.delay(paths, &[100, 300, 1_000]).await,
            LinkFault::Flapping => {
                let (mean, end) = (self.severity(&[300, 1_000, 4_000]), now() + self.trial.duration);
                for impairment in
                    [Some(Impairment::Cut), None].into_iter().cycle().take_while(|_| now() < end)
                {
                    let length = thread_rng().gen_range(mean / 2..mean * 3 / 2);
                    hold(paths, impairment, length.min(end.saturating_sub(now()))).await;
                }
                format!("down and up for about {mean:?} each")
            }
        }
    }

    async fn delay(&self, paths: &[Path], millis: &[u64]) -> String {
        let delay = self.severity(millis);
        hold(paths, Some(Impairment::Delay(delay)), self.trial.duration).await;
        format!("{delay:?} delay")
    }

    async fn slow_disks(&self, machines: &[Machine], millis: &[u64]) -> String {
        let (latency, until) =
            (self.severity(millis), TimeHandle::current().now_instant() + self.trial.duration);
        for machine in machines {
            simulator::<Disks>().slow_down(machine.id, latency, until);
        }
        sleep(self.trial.duration).await;
        format!("{latency:?} per flush")
    }

    /// Each process runs for one slice in ten, and no two in the same slice.
    async fn starve(&self, machines: &[Machine], period_millis: &[u64]) -> String {
        let (period, end) = (self.severity(period_millis), now() + self.trial.duration);
        for slice in (0..10).cycle().take_while(|_| now() < end) {
            for (index, machine) in machines.iter().enumerate() {
                if slice == 2 * index {
                    self.cluster.resume(machine);
                } else if self.cluster.is_up(machine) {
                    self.cluster.pause(machine);
                }
            }
            sleep(period / 10).await;
        }
        format!("runs {:?} in {period:?}", period / 10)
    }

    async fn kill_until_rebuilt(&self, victim: &Machine) -> Result<String, Failure> {
        let placement = async || self.observe(async |client| client.refresh().await).await.map_err(miss);
        let (before, name, killed) = (placement().await?.partitions, victim.name(), now());
        let lost = before.iter().filter(|partition| partition.nodes.contains(&name)).count();
        self.cluster.kill(victim, End::Killed);
        sleep(self.trial.duration).await;
        loop {
            let after = placement().await?.partitions;
            let mut pairs = before.iter().zip(&after);
            let Some((_, left)) =
                pairs.find(|(old, new)| new.nodes.contains(&name) || new.nodes.len() < old.nodes.len())
            else {
                return Ok(format!("{name}, {lost} replicas rebuilt within {:.0?}", now() - killed));
            };
            if now() >= killed + self.trial.duration + REBUILD_TIMEOUT {
                let (time, partition, nodes) = (now() - killed, left.partition, &left.nodes);
                return Err(miss(format!(
                    "{time:.0?} after {name} died, partition {partition} is on {nodes:?}"
                )));
            }
            sleep(POLL).await;
        }
    }

    /// Restarts node after node, each a moment after the cluster is whole again, for at least one round.
    async fn restart_all(&self, first: &Machine) -> Result<String, Failure> {
        let (nodes, pause) = (self.cluster.nodes(), self.severity(&[500, 2_000, 5_000]));
        let (end, mut restarts) = (now() + self.trial.duration, 0);
        while now() < end || restarts < nodes.len() {
            let machine = &nodes[(usize::from(first.number - 1) + restarts) % nodes.len()];
            let deadline = now() + STOP_TIMEOUT;
            self.cluster.stop(machine);
            while self.cluster.is_up(machine) {
                if now() >= deadline {
                    return Err(miss(format!("{} does not stop within {STOP_TIMEOUT:?}", machine.name())));
                }
                sleep(POLL).await;
            }
            self.cluster.restart(machine);
            self.observe(async |client| verdict::serves(&client).await).await?;
            sleep(pause).await;
            restarts += 1;
        }
        Ok(format!("{restarts} restarts, {pause:?} apart"))
    }
}

async fn hold(paths: &[Path], impairment: Option<Impairment>, length: Duration) {
    simulator::<Wires>().impair(paths, impairment);
    sleep(length).await;
}

fn paths(victims: &[Machine], peers: &[Machine], direction: Direction) -> Vec<Path> {
    let mut paths = Vec::new();
    for victim in victims {
        for peer in peers.iter().filter(|peer| peer.id != victim.id) {
            let (dialled, accepted) = (Path::dialled(victim.id, peer.id), Path::dialled(peer.id, victim.id));
            match direction {
                Direction::Both => paths.extend([dialled, dialled.reversed(), accepted, accepted.reversed()]),
                Direction::Outbound => paths.extend([dialled, accepted.reversed()]),
                Direction::Inbound => paths.extend([accepted, dialled.reversed()]),
                Direction::Dialled => paths.extend([dialled, dialled.reversed()]),
                Direction::Accepted => paths.extend([accepted, accepted.reversed()]),
            }
        }
    }
    paths
}
