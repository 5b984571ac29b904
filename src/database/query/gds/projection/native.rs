//! Reads labels and types into a named graph: from the node's in-memory projection if the statement has it, else from the store.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_algorithms::{Job, NO_NODE, Node};
use kotoba_base::hashed::HashMap;

use super::{
    builder::{Builder, TypeBuilder},
    specification::{Element, Orientation, Specification},
};
use crate::{
    EntityRef, Error, Map, NodeFilter, Projection, Read, Schema, Unread, Value,
    executor::DynContext,
    gds::named_graph::NamedGraph,
    model::{excerpt::excerpt, meter::Meter},
    procedures::values::failed,
    projection::{Cell, DenseId, Table},
};

pub(super) async fn load(
    specification: &Specification,
    job: &Job,
    session: &mut DynContext<'_>,
) -> Result<NamedGraph, Error> {
    let Specification { nodes, relationships, .. } = specification;
    let mut builder = Builder::default();
    for element in nodes {
        builder.add_label(&element.name, None);
        element.properties.iter().for_each(|property| builder.declare(&property.name, &element.name));
    }
    for element in relationships {
        let own = builder.of_type(&element.name);
        (own.is_undirected, own.aggregations) =
            (element.orientation == Orientation::Undirected, element.aggregations.clone());
        element.properties.iter().try_for_each(|property| own.set(&property.name, &Value::Null))?;
    }
    let has_values = |table: &Table, elements: &[Element]| {
        elements
            .iter()
            .flat_map(|element| &element.properties)
            .all(|property| !table.has_stored_values(&property.source))
    };
    let projection = session.run.current_projection();
    if let Some(projection) =
        projection.filter(|it| has_values(&it.nodes, nodes) && has_values(&it.relationships, relationships))
    {
        if session.graph.records_reads() {
            nodes.iter().for_each(|element| session.graph.record_read(Read::Nodes(filter(element))));
            relationships
                .iter()
                .for_each(|element| session.graph.record_read(Read::Relationships(filter(element).labels)));
        }
        read_projection(specification, &projection, &mut builder, &session.run.meter)?;
    } else {
        read_store(specification, &mut builder, session).await?;
    }
    builder.finish(job, &session.run.meter)
}

/// Refuses a label, type or property that has given nothing because the database lacks it.
pub(super) async fn check_names(
    specification: &Specification,
    graph: &NamedGraph,
    session: &mut DynContext<'_>,
) -> Result<(), Error> {
    let mut suspects = Vec::new();
    for element in &specification.nodes {
        let nodes = &graph.labels[&element.name];
        let is_absent = |key: &str| {
            nodes.iter().all(|node| graph.properties[key].column.present(*node as usize).is_none())
        };
        suspects.extend(element.source.iter().filter(|_| nodes.is_empty()).map(|name| ("label", name)));
        suspects.extend(element.absent_properties(is_absent).map(|name| ("property", name)));
    }
    for element in &specification.relationships {
        let own = &graph.types[&element.name];
        suspects.extend(
            element.source.iter().filter(|_| own.adjacency.edge_count() == 0).map(|name| ("type", name)),
        );
        suspects.extend(
            element
                .absent_properties(|key| own.properties[key].iter().all(|value| value.is_nan()))
                .map(|name| ("property", name)),
        );
    }
    if suspects.is_empty() {
        return Ok(());
    }
    let Schema { labels, kinds, property_names, .. } = session.graph.contents().await?;
    let known = BTreeMap::from([("label", labels), ("type", kinds), ("property", property_names)]);
    match suspects.into_iter().find(|(what, name)| !known[what].contains(*name)) {
        Some((what, name)) => Err(failed(format!(
            "The {what} '{}' was not found in the database: check its spelling",
            excerpt(name)
        ))),
        None => Ok(()),
    }
}

fn filter(element: &Element) -> NodeFilter {
    NodeFilter { labels: Vec::from_iter(element.source.clone()), equal: Vec::new() }
}

