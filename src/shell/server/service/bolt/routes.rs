//! Routing tables, which lead drivers to healthy nodes, and the error that makes drivers leave unhealthy ones.
//!
//! Any node accepts any statement, so drivers need no new table when a leader dies. Writes go to voters, and reads to the client's zone.
//! For a non-default database both go to its replicas, and if it has one partition, writes go to its leader.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use kotoba_bolt::{Client, Route, RoutingTable};
use kotoba_consensus::raft::{GroupId, PeerId};
use kotoba_node::routing::Router;
use kotoba_placement::{Member, MemberRole, PeerIdExt as _, health::Sickness};
use kotoba_query::{Failure, Value};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{QueryOptions, ReadLevel},
};

use super::{consistency, host};
use crate::service::{Services, Serving};

/// How long drivers may use a table. Refreshes should be rare: one that meets a hanging node stalls all of a driver's sessions.
/// But a driver returns to a node that it has forgotten only with the next table.
const LIFETIME: Duration = Duration::from_secs(60);
/// The lifetime of a table that lacks a node.
const PARTIAL_LIFETIME: Duration = Duration::from_secs(10);
/// The lifetime for [`Routing::TableOnly`].
const SHORT_LIFETIME: Duration = Duration::from_secs(1);

/// How a client can be redirected to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Routing {
    Direct,
    /// It follows tables, and forgets a node that answers `DatabaseUnavailable`.
    Full,
    /// neo4rs forgets no node after an error, and its pooled connections do not say whether it follows tables.
    TableOnly,
}

impl Routing {
    pub(super) fn of(client: &Client) -> Self {
        match &client.user_agent {
            Some(agent) if agent.starts_with("neo4rs") => Self::TableOnly,
            _ if client.is_routed => Self::Full,
            _ => Self::Direct,
        }
    }
}

/// A member that drivers can connect to.
struct Server {
    peer: PeerId,
    address: String,
    is_own: bool,
    is_fit: bool,
    is_connected: bool,
    is_learner: bool,
    zone: Option<String>,
}

/// Refuses a new transaction that is better run at another node.
pub(super) fn admit(
    services: &Services,
    serving: &Serving,
    routing: Routing,
    level: ReadLevel,
) -> Result<(), ClusterError> {
    if routing != Routing::Direct {
        serving.transactions.drain.note_routed_request();
    }
    if routing != Routing::Full || serving.is_fit_for_clients(serving.router.handle.shared.peer) {
        return Ok(());
    }
    let cause = own_sickness(serving);
    if eligible(&servers(services, serving), cause, level).iter().any(|server| server.is_own) {
        return Ok(());
    }
    let why = cause.map_or("it is stopping or leaving the cluster", Sickness::description);
    let what = format!("node {} sends its clients to other nodes: {why}", services.node_id());
    Err(ClusterError::new(ErrorCode::Unavailable, what))
}

/// The table for a client.
pub(super) fn table(
    services: &Services,
    serving: &Serving,
    routing: Routing,
    route: &Route,
    database: &Router,
) -> Result<RoutingTable, Failure> {
    let level = consistency::choose(QueryOptions::default(), &route.context, "")?.level;
    let zone = match route.context.get("zone") {
        Some(Value::String(zone)) => Some(&**zone),
        _ => None,
    };
    let (servers, sickness) = (servers(services, serving), own_sickness(serving));
    let mut roles = Roles::of(&servers, sickness, level, zone);
    if !database.handle.layout.id.is_genesis() {
        roles.narrow_to(database);
    }
    let Roles { routers, mut readers, mut writers } = roles;
    // Drivers send every statement to a writer unless it is marked as a read.
    let is_warm = |server: &Server| !serving.is_warming_up(server.peer);
    if !prefer(&mut readers, is_warm) && routers.iter().copied().any(is_warm) {
        readers = routers.iter().copied().filter(|server| is_warm(server)).collect();
    }
    prefer(&mut writers, is_warm);
    let voters_and_learners =
        serving.router.routing.meta().active().filter(|(peer, _)| !peer.is_tie_breaker()).count();
    let lifetime = match routing {
        Routing::TableOnly => SHORT_LIFETIME,
        _ if choose(&servers, sickness).len() < voters_and_learners || !servers.iter().all(is_warm) => {
            PARTIAL_LIFETIME
        }
        _ => LIFETIME,
    };
    let meta = serving.router.routing.meta();
    let members = meta.members.iter().filter_map(|(peer, member)| address(services, serving, *peer, member));
    let alias = route.address.as_deref().filter(|given| is_alias(given, members));
    let addresses = |chosen: Vec<&Server>| match route.address.as_deref() {
        // The address that reached the only node will reach it again, whatever the node advertises.
        Some(given) if serving.transactions.router.is_alone() => vec![given.into()],
        _ => alias.into_iter().chain(chosen.iter().map(|server| &*server.address)).map(Arc::from).collect(),
    };
    let [routers, readers, writers] = [routers, readers, writers].map(addresses);
    // A driver caches the table under the name in it, which must be the requested one.
    Ok(RoutingTable {
        lifetime,
        database: route.database.clone().unwrap_or_default(),
        routers,
        readers,
        writers,
    })
}

