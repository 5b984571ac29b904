//! Pushes the operators after a statement's first scan down to the partitions.
//!
//! Filters and projections move entirely. `DISTINCT`, limits and aggregations run in two phases: a partial one for each page of nodes in
//! the partitions, and a final one over all their rows here.

use std::collections::{BTreeMap, BTreeSet};

use super::fragment_text::{PARTS_MAX, Writer};
use crate::{
    eval::{Aggregate, AggregateKind},
    fragment::Fragment,
    model::value::{Map, Value},
    parser::ast::Arithmetic,
    plan::{Access, Expr, Gather, Names, Operator, Plan, Slot, SortKey},
};

/// Changes the plan of a statement that only reads, where that helps.
pub(crate) fn push_down(plan: &mut Plan, is_spread: impl FnOnce() -> bool) {
    if let [Operator::ScanNodes { access: Access::All | Access::Label, is_sorted: false, .. }, _, ..] =
        plan[..]
        && is_spread()
        && let Some(pushed) = pushed(plan)
    {
        *plan = pushed;
    }
}

/// How a fragment ends, and the statement goes on.
struct Ending {
    is_distinct: bool,
    columns: BTreeMap<Slot, String>,
    /// ORDER BY and LIMIT.
    tail: String,
    rest: Plan,
}

fn pushed(plan: &[Operator]) -> Option<Plan> {
    let (Operator::ScanNodes { slot, labels, equal, .. }, mut rest) = plan.split_first()? else {
        return None;
    };
    let mut writer = Writer::new(*slot);
    let equal: Vec<_> =
        equal.iter().map(|(name, value)| Expr::property_equals(*slot, name.clone(), value.clone())).collect();
    let mut conditions = writer.all(&equal)?;
    let mut names = None;
    while let Some((next, behind)) = rest.split_first()
        && plan.len() - rest.len() + conditions.len() < PARTS_MAX
        && attempt(&mut writer, |writer| take(next, writer, &mut conditions)).is_some()
    {
        if let Operator::Project { names: projected, .. } = next {
            names.clone_from(projected);
        }
        rest = behind;
    }
    let Ending { is_distinct, columns, tail, rest } = attempt(&mut writer, |writer| aggregated(rest, writer))
        .or_else(|| attempt(&mut writer, |writer| sorted(rest, writer)))
        .or_else(|| plain(rest, &mut writer))?;
    if conditions.is_empty() && tail.is_empty() && columns.values().any(|column| column == "n") {
        // Every node would come as it is.
        return None;
    }
    if let Some(Operator::Aggregate { .. }) = rest.first() {
        names = Some(Names::of(0..columns.len()));
    }
    let conditions: String =
        conditions.iter().map(|condition| format!("WITH n WHERE {condition} ")).collect();
    let items: Vec<_> = columns.iter().map(|(slot, column)| format!("{column} AS c{slot}")).collect();
    let distinct = if is_distinct { "DISTINCT " } else { "" };
    let text = format!("{conditions}RETURN {distinct}{}{tail}", items.join(", "));
    let gather = Gather {
        labels: labels.clone(),
        fragment: Fragment::parse(&text, Map::new()).ok()?,
        parameters: writer.parameters,
        slots: columns.into_keys().collect(),
        names,
    };
    Some(std::iter::once(Operator::Gather(gather)).chain(rest).collect())
}

/// Leaves the writer as it was where something cannot be written.
fn attempt<T>(writer: &mut Writer, write: impl FnOnce(&mut Writer) -> Option<T>) -> Option<T> {
    let mut trial = writer.clone();
    write(&mut trial).inspect(|_| *writer = trial)
}

/// Takes an operator into the fragment that looks at one row at a time.
fn take(operator: &Operator, writer: &mut Writer, conditions: &mut Vec<String>) -> Option<()> {
    match operator {
        Operator::Filter(more) => conditions.extend(writer.all(more)?),
        Operator::Extend(values) => {
            let texts = writer.all(values.iter().map(|(_, value)| value))?;
            writer.slots.extend(values.iter().map(|(slot, _)| *slot).zip(texts));
        }
        Operator::Project { keep: 0, items, .. } => writer.slots = (0..).zip(writer.all(items)?).collect(),
        _ => return None,
    }
    Some(())
}

