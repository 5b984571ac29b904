//! The table that leads drivers to all nodes.
//!
//! Any node takes any statement, so each is a router, a reader and a writer: when a leader dies drivers need no other table.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use super::host;
use crate::{
    bolt::RoutingTable,
    node::service::{Services, Serving},
};

/// How long drivers may use a table. A node that is back gets work again after that.
const LIFETIME: Duration = Duration::from_secs(5);

/// The table for a client that was told to connect to `given`.
pub(super) fn table(
    services: &Services,
    serving: &Serving,
    given: Option<&str>,
    database: &str,
) -> RoutingTable {
    let coordinator = &serving.coordinator;
    let (meta, own) = (coordinator.routing.meta(), coordinator.handle.shared.peer);
    let has_users = serving.users.exist();
    let nodes = meta.active().filter_map(|(peer, member)| {
        if peer == own {
            return Some((services.bolt_address(serving)?, true));
        }
        // A tie-breaker is a small machine, far from the data.
        let advertised = coordinator.peers.bolt_address(peer).filter(|_| !peer.is_tie_breaker())?;
        let is_near = is_loopback(&member.address) || host(&member.address) == host(services.address());
        let address = if has_users { advertised } else { is_near.then(|| on_loopback(&advertised))? };
        Some((address, coordinator.peers.is_connected(peer)))
    });
    let addresses = match given {
        // What has led the client to the only node leads it there again, whatever that is called elsewhere.
        Some(given) if meta.active().count() == 1 => vec![given.into()],
        _ => choose(&nodes.collect::<Vec<_>>(), given),
    };
    RoutingTable {
        lifetime: LIFETIME,
        database: database.into(),
        routers: addresses.clone(),
        readers: addresses.clone(),
        writers: addresses,
    }
}

/// Of nodes, each with whether it is there. Drivers tell every node the address that they were given, so that need not be
/// this node's, nor one that lives. Where it is no node's it is a tunnel's or a balancer's, and may be all the client reaches.
fn choose(nodes: &[(String, bool)], given: Option<&str>) -> Vec<Arc<str>> {
    let plain = |address: &str| address.replace("localhost:", "127.0.0.1:");
    let alias = given.filter(|given| nodes.iter().all(|(address, _)| plain(address) != plain(given)));
    let living = nodes.iter().filter(|(_, is_there)| *is_there).map(|(address, _)| address.as_str());
    alias.into_iter().chain(living).map(Arc::from).collect()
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

    #[test]
    fn the_address_that_a_driver_was_given_is_listed_unless_its_node_is_gone() {
        let nodes = [("127.0.0.1:1", false), ("b:2", true), ("c:3", true)]
            .map(|(at, is_there)| (at.to_owned(), is_there));
        for given in [None, Some("c:3"), Some("127.0.0.1:1"), Some("localhost:1")] {
            assert_eq!(choose(&nodes, given).join(" "), "b:2 c:3", "{given:?}");
        }
        assert_eq!(choose(&nodes, Some("tunnel:9")).join(" "), "tunnel:9 b:2 c:3");
    }
}
