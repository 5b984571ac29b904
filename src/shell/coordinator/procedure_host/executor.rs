//! Runs algorithms on the scheduler's threads, under the supervision of their transaction.

use std::sync::{
    Arc,
    atomic::{AtomicU8, Ordering::Relaxed},
};

use kotoba_query::{
    Monitor as _, Value,
    gds::{Cancelled, Executor, JobInfo},
};
use kotoba_runtime::scheduler;

use crate::supervision::activity::Activity;

#[derive(Debug)]
pub(crate) struct JobProgress {
    info: JobInfo,
    percent: AtomicU8,
}

impl JobProgress {
    /// An entry for the listed metadata of its transaction.
    pub(crate) fn metadata(&self) -> (Arc<str>, Value) {
        (JobInfo::METADATA_KEY.into(), self.info.metadata(self.percent.load(Relaxed)))
    }
}

struct Supervised {
    activity: Arc<Activity>,
    progress: Option<Arc<JobProgress>>,
}

pub(super) fn for_activity(activity: &Arc<Activity>, info: Option<JobInfo>) -> Arc<dyn Executor> {
    let progress = info.map(|info| Arc::new(JobProgress { info, percent: AtomicU8::new(0) }));
    activity.statement().job = progress.as_ref().map(Arc::downgrade).unwrap_or_default();
    Arc::new(Supervised { activity: Arc::clone(activity), progress })
}

impl Executor for Supervised {
    fn run(&self, threads: usize, worker: &(dyn Fn() + Sync)) {
        // Only a job on its own thread may block on others. The worker's first checkpoint repeats any failure.
        if threads > 1 && self.activity.check_before_long_step().is_ok() {
            scheduler::fork_join(threads, worker);
        } else {
            worker();
        }
    }

    fn checkpoint(&self) -> Result<(), Cancelled> {
        self.activity.check().map_err(|_| Cancelled)
    }

    fn report_progress(&self, fraction: f64) {
        if let Some(progress) = &self.progress {
            progress.percent.fetch_max((100.0 * fraction) as u8, Relaxed);
        }
    }
}
