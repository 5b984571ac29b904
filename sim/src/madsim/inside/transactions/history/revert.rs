//! `db.revert` does what three snapshots of the timeline say, or refuses for a reason and changes nothing.

use std::collections::BTreeMap;

use kotoba_db_cluster::{error::ErrorCode, query::Value};

use super::{
    super::super::swarm::Feature,
    Historian, Rows,
    reads::string,
    require,
    timeline::{Graph, Timeline, difference},
};
use crate::check::Verdict;

/// What a revert does.
#[derive(Debug, Default)]
struct Plan {
    /// By element id.
    operations: BTreeMap<String, &'static str>,
    /// The graph afterwards, if no restored relationship gets a new id.
    graph: Graph,
}

/// The plan, or the entity that is in its way.
fn plan(timeline: &Timeline, from: i64, to: i64) -> Result<Plan, String> {
    let [before, after, now] = [from, to, timeline.end].map(|timestamp| timeline.at(timestamp));
    // Such an entity may have changed in the range, which nothing tells any more.
    let mut truncated =
        timeline.changes.iter().filter(|change| change.is_erasure() && change.after != Value::Null);
    if let Some(change) = truncated.find(|change| change.timestamp >= from) {
        return Err(change.id.clone());
    }
    let mut plan = Plan { graph: now.clone(), ..Plan::default() };
    for id in before.keys().chain(after.keys()).filter(|id| before.get(*id) != after.get(*id)) {
        let is_restored = |(other, later): (&String, _)| {
            !after.contains_key(other)
                && before.get(id).is_some_and(|lost| lost.link.is_some() && lost == later)
        };
        let operation = match (before.get(id), now.get(id)) {
            (_, present) if present != after.get(id) => return Err(id.clone()),
            (Some(_), None) if now.iter().any(is_restored) => return Err(id.clone()),
            (Some(_), None) => "restore",
            (Some(_), Some(_)) => "update",
            (None, _) => "delete",
        };
        plan.operations.insert(id.clone(), operation);
        plan.graph.remove(id);
        plan.graph.extend(before.get(id).map(|entity| (id.clone(), entity.clone())));
    }
    let lacks_end = |link: &[String; 3]| link[1..].iter().any(|end| !plan.graph.contains_key(end));
    match plan.graph.iter().find(|(_, entity)| entity.link.as_ref().is_some_and(lacks_end)) {
        Some((id, _)) => Err(id.clone()),
        None => Ok(plan),
    }
}

impl Plan {
    /// The graph with the new ids in a revert's rows, if those name exactly the plan's operations.
    fn confirmed_by(mut self, rows: &Rows) -> Option<Graph> {
        for row in rows {
            let (operation, id) = (string(&row[0])?, string(&row[2])?);
            self.operations.remove(&id).filter(|planned| *planned == operation)?;
            if let Some(new) = string(&row[3]) {
                let entity = self.graph.remove(&id).filter(|entity| entity.link.is_some())?;
                self.graph.insert(new, entity);
            }
        }
        self.operations.is_empty().then_some(self.graph)
    }
}

impl Historian {
    pub(super) async fn revert(&mut self) -> Verdict {
        let (one, other, is_dry_run) = (self.snapshot(), self.snapshot(), self.one_in(6));
        let (from, to) = if self.one_in(2) { (one, None) } else { (one.min(other), Some(one.max(other))) };
        let (planned, before) =
            (plan(&self.timeline, from, to.unwrap_or(self.timeline.end)), self.timeline.present());
        let arguments =
            [Value::Integer(from), to.map_or(Value::Null, Value::Integer), Value::Boolean(is_dry_run)];
        let outcome = self.attempt("CALL db.revert($0, $1, {dryRun: $2})", &arguments).await;
        let what = format!("db.revert with {arguments:?} ends with {outcome:?}, and should be {planned:?}");
        let has_constraints = self.worker.profile.swarm.has(Feature::Constraints);
        let expected = match (outcome, planned) {
            (Ok(rows), Ok(plan)) => {
                self.count(if rows.is_empty() || is_dry_run {
                    "reverts-without-effect"
                } else {
                    "reverts-committed"
                });
                plan.confirmed_by(&rows).map(|graph| if is_dry_run { before } else { graph })
            }
            (Err(error), Err(_)) if error.what().contains("in the way") => {
                self.count("reverts-refused");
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
        let difference = difference(&self.timeline.present(), &expected.unwrap_or_default());
        require(difference.is_none(), || format!("{difference:?} after {what}"))
    }
}
