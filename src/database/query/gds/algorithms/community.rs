//! Components, communities and triangles.

use kotoba_algorithms::{
    Job, Node,
    community::{self, Hierarchy, LeidenOptions, LouvainOptions},
    components, triangles,
};
use kotoba_base::hashed::{HashMap, HashSet};

use super::{Algorithm, Footprint, Invocation, Kernel, Mode, NodeValues, Output, Product};
use crate::{
    Error, Value,
    gds::{
        Name,
        column::Column,
        distribution::{SIZES, mean_and_deviation},
        view::{View, Weights},
    },
    procedures::{
        handler::Fields,
        options::Options,
        values::{as_float, as_integer, count, failed, list},
    },
};

const WCC: Algorithm = Algorithm {
    name: "wcc",
    description: "Weakly connected components.",
    product: Product::NodeProperty,
    weights: Weights::Optional,
    stream_columns: "nodeId :: INTEGER, componentId :: INTEGER",
    stats_columns: "componentCount :: INTEGER, componentDistribution :: MAP,",
    configure: wcc,
};

const LOUVAIN: Algorithm = Algorithm {
    name: "louvain",
    description: "Communities of high modularity, by the Louvain method. Direction does not matter.",
    weights: Weights::NotNegative,
    stream_columns: "nodeId :: INTEGER, communityId :: INTEGER, intermediateCommunityIds :: LIST<INTEGER>",
    stats_columns: "modularity :: FLOAT, modularities :: LIST<FLOAT>, ranLevels :: INTEGER, communityCount :: INTEGER, \
        communityDistribution :: MAP,",
    configure: louvain,
    ..WCC
};

pub(super) const ALGORITHMS: &[Algorithm] = &[
    WCC,
    Algorithm {
        name: "scc",
        description: "Strongly connected components.",
        weights: Weights::None,
        configure: scc,
        ..WCC
    },
    Algorithm {
        name: "leiden",
        description: "Connected communities of high modularity, in an undirected graph.",
        stats_columns: "ranLevels :: INTEGER, didConverge :: BOOLEAN, nodeCount :: INTEGER, communityCount :: INTEGER, \
            communityDistribution :: MAP, modularity :: FLOAT, modularities :: LIST<FLOAT>,",
        configure: leiden,
        ..LOUVAIN
    },
    LOUVAIN,
    Algorithm {
        name: "labelPropagation",
        description: "Communities in which each node has the label of most of its targets.",
        weights: Weights::Any,
        stream_columns: "nodeId :: INTEGER, communityId :: INTEGER",
        stats_columns: "ranIterations :: INTEGER, didConverge :: BOOLEAN, communityCount :: INTEGER, communityDistribution :: MAP,",
        configure: label_propagation,
        ..WCC
    },
    Algorithm {
        name: "triangleCount",
        description: "The triangles at each node of an undirected graph.",
        weights: Weights::None,
        stream_columns: "nodeId :: INTEGER, triangleCount :: INTEGER",
        stats_columns: "globalTriangleCount :: INTEGER, nodeCount :: INTEGER,",
        configure: triangle_count,
        ..WCC
    },
    Algorithm {
        name: "localClusteringCoefficient",
        description: "The part of a node's pairs of neighbours that are connected, in an undirected graph.",
        weights: Weights::None,
        stream_columns: "nodeId :: INTEGER, localClusteringCoefficient :: FLOAT",
        stats_columns: "averageClusteringCoefficient :: FLOAT, nodeCount :: INTEGER,",
        configure: clustering_coefficient,
        ..WCC
    },
];

fn wcc(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let naming = Naming::read(options, call, "minComponentSize")?;
    let threshold = options.float("threshold", 0.0, ..)?;
    Ok(Kernel::new(Footprint::new(112, 0), move |view, job| {
        if threshold != 0.0 && view.graph.weights.is_none() && view.graph.adjacency.edge_count() > 0 {
            return Err(failed("The option threshold needs a relationshipWeightProperty"));
        }
        // As in GDS, a threshold of 0 is none.
        let roots =
            components::weak(&view.graph, |_, _, weight| threshold == 0.0 || weight > threshold, job)?;
        let ids =
            naming.seeds(view, job)?.map_or_else(|| widen(&roots), |seeds| smallest_seeds(&roots, &seeds));
        Ok(naming.finish(vec![ids], Fields::new()))
    }))
}

fn scc(options: &mut Options<'_>, _: Invocation) -> Result<Kernel, Error> {
    let naming = Naming { is_consecutive: options.boolean("consecutiveIds", false)?, ..Naming::default() };
    Ok(Kernel::new(Footprint::new(112, 0), move |view, job| {
        Ok(naming.finish(vec![widen(&components::strong(&view.graph, job)?)], Fields::new()))
    }))
}

