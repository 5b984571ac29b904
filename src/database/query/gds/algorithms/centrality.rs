//! PageRank, degree and betweenness.

use kotoba_algorithms::{betweenness, page_rank};

use super::{Algorithm, Footprint, Invocation, Kernel, Mode, Output, Product};
use crate::{
    Error, Value,
    gds::{
        column::Column,
        distribution::{SCORES, mean_and_deviation},
        projection::specification::Orientation,
        view::{Weights, node_ids},
    },
    procedures::{
        handler::Fields,
        options::Options,
        values::{count, failed, map},
    },
};

const DEGREE: Algorithm = Algorithm {
    name: "degree",
    description: "The number of a node's relationships, or the sum of their positive weights.",
    product: Product::NodeProperty,
    weights: Weights::Optional,
    stream_columns: "nodeId :: INTEGER, score :: FLOAT",
    stats_columns: "centralityDistribution :: MAP,",
    configure: degree,
};

pub(super) const ALGORITHMS: &[Algorithm] = &[
    Algorithm {
        name: "pageRank",
        description: "PageRank, not normalised: a node without incoming relationships has 1 - dampingFactor.",
        weights: Weights::Any,
        stats_columns: "ranIterations :: INTEGER, didConverge :: BOOLEAN, centralityDistribution :: MAP,",
        configure: page_rank,
        ..DEGREE
    },
    DEGREE,
    Algorithm {
        name: "betweenness",
        description: "The shortest paths through a node, from all sources or a sample.",
        weights: Weights::Positive,
        configure: betweenness,
        ..DEGREE
    },
];

fn page_rank(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let (damping, tolerance) =
        (options.float("dampingFactor", 0.85, 0.0..1.0)?, options.float("tolerance", 1e-7, 0.0..)?);
    let (iterations_max, sources) =
        (options.count("maxIterations", 20, 1..)?, node_ids(options, "sourceNodes")?);
    let scaler = Scaler::read(options)?;
    Ok(Kernel::new(Footprint::new(48, 1), move |view, job| {
        let options = page_rank::Options {
            damping,
            iterations_max,
            tolerance,
            sources: view.find(&sources, "source node")?,
        };
        let mut ranking = page_rank::page_rank(&view.graph, &options, job)?;
        scaler.apply(&mut ranking.scores);
        let fields = vec![
            ("ranIterations", count(ranking.iterations)),
            ("didConverge", Value::Boolean(ranking.has_converged)),
        ];
        Ok(scored(ranking.scores, fields, call))
    }))
}

fn degree(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let orientation = Orientation::read(options)?;
    Ok(Kernel::new(Footprint::new(32, usize::from(orientation != Orientation::Natural)), move |view, job| {
        let incoming = || view.graph.transpose(job)?.weighted_degrees(job);
        let scores = match orientation {
            Orientation::Natural => view.graph.weighted_degrees(job)?,
            Orientation::Reverse => incoming()?,
            Orientation::Undirected => {
                view.graph.weighted_degrees(job)?.iter().zip(incoming()?).map(|(a, b)| a + b).collect()
            }
        };
        Ok(scored(scores, Fields::new(), call))
    }))
}

fn betweenness(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let (size, seed) = (options.optional_count("samplingSize", 0..)?, call.seed(options, "samplingSeed")?);
    Ok(Kernel::new(Footprint { per_node_and_thread: 96, ..Footprint::new(32, 0) }, move |view, job| {
        let sources = betweenness::sample_sources(&view.graph, size.unwrap_or(usize::MAX), seed);
        let scores = betweenness::betweenness(&view.graph, &sources, job)?;
        let scores = scores.ok_or_else(|| {
            failed(
                "Two nodes have more than 1e308 shortest paths: merge parallel relationships, or use weights",
            )
        })?;
        Ok(scored(scores, Fields::new(), call))
    }))
}

fn scored(scores: Vec<f64>, mut fields: Fields, call: Invocation) -> (Output, Fields) {
    fields.extend((call.mode != Mode::Stream).then(|| ("centralityDistribution", SCORES.of(scores.clone()))));
    (Column::Floats(scores).into(), fields)
}

#[derive(Clone, Copy)]
enum Scaler {
    None,
    MinMax,
    Max,
    Mean,
    Center,
    StdScore,
    L1Norm,
    L2Norm,
    Log { offset: f64 },
}

impl Scaler {
    fn read(outer: &mut Options<'_>) -> Result<Self, Error> {
        let given = outer.value("scaler").unwrap_or(Value::Null);
        let mut options = Options::new(
            "A scaler",
            &if let Value::String(_) = given { map([("type", given)]) } else { given },
        )?;
        let names = [
            ("NONE", Self::None),
            ("MINMAX", Self::MinMax),
            ("MAX", Self::Max),
            ("MEAN", Self::Mean),
            ("CENTER", Self::Center),
            ("STDSCORE", Self::StdScore),
            ("L1NORM", Self::L1Norm),
            ("L2NORM", Self::L2Norm),
            ("LOG", Self::Log { offset: 0.0 }),
        ];
        let mut scaler = options.choice("type", &names)?;
        if let Self::Log { offset } = &mut scaler {
            *offset = options.float("offset", 0.0, ..)?;
        }
        options.finish().map(|_| scaler)
    }

    /// No score is negative.
    fn apply(self, scores: &mut [f64]) {
        let (min, max) =
            scores.iter().fold((f64::INFINITY, 0.0), |(min, max), score| (score.min(min), score.max(max)));
        let (mean, deviation) = mean_and_deviation(scores);
        let (origin, unit): (f64, f64) = match self {
            Self::None => return,
            Self::Log { offset } => {
                return scores.iter_mut().for_each(|score| *score = (*score + offset).ln());
            }
            Self::MinMax => (min, max - min),
            Self::Max => (0.0, max),
            Self::Mean => (mean, max - min),
            Self::Center => (mean, 1.0),
            Self::StdScore => (mean, deviation),
            Self::L1Norm => (0.0, scores.iter().sum()),
            Self::L2Norm => (0.0, scores.iter().map(|score| score * score).sum::<f64>().sqrt()),
        };
        scores
            .iter_mut()
            .for_each(|score| *score = if unit < 1e-15 { 0.0 } else { (*score - origin) / unit });
    }
}
