//! Node embeddings.

use kotoba_algorithms::fast_rp;

use super::{Algorithm, Footprint, Invocation, Kernel, Product};
use crate::{
    Error, Value,
    gds::{column::Column, view::Weights},
    procedures::{
        handler::Fields,
        options::Options,
        values::{as_float, failed, items_of, list},
    },
};

/// Of an embedding, and of a node's features. Their product is the size of a matrix.
const DIMENSION_MAX: usize = 4096;

pub(super) const ALGORITHMS: &[Algorithm] = &[Algorithm {
    name: "fastRP",
    description: "Node embeddings by fast random projection.",
    product: Product::NodeProperty,
    weights: Weights::Any,
    stream_columns: "nodeId :: INTEGER, embedding :: LIST<FLOAT>",
    stats_columns: "nodeCount :: INTEGER,",
    configure: fast_rp,
}];

fn fast_rp(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let dimension = options
        .optional_count("embeddingDimension", 1..=DIMENSION_MAX)?
        .ok_or_else(|| options.missing("embeddingDimension"))?;
    let (ratio, properties) =
        (options.float("propertyRatio", 0.0, 0.0..=1.0)?, options.names("featureProperties", &[])?);
    let numbers = |value: &Value| {
        items_of(value).iter().map(|item| as_float(item).filter(|number| number.is_finite())).collect()
    };
    let mut weights: Vec<f64> =
        options.get("iterationWeights", "a list of numbers", numbers)?.unwrap_or_else(|| vec![0.0, 1.0, 1.0]);
    options.set("iterationWeights", list(weights.iter().copied().map(Value::Float)));
    weights.insert(0, options.float("nodeSelfInfluence", 0.0, ..)?);
    let (normalization_strength, seed) =
        (options.float("normalizationStrength", 0.0, ..)?, call.seed(options, "randomSeed")?);
    if ratio > 0.0 && properties.is_empty() {
        return Err(failed("A propertyRatio above 0 needs featureProperties"));
    }
    if weights == [0.0] {
        return Err(failed("FastRP needs iterationWeights or a nodeSelfInfluence"));
    }
    Ok(Kernel::new(
        Footprint { properties: properties.clone(), ..Footprint::new(64 + 16 * dimension, 0) },
        move |view, job| {
            let (nodes, columns) = (
                view.nodes.len(),
                properties.iter().map(|key| view.vectors(key, job)).collect::<Result<Vec<_>, _>>()?,
            );
            let features = &Vec::from_iter(
                (0..nodes).flat_map(|node| columns.iter().flat_map(move |column| &column[node])).copied(),
            );
            if features.len() > nodes * DIMENSION_MAX {
                return Err(failed(format!(
                    "The featureProperties of a node may have {DIMENSION_MAX} numbers in all"
                )));
            }
            let (keys, feature_dimension) =
                (&Vec::from_iter((0..nodes).map(|node| view.id(node))), (ratio * dimension as f64) as usize);
            let options = fast_rp::Options {
                dimension,
                feature_dimension,
                features,
                weights: &weights,
                normalization_strength,
                seed,
                keys,
            };
            let all = fast_rp::fast_rp(&view.graph, &options, job)?;
            let embeddings = all
                .chunks(dimension)
                .map(|embedding| Some(embedding.iter().copied().map(f64::from).collect()));
            Ok((Column::FloatLists(embeddings.collect()).into(), Fields::new()))
        },
    ))
}