/// The servers of a table.
struct Roles<'s> {
    routers: Vec<&'s Server>,
    readers: Vec<&'s Server>,
    writers: Vec<&'s Server>,
}

impl<'s> Roles<'s> {
    /// A client without a zone is assumed to be in this node's.
    fn of(
        servers: &'s [Server],
        own_sickness: Option<Sickness>,
        level: ReadLevel,
        zone: Option<&str>,
    ) -> Self {
        let own_zone = servers.iter().find(|server| server.is_own).and_then(|own| own.zone.as_deref());
        let in_zone = |zone| move |server: &Server| server.zone.as_deref() == Some(zone);
        let mut routers = eligible(servers, own_sickness, level);
        let zone = zone.into_iter().chain(own_zone).find(|zone| routers.iter().copied().any(in_zone(*zone)));
        let is_near = |server: &Server| zone.is_none_or(|zone| in_zone(zone)(server));
        // Drivers ask the first router for their next table.
        routers.sort_by_key(|server| !is_near(server));
        let readers = routers.iter().copied().filter(|server| is_near(server)).collect();
        let mut writers = choose(servers, own_sickness);
        if writers.iter().any(|server| !server.is_learner) {
            writers.retain(|server| !server.is_learner);
        }
        Self { routers, readers, writers }
    }

    /// Narrows the roles to the servers with a database's replicas, if there are any.
    fn narrow_to(&mut self, database: &Router) {
        let meta = database.handle.meta();
        let holds =
            |server: &Server| meta.map.partitions().any(|group| group.replica_at(server.peer).is_some());
        let leader = [GroupId(1), GroupId::META].into_iter().find_map(|group| database.routing.leader(group));
        if !prefer(&mut self.readers, holds) {
            self.readers.clone_from(&self.routers);
            prefer(&mut self.readers, holds);
        }
        prefer(&mut self.writers, holds);
        prefer(&mut self.writers, |server| meta.map.partition_count == 1 && Some(server.peer) == leader);
    }
}

/// Keeps only the preferred servers, and returns true, if there are any.
fn prefer(servers: &mut Vec<&Server>, is_preferred: impl Fn(&Server) -> bool) -> bool {
    let has_some = servers.iter().copied().any(&is_preferred);
    servers.retain(|server| !has_some || is_preferred(server));
    has_some
}

/// The servers that can serve a level. An isolated node still serves the weak ones, and comes first.
fn eligible(servers: &[Server], own_sickness: Option<Sickness>, level: ReadLevel) -> Vec<&Server> {
    if own_sickness != Some(Sickness::Isolated) || level == ReadLevel::Strong {
        return choose(servers, own_sickness);
    }
    let mut all: Vec<_> = servers.iter().filter(|server| server.is_own || server.is_connected).collect();
    all.sort_by_key(|server| !server.is_own);
    all
}

fn own_sickness(serving: &Serving) -> Option<Sickness> {
    let shared = &serving.router.handle.shared;
    shared.health.borrow().sick.get(&shared.peer).copied()
}

/// Where drivers reach a member, or have reached one that has left.
fn address(services: &Services, serving: &Serving, peer: PeerId, member: &Member) -> Option<String> {
    if peer == serving.router.peer() {
        return services.bolt_address(serving);
    }
    // A tie-breaker is a small machine, far from the data.
    let advertised = serving.router.peers.bolt_address(peer).filter(|_| !peer.is_tie_breaker())?;
    let is_near = is_loopback(&member.address) || host(&member.address) == host(services.address());
    if serving.users.exist() { Some(advertised) } else { is_near.then(|| on_loopback(&advertised)) }
}

