//! Liveness analysis: which slots of its input rows a plan reads.

use std::collections::BTreeSet;

use super::{Creation, Expr, LoadCsv, Operator, Pattern, Rollup, SetItem, Slot};

/// The slots below `width` that a plan reads or returns in one of its `columns`. Its patterns must not be solved yet.
pub(crate) fn live_slots(plan: &[Operator], width: usize, columns: usize) -> BTreeSet<Slot> {
    let mut analysis = Analysis { live: BTreeSet::new(), width, ignores_lengths: false };
    analysis.subplan(plan, |analysis| analysis.read_columns(columns));
    analysis.live
}

/// At least the slots below `width` of which a plan reads more than `length()` or `size()`.
pub(super) fn live_contents(plan: &[Operator], width: usize) -> BTreeSet<Slot> {
    let mut analysis = Analysis { live: BTreeSet::new(), width, ignores_lengths: true };
    analysis.subplan(plan, |_| {});
    analysis.live
}

struct Analysis {
    live: BTreeSet<Slot>,
    /// Slots from here on no longer hold input values.
    width: usize,
    ignores_lengths: bool,
}

impl Analysis {
    fn subplan(&mut self, plan: &[Operator], read_output: impl FnOnce(&mut Self)) {
        let width = self.width;
        plan.iter().for_each(|operator| self.operator(operator));
        read_output(self);
        self.width = width;
    }

    fn operator(&mut self, operator: &Operator) {
        for plan in operator.plans() {
            self.subplan(plan, |analysis| match operator {
                Operator::Rollup { kind: Rollup::Collect(value), .. } => analysis.evaluate([value]),
                Operator::Call { columns, .. } => analysis.read_columns(columns.len()),
                Operator::Union(_) => analysis.read_columns(usize::MAX),
                _ => {}
            });
        }
        match operator {
            Operator::Match(pattern) => self.pattern(pattern),
            Operator::Filter(items)
            | Operator::Procedure { arguments: items, .. }
            | Operator::Delete { entities: items, .. } => self.evaluate(items),
            Operator::FindEndpoint { relationship: value, .. }
            | Operator::NumericId { entity: value, .. }
            | Operator::SeekNumericIds { ids: value, .. }
            | Operator::LoadCsv(LoadCsv { url: value, .. })
            | Operator::Unwind { list: value, .. }
            | Operator::Reduce { list: value, .. }
            | Operator::Conditional { condition: value, .. } => self.evaluate([value]),
            Operator::Perform { list, .. } => self.evaluate(list.iter().map(|(list, _)| list)),
            Operator::Extend(values) => self.evaluate(values.iter().map(|(_, value)| value)),
            Operator::Project { keep, items, .. } => {
                self.evaluate(items);
                self.width = self.width.min(*keep);
            }
            Operator::Aggregate { keep, keys, aggregates, .. } => {
                self.evaluate(
                    keys.iter().chain(aggregates.iter().flat_map(|aggregate| &aggregate.arguments)),
                );
                self.width = self.width.min(*keep);
            }
            Operator::Union(_) => self.width = 0,
            Operator::BindPath(_) | Operator::PathSearch(_) => self.read(operator.slots_read()),
            Operator::Distinct(slots) => self.read(slots.iter().copied()),
            Operator::Sort { keys, .. } => self.evaluate(keys.iter().map(|key| &key.value)),
            Operator::Create(creations) => self.create(creations),
            Operator::Merge(merge) => {
                self.create(&merge.create);
                merge.on_create.iter().chain(&merge.on_match).for_each(|item| self.set(item));
            }
            Operator::Set(items) => items.iter().for_each(|item| self.set(item)),
            Operator::Skip(_)
            | Operator::Limit { .. }
            | Operator::Optional { .. }
            | Operator::Ordered { .. }
            | Operator::SortEach { .. }
            | Operator::Rollup { .. }
            | Operator::Call { .. }
            | Operator::Batches(_)
            | Operator::ChangeSchema { .. } => {}
            Operator::ScanNodes { .. }
            | Operator::Gather(_)
            | Operator::SeekNodes { .. }
            | Operator::FindNodes { .. }
            | Operator::ScanRelationships(_)
            | Operator::Expand(_)
            | Operator::ExpandMany { .. }
            | Operator::ShortestPath(_)
            | Operator::Endpoints(_)
            | Operator::Projected(_) => self.read_columns(usize::MAX),
        }
    }

    fn pattern(&mut self, pattern: &Pattern) {
        let nodes = pattern.nodes.iter().map(|node| (node.slot, &node.equal));
        for (slot, properties) in
            nodes.chain(pattern.relationships.iter().map(|edge| (edge.slot, &edge.properties)))
        {
            self.read([slot]);
            self.evaluate(properties.iter().map(|(_, value)| value));
        }
        self.evaluate(&pattern.conditions);
    }

    fn create(&mut self, creations: &[Creation]) {
        for creation in creations {
            self.evaluate(creation.dynamic_labels().iter().chain(creation.properties()));
            if let Creation::Relationship { start, end, .. } = creation {
                self.read([*start, *end]);
            }
        }
    }

    fn set(&mut self, item: &SetItem) {
        match item {
            SetItem::Assignments(all) => {
                self.evaluate(all.iter().flat_map(|one| [&one.entity, &one.name, &one.value]));
            }
            SetItem::Properties { entity, value, .. } => {
                self.read([*entity]);
                self.evaluate([value]);
            }
            SetItem::Labels { entity, labels, .. } => {
                self.read([*entity]);
                self.evaluate(&labels.dynamic);
            }
        }
    }

    fn evaluate<'e>(&mut self, values: impl IntoIterator<Item = &'e Expr>) {
        for value in values {
            if self.ignores_lengths { self.read_contents(value) } else { self.read(value.slots()) }
        }
    }

    fn read_contents(&mut self, value: &Expr) {
        match value {
            Expr::Call(function, arguments)
                if matches!((function.name, &arguments[..]), ("length" | "size", [Expr::Slot(_)])) => {}
            Expr::Slot(slot) | Expr::IsNode(slot) => self.read([*slot]),
            _ => value.each_child(&mut |child| self.read_contents(child)),
        }
    }

    fn read_columns(&mut self, columns: usize) {
        self.live.extend(0..columns.min(self.width));
    }

    fn read(&mut self, slots: impl IntoIterator<Item = Slot>) {
        self.live.extend(slots.into_iter().filter(|slot| *slot < self.width));
    }
}
