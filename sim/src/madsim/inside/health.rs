//! The nodes' verdicts on health, as their public API reports them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kotoba_db_cluster::HealthProblem;
use madsim::time::TimeHandle;

/// One node's verdict on a node or link, through the whole run.
#[derive(Clone, Debug, Default)]
pub(super) struct Alarm {
    /// The reporting node and the latest problem.
    pub(super) description: String,
    pub(super) is_raised: bool,
    pub(super) times_raised: u32,
}

/// Alarms by reporting node and subject.
type Alarms = BTreeMap<(u8, String), Alarm>;

#[derive(Clone, Default)]
pub(super) struct AlarmLog(Arc<Mutex<Alarms>>);

impl AlarmLog {
    fn lock(&self) -> MutexGuard<'_, Alarms> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Every alarm that was ever raised.
    pub(super) fn all(&self) -> Vec<Alarm> {
        self.lock().values().cloned().collect()
    }

    /// Records a node's present verdicts.
    pub(super) fn record(&self, number: u8, problems: &[HealthProblem]) {
        let (now, mut alarms) = (TimeHandle::current().elapsed(), self.lock());
        let current: BTreeMap<_, _> =
            problems.iter().map(|problem| ((number, subject(problem)), problem)).collect();
        for (key, alarm) in alarms.iter_mut() {
            if key.0 == number && alarm.is_raised && !current.contains_key(key) {
                alarm.is_raised = false;
                tracing::info!(target: "kotoba_sim", "{now:?} cleared: {}", alarm.description);
            }
        }
        for (key, problem) in current {
            let alarm = alarms.entry(key).or_default();
            alarm.description = format!("n{number} reports \"{problem}\"");
            if !std::mem::replace(&mut alarm.is_raised, true) {
                alarm.times_raised += 1;
                tracing::info!(target: "kotoba_sim", "{now:?} raised: {}", alarm.description);
            }
        }
    }
}

/// A change of cause or relay is still the same alarm.
fn subject(problem: &HealthProblem) -> String {
    format!("{:?}", problem.nodes())
}
