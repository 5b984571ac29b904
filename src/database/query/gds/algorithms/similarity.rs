//! Node similarity and k nearest neighbours.

use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Included},
    sync::Arc,
};

use kotoba_algorithms::{
    Job, Node, components, knn,
    similarity::{self, Metric, Neighbor},
};

use super::{Algorithm, Footprint, Invocation, Kernel, Mode, Output, Product};
use crate::{
    Error, Value,
    gds::{
        Name,
        column::Column,
        distribution::SIMILARITIES,
        view::{View, Weights},
    },
    model::excerpt::excerpt,
    procedures::{
        handler::Fields,
        options::Options,
        values::{as_float, as_integer, count, failed, items_of},
    },
};

const NODE_SIMILARITY: Algorithm = Algorithm {
    name: "nodeSimilarity",
    description: "For each node, those with the most similar targets.",
    product: Product::Similarities,
    weights: Weights::NotNegative,
    stream_columns: "node1 :: INTEGER, node2 :: INTEGER, similarity :: FLOAT",
    stats_columns: "nodesCompared :: INTEGER, similarityDistribution :: MAP,",
    configure: node_similarity,
};

pub(super) const ALGORITHMS: &[Algorithm] = &[
    NODE_SIMILARITY,
    Algorithm {
        name: "knn",
        description: "For each node, those with the most similar properties. Approximate above 1,000 nodes.",
        weights: Weights::None,
        stats_columns: "ranIterations :: INTEGER, didConverge :: BOOLEAN, nodePairsConsidered :: INTEGER, nodesCompared :: INTEGER, \
            similarityDistribution :: MAP,",
        configure: knn,
        ..NODE_SIMILARITY
    },
];

fn node_similarity(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let metric = options.choice(
        "similarityMetric",
        &[("JACCARD", Metric::Jaccard), ("OVERLAP", Metric::Overlap), ("COSINE", Metric::Cosine)],
    )?;
    let (degree_min, similarity_min) =
        (options.count("degreeCutoff", 1, 1..)?, options.float("similarityCutoff", 1e-42, 0.0..=1.0)?);
    let degrees = degree_min..=options.count("upperDegreeCutoff", i32::MAX as usize, degree_min..)?;
    let (k, is_ascending) = top_or_bottom(options, ["topK", "bottomK"], 10)?;
    let (total, takes_lowest) = top_or_bottom(options, ["topN", "bottomN"], 0)?;
    let is_valid =
        |value: &Value| matches!(value, Value::Boolean(_) | Value::String(_)).then(|| value.clone());
    let components = options.get("useComponents", "a boolean or a property's name", is_valid)?;
    Ok(Kernel::new(
        Footprint { per_node_and_thread: 36, neighbors: k, ..Footprint::new(64, 2) },
        move |view, job| {
            let components = match &components {
                Some(Value::String(key)) => Some(view.values(key, "an integer", job, as_integer)?),
                Some(Value::Boolean(true)) => Some(
                    components::weak(&view.graph, |_, _, _| true, job)?.into_iter().map(i64::from).collect(),
                ),
                _ => None,
            };
            let options = similarity::Options {
                metric,
                degrees: degrees.clone(),
                similarity_min,
                k,
                is_ascending,
                components,
            };
            let mut pairs = pairs(similarity::node_similarity(&view.graph, &options, job)?);
            if total > 0 {
                pairs.sort_by(|a, b| if takes_lowest { a.1.total_cmp(&b.1) } else { b.1.total_cmp(&a.1) });
                pairs.truncate(total);
            }
            let compared = (0..view.nodes.len())
                .filter(|node| degrees.contains(&similarity::targets(&view.graph, *node).count()))
                .count();
            Ok(finish(pairs, vec![("nodesCompared", count(compared))], call))
        },
    ))
}

/// A limit, and whether it is the one for the lowest scores. Clients send both, so an option at its default counts as absent.
fn top_or_bottom(
    options: &mut Options<'_>,
    [top, bottom]: [&str; 2],
    default: usize,
) -> Result<(usize, bool), Error> {
    match [options.count(top, default, default.min(1)..)?, options.count(bottom, default, default.min(1)..)?]
    {
        [top, bottom] if bottom == default => Ok((top, false)),
        [top, bottom] if top == default => Ok((bottom, true)),
        _ => Err(failed(format!("The options {top} and {bottom} exclude each other"))),
    }
}

