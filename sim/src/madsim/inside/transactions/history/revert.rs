//! `db.revert` does what the timeline says, or refuses for a reason and changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use kotoba_db_cluster::{
    error::{ClusterError, ErrorCode},
    query::Value,
};

use super::{
    super::super::swarm::Feature,
    Historian, Rows, require, string, text,
    timeline::{Change, Entity, Graph, Timeline, difference},
};
use crate::check::{Verdict, Violation};

/// The changes that are reverted.
#[derive(Debug)]
pub(super) enum Selection {
    /// Without an end, up to the present.
    Range(i64, Option<i64>),
    Commit(i64, String),
}

impl Selection {
    fn start(&self) -> i64 {
        let (Self::Range(start, _) | Self::Commit(start, _)) = self;
        *start
    }

    fn has(&self, change: &Change) -> bool {
        match self {
            Self::Range(from, to) => (*from..to.unwrap_or(i64::MAX)).contains(&change.timestamp),
            Self::Commit(_, commit) => change.commit.as_ref() == Some(commit),
        }
    }
}

/// What a revert does. A relationship has the id of its first incarnation.
#[derive(Debug, Default)]
struct Plan {
    operations: BTreeMap<String, &'static str>,
    graph: Graph,
}

/// Why a revert changes nothing.
#[derive(Debug)]
enum Refusal {
    InTheWay(#[expect(dead_code, reason = "a violation shows it")] String),
    SharedTimestamp,
}

/// Each relationship or node before its first selected change, and after its last.
fn net_changes(timeline: &Timeline, selection: &Selection) -> BTreeMap<String, [Option<Entity>; 2]> {
    let (earlier, mut by_id) = (timeline.at(selection.start()), BTreeMap::<_, Vec<_>>::new());
    // Nothing tells any more what the oldest version of an erased history has changed.
    let is_known = |change: &&Change| !change.is_erasure() || change.after == Value::Null;
    for change in timeline.changes.iter().filter(|change| selection.has(change)).filter(is_known) {
        by_id.entry(&change.id).or_default().push(change);
    }
    let mut changes = BTreeMap::<_, [Option<Entity>; 2]>::new();
    for (id, own) in by_id {
        let entity = |contents: &Value| {
            (*contents != Value::Null)
                .then(|| Entity { link: own[0].link.clone(), contents: contents.clone() })
        };
        let first = own.iter().find(|change| change.operation.is_some());
        let [before, after] = changes.entry(timeline.origin(id).to_owned()).or_default();
        *before =
            before.take().or(first.map_or_else(|| earlier.get(id).cloned(), |first| entity(&first.before)));
        *after = after.take().or(entity(&own[own.len() - 1].after));
    }
    changes
}

fn plan(timeline: &Timeline, selection: &Selection) -> Result<Plan, Refusal> {
    let selected =
        timeline.changes.iter().filter(|change| selection.has(change) && change.operation.is_some());
    let commits = BTreeSet::from_iter(selected.filter_map(|change| change.commit.as_ref()));
    if matches!(*selection, Selection::Range(from, to) if to == Some(from + 1)) && commits.len() > 1 {
        return Err(Refusal::SharedTimestamp);
    }
    let mut plan = Plan { graph: timeline.by_origin(timeline.present()), ..Plan::default() };
    for (id, [before, after]) in net_changes(timeline, selection) {
        let operation = match (&before, plan.graph.get(&id)) {
            (_, now) if before == after || before.as_ref() == now => continue,
            (_, now) if now != after.as_ref() => return Err(Refusal::InTheWay(id)),
            (Some(_), None) => "restore",
            (Some(_), Some(_)) => "update",
            (None, _) => "delete",
        };
        plan.graph.remove(&id);
        plan.graph.extend(before.map(|entity| (id.clone(), entity)));
        plan.operations.insert(id, operation);
    }
    let lacks_end = |link: &[String; 3]| link[1..].iter().any(|end| !plan.graph.contains_key(end));
    match plan.graph.iter().find(|(_, entity)| entity.link.as_ref().is_some_and(lacks_end)) {
        Some((id, _)) => Err(Refusal::InTheWay(id.clone())),
        None => Ok(plan),
    }
}

impl Plan {
    /// The graph afterwards, if a revert's rows name exactly the plan's operations. The timeline learns of new incarnations.
    fn confirmed_by(mut self, rows: &Rows, timeline: &mut Timeline) -> Option<Graph> {
        for row in rows {
            let (operation, origin) = (string(&row[0])?, timeline.origin(&string(&row[2])?).to_owned());
            self.operations.remove(&origin).filter(|planned| *planned == operation)?;
            timeline.origins.extend(string(&row[3]).map(|new| (new, origin)));
        }
        self.operations.is_empty().then_some(self.graph)
    }
}

impl Historian {
    pub(super) async fn revert(&mut self) -> Verdict {
        let (one, other) = (self.snapshot(), self.snapshot());
        let at_one = self
            .timeline
            .changes
            .iter()
            .filter(|change| change.timestamp == one && change.operation.is_some());
        let commits = Vec::from_iter(at_one.filter_map(|change| change.commit.clone()));
        let selection = match (self.below(5), commits.get(self.below(commits.len()))) {
            (0 | 1, _) => Selection::Range(one, None),
            (2, Some(commit)) => Selection::Commit(one, commit.clone()),
            _ => Selection::Range(one.min(other), Some(one.max(other))),
        };
        self.check_revert(&selection, self.one_in(6)).await.map(drop)
    }

    /// Returns the error of a revert that was rightly refused.
    pub(super) async fn check_revert(
        &mut self,
        selection: &Selection,
        is_dry_run: bool,
    ) -> Result<Option<ClusterError>, Violation> {
        let (planned, before) =
            (plan(&self.timeline, selection), self.timeline.by_origin(self.timeline.present()));
        let arguments = match selection {
            Selection::Range(from, to) => [Value::Integer(*from), to.map_or(Value::Null, Value::Integer)],
            Selection::Commit(_, commit) => [text(commit), Value::Null],
        };
        let statement = format!("CALL db.revert($0, $1, {{dryRun: {is_dry_run}}})");
        let outcome = self.attempt(&statement, &arguments).await;
        let what = format!("{statement} with {arguments:?} ends with {outcome:?}, and should be {planned:?}");
        let has_constraints = self.worker.profile.swarm.has(Feature::Constraints);
        let expected = match (&outcome, planned) {
            (Ok(rows), Ok(plan)) => {
                self.count(if rows.is_empty() || is_dry_run {
                    "reverts-without-effect"
                } else {
                    "reverts-committed"
                });
                plan.confirmed_by(rows, &mut self.timeline)
                    .map(|graph| if is_dry_run { before } else { graph })
            }
            (Err(error), Err(Refusal::InTheWay(_))) if error.what().contains("in the way") => {
                self.count("reverts-refused");
                Some(before)
            }
            (Err(error), Err(Refusal::SharedTimestamp)) if error.what().contains("share the timestamp") => {
                Some(before)
            }
            (Err(error), Ok(_)) if error.code() == ErrorCode::Constraint => has_constraints.then_some(before),
            (Err(error), _)
                if ["does not fit", "MiB that a"].iter().any(|words| error.what().contains(words)) =>
            {
                (self.worker.profile.bounds != 0).then_some(before)
            }
            _ => None,
        };
        require(expected.is_some(), || what.clone())?;
        self.catch_up().await?;
        let present = self.timeline.by_origin(self.timeline.present());
        let difference = difference(&present, &expected.unwrap_or_default());
        require(difference.is_none(), || format!("{difference:?} after {what}"))?;
        Ok(outcome.err())
    }
}