fn servers(services: &Services, serving: &Serving) -> Vec<Server> {
    let router = &serving.router;
    let meta = router.routing.meta();
    let servers = meta.active().filter_map(|(peer, member)| {
        Some(Server {
            peer,
            address: address(services, serving, peer, member)?,
            is_own: peer == router.peer(),
            is_fit: serving.is_fit_for_clients(peer),
            is_connected: router.peers.is_connected(peer),
            is_learner: member.role == MemberRole::Learner,
            zone: meta.zones.get(&member.node).map(ToString::to_string),
        })
    });
    servers.collect()
}

/// The servers that clients should use: the fit ones, or else this one. An isolated node cannot judge the others, and names all.
fn choose(servers: &[Server], own_sickness: Option<Sickness>) -> Vec<&Server> {
    let is_isolated = own_sickness == Some(Sickness::Isolated);
    let chosen: Vec<_> =
        servers.iter().filter(|server| if is_isolated { !server.is_own } else { server.is_fit }).collect();
    if chosen.is_empty() { servers.iter().filter(|server| server.is_own).collect() } else { chosen }
}

/// Drivers send their seed address to every node, so it need not be this node's or a live one. If it belongs to no present or former
/// member, it is a tunnel or a load balancer, and may be all that the client can reach.
fn is_alias(given: &str, mut members: impl Iterator<Item = String>) -> bool {
    let plain = |address: &str| address.replace("localhost:", "127.0.0.1:");
    members.all(|address| plain(&address) != plain(given))
}

fn is_loopback(address: &str) -> bool {
    host(address) == "localhost"
        || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

fn on_loopback(address: &str) -> String {
    if is_loopback(address) { address.to_owned() } else { address.replacen(host(address), "127.0.0.1", 1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Servers at ports from 1 on. The first is this node.
    fn cluster(fitness: &[bool]) -> Vec<Server> {
        let server = |(port, &is_fit)| Server {
            peer: PeerId(port),
            address: format!("127.0.0.1:{port}"),
            is_own: port == 1,
            is_fit,
            is_connected: is_fit,
            is_learner: false,
            zone: None,
        };
        (1..).zip(fitness).map(server).collect()
    }

    #[test]
    fn a_table_has_the_fit_nodes_and_is_never_empty() {
        for (fitness, cause, ports) in [
            (&[true, false, true][..], None, "13"),
            (&[false, true, true], Some(Sickness::SlowDisk), "23"),
            (&[false, false, false], Some(Sickness::SlowDisk), "1"),
            (&[false, false, false], Some(Sickness::Isolated), "23"),
            (&[false], Some(Sickness::Isolated), "1"),
        ] {
            let chosen: String = choose(&cluster(fitness), cause)
                .iter()
                .filter_map(|server| server.address.chars().last())
                .collect();
            assert_eq!(chosen, ports, "{fitness:?}, {cause:?}");
        }
    }

    #[test]
    fn writes_go_to_voters_and_reads_to_the_nearest_zone_that_serves_them() {
        let (strong, weak, isolated) = (ReadLevel::Strong, ReadLevel::Eventual, Some(Sickness::Isolated));
        // This node and the next are learners in the west, and the others vote in the east.
        for (fitness, cause, level, zone, readers, writers) in [
            ([true, true, true, true], None, strong, None, "12", "34"),
            ([true, true, true, true], None, weak, Some("east"), "34", "34"),
            ([true, true, true, true], None, weak, Some("north"), "12", "34"),
            ([false, false, true, true], Some(Sickness::SlowDisk), weak, Some("west"), "34", "34"),
            ([false, true, false, false], isolated, weak, Some("east"), "12", "34"),
            ([false, false, false, false], isolated, strong, Some("east"), "34", "34"),
            ([true, false, false, false], None, strong, None, "1", "1"),
        ] {
            let mut servers = cluster(&fitness);
            for (place, server) in servers.iter_mut().enumerate() {
                (server.is_learner, server.zone) = (place < 2, Some(["west", "east"][place / 2].to_owned()));
            }
            let roles = Roles::of(&servers, cause, level, zone);
            let ports = |chosen: &[&Server]| {
                String::from_iter(chosen.iter().filter_map(|server| server.address.chars().last()))
            };
            assert_eq!(
                [ports(&roles.readers), ports(&roles.writers)],
                [readers, writers],
                "{fitness:?}, {zone:?}"
            );
            assert!(ports(&roles.routers).starts_with(readers));
        }
    }

    #[test]
    fn the_address_of_a_member_is_no_alias() {
        let members = || cluster(&[true, false]).into_iter().map(|server| server.address);
        for given in ["127.0.0.1:1", "127.0.0.1:2", "localhost:2"] {
            assert!(!is_alias(given, members()), "{given}");
        }
        assert!(is_alias("tunnel:9", members()));
    }
}
