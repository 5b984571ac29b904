//! The functions of the Graph Data Science library.

use kotoba_algorithms::similarity::{self, Metric};

use super::{Function, Kind, list::items, math::float};
use crate::{
    Error, Value,
    procedures::values::{as_float, text},
};

const OF_VECTORS: &str = "of two vectors, in which null counts as 0";
const OF_SETS: &str = "of two lists of numbers";

pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("gds.version()", "the version of GDS that is followed", |_, _| {
        Ok(text(crate::gds::VERSION))
    })
    .gives(Kind::STRING),
    Function::new("gds.isLicensed()", "false", |_, _| Ok(Value::Boolean(false))).gives(Kind::BOOLEAN),
    Function::cypher(
        "gds.graph.exists(name)",
        "whether the user has a named graph",
        "head(COLLECT { CALL gds.graph.exists(name) YIELD exists AS found RETURN found })",
    )
    .gives(Kind::BOOLEAN),
    Function::cypher(
        "gds.util.asNode(nodeId)",
        "the node with a numeric id, or null",
        "head(COLLECT { MATCH (n) WHERE id(n) = nodeId RETURN n })",
    )
    .gives(Kind::NODE),
    Function::cypher(
        "gds.util.asNodes(nodeIds)",
        "the nodes with some numeric ids",
        "[n IN [one IN nodeIds | gds.util.asNode(one)] WHERE n IS NOT NULL]",
    )
    .gives(Kind::LIST),
    Function::cypher(
        "gds.util.nodeProperty(name, node, key, [label])",
        "a property of a node in a named graph",
        "head(COLLECT { CALL internal.namedGraphProperty(name, internal.nodeId(node), key, label) YIELD value RETURN value })",
    ),
    Function::cypher(
        "internal.nodeId(node)",
        "",
        "coalesce(id(CASE WHEN node IS :: NODE THEN node END), node)",
    ),
    // An integer becomes a list, which marks it as the application's own key.
    Function::cypher(
        "internal.projectedId(node)",
        "",
        "coalesce(id(CASE WHEN node IS :: NODE THEN node END), CASE WHEN node IS NOT NULL THEN [node] END)",
    ),
    Function::new("gds.util.NaN()", "the constant", |_, _| Ok(Value::Float(f64::NAN))),
    Function::new("gds.util.infinity()", "the constant", |_, _| Ok(Value::Float(f64::INFINITY))),
    Function::new("gds.util.isFinite(x)", "false for null, NaN and infinities", |a, _| {
        Ok(Value::Boolean(is_finite(&a[0])))
    })
    .with_null(),
    Function::new("gds.util.isInfinite(x)", "true for null, NaN and infinities", |a, _| {
        Ok(Value::Boolean(!is_finite(&a[0])))
    })
    .with_null(),
    Function::new("gds.similarity.cosine(a, b)", OF_VECTORS, |a, _| {
        of_vectors(a, |a, b| similarity::cosine(a, b).unwrap_or(0.0))
    }),
    Function::new("gds.similarity.pearson(a, b)", OF_VECTORS, |a, _| {
        of_vectors(a, |a, b| similarity::pearson(a, b).unwrap_or(0.0))
    }),
    Function::new("gds.similarity.euclideanDistance(a, b)", OF_VECTORS, |a, _| {
        of_vectors(a, similarity::euclidean_distance)
    }),
    Function::new("gds.similarity.euclidean(a, b)", "1 / (1 + distance)", |a, _| {
        of_vectors(a, |a, b| 1.0 / (1.0 + similarity::euclidean_distance(a, b)))
    }),
    Function::new("gds.similarity.jaccard(a, b)", OF_SETS, |a, _| of_sets(a, Metric::Jaccard)).with_null(),
    Function::new("gds.similarity.overlap(a, b)", OF_SETS, |a, _| of_sets(a, Metric::Overlap)).with_null(),
];

const NAME: &str = "gds.similarity";

fn is_finite(value: &Value) -> bool {
    as_float(value).is_some_and(f64::is_finite)
}

fn of_vectors(arguments: &[Value], compare: fn(&[f64], &[f64]) -> f64) -> Result<Value, Error> {
    let number = |item: &Value| if *item == Value::Null { Ok(0.0) } else { float(NAME, item) };
    let vector = |list| items(NAME, list)?.iter().map(number).collect::<Result<Vec<_>, _>>();
    let (a, b) = (vector(&arguments[0])?, vector(&arguments[1])?);
    if a.len() != b.len() || a.is_empty() {
        return Err(Error::argument(format!(
            "{NAME} takes vectors of the same length above 0, not of {} and {}",
            a.len(),
            b.len()
        )));
    }
    Ok(Value::Float(compare(&a, &b)))
}

fn of_sets(arguments: &[Value], metric: Metric) -> Result<Value, Error> {
    if arguments.contains(&Value::Null) {
        return Ok(Value::Float(0.0));
    }
    let sorted = |list| {
        let present = items(NAME, list)?.iter().filter(|item| **item != Value::Null);
        let mut keys = present
            .map(|item| float(NAME, item).map(|_| crate::Key([item.clone()].into())))
            .collect::<Result<Vec<_>, _>>()?;
        keys.sort_unstable();
        Ok::<_, Error>(keys)
    };
    let (a, b) = (sorted(&arguments[0])?, sorted(&arguments[1])?);
    Ok(Value::Float(if metric == Metric::Jaccard && a.is_empty() && b.is_empty() {
        1.0
    } else {
        metric.of_sets(&a, &b)
    }))
}