fn read_projection(
    specification: &Specification,
    projection: &Projection,
    builder: &mut Builder,
    meter: &Meter,
) -> Result<(), Error> {
    let stored = |table: &Table, id: DenseId, key: &str| match table
        .properties
        .number(key)
        .map(|property| table.cell(id, property))
    {
        Some(Cell::Value(value)) => value,
        _ => Value::Null,
    };
    let (table, mut nodes) = (&projection.nodes, vec![NO_NODE; projection.nodes.id_bound()]);
    for element in &specification.nodes {
        for page in pages(table, element) {
            meter.tick(8 * page.len())?;
            for id in page {
                nodes[id as usize] =
                    add_node(builder, element, table.numeric_id(id), |key| stored(table, id, key))?;
            }
            builder.charge(meter)?;
        }
    }
    let table = &projection.relationships;
    for element in &specification.relationships {
        for page in pages(table, element) {
            meter.tick(2 * page.len())?;
            let own = builder.of_type(&element.name);
            for id in page {
                let ends = table.ends(id).map(|end| nodes[end as usize]);
                specification.add_relationship(own, element, ends, |key| stored(table, id, key))?;
            }
            builder.charge(meter)?;
        }
    }
    Ok(())
}

fn pages<'a>(table: &'a Table, element: &Element) -> impl Iterator<Item = Vec<DenseId>> + use<'a> {
    let tag = element.source.as_ref().map_or(Some(None), |name| table.tags.number(name).map(Some));
    tag.into_iter().flat_map(move |tag| {
        table.members(tag).pages.iter_from(0).map(move |page| {
            let mut ids = Vec::new();
            table.scan_page(*page, tag.as_slice(), &mut ids);
            ids
        })
    })
}

async fn read_store(
    specification: &Specification,
    builder: &mut Builder,
    session: &mut DynContext<'_>,
) -> Result<(), Error> {
    let stored = |properties: &Map, key: &str| properties.get(key).cloned().unwrap_or(Value::Null);
    let mut nodes = HashMap::default();
    for element in &specification.nodes {
        let (filter, mut next) = (filter(element), Some(None::<Vec<u8>>));
        while let Some(after) = next {
            let page = session.graph.scan_nodes(&filter, after.as_deref()).await?;
            session.checkpoint(16 * page.items.len()).await?;
            let entities = Vec::from_iter(page.items.iter().map(|node| EntityRef::Node(node.id)));
            let ids = session.graph.numeric_ids(&entities).await?;
            for (node, id) in page.items.iter().zip(ids) {
                nodes.insert(node.id, add_node(builder, element, id, |key| stored(&node.properties, key))?);
            }
            builder.charge(&session.run.meter)?;
            next = page.resume.map(Some);
        }
    }
    for element in &specification.relationships {
        let (unread, mut next) =
            (Unread { properties: element.properties.is_empty(), nodes: true }, Some(None::<Vec<u8>>));
        while let Some(after) = next {
            let page = session
                .graph
                .scan_relationships_without(element.source.as_slice(), unread, after.as_deref())
                .await?;
            session.checkpoint(16 * page.items.len()).await?;
            let own = builder.of_type(&element.name);
            for relationship in page.items.iter().map(Arc::as_ref) {
                let ends = [relationship.start, relationship.end]
                    .map(|end| nodes.get(&end).copied().unwrap_or(NO_NODE));
                specification
                    .add_relationship(own, element, ends, |key| stored(&relationship.properties, key))?;
            }
            builder.charge(&session.run.meter)?;
            next = page.resume.map(Some);
        }
    }
    Ok(())
}

fn add_node(
    builder: &mut Builder,
    element: &Element,
    id: i64,
    stored: impl Fn(&str) -> Value,
) -> Result<Node, Error> {
    let (node, _) = builder.add_node(id);
    builder.add_label(&element.name, Some(node));
    for property in &element.properties {
        builder.set(node, &property.name, &property.value(stored(&property.source)))?;
    }
    Ok(node)
}

impl Specification {
    fn add_relationship(
        &self,
        builder: &mut TypeBuilder,
        element: &Element,
        [source, target]: [Node; 2],
        stored: impl Fn(&str) -> Value,
    ) -> Result<(), Error> {
        if source == NO_NODE || target == NO_NODE {
            return if self.validates { Err(super::dangling(&element.name)) } else { Ok(()) };
        }
        builder.add(if element.orientation == Orientation::Reverse {
            [target, source]
        } else {
            [source, target]
        });
        element
            .properties
            .iter()
            .try_for_each(|property| builder.set(&property.name, &property.value(stored(&property.source))))
    }
}
