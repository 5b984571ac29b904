//! Plan descriptions for `EXPLAIN` and `PROFILE`.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    eval::Aggregate,
    model::{requests::Direction, value::Value},
    parser::ast::{Length, Selector, Shortest},
    plan::{
        Access, Creation, Expand, Expr, Names, NewLabels, Operator, Plan, Rollup, RowOrder, SetItem, Slot,
        printer::{Printer, join, name},
    },
};

/// Separates an operator's arguments from its variables in [`Description::details`].
const SEPARATOR: char = '⇒';
/// Precedes the estimated rows at the end of [`Description::details`].
const ESTIMATE: &str = " ≈ ";
/// Variables that are listed for one operator.
const VARIABLES_MAX: usize = 32;

/// An operator of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The operator's name.
    pub operator: &'static str,
    /// What it works on and, after a `⇒`, the variables of its rows. After a `≈` follow the estimated rows, where the graph
    /// has statistics.
    pub details: String,
    /// How many operators it is inside of.
    pub depth: usize,
    /// With PROFILE: the rows that it passed on.
    pub rows: Option<u64>,
    /// With `PROFILE`: its requests to the graph, and their results.
    pub hits: Option<u64>,
}

impl Description {
    /// The details without the variables.
    #[must_use]
    pub fn arguments(&self) -> &str {
        self.split_estimate().0.split(SEPARATOR).next().unwrap_or_default().trim()
    }

    /// The rows that the planner expects the operator to pass on.
    #[must_use]
    pub fn estimated_rows(&self) -> Option<u64> {
        self.split_estimate().1
    }

    /// Appends a remark to the arguments.
    pub(crate) fn add_note(&mut self, note: &str) {
        let (arguments, rest) = self.details.split_at(self.arguments().len());
        self.details = format!("{arguments} ({note}) {}", rest.trim_start()).trim().to_owned();
    }

    fn split_estimate(&self) -> (&str, Option<u64>) {
        let split = self
            .details
            .rsplit_once(ESTIMATE)
            .or_else(|| Some(("", self.details.strip_prefix(&ESTIMATE[1..])?)));
        split.and_then(|(rest, rows)| Some((rest, Some(rows.parse().ok()?)))).unwrap_or((&self.details, None))
    }

    /// The variables of the operator's rows.
    #[must_use]
    pub fn identifiers(&self) -> Vec<String> {
        let Some((_, variables)) = self.split_estimate().0.split_once(SEPARATOR) else { return Vec::new() };
        let mut is_quoted = false;
        let is_comma = |c: char| {
            is_quoted ^= c == '`';
            c == ',' && !is_quoted
        };
        let unquoted = |name: &str| {
            name.strip_prefix('`').and_then(|name| name.strip_suffix('`')).unwrap_or(name).replace("``", "`")
        };
        variables.split(is_comma).map(str::trim).map(unquoted).collect()
    }
}

/// Follows the pattern of a sorted scan.
pub(super) const BY_IDENTITY: &str = " by identity";

/// Describes a plan: its operators in order, each before those inside it.
pub(crate) fn describe(
    plan: &Plan,
    names: &Names,
    estimates: &[f64],
    profile: Option<&[(u64, u64)]>,
) -> Vec<Description> {
    let mut found = Vec::new();
    Describer::default().inner(Some(names)).plan(plan, 0, &mut found);
    for (description, rows) in found.iter_mut().zip(estimates) {
        description.details =
            format!("{}{ESTIMATE}{:.0}", description.details, rows.ceil()).trim_start().to_owned();
    }
    if let Some(profile) = profile {
        for (description, (rows, hits)) in found.iter_mut().zip(profile) {
            description.rows = Some(*rows);
            description.hits = Some(*hits);
        }
    }
    found
}

/// The names and variables at one point of a plan.
#[derive(Clone, Default)]
struct Describer {
    printer: Printer,
    variables: BTreeMap<Slot, Arc<str>>,
}

