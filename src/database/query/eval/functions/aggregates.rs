//! The names of the aggregates.

use super::{Function, Implementation};
use crate::eval::AggregateKind as Kind;

const fn aggregate(signature: &'static str, kind: Kind, description: &'static str) -> Function {
    Function::with(signature, description, Implementation::Aggregate(kind))
}

pub(super) const FUNCTIONS: &[Function] = &[
    aggregate("count(x)", Kind::Count, "the number of values; `count(*)` counts rows"),
    aggregate("collect(x)", Kind::Collect, "a list"),
    aggregate("sum(x)", Kind::Sum, "the sum of numbers or durations"),
    aggregate("avg(x)", Kind::Average, "the mean of numbers or durations"),
    aggregate("min(x)", Kind::Min, "an extreme in the order of `ORDER BY`"),
    aggregate("max(x)", Kind::Max, "an extreme in the order of `ORDER BY`"),
    aggregate("stDev(x)", Kind::StandardDeviation, "the standard deviation of a sample"),
    aggregate("stDevP(x)", Kind::StandardDeviationP, "the standard deviation of a population"),
    aggregate(
        "percentileCont(x, p)",
        Kind::PercentileContinuous,
        "the interpolated percentile, `p` in [0, 1]",
    ),
    aggregate("percentileDisc(x, p)", Kind::PercentileDiscrete, "the nearest-rank percentile, `p` in [0, 1]"),
    aggregate(
        "gds.graph.project(name, source, [target], [data], [options])",
        Kind::Project,
        "makes a [named graph](../guide/algorithms.md)",
    ),
    aggregate(
        "gds.alpha.graph.project(name, source, [target], [nodeData], [relationshipData], [options])",
        Kind::Project,
        "its older form",
    ),
];

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        let is_own = |function: &&Function| matches!(function.implementation, Implementation::Aggregate(kind) if kind == self);
        FUNCTIONS.iter().find(is_own).map_or("count", |function| function.name)
    }

    /// The aggregate with this name, in any case.
    pub(crate) fn named(name: &str) -> Option<(Self, &'static Function)> {
        FUNCTIONS.iter().find_map(|function| match function.implementation {
            Implementation::Aggregate(kind) if function.name.eq_ignore_ascii_case(name) => {
                Some((kind, function))
            }
            _ => None,
        })
    }
}