fn knn(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let properties = options.get("nodeProperties", "names, or maps from names to metrics", metrics)?;
    let properties = properties.ok_or_else(|| options.missing("nodeProperties"))?;
    let own = knn::Options {
        k: options.count("topK", 10, 1..)?,
        sample_rate: options.float("sampleRate", 0.5, (Excluded(0.0), Included(1.0)))?,
        change_min: options.float("deltaThreshold", 0.001, 0.0..=1.0)?,
        iterations_max: options.count("maxIterations", 100, 1..)?,
        random_joins: options.count("randomJoins", 10, 0..)?,
        seed: call.seed(options, "randomSeed")?,
        comparison_cost: 0,
    };
    let similarity_min = options.float("similarityCutoff", 0.0, 0.0..=1.0)?;
    options.choice("initialSampler", &[("UNIFORM", ())])?;
    options.fixed("perturbationRate", Value::Float(0.0))?;
    let footprint = Footprint {
        per_node_and_thread: 24,
        neighbors: own.k.max(knn::LIST_LENGTH_MIN),
        properties: properties.keys().cloned().collect(),
        ..Footprint::new(96, 0)
    };
    Ok(Kernel::new(footprint, move |view, job| {
        let (mut measures, mut bytes) = (Vec::new(), 0);
        for (key, metric) in &properties {
            measures.push(measure(view, key, metric, job)?);
            bytes += view.column(key)?.bytes();
        }
        let mean = |a, b| measures.iter().map(|measure| measure(a, b)).sum::<f64>() / measures.len() as f64;
        let options = knn::Options { comparison_cost: 4 + bytes / 8 / view.whole.ids.len().max(1), ..own };
        let found = knn::knn(view.nodes.len(), &mean, &options, job)?;
        let mut pairs = pairs(found.lists);
        pairs.retain(|pair| pair.1 >= similarity_min);
        let fields = vec![
            ("nodesCompared", count(view.nodes.len())),
            ("ranIterations", count(found.iterations)),
            ("didConverge", Value::Boolean(found.has_converged)),
            ("nodePairsConsidered", count(found.comparisons)),
        ];
        Ok(finish(pairs, fields, call))
    }))
}

fn metrics(given: &Value) -> Option<BTreeMap<Name, String>> {
    let mut metrics = BTreeMap::new();
    for item in items_of(given) {
        match item {
            Value::String(key) => _ = metrics.insert(Arc::clone(key), "DEFAULT".to_owned()),
            Value::Map(entries) => {
                for (key, metric) in entries.iter() {
                    let Value::String(metric) = metric else { return None };
                    metrics.insert(Arc::clone(key), metric.to_uppercase());
                }
            }
            _ => return None,
        }
    }
    Some(metrics).filter(|metrics| !metrics.is_empty())
}

/// The similarity of two nodes in one property, from 0 to 1. It is 0 where it is undefined.
type Measure = Box<dyn Fn(usize, usize) -> f64 + Sync>;

fn measure(view: &View, key: &str, metric: &str, job: &Job) -> Result<Measure, Error> {
    let compare: fn(&[f64], &[f64]) -> f64 = match (view.column(key)?, metric) {
        (Column::IntegerLists(_), "DEFAULT" | "JACCARD" | "OVERLAP") => {
            let sorted = |value: &Value| {
                let mut set = Vec::from_iter(items_of(value).iter().filter_map(as_integer));
                set.sort_unstable();
                (*value != Value::Null).then_some(set)
            };
            let sets = view.values(key, "a list, such as a defaultValue", job, sorted)?;
            let metric = if metric == "OVERLAP" { Metric::Overlap } else { Metric::Jaccard };
            return Ok(Box::new(move |a, b| metric.of_sets(&sets[a], &sets[b])));
        }
        (Column::Integers(_) | Column::Floats(_), "DEFAULT") => {
            let numbers = view.values(key, "a number", job, |value| {
                Some(as_float(value).filter(|number| number.is_finite()))
            })?;
            return Ok(Box::new(move |a, b| {
                numbers[a].zip(numbers[b]).map_or(0.0, |(a, b)| 1.0 / (1.0 + (a - b).abs()))
            }));
        }
        (Column::FloatLists(_), "DEFAULT" | "COSINE") => {
            |a, b| similarity::cosine(a, b).map_or(0.0, |cosine| cosine.midpoint(1.0))
        }
        (Column::FloatLists(_), "PEARSON") => {
            |a, b| similarity::pearson(a, b).map_or(0.0, |correlation| correlation.midpoint(1.0))
        }
        (Column::FloatLists(_), "EUCLIDEAN") => |a, b| 1.0 / (1.0 + similarity::euclidean_distance(a, b)),
        _ => {
            return Err(failed(format!(
                "The metric {} does not suit '{}': JACCARD and OVERLAP take lists of integers, and COSINE, EUCLIDEAN and PEARSON of floats",
                excerpt(metric),
                excerpt(key)
            )));
        }
    };
    let vectors = view.vectors(key, job)?;
    Ok(Box::new(move |a, b| compare(&vectors[a], &vectors[b])))
}

fn pairs(lists: Vec<Vec<Neighbor>>) -> Vec<([Node; 2], f64)> {
    (0..)
        .zip(lists)
        .flat_map(|(node, list)| list.into_iter().map(move |(other, similarity)| ([node, other], similarity)))
        .collect()
}

fn finish(pairs: Vec<([Node; 2], f64)>, mut fields: Fields, call: Invocation) -> (Output, Fields) {
    if call.mode != Mode::Stream {
        let distribution = SIMILARITIES.of(pairs.iter().map(|pair| pair.1).collect());
        fields.extend([("similarityPairs", count(pairs.len())), ("similarityDistribution", distribution)]);
    }
    (Output::Similarities(pairs), fields)
}