impl Describer {
    fn inner(&self, names: Option<&Names>) -> Self {
        let mut inner = self.clone();
        inner.printer.names.push(names.cloned().unwrap_or_default());
        inner
    }

    /// Returns the point after the plan.
    fn plan(mut self, plan: &Plan, depth: usize, found: &mut Vec<Description>) -> Self {
        for operator in plan {
            let place = found.len();
            found.push(Description { operator: "", details: String::new(), depth, rows: None, hits: None });
            let mut last = Self::default();
            for (part, plan) in operator.plans().into_iter().enumerate() {
                let names = match operator {
                    Operator::Rollup { names, .. }
                    | Operator::Call { names, .. }
                    | Operator::Perform { names, .. } => Some(names),
                    Operator::Union(parts) => Some(&parts[part].1),
                    Operator::PathSearch(search) => search.parts.get(part).map(|part| &part.names),
                    _ => None,
                };
                last = self.inner(names).plan(plan, depth + 1, found);
            }
            let before = self.printer.clone();
            self.advance(operator, &last);
            let (title, arguments) = words(operator, &before, &last.printer, &self.printer);
            let mut details = arguments.replace(SEPARATOR, "\\u21D2");
            if !self.variables.is_empty() {
                details +=
                    &format!(" {SEPARATOR} {}", join(self.variables.values().map(|found| name(found)), ", "));
            }
            (found[place].operator, found[place].details) =
                (title, details.trim_start().replace(['\n', '\r'], " "));
        }
        self
    }

    /// Moves past an operator, whose last inner plan ended at `inner`.
    fn advance(&mut self, operator: &Operator, inner: &Self) {
        let mut project = |keep: usize, names: Option<&Names>| {
            self.variables.split_off(&keep);
            if let (Some(last), Some(names)) = (self.printer.names.last_mut(), names) {
                *last = names.clone();
            }
        };
        let slots = match operator {
            Operator::Project { keep, items, names } => {
                project(*keep, names.as_ref());
                (*keep..keep + items.len()).collect()
            }
            Operator::Aggregate { keep, keys, aggregates, names, .. } => {
                project(*keep, Some(names));
                (*keep..keep + keys.len() + aggregates.len()).collect()
            }
            Operator::Gather(gather) => {
                project(0, gather.names.as_ref());
                gather.slots.clone()
            }
            Operator::Union(_) => {
                project(0, inner.printer.names.last());
                inner.variables.keys().copied().collect()
            }
            Operator::Optional { .. }
            | Operator::Ordered { .. }
            | Operator::SortEach { .. }
            | Operator::Batches(_)
            | Operator::Merge(_) => inner.variables.keys().copied().collect(),
            Operator::ScanNodes { slot, .. }
            | Operator::SeekNodes { slot, .. }
            | Operator::FindNodes { slot, .. }
            | Operator::FindEndpoint { slot, .. }
            | Operator::NumericId { slot, .. }
            | Operator::SeekNumericIds { slot, .. }
            | Operator::Unwind { slot, .. }
            | Operator::Rollup { slot, .. } => vec![*slot],
            Operator::ScanRelationships(expand)
            | Operator::Expand(expand)
            | Operator::ExpandMany { expand, .. }
            | Operator::Endpoints(expand) => vec![expand.from, expand.relationship, expand.to],
            Operator::ShortestPath(search) => vec![search.expand.relationship],
            Operator::Projected(projected) => projected.outputs(),
            Operator::BindPath(path) => vec![path.slot],
            Operator::LoadCsv(load) => vec![load.slot],
            Operator::Extend(values) => values.iter().map(|(slot, _)| *slot).collect(),
            Operator::Call { columns, .. } => columns.clone(),
            Operator::PathSearch(search) => search.outputs().collect(),
            Operator::Procedure { columns, .. } => columns.iter().map(|(_, slot)| *slot).collect(),
            Operator::Create(creations) => creations.iter().map(Creation::slot).collect(),
            _ => Vec::new(),
        };
        let named =
            slots.into_iter().filter_map(|slot| Some((slot, Names::find(&self.printer.names, slot)?)));
        self.variables.extend(named.take(VARIABLES_MAX - self.variables.len()));
    }
}

