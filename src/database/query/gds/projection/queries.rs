//! `gds.graph.project.cypher`: the nodes and the relationships of a named graph are the rows of two queries.

use std::sync::Arc;

use super::{builder::Builder, check_repeatable, dangling, job_options};
use crate::{
    Effect, Error, Map, Value,
    executor::{DynContext, NestedCursor, NestedStatement},
    gds::{
        Name,
        named_graph::{ALL, NamedGraph},
    },
    model::excerpt::excerpt,
    procedures::{
        options::{Options, names_of},
        values::{as_integer, failed, texts},
    },
    show,
};

pub(super) async fn load(
    arguments: &[Value],
    session: &mut DynContext<'_>,
) -> Result<(NamedGraph, Value), Error> {
    let mut options = Options::new("gds.graph.project.cypher", &arguments[2])?;
    let (job, validates) = (
        job_options(&mut options, session)?.start(session)?,
        options.boolean("validateRelationships", true)?,
    );
    let parameters = options.map("parameters")?;
    options.set("parameters", texts(parameters.keys()));
    options.set("nodeQuery", arguments[0].clone());
    options.set("relationshipQuery", arguments[1].clone());
    let (configuration, mut builder) = (options.finish()?, Builder::default());

    let mut nodes = Query::open(&arguments[0], ["id", "labels"], &parameters, session)?;
    while let Some(rows) = nodes.cursor.next(session).await? {
        for row in &rows {
            let [id, labels] = nodes.reserved(row);
            let (node, _) = builder.add_node(node_id(id, "the column id")?);
            add_contents(&mut builder, node, labels, nodes.properties(row))?;
        }
        builder.charge(&session.run.meter)?;
    }

    let mut relationships = Query::open(&arguments[1], ["source", "target", "type"], &parameters, session)?;
    while let Some(rows) = relationships.cursor.next(session).await? {
        for row in &rows {
            let [source, target, kind] = relationships.reserved(row);
            let (ends, kind) = (
                [node_id(source, "the column source")?, node_id(target, "the column target")?],
                type_name(kind)?,
            );
            if let [Some(source), Some(target)] = ends.map(|id| builder.find_node(id)) {
                let own = builder.of_type(&kind);
                own.add([source, target]);
                relationships.properties(row).try_for_each(|(key, value)| own.set(key, value))?;
            } else if validates {
                return Err(dangling(&kind));
            }
        }
        builder.charge(&session.run.meter)?;
    }
    Ok((builder.finish(&job, &session.run.meter)?, configuration))
}

/// A query whose columns are properties, except for some reserved ones.
struct Query<const N: usize> {
    cursor: NestedCursor,
    reserved: [Option<usize>; N],
}

impl<const N: usize> Query<N> {
    fn open(
        text: &Value,
        reserved: [&str; N],
        parameters: &Map,
        session: &mut DynContext<'_>,
    ) -> Result<Self, Error> {
        let Value::String(text) = text else {
            return Err(failed("gds.graph.project.cypher needs two queries"));
        };
        let statement = NestedStatement::parse(text, Effect::Read, &session.run)?;
        check_repeatable(statement.plan())?;
        let cursor = statement.open(parameters.clone(), session)?;
        let reserved = reserved.map(|name| cursor.columns().iter().position(|column| **column == *name));
        Ok(Self { cursor, reserved })
    }

    fn reserved<'a>(&self, row: &'a [Value]) -> [&'a Value; N] {
        self.reserved.map(|index| index.map_or(&Value::Null, |index| &row[index]))
    }

    fn properties<'a>(&'a self, row: &'a [Value]) -> impl Iterator<Item = (&'a Name, &'a Value)> {
        let columns = self.cursor.columns().iter().zip(row).enumerate();
        columns.filter(|(index, _)| !self.reserved.contains(&Some(*index))).map(|(_, column)| column)
    }
}

/// Gives a node the labels and properties of a row.
pub(super) fn add_contents<'a>(
    builder: &mut Builder,
    node: u32,
    labels: &Value,
    properties: impl Iterator<Item = (&'a Name, &'a Value)>,
) -> Result<(), Error> {
    let mut labels = names_of(labels).ok_or_else(|| unexpected("a label or a list of labels", labels))?;
    labels.extend(labels.is_empty().then(|| ALL.into()));
    labels.iter().for_each(|label| builder.add_label(label, Some(node)));
    for (key, value) in properties {
        labels.iter().for_each(|label| builder.declare(key, label));
        builder.set(node, key, value)?;
    }
    Ok(())
}

pub(super) fn node_id(value: &Value, place: &str) -> Result<i64, Error> {
    as_integer(value)
        .filter(|id| *id >= 0)
        .ok_or_else(|| unexpected(&format!("the id of a node for {place}"), value))
}

pub(super) fn type_name(value: &Value) -> Result<Name, Error> {
    match value {
        Value::Null => Ok(ALL.into()),
        Value::String(name) => Ok(if &**name == "*" { ALL.into() } else { Arc::clone(name) }),
        other => Err(unexpected("a relationship type", other)),
    }
}

pub(super) fn unexpected(wanted: &str, found: &Value) -> Error {
    failed(format!("The projection needs {wanted}, not {}", excerpt(&show(found))))
}
