//! The scenarios of `availability` and their names, shared by the command and the process that runs one.

use std::{fmt, str::FromStr};

/// How long a fault lasts by default.
pub(crate) const FAULT_SECONDS: u64 = 30;

/// One lasting fault in a cluster of some size. Its name is like `link-cut/both/3/leader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Scenario {
    pub(crate) fault: Fault,
    pub(crate) nodes: u8,
    pub(crate) victim: Victim,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The link between the victim and one peer.
    Link(LinkFault, Direction),
    /// The links between the victim and all peers. Clients still reach it.
    Links(LinkFault, Direction),
    SlowDisk,
    HungDisk,
    FullDisk,
    Starved,
    Paused,
    Killed,
    /// The machine loses power, so nobody resets its connections.
    Unplugged,
    /// The victim stays dead until its replicas are rebuilt on the others.
    Rebuild,
    /// Every node restarts gracefully, the victim first.
    RollingRestart,
    /// No node is worse off than the others, so any alarm is false.
    Control(Control),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkFault {
    Cut,
    Lossy,
    Slow,
    Flapping,
}

/// The traffic that a link's fault affects, as seen from the victim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Both,
    Outbound,
    Inbound,
    /// Both directions of the connections that the victim dials.
    Dialled,
    /// Both directions of the connections that the victim accepts.
    Accepted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    Healthy,
    SlowDisks,
    SlowLinks,
    Starved,
    Regions,
}

/// The victim's role in the meta group when the fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    Leader,
    Follower,
}

const LINK_FAULTS: [(LinkFault, &str); 4] = [
    (LinkFault::Cut, "cut"),
    (LinkFault::Lossy, "lossy"),
    (LinkFault::Slow, "slow"),
    (LinkFault::Flapping, "flapping"),
];
const DIRECTIONS: [(Direction, &str); 5] = [
    (Direction::Both, "both"),
    (Direction::Outbound, "out"),
    (Direction::Inbound, "in"),
    (Direction::Dialled, "dialled"),
    (Direction::Accepted, "accepted"),
];
const OTHER_FAULTS: &[(Fault, &str)] = &[
    (Fault::SlowDisk, "disk-slow"),
    (Fault::HungDisk, "disk-hung"),
    (Fault::FullDisk, "disk-full"),
    (Fault::Starved, "starved"),
    (Fault::Paused, "paused"),
    (Fault::Killed, "killed"),
    (Fault::Unplugged, "unplugged"),
    (Fault::Rebuild, "rebuild"),
    (Fault::RollingRestart, "rolling-restart"),
    (Fault::Control(Control::Healthy), "control/healthy"),
    (Fault::Control(Control::SlowDisks), "control/all-disks-slow"),
    (Fault::Control(Control::SlowLinks), "control/all-links-slow"),
    (Fault::Control(Control::Starved), "control/all-starved"),
    (Fault::Control(Control::Regions), "control/regions"),
];

/// Every fault with its name.
fn faults() -> Vec<(Fault, String)> {
    let mut faults = Vec::new();
    for (fault, name) in LINK_FAULTS {
        faults.extend(
            DIRECTIONS.map(|(way, suffix)| (Fault::Link(fault, way), format!("link-{name}/{suffix}"))),
        );
        faults.extend(
            DIRECTIONS.map(|(way, suffix)| (Fault::Links(fault, way), format!("links-{name}/{suffix}"))),
        );
    }
    faults.extend(OTHER_FAULTS.iter().map(|&(fault, name)| (fault, name.to_owned())));
    faults
}

impl Scenario {
    /// The full matrix.
    pub(crate) fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for (fault, _) in faults() {
            // Three nodes have no spare one.
            let fewest = if fault == Fault::Rebuild { 4 } else { 3 };
            for nodes in [fewest, 5] {
                all.push(Self { fault, nodes, victim: Victim::Leader });
                if !matches!(fault, Fault::Control(_)) {
                    all.push(Self { fault, nodes, victim: Victim::Follower });
                }
            }
        }
        all
    }

    /// Whether the name has every part of `filter`, such as `link-cut/3`.
    pub(crate) fn matches(self, filter: &str) -> bool {
        let name = self.to_string();
        filter.split('/').all(|wanted| name.split('/').any(|part| part == wanted))
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, fault) =
            faults().into_iter().find(|(fault, _)| *fault == self.fault).expect("all are listed");
        let victim = match (self.fault, self.victim) {
            (Fault::Control(_), _) => "",
            (_, Victim::Leader) => "/leader",
            (_, Victim::Follower) => "/follower",
        };
        f.pad(&format!("{fault}/{}{victim}", self.nodes))
    }
}

impl FromStr for Scenario {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::all().into_iter().find(|scenario| scenario.to_string() == name);
        found.ok_or_else(|| format!("no scenario is called {name:?}; next: see `availability --list`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(filter: &str) -> Vec<Scenario> {
        Scenario::all().into_iter().filter(|scenario| scenario.matches(filter)).collect()
    }

    #[test]
    fn a_full_name_selects_its_scenario_alone() {
        for scenario in Scenario::all() {
            let name = scenario.to_string();
            assert_eq!(selected(&name), [scenario]);
            assert_eq!(name.parse(), Ok(scenario));
        }
    }

    #[test]
    fn a_filter_matches_whole_parts_in_any_order() {
        let names: Vec<_> = selected("5/starved").iter().map(Scenario::to_string).collect();
        assert_eq!(names, ["starved/5/leader", "starved/5/follower"]);
        assert_eq!(selected("starve"), []);
    }
}
