//! Decides when the meta group's leader resumes a database's job, whose coordinator may have died.

use std::collections::BTreeMap;

use kotoba_placement::database::{DatabaseId, DatabaseStatus};

use crate::Node;

/// The jobs that a node has seen as the meta group's leader, each with its task `T` once it is started.
#[derive(Debug)]
pub struct Schedule<T>(BTreeMap<DatabaseId, Option<T>>);

impl<T> Default for Schedule<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Schedule<T> {
    /// Starts a copy or a replacement at once, and any other job once it was seen at two consecutive ticks. Call it at each tick and
    /// after each change of the directory. A task runs [`Jobs::resume`](crate::Jobs::resume).
    pub fn resume(
        &mut self,
        node: &dyn Node,
        is_tick: bool,
        has_ended: impl Fn(&T) -> bool,
        mut start: impl FnMut(DatabaseId) -> T,
    ) {
        let (directory, now, jobs) = (node.directory(), node.now(), &mut self.0);
        jobs.retain(|id, task| {
            !task.as_ref().is_none_or(&has_ended) || directory.next_step(*id, now).is_some()
        });
        if !node.leads() || mutant!(DatabaseJobNotResumed) {
            return;
        }
        for (id, database) in directory.all().filter(|(id, _)| directory.next_step(*id, now).is_some()) {
            // The successor's job resumes a target that it has frozen.
            if database.status == DatabaseStatus::Switching
                && database.copy.is_none()
                && directory.successor(id).is_some()
            {
                continue;
            }
            let is_due = database.copy.is_some()
                || database.lineage.replacement.is_some()
                || is_tick && (jobs.contains_key(&id) || !database.retired.is_empty());
            if !is_due {
                jobs.extend(is_tick.then_some((id, None)));
            } else if jobs.entry(id).or_default().as_ref().is_none_or(&has_ended) {
                jobs.insert(id, Some(start(id)));
            }
        }
    }
}