/// An operator's name and arguments, with the names before it, after its inner plan, and after it.
fn words(operator: &Operator, print: &Printer, inner: &Printer, after: &Printer) -> (&'static str, String) {
    let column = |(slot, value): (Slot, String)| match after.slot(slot) {
        alias if alias == value || alias == name(&value) => value,
        alias => format!("{value} AS {alias}"),
    };
    let ordered = |order: RowOrder| if order == RowOrder::Any { "" } else { "in input order" }.to_owned();
    match operator {
        Operator::Match(_) => ("Match", String::new()),
        Operator::ScanNodes { slot, labels, equal, access, is_sorted } => {
            node_access(access, node(print, *slot, labels, equal) + if *is_sorted { BY_IDENTITY } else { "" })
        }
        Operator::SeekNodes { slot, labels, equal, one_of, access } => {
            let one_of = one_of.iter().map(|(key, list)| {
                format!(" WHERE {}.{} IN {}", print.slot(*slot), name(key), print.expr(list))
            });
            node_access(access, node(print, *slot, labels, equal) + &join(one_of, ""))
        }
        Operator::Gather(gather) => {
            let values =
                gather.parameters.iter().map(|(key, value)| format!("; ${key} = {}", print.expr(value)));
            let details = format!(
                "(n{}) at the data: {}{}",
                label_list(&gather.labels),
                gather.fragment.text(),
                join(values, "")
            );
            node_access(if gather.labels.is_empty() { &Access::All } else { &Access::Label }, details)
        }
        Operator::Batches(batches) => ("TransactionApply", print.expr(&batches.rows)),
        Operator::FindNodes { slot, ids } => {
            ("NodeByElementIdSeek", format!("elementId({}) IN {}", print.slot(*slot), print.expr(ids)))
        }
        Operator::SeekNumericIds { kind, slot, ids } => (
            match kind {
                crate::EntityKind::Node => "NodeByIdSeek",
                crate::EntityKind::Relationship => "RelationshipByIdSeek",
            },
            format!("id({}) IN {}", print.slot(*slot), print.expr(ids)),
        ),
        Operator::NumericId { entity, slot } => {
            ("NumericId", column((*slot, format!("id({})", print.expr(entity)))))
        }
        Operator::ScanRelationships(expand) => ("RelationshipTypeScan", hop(print, expand, None)),
        Operator::Expand(expand) => {
            (if expand.into { "Expand(Into)" } else { "Expand(All)" }, hop(print, expand, None))
        }
        Operator::ExpandMany { expand, length } => {
            let name = if expand.is_reachability { "VarLengthExpand(BFS)" } else { "VarLengthExpand" };
            (name, hop(print, expand, Some(*length)))
        }
        Operator::ShortestPath(search) => (
            match search.kind {
                Shortest::One => "ShortestPath",
                Shortest::All => "AllShortestPaths",
            },
            hop(print, &search.expand, Some(search.length)),
        ),
        Operator::Endpoints(expand) => ("ProjectEndpoints", hop(print, expand, None)),
        Operator::FindEndpoint { relationship, slot, is_start } => {
            (if *is_start { "StartNode" } else { "EndNode" }, column((*slot, print.expr(relationship))))
        }
        Operator::Projected(projected) => super::describe_projected::words(projected, print),
        Operator::BindPath(path) => ("BindPath", print.slot(path.slot)),
        Operator::Filter(conditions) => ("Filter", print.connective(conditions, " AND ")),
        Operator::LoadCsv(load) => ("LoadCSV", column((load.slot, print.expr(&load.url)))),
        Operator::Unwind { list, slot } => ("Unwind", column((*slot, print.expr(list)))),
        Operator::Extend(values) => {
            ("Projection", join(values.iter().map(|(slot, value)| column((*slot, print.expr(value)))), ", "))
        }
        Operator::Project { names: None, .. } => ("Projection", "without the sort keys".to_owned()),
        Operator::Project { keep, items, .. } => {
            ("Projection", join((*keep..).zip(items.iter().map(|item| print.expr(item))).map(column), ", "))
        }
        Operator::Aggregate { keep, keys, aggregates, .. } => {
            let values = keys
                .iter()
                .map(|key| print.expr(key))
                .chain(aggregates.iter().map(|one| aggregate(print, one)));
            ("Aggregation", join((*keep..).zip(values).map(column), ", "))
        }
        Operator::Distinct(slots) => ("Distinct", join(slots.iter().map(|slot| print.slot(*slot)), ", ")),
        Operator::Sort { keys, limit } => {
            let keys =
                keys.iter().map(|key| print.expr(&key.value) + if key.is_descending { " DESC" } else { "" });
            (if limit.is_some() { "Top" } else { "Sort" }, join(keys, ", "))
        }
        Operator::Skip(count) => ("Skip", print.expr(count)),
        Operator::Limit { count, .. } => ("Limit", print.expr(count)),
        Operator::Optional { order, .. } => ("Optional", ordered(*order)),
        Operator::PathSearch(search) => match search.selector {
            Selector::ALL => ("PathSearch", "ALL".to_owned()),
            Selector { count, is_grouped } => {
                ("PathSearch", format!("SHORTEST {count}{}", if is_grouped { " GROUPS" } else { "" }))
            }
        },
        Operator::Call {
            repetition: Some(super::Repetition { length: Length { min, max }, .. }), ..
        } => ("Repeat", format!("{{{min},{}}}", max.map(|max| max.to_string()).unwrap_or_default())),
        Operator::Ordered { order, .. } | Operator::Call { order, .. } => ("Apply", ordered(*order)),
        Operator::SortEach { order, .. } => ("PartialSort", ordered(*order)),
        Operator::Conditional { condition, .. } => ("ConditionalApply", print.expr(condition)),
        Operator::Reduce { list, slot, .. } => ("Reduce", print.iteration(*slot, list)),
        Operator::Rollup { kind, slot, .. } => {
            let value = match kind {
                Rollup::Exists => "EXISTS".to_owned(),
                Rollup::Count => "COUNT".to_owned(),
                Rollup::Collect(value) => format!("COLLECT {}", inner.expr(value)),
            };
            ("Subquery", column((*slot, value)))
        }
        Operator::Perform { list: None, .. } => ("Apply", String::new()),
        Operator::Perform { list: Some((list, slot)), .. } => ("Foreach", inner.iteration(*slot, list)),
        Operator::Union(_) => ("Union", String::new()),
        Operator::Procedure { procedure, arguments, .. } => {
            ("ProcedureCall", format!("{}({})", procedure.name, print.list(arguments)))
        }
        Operator::Create(creations) => ("Create", created(print, creations)),
        Operator::Merge(merge) => {
            let actions = [("CREATE", &merge.on_create), ("MATCH", &merge.on_match)]
                .into_iter()
                .filter(|(_, items)| !items.is_empty());
            (
                "Merge",
                created(print, &merge.create)
                    + &join(
                        actions.map(|(event, items)| format!(" ON {event} SET {}", set(print, items))),
                        "",
                    ),
            )
        }
        Operator::Set(items) => ("Set", set(print, items)),
        Operator::Delete { entities, detaches } => {
            (if *detaches { "DetachDelete" } else { "Delete" }, print.list(entities))
        }
        Operator::ChangeSchema(command) => {
            let name = match &command.name {
                Some(Expr::Constant(Value::String(name))) => name.to_string(),
                Some(parameter) => print.expr(parameter),
                None => command.action.default_name().to_owned(),
            };
            (command.action.operator(), name)
        }
    }
}

