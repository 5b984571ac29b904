//! Routing tables, which tell nodes where replicas live. Lost or unneeded replicas may be removed from them, and any update may arrive
//! late.

use kotoba_db_cluster::{
    multiraft::Routes,
    raft::{GroupId, ReplicaId},
};

use super::{World, event::Event};
use crate::{
    check::hibernation, choice::Topic, history::TrueTime, machine::StateMachine, situations::Situation,
    trace::Kind,
};

/// The maximum delay of an update.
const LATE_NANOS: TrueTime = 2_000_000_000;
/// Chance that an operator's round looks for unneeded replicas.
const NEEDLESS: u32 = 100;

impl<M: StateMachine> World<M> {
    /// The peer of each listed replica of a group.
    pub(super) fn routes(&self, group: GroupId) -> Routes {
        let listed = |(replica, _): &&(ReplicaId, _)| !self.unlisted.contains(&(group, *replica));
        self.places[&group].iter().filter(listed).copied().collect()
    }

    /// Tells every process where replicas live: at once, or later.
    pub(super) fn spread_routes(&mut self) {
        for at in 0..self.hosts.len() {
            let (number, life) = (self.hosts[at].number, self.hosts[at].life);
            if self.choices.chance(Topic::Listed, number, self.profile.administration.unlisted / 4) {
                let wait = self.choices.below(Topic::Listed, number, LATE_NANOS);
                self.agenda.plan(self.now + wait, Event::Listed { host: at, life });
            } else {
                self.hear_routes(at);
            }
        }
    }

    /// Gives a process the current routing table.
    pub(super) fn hear_routes(&mut self, at: usize) {
        let groups: Vec<_> = self.places.keys().copied().collect();
        for group in groups {
            let routes = self.routes(group);
            let host = &mut self.hosts[at];
            let Some(process) = &mut host.process else { return };
            let was_watched = hibernation::is_watched(group, process.node());
            process.engine.set_routes(group, routes);
            if was_watched && !hibernation::is_watched(group, process.node()) {
                let verdict = hibernation::unwatched(group, process.node().clone(), host.clock.now(self.now));
                self.judge(verdict);
            }
        }
    }

    /// May remove a lost or unneeded replica from the routing tables, unless its group has corrupted entries to repair.
    pub(super) fn maybe_unlist(&mut self, group: GroupId, replica: ReplicaId) {
        let is_chosen = self.choices.chance(Topic::Listed, group.0, self.profile.administration.unlisted);
        let may_give = self.hosts.iter().any(|host| host.spoilt.iter().any(|(of, _)| *of == group));
        if is_chosen && !may_give {
            self.unlisted.insert((group, replica));
            self.situations.count(Situation::Unlisted);
            self.say(Kind::Members, None, || format!("{group}: {replica} is no longer listed"));
        }
    }

    /// Unlists replicas that are in no configuration that may be in effect.
    pub(super) fn forget_needless(&mut self) {
        if self.profile.administration.unlisted == 0 || !self.choices.chance(Topic::Listed, 0, NEEDLESS) {
            return;
        }
        let before = self.unlisted.len();
        let groups: Vec<_> = self.places.keys().copied().collect();
        for group in groups {
            let is_needless = |replica: &ReplicaId| {
                !self.unlisted.contains(&(group, *replica))
                    && !self.wanted[&group].contains(replica)
                    && self.in_force[&group].are(|members| !members.is_member(*replica))
            };
            let listed = self.places[&group].iter().map(|(replica, _)| *replica);
            for replica in listed.filter(is_needless).collect::<Vec<_>>() {
                self.maybe_unlist(group, replica);
            }
        }
        if self.unlisted.len() > before {
            self.spread_routes();
        }
    }
}
