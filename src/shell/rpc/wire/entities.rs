//! Entities, their versions and neighbours, queries and receipts as protobuf.

use kotoba_db_cluster_proto::v1;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{Change, Marks};
use kotoba_placement::PartitionId;

use super::{convert, errors};
use crate::types::{Direction, Entity, EntityKind, Neighbor, Query, Receipt, Version};

pub fn entity_to_wire(entity: Entity) -> v1::Entity {
    let cid = entity.cid.to_string();
    let mut wire = v1::Entity {
        version: if entity.version == entity.cid { cid.clone() } else { entity.version.to_string() },
        cid,
        deleted: entity.deleted,
        properties: convert::properties_to_wire(entity.properties),
        generation: entity.generation,
        ..v1::Entity::default()
    };
    match entity.kind {
        EntityKind::Node { key } => {
            wire.kind = "node".into();
            wire.key = key.unwrap_or_default();
        }
        EntityKind::Edge { label, source, target } => {
            wire.kind = "edge".into();
            wire.label = label;
            wire.source = source.to_string();
            wire.target = target.to_string();
        }
    }
    wire
}

pub fn entity_from_wire(wire: v1::Entity, partition: PartitionId) -> Result<Entity, ClusterError> {
    let kind = match wire.kind.as_str() {
        "node" => EntityKind::Node { key: (!wire.key.is_empty()).then_some(wire.key) },
        "edge" => EntityKind::Edge {
            label: wire.label,
            source: convert::cid(&wire.source)?,
            target: convert::cid(&wire.target)?,
        },
        other => {
            let what = format!("a node answered with an entity of kind {other:?}");
            return Err(ClusterError::new(ErrorCode::ProtocolVersion, what));
        }
    };
    Ok(Entity {
        cid: convert::cid(&wire.cid)?,
        version: convert::cid(&wire.version)?,
        deleted: wire.deleted,
        generation: wire.generation,
        properties: convert::properties_from_wire(wire.properties)?,
        kind,
        partition,
    })
}

pub fn version_to_wire(version: Version) -> v1::Version {
    v1::Version {
        version: version.version.to_string(),
        deleted: version.deleted,
        generation: version.generation,
        properties: convert::properties_to_wire(version.properties),
        log_index: version.index,
    }
}

pub fn version_from_wire(wire: v1::Version) -> Result<Version, ClusterError> {
    Ok(Version {
        version: convert::cid(&wire.version)?,
        deleted: wire.deleted,
        generation: wire.generation,
        properties: convert::properties_from_wire(wire.properties)?,
        index: wire.log_index,
    })
}

pub fn neighbor_to_wire(neighbor: Neighbor) -> v1::Neighbor {
    let direction = if neighbor.incoming { v1::Direction::In } else { v1::Direction::Out };
    v1::Neighbor {
        edge: neighbor.edge.to_string(),
        label: neighbor.label,
        direction: direction.into(),
        node: neighbor.node.to_string(),
    }
}

pub fn neighbor_from_wire(wire: v1::Neighbor) -> Result<Neighbor, ClusterError> {
    Ok(Neighbor {
        incoming: wire.direction() == v1::Direction::In,
        edge: convert::cid(&wire.edge)?,
        label: wire.label,
        node: convert::cid(&wire.node)?,
    })
}

pub fn direction_from_wire(direction: i32) -> Result<Direction, ClusterError> {
    Ok(match convert::known(direction, "direction")? {
        v1::Direction::Out => Direction::Out,
        v1::Direction::In => Direction::In,
        v1::Direction::Both => Direction::Both,
    })
}

pub fn direction_to_wire(direction: Direction) -> v1::Direction {
    match direction {
        Direction::Out => v1::Direction::Out,
        Direction::In => v1::Direction::In,
        Direction::Both => v1::Direction::Both,
    }
}

pub fn query_from_wire(query: v1::query_request::Query) -> Result<Query, ClusterError> {
    Ok(match query {
        v1::query_request::Query::Get(cid) => Query::Get(convert::cid(&cid)?),
        v1::query_request::Query::ByLabel(label) => Query::ByLabel(label),
        v1::query_request::Query::ByProperty(wanted) => {
            let value = wanted.value.ok_or_else(|| errors::malformed("the query's property has no value"))?;
            Query::ByProperty { name: wanted.name, value: convert::property_from_wire(value)? }
        }
        v1::query_request::Query::Neighbors(request) => Query::Neighbors {
            direction: direction_from_wire(request.direction)?,
            cid: convert::cid(&request.cid)?,
            label: (!request.label.is_empty()).then_some(request.label),
        },
    })
}

pub fn query_to_wire(query: &Query) -> v1::query_request::Query {
    match query {
        Query::Get(cid) => v1::query_request::Query::Get(cid.to_string()),
        Query::ByLabel(label) => v1::query_request::Query::ByLabel(label.clone()),
        Query::ByProperty { name, value } => v1::query_request::Query::ByProperty(v1::PropertyEquals {
            name: name.clone(),
            value: Some(convert::value_to_wire(value.clone())),
        }),
        Query::Neighbors { cid, direction, label } => {
            v1::query_request::Query::Neighbors(v1::NeighborsRequest {
                cid: cid.to_string(),
                direction: direction_to_wire(*direction).into(),
                label: label.clone().unwrap_or_default(),
                ..v1::NeighborsRequest::default()
            })
        }
    }
}

pub fn marks_to_wire(Marks { labels, types, edge_key }: Marks) -> v1::Marks {
    let (labels, types) = (labels.into_iter().collect(), types.into_iter().collect());
    v1::Marks { labels, types, edge_key: edge_key.unwrap_or_default() }
}

pub fn marks_from_wire(v1::Marks { labels, types, edge_key }: v1::Marks) -> Marks {
    let (labels, types) = (labels.into_iter().collect(), types.into_iter().collect());
    Marks { labels, types, edge_key: Some(edge_key).filter(|key| !key.is_empty()) }
}

const CHANGES: [(Change, v1::Change); 5] = [
    (Change::Created, v1::Change::Created),
    (Change::Changed, v1::Change::Changed),
    (Change::Deleted, v1::Change::Deleted),
    (Change::Unchanged, v1::Change::Unchanged),
    (Change::ChangedSince, v1::Change::ChangedSince),
];

pub fn change_to_wire(change: Option<Change>) -> v1::Change {
    CHANGES.iter().find(|(ours, _)| Some(*ours) == change).map_or(v1::Change::Untold, |(_, wire)| *wire)
}

pub fn change_from_wire(change: v1::Change) -> Option<Change> {
    CHANGES.iter().find(|(_, wire)| *wire == change).map(|(ours, _)| *ours)
}

/// Decodes the result of a single write.
#[expect(clippy::needless_pass_by_value, reason = "an answer is read once")]
pub fn receipt_from_wire(response: v1::ClientResponse) -> Result<Receipt, ClusterError> {
    if !response.success {
        return Err(ClusterError::from_wire(&response.error_code, &response.error_message));
    }
    let malformed = |error: ClusterError| ClusterError::new(ErrorCode::Internal, error.what());
    Ok(Receipt {
        cid: convert::cid(&response.result_cid).map_err(malformed)?,
        version: convert::cid(&response.version_cid).map_err(malformed)?,
        partition: PartitionId(response.partition),
        index: response.log_index,
    })
}
