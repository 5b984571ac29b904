//! What an operator that only reads takes from its input rows.

use super::{Expand, Expr, LoadCsv, Operator, Projected, Segment, Slot};

impl Operator {
    /// The expressions that it evaluates for its own rows.
    pub(super) fn expressions(&self) -> Vec<&Expr> {
        match self {
            Self::ScanNodes { equal, .. } => equal.iter().map(|(_, value)| value).collect(),
            Self::SeekNodes { equal, one_of, .. } => {
                equal.iter().chain(one_of).map(|(_, value)| value).collect()
            }
            Self::Projected(Projected::Seek(seek)) => {
                let bounds = seek.index.iter().flat_map(|index| index.bounds());
                seek.keys.iter().chain(&seek.values).chain(bounds).collect()
            }
            Self::Filter(items) | Self::Project { items, .. } | Self::Procedure { arguments: items, .. } => {
                items.iter().collect()
            }
            Self::FindNodes { ids: value, .. }
            | Self::FindEndpoint { relationship: value, .. }
            | Self::NumericId { entity: value, .. }
            | Self::SeekNumericIds { ids: value, .. }
            | Self::LoadCsv(LoadCsv { url: value, .. })
            | Self::Unwind { list: value, .. }
            | Self::Reduce { list: value, .. }
            | Self::Conditional { condition: value, .. } => vec![value],
            Self::Extend(values) => values.iter().map(|(_, value)| value).collect(),
            Self::Aggregate { keys, aggregates, .. } => {
                keys.iter().chain(aggregates.iter().flat_map(|aggregate| &aggregate.arguments)).collect()
            }
            Self::Sort { keys, .. } => keys.iter().map(|key| &key.value).collect(),
            _ => self.hops().into_iter().flat_map(Expand::expressions).collect(),
        }
    }

    pub(crate) fn has_volatile_operand(&self) -> bool {
        let conditions = if let Self::Match(pattern) = self { &pattern.conditions[..] } else { &[] };
        self.expressions().into_iter().chain(conditions).any(Expr::is_volatile)
    }

    /// The slots that it reads without an expression.
    pub(super) fn slots_read(&self) -> Vec<Slot> {
        let mut slots = match self {
            Self::Distinct(slots) => slots.clone(),
            Self::PathSearch(search) => vec![search.start],
            Self::Endpoints(expand) | Self::Projected(Projected::Endpoints(expand)) => {
                vec![expand.relationship]
            }
            Self::BindPath(path) => {
                let parts = path.segments.iter().flat_map(|segment| match *segment {
                    Segment::Step(relationship, node) => [relationship, node],
                    Segment::Route(route) => [route; 2],
                });
                parts.chain([path.start]).collect()
            }
            _ => Vec::new(),
        };
        for (place, hop) in self.hops().into_iter().enumerate() {
            slots.extend(hop.others.iter().copied().chain(hop.is_from_bound.then_some(hop.from)));
            slots.extend((hop.into && place == 0).then_some(hop.to));
        }
        slots
    }

    fn hops(&self) -> Vec<&Expand> {
        match self {
            Self::ScanRelationships(expand)
            | Self::Expand(expand)
            | Self::ExpandMany { expand, .. }
            | Self::Endpoints(expand)
            | Self::Projected(
                Projected::Endpoints(expand)
                | Projected::Reach(expand, _)
                | Projected::Walk(expand, _)
                | Projected::Shortest(expand, _),
            ) => vec![expand],
            Self::ShortestPath(search) => vec![&search.expand],
            Self::Projected(Projected::Expand(traversal)) => {
                std::iter::once(&traversal.expand).chain(traversal.closing.as_deref()).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl Expand {
    fn expressions(&self) -> impl Iterator<Item = &Expr> {
        let values = self.properties.iter().chain(&self.equal).map(|(_, value)| value);
        values.chain(self.each.iter().map(|step| &step.condition))
    }
}
