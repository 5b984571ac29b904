//! Finds the properties that a fragment reads, so that a scan need not decode the others.

use std::{collections::BTreeSet, sync::Arc};

use crate::plan::{Expr, Operator, Slot};

/// The properties that relational operators read of the node in slot 0. `None`: they read more of it, or return it in one of the
/// result's columns.
pub(crate) fn properties_read(plan: &[Operator], columns: usize) -> Option<Vec<Arc<str>>> {
    let (mut slots, mut names) = (BTreeSet::from([0]), BTreeSet::new());
    for operator in plan {
        let mut copies = Vec::new();
        for (place, expr) in operator.expressions().into_iter().enumerate() {
            match (operator, expr) {
                (Operator::Project { keep, .. }, Expr::Slot(slot)) if slots.contains(slot) => {
                    copies.push(keep + place);
                }
                _ => add_names(expr, &slots, &mut names)?,
            }
        }
        if let Operator::Project { keep, .. } | Operator::Aggregate { keep, .. } = operator {
            slots.retain(|slot| slot < keep);
        }
        slots.extend(copies);
    }
    slots.iter().all(|slot| *slot >= columns).then(|| names.into_iter().collect())
}

fn add_names(expr: &Expr, slots: &BTreeSet<Slot>, names: &mut BTreeSet<Arc<str>>) -> Option<()> {
    if let Some((_, name)) = expr.as_property().filter(|(slot, _)| slots.contains(slot)) {
        names.insert(Arc::clone(name));
        return Some(());
    }
    let mut is_pruned = !matches!(expr, Expr::Slot(slot) | Expr::IsNode(slot) if slots.contains(slot));
    expr.each_child(&mut |child| is_pruned = is_pruned && add_names(child, slots, names).is_some());
    is_pruned.then_some(())
}

#[cfg(test)]
mod tests {
    use crate::{Fragment, Map};

    #[test]
    fn only_a_node_that_is_read_by_property_names_is_pruned() {
        for (text, expected) in [
            ("RETURN count(*)", Some("")),
            (
                "WITH n WHERE n.b > 1 WITH n WHERE n.a.x = 1 RETURN n.c AS c ORDER BY n.d LIMIT 1",
                Some("abcd"),
            ),
            ("WITH 1 AS one, n AS m RETURN m.k, sum(m.v + one)", Some("kv")),
            ("WITH n WHERE n.a = 1 RETURN n.a, n", None),
            ("WITH n WHERE n:L RETURN n.a", None),
            ("RETURN keys(n)", None),
            ("RETURN n[$name]", None),
            ("RETURN n {.a, .*}", None),
            ("RETURN [m IN [n] | m.a]", None),
            ("RETURN collect(n)[0].a", None),
        ] {
            let fragment = Fragment::parse(text, Map::new()).unwrap();
            assert_eq!(fragment.properties().map(<[_]>::concat).as_deref(), expected, "{text}");
        }
    }
}
