//! Functions of nodes, relationships and paths.

use std::sync::Arc;

use crate::{
    eval::{
        environment::Environment,
        functions::{Function, Kind, mismatch},
    },
    model::{
        error::Error,
        value::{Map, Value},
    },
};

const ENTITY: Kind = Kind::NODE.or(Kind::RELATIONSHIP);

pub(super) const OF_CSV: &[Function] = &[
    Function::syntax(
        "file()",
        "the URL of the current row of [`LOAD CSV`](../guide/load-csv.md); null without one",
    ),
    Function::syntax("linenumber()", "the line of the current row; null without one"),
];

pub(super) const FUNCTIONS: &[Function] = &[
    Function::syntax("id(e)", "the [numeric id](data-model.md#numeric-ids) of a node or relationship"),
    Function::syntax("startNode(rel)", "an endpoint"),
    Function::syntax("endNode(rel)", "an endpoint"),
    Function::syntax("shortestPath(pattern)", "one shortest path"),
    Function::syntax("allShortestPaths(pattern)", "all shortest paths"),
    Function::new("labels(node)", "the labels", |a, env| labels(&a[0], env)).of(Kind::NODE).gives(Kind::LIST),
    Function::new("type(rel)", "the type", |a, _| kind(&a[0])).of(Kind::RELATIONSHIP).gives(Kind::STRING),
    Function::new("properties(e)", "the properties of an entity or map", |a, env| {
        Ok(Value::Map(Arc::new(properties("properties", &a[0], env)?.clone())))
    })
    .of(ENTITY.or(Kind::MAP))
    .gives(Kind::MAP),
    Function::new("keys(e)", "the names of the properties of an entity or map", |a, env| {
        let names = properties("keys", &a[0], env)?.keys();
        Ok(Value::List(Arc::new(names.map(|name| Value::String(Arc::clone(name))).collect())))
    })
    .of(ENTITY.or(Kind::MAP))
    .gives(Kind::LIST),
    Function::new("elementId(e)", "the CID of a node or relationship", |a, env| {
        Ok(Value::String((env.context.element_id)(name_of("elementId", &a[0])?).into()))
    })
    .of(ENTITY)
    .gives(Kind::STRING),
    Function::new("nodes(path)", "the nodes of a path", |a, _| match &a[0] {
        Value::Path(path) => Ok(Value::List(Arc::new(path.nodes.iter().cloned().map(Value::Node).collect()))),
        other => Err(mismatch("nodes", "a path", other)),
    })
    .of(Kind::PATH)
    .gives(Kind::LIST),
    Function::new("relationships(path)", "the relationships of a path", |a, _| match &a[0] {
        Value::Path(path) => {
            Ok(Value::List(Arc::new(path.relationships.iter().cloned().map(Value::Relationship).collect())))
        }
        other => Err(mismatch("relationships", "a path", other)),
    })
    .of(Kind::PATH)
    .gives(Kind::LIST),
    Function::new("length(path)", "the number of a path's relationships", |a, _| match &a[0] {
        Value::Path(path) => Ok(Value::Integer(i64::try_from(path.relationships.len()).unwrap_or(i64::MAX))),
        other => Err(mismatch("length", "a path", other)),
    })
    .of(Kind::PATH)
    .gives(Kind::INTEGER),
    Function::new("exists(x)", "whether a pattern matches or a value is not null", |a, _| {
        Ok(Value::Boolean(a[0] != Value::Null))
    })
    .with_null()
    .gives(Kind::BOOLEAN),
];

fn labels(value: &Value, env: &Environment<'_>) -> Result<Value, Error> {
    let Value::Node(node) = value else { return Err(mismatch("labels", "a node", value)) };
    env.check(value)?;
    Ok(Value::List(Arc::new(
        env.overlay.node(node).labels.iter().map(|label| Value::String(Arc::clone(label))).collect(),
    )))
}

fn kind(value: &Value) -> Result<Value, Error> {
    match value {
        Value::Relationship(relationship) => Ok(Value::String(Arc::clone(&relationship.kind))),
        other => Err(mismatch("type", "a relationship", other)),
    }
}

fn properties<'v>(name: &str, value: &'v Value, env: &Environment<'v>) -> Result<&'v Map, Error> {
    match value {
        Value::Node(_) | Value::Relationship(_) | Value::Map(_) => env.properties(value),
        other => Err(mismatch(name, "a node, a relationship or a map", other)),
    }
}

fn name_of<'v>(function: &str, value: &'v Value) -> Result<&'v [u8; 32], Error> {
    match value {
        Value::Node(node) => Ok(&node.id.0),
        Value::Relationship(relationship) => Ok(&relationship.id.0),
        other => Err(mismatch(function, "a node or a relationship", other)),
    }
}
