//! The outcome of a case in the evaluator and in the engine, as text without entity ids.

use std::{collections::BTreeMap, fmt::Display, sync::Arc};

use kotoba_query::{Context, Error, Failure, Graph, Map, Node, NodeFilter, Relationship, Statement, Value};

use crate::{
    ast::{Query, join},
    model::{self, Entity, Model, Rejection, Row},
};

const CONSTRAINT_FAILED: &str = "Neo.ClientError.Schema.ConstraintValidationFailed";

pub struct Expected {
    /// Blocks of rows, each sorted, or the status code of an error.
    pub result: Result<Vec<Vec<String>>, &'static str>,
    pub changes_graph: bool,
    graph: Vec<String>,
}

impl Expected {
    /// Runs a statement in the evaluator.
    pub fn after(model: &mut Model, statement: &Query) -> Result<Self, Rejection> {
        let before = model_graph(model);
        let mut table = model.query(statement, &Row::new())?;
        if model.has_null_end || model.has_dangling_relationship() {
            let code = if model.has_null_end {
                "Neo.ClientError.Statement.EntityNotFound"
            } else {
                CONSTRAINT_FAILED
            };
            return Ok(Self { result: Err(code), changes_graph: false, graph: before });
        }
        let columns = statement.columns();
        table.retain(|block| !block.is_empty() && !columns.is_empty());
        let text = |row: &Row| {
            model_value(model, &model::Value::List(columns.iter().map(|var| row[var].clone()).collect()))
        };
        let blocks =
            table.iter().map(|block| block.iter().map(text).collect::<Result<Vec<_>, _>>().map(sorted));
        let graph = model_graph(model);
        Ok(Self { result: Ok(blocks.collect::<Result<_, _>>()?), changes_graph: graph != before, graph })
    }

    pub fn result_difference(&self, result: Result<Vec<String>, Error>) -> Option<String> {
        let agrees = match (&self.result, &result) {
            (Ok(blocks), Ok(rows)) => {
                let mut rows = rows.iter().cloned();
                blocks.iter().all(|block| *block == sorted(rows.by_ref().take(block.len())))
                    && rows.next().is_none()
            }
            (Err(code), Err(error)) => *code == error.code,
            _ => false,
        };
        if !agrees {
            let expected = self.result.as_ref().map_or_else(ToString::to_string, |blocks| {
                join(blocks.iter().map(|block| block.join(", ")), " then ")
            });
            let found =
                result.map_or_else(|error| format!("{}: {error}", error.code), |rows| rows.join(", "));
            return Some(format!("expected: {expected:.1000}\ngot:      {found:.1000}"));
        }
        None
    }

    pub async fn graph_difference(&self, graph: &mut impl Graph) -> Option<String> {
        let found = engine_graph(graph).await;
        (found != self.graph).then(|| {
            format!("expected graph: {}\ngot graph:      {}", self.graph.join("; "), found.join("; "))
        })
    }
}

pub fn parameters() -> Map {
    Map::from([("one".into(), Value::Integer(1)), ("nothing".into(), Value::Null)])
}

pub fn engine_row(row: &[Value]) -> String {
    list(row.iter().map(engine_value))
}

pub async fn execute(graph: &mut impl Graph, text: &str) -> Result<Vec<String>, Error> {
    let mut cursor = Statement::parse(text)?.run(graph, parameters(), Context::default()).await?;
    let mut rows = Vec::new();
    while !cursor.is_complete() {
        rows.extend(cursor.next(7).await?.iter().map(|row| engine_row(row)));
    }
    cursor.finish().await?;
    Ok(rows)
}

pub fn sorted(items: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut items = Vec::from_iter(items);
    items.sort();
    items
}

fn list(items: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", join(items, ", "))
}

fn entity(
    labels: impl IntoIterator<Item = impl Display>,
    properties: impl Iterator<Item = (impl Display, String)>,
) -> String {
    format!(
        "{}{{{}}}",
        join(labels, ":"),
        join(properties.map(|(key, value)| format!("{key}: {value}")), ", ")
    )
}