pub(super) fn node_access(access: &Access, details: String) -> (&'static str, String) {
    match access {
        Access::All => ("AllNodesScan", details),
        Access::Label => ("NodeByLabelScan", details),
        Access::Value => ("NodeValueSeek", details),
        Access::Index(name) => ("NodeIndexSeek", format!("{details} by {name}")),
        Access::Unique(name) => ("NodeUniqueIndexSeek", format!("{details} by {name}")),
    }
}

fn node(print: &Printer, slot: Slot, labels: &[Arc<str>], equal: &[(Arc<str>, Expr)]) -> String {
    format!("({}{}{})", print.slot(slot), label_list(labels), properties(print, equal))
}

pub(super) fn label_list(labels: &[Arc<str>]) -> String {
    join(labels.iter().map(|label| format!(":{}", name(label))), "")
}

fn properties(print: &Printer, equal: &[(Arc<str>, Expr)]) -> String {
    if equal.is_empty() { String::new() } else { format!(" {}", print.map(equal)) }
}

/// A relationship, written from the node at which the operator begins.
pub(super) fn hop(print: &Printer, expand: &Expand, length: Option<Length>) -> String {
    let mut inside = print.slot(expand.relationship);
    if !expand.kinds.is_empty() {
        inside += &format!(":{}", join(expand.kinds.iter().map(|kind| name(kind)), "|"));
    }
    if let Some(Length { min, max }) = length {
        inside += &format!("*{min}..{}", max.map(|max| max.to_string()).unwrap_or_default());
    }
    inside += &properties(print, &expand.properties);
    if !expand.each.is_empty() {
        let steps = expand.each.iter().map(|step| {
            let condition = print.expr(&step.condition);
            if step.truth { format!("({condition})") } else { format!("NOT ({condition})") }
        });
        inside += &format!(" WHERE {}", join(steps, " AND "));
    }
    let (left, right) = match expand.direction {
        Direction::Out => ("-", "->"),
        Direction::In => ("<-", "-"),
        Direction::Both => ("-", "-"),
    };
    format!(
        "({}){left}[{inside}]{right}{}",
        print.slot(expand.from),
        node(print, expand.to, &expand.labels, &expand.equal)
    )
}