fn aggregated(plan: &[Operator], writer: &mut Writer) -> Option<Ending> {
    let [Operator::Aggregate { keep: 0, keys, aggregates, names, .. }, behind @ ..] = plan else {
        return None;
    };
    if aggregates.len() > PARTS_MAX {
        return None;
    }
    let mut columns = writer.all(keys)?;
    let keys: Vec<_> = (0..keys.len()).map(Expr::Slot).collect();
    let mut column = |text: String| {
        columns.push(text);
        Expr::Slot(columns.len() - 1)
    };
    let mut rest = Plan::new();
    if aggregates.iter().all(Aggregate::has_parts) {
        let (mut merged, mut items) = (Vec::new(), keys.clone());
        // A part is in the same slot before and after it is merged.
        let mut part = |kind, text: String| {
            let part = column(text);
            merged.push(Aggregate { kind, is_distinct: false, arguments: vec![part.clone()] });
            part
        };
        for aggregate in aggregates {
            let of = aggregate.arguments.first().map_or(Some("*".to_owned()), |of| writer.write(of))?;
            // The sum of nothing is 0, which cannot be added to durations. That for an average may be too large for an integer.
            let real = if aggregate.kind == AggregateKind::Average { " * 1.0" } else { "" };
            let (sum, count) =
                (format!("CASE WHEN count({of}) > 0 THEN sum(({of}){real}) END"), format!("count({of})"));
            items.push(match aggregate.kind {
                AggregateKind::Count | AggregateKind::CountRows => part(AggregateKind::Sum, count),
                AggregateKind::Sum => part(AggregateKind::Sum, sum),
                AggregateKind::Min => part(AggregateKind::Min, format!("min({of})")),
                AggregateKind::Max => part(AggregateKind::Max, format!("max({of})")),
                AggregateKind::Average => {
                    average(part(AggregateKind::Sum, sum), part(AggregateKind::Sum, count))
                }
                _ => return None,
            });
        }
        rest.extend([
            Operator::Aggregate {
                keep: 0,
                names: Names::of(0..keys.len() + merged.len()),
                keys,
                aggregates: merged,
                is_input_ordered: false,
            },
            Operator::Project { keep: 0, items, names: Some(names.clone()) },
        ]);
    } else {
        let mut aggregates = aggregates.clone();
        for argument in aggregates.iter_mut().flat_map(|aggregate| &mut aggregate.arguments) {
            *argument = column(writer.write(argument)?);
        }
        rest.push(Operator::Aggregate {
            keep: 0,
            keys,
            aggregates,
            is_input_ordered: false,
            names: names.clone(),
        });
    }
    rest.extend_from_slice(behind);
    Some(Ending { is_distinct: false, columns: (0..).zip(columns).collect(), tail: String::new(), rest })
}

fn average(sum: Expr, count: Expr) -> Expr {
    let as_float = Expr::Arithmetic(
        count.clone().into(),
        vec![(Arithmetic::Multiply, Expr::Constant(Value::Float(1.0)))],
    );
    Expr::Case {
        subject: Some(count.into()),
        branches: vec![(Expr::Constant(Value::Integer(0)), Expr::NULL)],
        other: Some(Expr::Arithmetic(sum.into(), vec![(Arithmetic::Divide, as_float)]).into()),
    }
}

fn sorted(plan: &[Operator], writer: &mut Writer) -> Option<Ending> {
    let [Operator::Sort { keys, limit, .. }, behind @ ..] = plan else { return None };
    let read = read_by(behind).unwrap_or_else(|| writer.slots.keys().copied().collect());
    let first = writer.slots.keys().chain(&read).max()? + 1;
    let mut columns = writer.slots.clone();
    columns.retain(|slot, _| read.contains(slot));
    columns.extend((first..).zip(writer.all(keys.iter().map(|key| &key.value))?));
    let key = |(slot, key): (Slot, &SortKey)| {
        let text = format!("c{slot}{}", if key.is_descending { " DESC" } else { "" });
        (text, SortKey { value: Expr::Slot(slot), is_descending: key.is_descending })
    };
    let (order, keys): (Vec<_>, Vec<_>) = (first..).zip(keys).map(key).unzip();
    let tail = match limit {
        Some(limit) => format!(" ORDER BY {} LIMIT {}", order.join(", "), writer.write(limit)?),
        None => String::new(),
    };
    // Later operators count on the keys' slots to be free.
    let clear = Operator::Project { keep: first, items: Vec::new(), names: None };
    let rest = [&[Operator::Sort { keys, limit: limit.clone() }, clear], behind].concat();
    Some(Ending { is_distinct: false, columns, tail, rest })
}

fn plain(plan: &[Operator], writer: &mut Writer) -> Option<Ending> {
    let mut columns = writer.slots.clone();
    if let Some(read) = read_by(plan) {
        columns.retain(|slot, _| read.contains(slot));
    }
    let is_distinct =
        matches!(plan.first(), Some(Operator::Distinct(slots)) if slots.iter().eq(columns.keys()));
    let limit = match plan.get(usize::from(is_distinct)) {
        Some(Operator::Limit { count, .. }) => attempt(writer, |writer| writer.write(count)),
        _ => None,
    };
    let tail = limit.map(|limit| format!(" LIMIT {limit}")).unwrap_or_default();
    (!columns.is_empty()).then(|| Ending { is_distinct, columns, tail, rest: plan.to_vec() })
}

/// The slots that a plan reads of the rows it gets. `None`: any.
fn read_by(plan: &[Operator]) -> Option<BTreeSet<Slot>> {
    match plan.iter().find(|operator| !matches!(operator, Operator::Skip(_) | Operator::Limit { .. }))? {
        Operator::Project { keep: 0, items, .. } => Some(items.iter().flat_map(Expr::slots).collect()),
        _ => None,
    }
}