fn leiden(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let own = LeidenOptions {
        levels_max: options.count("maxLevels", 10, 1..)?,
        resolution: options.float("gamma", 1.0, 0.0..)?,
        temperature: options.float("theta", 0.01, 0.0..)?,
        tolerance: options.float("tolerance", 1e-4, 0.0..)?,
        seed: call.seed(options, "randomSeed")?,
    };
    hierarchical(options, call, 0, move |view, initial, job| {
        Ok(community::leiden(view.undirected()?, initial, &own, job)?)
    })
}

fn louvain(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let own = LouvainOptions {
        levels_max: options.count("maxLevels", 10, 1..)?,
        iterations_max: options.count("maxIterations", 10, 1..)?,
        tolerance: options.float("tolerance", 1e-4, 0.0..)?,
    };
    hierarchical(options, call, 3, move |view, initial, job| {
        Ok(community::louvain(&view.graph, initial, &own, job)?)
    })
}

fn hierarchical(
    options: &mut Options<'_>,
    call: Invocation,
    graph_copies: usize,
    cluster: impl Fn(&View, Option<Vec<Node>>, &Job) -> Result<Hierarchy, Error> + Send + Sync + 'static,
) -> Result<Kernel, Error> {
    let has_levels = options.boolean("includeIntermediateCommunities", false)?;
    let naming = Naming { has_levels, ..Naming::read(options, call, "minCommunitySize")? };
    if has_levels && naming.is_consecutive {
        return Err(failed(
            "The options includeIntermediateCommunities and consecutiveIds exclude each other",
        ));
    }
    Ok(Kernel::new(
        Footprint { per_relationship: 24, ..Footprint::new(256, graph_copies) },
        move |view, job| {
            let seeds = naming.seeds(view, job)?;
            let hierarchy = cluster(view, seeds.as_ref().map(|seeds| ranks(seeds).0), job)?;
            let ids = |partition: &Vec<Node>| {
                seeds.as_ref().map_or_else(|| widen(partition), |seeds| distinct_seeds(partition, seeds))
            };
            let fields = vec![
                ("ranLevels", count(hierarchy.partitions.len())),
                ("didConverge", Value::Boolean(hierarchy.has_converged)),
                ("modularity", hierarchy.modularities.last().copied().map_or(Value::Null, Value::Float)),
                ("modularities", list(hierarchy.modularities.into_iter().map(Value::Float))),
            ];
            Ok(naming.finish(hierarchy.partitions.iter().map(ids).collect(), fields))
        },
    ))
}

fn label_propagation(options: &mut Options<'_>, call: Invocation) -> Result<Kernel, Error> {
    let naming = Naming::read(options, call, "minCommunitySize")?;
    let (iterations_max, weight) =
        (options.count("maxIterations", 10, 1..)?, options.text("nodeWeightProperty")?);
    Ok(Kernel::new(Footprint::new(128, 0), move |view, job| {
        let seeds = naming
            .seeds(view, job)?
            .unwrap_or_else(|| (0..view.nodes.len()).map(|node| view.id(node)).collect());
        let weights = weight.as_ref().map(|key| view.values(key, "a number", job, as_float)).transpose()?;
        let (initial, labels) = ranks(&seeds);
        let found =
            community::label_propagation(&view.graph, initial, weights.as_deref(), iterations_max, job)?;
        let fields = vec![
            ("ranIterations", count(found.iterations)),
            ("didConverge", Value::Boolean(found.has_converged)),
        ];
        Ok(naming.finish(vec![found.labels.iter().map(|rank| labels[*rank as usize]).collect()], fields))
    }))
}

fn triangle_count(options: &mut Options<'_>, _: Invocation) -> Result<Kernel, Error> {
    let degree_max = options.count("maxDegree", usize::MAX, 2..)?;
    Ok(Kernel::new(Footprint { per_node_and_thread: 4, ..Footprint::new(24, 1) }, move |view, job| {
        let counts = triangles::count(view.undirected()?, degree_max, job)?;
        let total = Value::Integer((counts.iter().sum::<u64>() / 3).cast_signed());
        let own = |(node, count): (usize, u64)| {
            if view.graph.degree(node) > degree_max { -1 } else { count.cast_signed() }
        };
        Ok((
            Column::Integers(counts.into_iter().enumerate().map(own).collect()).into(),
            vec![("globalTriangleCount", total)],
        ))
    }))
}

fn clustering_coefficient(options: &mut Options<'_>, _: Invocation) -> Result<Kernel, Error> {
    let known = options.text("triangleCountProperty")?;
    Ok(Kernel::new(Footprint { per_node_and_thread: 4, ..Footprint::new(24, 1) }, move |view, job| {
        let (graph, mut work) = (view.undirected()?, job.counter());
        let mut values = match &known {
            Some(key) => view.values(key, "a number", job, as_float)?,
            None => triangles::count(graph, usize::MAX, job)?.into_iter().map(|count| count as f64).collect(),
        };
        for (node, value) in values.iter_mut().enumerate() {
            work.add(graph.degree(node))?;
            *value =
                if *value < 0.0 { f64::NAN } else { triangles::clustering_coefficient(graph, node, *value) };
        }
        let mean = Value::Float(mean_and_deviation(&values).0);
        Ok((Column::Floats(values).into(), vec![("averageClusteringCoefficient", mean)]))
    }))
}

