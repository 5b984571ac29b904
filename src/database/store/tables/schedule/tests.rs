use super::*;
use crate::tables::manifest::FileUsage;

const MIB: u32 = 1 << 20;

/// A manifest whose rows are all distinct, and the bytes that compactions have written.
#[derive(Default)]
struct Model {
    scheduler: Scheduler,
    manifest: Manifest,
    written: u64,
}

fn group(number: u8) -> GroupKey {
    GroupKey::of(&[0, 0, 0, number])
}

impl Model {
    /// A run in a file of its own. Each row takes one byte.
    fn run(&mut self, since: u64, bytes: u64, overwrites: u64) -> Arc<Run> {
        self.manifest.next_id += 1;
        let file = self.manifest.next_id;
        self.manifest.files.insert(file, FileUsage { bytes, live_bytes: bytes, ..FileUsage::default() });
        let table = |offset, bytes| Table { file, offset, data_bytes: bytes, ..Table::default() };
        let tables =
            (0..bytes).step_by(1 << 30).map(|offset| table(offset, (bytes - offset).min(1 << 30) as u32));
        Arc::new(Run { since, rows: bytes, overwrites, tables: tables.collect(), ..Run::default() })
    }

    fn flush(&mut self, number: u8, bytes: u32, overwrites: u32) {
        let run = self.run(self.manifest.next_id, bytes.into(), overwrites.into());
        self.manifest.groups.entry(group(number)).or_default();
        self.runs(number).insert(0, run);
    }

    fn runs(&mut self, number: u8) -> &mut Vec<Arc<Run>> {
        self.manifest.runs_mut(group(number), None)
    }

    fn begin(&mut self) -> Vec<Task> {
        self.scheduler.begin(&self.manifest, false, u64::MAX)
    }

    fn finish(&mut self, tasks: &[Task]) {
        for task in tasks {
            let is_bottommost = task.action == Action::Merge { is_bottommost: true };
            let overwrites = task.runs.iter().filter(|_| !is_bottommost).map(|run| run.overwrites).sum();
            let output = self.run(task.runs.last().unwrap().since, task.bytes(), overwrites);
            let runs = self.manifest.runs_mut(task.group, None);
            let start = runs.iter().position(|run| *run == task.runs[0]).unwrap();
            runs.splice(start..start + task.runs.len(), [output]);
            self.written += task.bytes();
        }
        self.manifest.prune();
        self.scheduler.end(tasks);
    }

    fn settle(&mut self) {
        while let tasks @ [_, ..] = &self.begin()[..] {
            self.finish(tasks);
        }
    }
}

#[test]
fn a_row_is_rewritten_a_few_times_however_large_its_family_is() {
    let sizes: [fn(u32) -> u32; 3] =
        [|_| MIB, |flush| 1 + flush * 7919 % MIB, |flush| (8 * MIB) >> (flush % 20)];
    for size in sizes {
        let (mut model, mut flushed) = (Model::default(), 0);
        for flush in 0..4_000 {
            model.flush(1, size(flush), 0);
            model.settle();
            flushed += u64::from(size(flush));
            assert!(model.written <= 6 * flushed, "after {flush} flushes");
            assert!(model.runs(1).len() < RUNS_DUE);
        }
    }
}

#[test]
fn overwrites_merge_only_their_own_family() {
    let mut model = Model::default();
    (1..=2).for_each(|number| model.flush(number, 30 * MIB, 0));
    model.flush(1, 10 * MIB, 10 * MIB);
    model.flush(2, 10 * MIB, 0);
    model.settle();
    assert_eq!(model.written, 0, "a quarter of the rows is not worth it");
    (1..=2).for_each(|number| model.flush(number, 5 * MIB, 5 * MIB));
    model.settle();
    assert_eq!([1, 2].map(|number| model.runs(number).len()), [1, 3]);
}

#[test]
fn new_runs_are_merged_beside_a_long_compaction() {
    let mut model = Model::default();
    (0..FANOUT).for_each(|_| model.flush(1, 1000 * MIB, 0));
    let long = model.begin();
    assert!(model.begin().is_empty());
    (0..FANOUT).for_each(|_| model.flush(1, MIB, 0));
    let short = model.begin();
    assert_eq!(
        [&long, &short].map(|tasks| tasks[0].action),
        [true, false].map(|is_bottommost| Action::Merge { is_bottommost })
    );
    model.finish(&short);
    model.finish(&long);
    assert_eq!(model.runs(1).len(), 2);
}

#[test]
fn a_disk_without_room_for_a_large_merge_gets_a_smaller_one() {
    for (runs, overwrites) in [(2, 100 * MIB), (FANOUT, 0)] {
        let mut model = Model::default();
        (0..runs).for_each(|_| model.flush(1, 100 * MIB, overwrites));
        (0..FANOUT).for_each(|_| model.flush(1, MIB, 0));
        assert_eq!(model.scheduler.begin(&model.manifest, false, (100 * MIB).into())[0].runs.len(), FANOUT);
    }
}

#[test]
fn an_erasure_merges_its_own_groups_and_does_not_wait_for_later_flushes() {
    let mut model = Model::default();
    [1, 2, 1, 2].into_iter().for_each(|number| model.flush(number, MIB, 0));
    let flushes_below = model.manifest.next_id;
    model.scheduler.demand = Demand { groups: [group(1)].into(), flushes_below, files_below: 0 };
    let tasks = model.begin();
    model.flush(1, MIB, 1);
    assert!(!model.scheduler.has_merged(&model.manifest).unwrap());
    model.finish(&tasks);
    assert!(model.scheduler.has_merged(&model.manifest).unwrap());
    assert_eq!(model.written, (2 * MIB).into());
}

#[test]
fn an_erasure_waits_for_the_compaction_of_a_dropped_group() {
    let mut model = Model::default();
    (0..FANOUT).for_each(|_| model.flush(1, MIB, 0));
    let tasks = model.begin();
    model.manifest.groups.clear();
    assert!(!model.scheduler.has_merged(&model.manifest).unwrap());
    model.scheduler.end(&tasks);
    assert!(model.scheduler.has_merged(&model.manifest).unwrap());
}