fn aggregate(print: &Printer, aggregate: &Aggregate) -> String {
    let arguments =
        if aggregate.arguments.is_empty() { "*".to_owned() } else { print.list(&aggregate.arguments) };
    format!("{}({}{arguments})", aggregate.kind.name(), if aggregate.is_distinct { "DISTINCT " } else { "" })
}

fn new_labels(print: &Printer, labels: &NewLabels) -> String {
    label_list(&labels.names)
        + &join(labels.dynamic.iter().map(|names| format!(":$({})", print.expr(names))), "")
}

fn created(print: &Printer, creations: &[Creation]) -> String {
    let parts = creations.iter().filter_map(|creation| {
        let variable = print.slot(creation.slot());
        let map = creation.properties().map(|map| format!(" {}", print.expr(map))).unwrap_or_default();
        match creation {
            Creation::Node { labels, .. } => Some(format!("({variable}{}{map})", new_labels(print, labels))),
            Creation::Relationship { kind, start, end, .. } => Some(format!(
                "({})-[{variable}{}{map}]->({})",
                print.slot(*start),
                new_labels(print, kind),
                print.slot(*end)
            )),
            Creation::Path(_) => None,
        }
    });
    join(parts, ", ")
}

fn set(print: &Printer, items: &[SetItem]) -> String {
    let key = |key: &Expr| match key {
        Expr::Constant(Value::String(key)) => format!(".{}", name(key)),
        key => format!("[{}]", print.expr(key)),
    };
    let parts = items.iter().map(|item| match item {
        SetItem::Assignments(all) => join(
            all.iter().map(|one| {
                format!("{}{} = {}", print.expr(&one.entity), key(&one.name), print.expr(&one.value))
            }),
            ", ",
        ),
        SetItem::Properties { entity, value, replaces } => {
            format!("{} {} {}", print.slot(*entity), if *replaces { "=" } else { "+=" }, print.expr(value))
        }
        SetItem::Labels { entity, labels, removes } => {
            format!(
                "{}{}{}",
                if *removes { "REMOVE " } else { "" },
                print.slot(*entity),
                new_labels(print, labels)
            )
        }
    });
    join(parts, ", ")
}