/// Which ids communities get, and which are returned.
#[derive(Default)]
struct Naming {
    seed_property: Option<Name>,
    is_consecutive: bool,
    size_min: usize,
    has_levels: bool,
}

impl Naming {
    fn read(options: &mut Options<'_>, call: Invocation, size_key: &str) -> Result<Self, Error> {
        let (seed_property, is_consecutive) =
            (options.text("seedProperty")?, options.boolean("consecutiveIds", false)?);
        if seed_property.is_some() && is_consecutive {
            return Err(failed("The options seedProperty and consecutiveIds exclude each other"));
        }
        let size_min = if matches!(call.mode, Mode::Stream | Mode::Write) {
            options.count(size_key, 1, 0..)?
        } else {
            1
        };
        Ok(Self { seed_property, is_consecutive, size_min, has_levels: false })
    }

    /// Nodes without a seed get new ones, above all others.
    fn seeds(&self, view: &View, job: &Job) -> Result<Option<Vec<i64>>, Error> {
        let Some(key) = &self.seed_property else { return Ok(None) };
        let seeds = view.values(key, "an integer that is not negative", job, |value| match value {
            Value::Null => Some(None),
            // The new ones must fit too.
            value => as_integer(value).filter(|seed| (0..i64::MAX - (1 << 33)).contains(seed)).map(Some),
        })?;
        let mut unused = seeds.iter().flatten().max().map_or(0, |last| last + 1)..;
        Ok(seeds.into_iter().map(|seed| seed.or_else(|| unused.next())).collect())
    }

    /// `levels` has the community of each node at each level.
    fn finish(&self, levels: Vec<Vec<i64>>, mut fields: Fields) -> (Output, Fields) {
        let of_node = |node: usize| Some(levels.iter().map(|level| level[node]).collect());
        let all = self.has_levels.then(|| Column::IntegerLists((0..levels[0].len()).map(of_node).collect()));
        let (mut ids, mut numbers, mut sizes) =
            (levels.into_iter().next_back().unwrap_or_default(), HashMap::default(), Vec::new());
        let number = |id: &i64| {
            let number = *numbers.entry(*id).or_insert(sizes.len());
            sizes.resize(sizes.len().max(number + 1), 0);
            sizes[number] += 1;
            number
        };
        let numbered = Vec::from_iter(ids.iter().map(number));
        if self.is_consecutive {
            ids = numbered.iter().map(|number| *number as i64).collect();
        }
        let distribution = SIZES.of(sizes.iter().map(|size: &usize| *size as f64).collect());
        fields.extend(["communityCount", "componentCount"].map(|column| (column, count(sizes.len()))));
        fields.extend(
            ["communityDistribution", "componentDistribution"].map(|column| (column, distribution.clone())),
        );
        let included = numbered.iter().map(|number| sizes[*number] >= self.size_min).collect();
        (
            Output::Nodes(NodeValues {
                columns: [Column::Integers(ids)].into_iter().chain(all).collect(),
                included,
                seed_property: self.seed_property.clone(),
            }),
            fields,
        )
    }
}

fn widen(partition: &[Node]) -> Vec<i64> {
    partition.iter().copied().map(i64::from).collect()
}

/// The rank of each seed among the different ones, and those.
fn ranks(seeds: &[i64]) -> (Vec<Node>, Vec<i64>) {
    let mut sorted = seeds.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    (seeds.iter().map(|seed| sorted.partition_point(|other| other < seed) as Node).collect(), sorted)
}

/// For each node, the smallest seed in its community.
fn smallest_seeds(partition: &[Node], seeds: &[i64]) -> Vec<i64> {
    let mut smallest = vec![i64::MAX; partition.len()];
    for (community, seed) in partition.iter().zip(seeds) {
        smallest[*community as usize] = smallest[*community as usize].min(*seed);
    }
    partition.iter().map(|community| smallest[*community as usize]).collect()
}

/// For each node, the seed that most nodes of its community have. Where a seed's nodes were split, the largest part keeps it.
fn distinct_seeds(partition: &[Node], seeds: &[i64]) -> Vec<i64> {
    let mut pairs = Vec::from_iter(seeds.iter().copied().zip(partition.iter().copied()));
    pairs.sort_unstable();
    let mut parts = Vec::from_iter(pairs.chunk_by(PartialEq::eq));
    parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
    let (mut ids, mut taken) = (vec![None; partition.len()], HashSet::default());
    for (seed, community) in parts.iter().map(|part| part[0]) {
        if ids[community as usize].is_none() && taken.insert(seed) {
            ids[community as usize] = Some(seed);
        }
    }
    let unused = pairs.last().map_or(0, |last| last.0 + 1);
    partition
        .iter()
        .map(|community| ids[*community as usize].unwrap_or(unused + i64::from(*community)))
        .collect()
}