/// Each node with its relationships and neighbours. Isomorphic graphs give the same lines.
fn adjacency<I: Ord>(nodes: &BTreeMap<I, String>, relationships: &[([I; 2], String)]) -> Vec<String> {
    let mut hops = BTreeMap::<_, Vec<_>>::new();
    let name = |id| nodes.get(id).map_or("a deleted node", String::as_str);
    for ([start, end], text) in relationships {
        hops.entry(start).or_default().push(format!(" -{text}-> {}", name(end)));
        if start != end {
            hops.entry(end).or_default().push(format!(" <-{text}- {}", name(start)));
        }
    }
    for id in nodes.keys() {
        hops.entry(id).or_default();
    }
    sorted(hops.into_iter().map(|(id, hops)| format!("{}{}", name(id), sorted(hops).join(","))))
}

fn model_entity(model: &Model, found: &Entity) -> String {
    entity(
        &found.labels,
        found
            .properties
            .iter()
            .map(|(key, value)| (key, model_value(model, value).expect("a property is no entity"))),
    )
}

fn model_value(model: &Model, value: &model::Value) -> Result<String, Rejection> {
    use model::Value;
    Ok(match value {
        Value::Entity(id) if model.entities[*id].is_deleted => return Err(Rejection::ReadsDeleted),
        Value::Entity(id) => model_entity(model, &model.entities[*id]),
        Value::List(items) => {
            list(items.iter().map(|item| model_value(model, item)).collect::<Result<Vec<_>, _>>()?)
        }
        Value::String(text) => format!("'{text}'"),
        Value::Boolean(value) => value.to_string(),
        Value::Number(value) => value.to_string(),
        Value::Null => "null".to_owned(),
    })
}

fn model_graph(model: &Model) -> Vec<String> {
    let (mut nodes, mut relationships) = (BTreeMap::new(), Vec::new());
    for (id, found) in model.entities.iter().enumerate().filter(|(_, found)| !found.is_deleted) {
        if let Some(ends) = found.ends {
            relationships.push((ends, model_entity(model, found)));
        } else {
            nodes.insert(id, model_entity(model, found));
        }
    }
    adjacency(&nodes, &relationships)
}

fn engine_node(node: &Node) -> String {
    entity(&node.labels, node.properties.iter().map(|(key, value)| (key, engine_value(value))))
}

fn engine_relationship(found: &Relationship) -> String {
    entity([&found.kind], found.properties.iter().map(|(key, value)| (key, engine_value(value))))
}

fn engine_value(value: &Value) -> String {
    match value {
        Value::Node(node) => engine_node(node),
        Value::Relationship(found) => engine_relationship(found),
        Value::Path(path) => {
            let hops = path.relationships.iter().zip(&path.nodes[1..]);
            let rest = hops.flat_map(|(found, node)| [engine_relationship(found), engine_node(node)]);
            list([engine_node(&path.nodes[0])].into_iter().chain(rest))
        }
        Value::List(items) => list(items.iter().map(engine_value)),
        Value::String(text) => format!("'{text}'"),
        Value::Boolean(value) => value.to_string(),
        Value::Integer(value) => value.to_string(),
        // Adding zero turns -0.0 into 0.0.
        Value::Float(value) => (value + 0.0).to_string(),
        Value::Null => "null".to_owned(),
        other => format!("{other:?}"),
    }
}

async fn engine_graph(graph: &mut impl Graph) -> Vec<String> {
    let (nodes, relationships) = scan_all(graph).await.expect("the graph can be read");
    let relationships: Vec<_> =
        relationships.iter().map(|found| ([found.start, found.end], engine_relationship(found))).collect();
    adjacency(&nodes.iter().map(|node| (node.id, engine_node(node))).collect(), &relationships)
}

/// All nodes and relationships of a graph.
pub async fn scan_all(graph: &mut impl Graph) -> Result<(Vec<Arc<Node>>, Vec<Arc<Relationship>>), Failure> {
    let (mut nodes, mut relationships, mut resume) = (Vec::new(), Vec::new(), None);
    loop {
        let page = graph.scan_nodes(&NodeFilter::default(), resume.as_deref()).await?;
        nodes.extend(page.items);
        resume = page.resume;
        if resume.is_none() {
            break;
        }
    }
    loop {
        let page = graph.scan_relationships(&[], resume.as_deref()).await?;
        relationships.extend(page.items);
        resume = page.resume;
        if resume.is_none() {
            return Ok((nodes, relationships));
        }
    }
}
