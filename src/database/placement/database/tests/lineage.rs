use alloc::string::String;

use super::*;

const ACME: DatabaseId = DatabaseId(1);

impl Cluster {
    fn with_acme() -> Self {
        let mut cluster = Self::new(3);
        assert!(cluster.create("acme", 1));
        cluster.run(ACME);
        cluster
    }

    fn copy_of(&self, source: DatabaseId, below: u64) -> NewLayout {
        let layout = self.0.directory().get(source).unwrap().layout;
        self.layout(1, Some(CopySource::Branch { layout, below, is_past: false }))
    }

    fn branch(&mut self, name: &str, source: DatabaseId, below: u64) -> DatabaseId {
        let (id, layout) = (self.0.directory().next_id(), self.copy_of(source, below));
        assert!(self.change(DatabaseCommand::Create {
            name: name.into(),
            layout,
            options: DatabaseOptions::default()
        }));
        self.run(id);
        id
    }

    fn stage(&mut self, target: DatabaseId, layout: NewLayout, guard: Option<u64>) -> Option<DatabaseId> {
        let id = self.0.directory().next_id();
        self.change(DatabaseCommand::Stage {
            target,
            layout,
            options: DatabaseOptions::default(),
            guard,
            is_automatic: false,
        })
        .then_some(id)
    }

    /// Takes a job's next step as the shell would. Returns whether there was one.
    fn advance(&mut self, id: DatabaseId) -> bool {
        let directory = self.0.directory();
        let command = match directory.next_step(id, at(0)) {
            None => return false,
            Some(JobStep::Await(other)) => return self.advance(other),
            Some(JobStep::Seal(_, epoch)) => DatabaseCommand::Finish(id, epoch),
            Some(JobStep::Propose(command)) => command,
            Some(JobStep::Schedule(epoch)) => DatabaseCommand::Expire(id, epoch, 100),
            Some(JobStep::Restart(job)) => DatabaseCommand::Cancel(job.target, String::new()),
            Some(JobStep::Copy(job)) => DatabaseCommand::Switch {
                target: job.target,
                epoch: SealEpoch::LOADING,
                kept_until: 0,
                inheritance: Some(ControlState::EMPTY.into()),
            },
            Some(JobStep::Replace(Replacement { target, guard, .. })) => {
                let mut epoch = directory.get(target).unwrap().epoch;
                if guard.is_some() {
                    assert!(self.change(DatabaseCommand::Freeze(id, epoch)));
                    epoch = epoch.next(true);
                }
                DatabaseCommand::Supersede { successor: id, epoch, kept_until: 100 }
            }
        };
        assert!(self.change(command.clone()), "{command:?}");
        true
    }

    fn run(&mut self, id: DatabaseId) {
        assert!((0..20).any(|_| !self.advance(id)), "the job does not end");
    }

    fn drop_database(&mut self, id: DatabaseId) {
        assert!(self.change(DatabaseCommand::Drop { id, kept_until: 100 }));
        self.run(id);
    }
}

#[test]
fn a_target_serves_until_its_successor_is_complete() {
    let mut cluster = Cluster::with_acme();
    let trial = cluster.branch("trial", ACME, 10);
    let failing = cluster.stage(ACME, cluster.copy_of(trial, 20), None).unwrap();
    assert!(cluster.change(DatabaseCommand::Cancel(failing.home(), "the disk is full".into())));
    let directory = cluster.0.directory();
    assert!(directory.is_open(ACME) && directory.is_purged(failing));
    assert_eq!(directory.get(ACME).unwrap().failure.as_deref(), Some("the disk is full"));

    let successor = cluster.stage(ACME, cluster.copy_of(trial, 20), None).unwrap();
    while cluster.0.directory().named("acme") == Some(ACME) {
        let directory = cluster.0.directory();
        assert!(
            directory.is_open(ACME) || directory.get(successor).unwrap().status == DatabaseStatus::Online
        );
        assert!(!directory.is_open(successor) && cluster.advance(successor));
    }
    assert_eq!(cluster.0.directory().named("acme"), Some(successor));
    assert!(cluster.0.directory().is_open(successor));
}

#[test]
fn a_guard_holds_only_for_the_epoch_in_which_it_was_checked() {
    let mut cluster = Cluster::with_acme();
    let successor = cluster.stage(ACME, cluster.layout(1, None), Some(10)).unwrap();
    cluster.advance(successor);
    let supersede =
        |epoch| DatabaseCommand::Supersede { successor, epoch: SealEpoch(epoch), kept_until: 100 };
    assert!(!cluster.change(supersede(0)), "the target takes writes");
    assert!(cluster.change(DatabaseCommand::Freeze(successor, SealEpoch(0))));
    cluster.run(ACME);
    assert!(!cluster.change(supersede(1)), "the target has taken writes again");
    assert!(cluster.change(DatabaseCommand::Freeze(successor, SealEpoch(2))) && cluster.change(supersede(3)));
    assert!(!cluster.change(DatabaseCommand::Undrop(ACME)));
    assert!(!cluster.change(DatabaseCommand::Abandon(successor, String::new())));
}

#[test]
fn an_erasure_reaches_branches_and_predecessors_but_never_a_source() {
    let mut cluster = Cluster::with_acme();
    let (trial, other) = (cluster.branch("trial", ACME, 10), cluster.branch("other", ACME, 12));
    let nested = cluster.branch("nested", trial, 15);
    assert!(cluster.create("unrelated", 1));
    let scope =
        |cluster: &Cluster, id| (cluster.0.directory().derived(id), cluster.0.directory().relatives(id));
    assert_eq!(scope(&cluster, ACME), ([trial, other, nested].into(), [].into()));
    assert_eq!(scope(&cluster, trial), ([nested].into(), [ACME, other].into()));
    assert_eq!(cluster.0.directory().divergence(nested, ACME), Some(10));

    let new = cluster.stage(ACME, cluster.copy_of(trial, 20), Some(10)).unwrap();
    cluster.run(new);
    assert_eq!(scope(&cluster, new), ([ACME, trial, other, nested].into(), [].into()));
    assert_eq!(scope(&cluster, trial), ([nested].into(), [ACME, other, new].into()));
    let divergences = [trial, other].map(|id| cluster.0.directory().divergence(id, new));
    assert_eq!(divergences, [Some(20), Some(10)]);

    cluster.drop_database(new);
    assert!(cluster.change(DatabaseCommand::Undrop(ACME)));
    assert!(cluster.change(DatabaseCommand::Purge(new, cluster.0.directory().get(new).unwrap().epoch)));
    assert_eq!(scope(&cluster, ACME), ([trial, other, nested].into(), [].into()));
    assert_eq!(cluster.0.directory().divergence(trial, ACME), Some(10));

    assert!(cluster.change(DatabaseCommand::Drop { id: ACME, kept_until: 0 }));
    cluster.run(ACME);
    assert_eq!(scope(&cluster, trial), ([nested].into(), [other].into()), "siblings outlive their source");
}

#[test]
fn feature_level_10_stores_no_lineage() {
    let mut cluster = Cluster(MetaGroup::new(Cluster::new(3).0.into_state(), FeatureLevel::COMMIT_IDS));
    assert!(cluster.create("acme", 1));
    cluster.run(ACME);
    let trial = cluster.branch("trial", ACME, 10);
    assert!(cluster.change(DatabaseCommand::Drop { id: trial, kept_until: 100 }) && cluster.advance(trial));
    let before = cluster.0.clone();
    let expire = DatabaseCommand::Expire(trial, before.directory().get(trial).unwrap().epoch, 5);
    assert_eq!(cluster.0.apply(&LevelCommand::Directory(cluster.prepare(expire)).encode()), None);
    assert!(cluster.0 == before && before.directory().lineages().is_empty());
    assert_eq!(before.directory().next_step(trial, Now { unix: u64::MAX, uptime: None }), None);
}

proptest! {
    /// `Cluster::change` also checks that every state is valid when it is decoded.
    #[test]
    fn all_jobs_end_and_no_two_open_databases_share_a_name(events in prop::collection::vec((0..8, 0_u32..64, 0_u32..64), 0..60)) {
        let mut cluster = Cluster::with_acme();
        for (time, (kind, first, second)) in (1..).zip(events) {
            let directory = cluster.0.directory();
            let all = Vec::from_iter(directory.all().map(|(id, _)| id));
            let [id, other] = [first, second].map(|choice| all[choice as usize % all.len()]);
            let (name, options) = (format!("name{}", second % 3), DatabaseOptions::default());
            match kind {
                0 => _ = cluster.change(DatabaseCommand::Create { name, layout: cluster.copy_of(id, time), options }),
                1 => _ = cluster.stage(id, cluster.copy_of(other, time), directory.divergence(other, id)),
                2 => _ = cluster.change(DatabaseCommand::Drop { id, kept_until: 100 }),
                3 => _ = cluster.change(DatabaseCommand::Undrop(id)),
                4 => _ = cluster.change(DatabaseCommand::Purge(id, directory.get(id).unwrap().epoch)),
                5 => cluster.run(id),
                _ => _ = cluster.advance(id),
            }
            let directory = cluster.0.directory();
            for (id, _) in directory.iter().filter(|(_, database)| database.is_open()) {
                prop_assert_eq!(directory.named(directory.name(id)), Some(id));
                let is_live = |other: &DatabaseId| directory.is_open(*other);
                for derived in directory.derived(id).into_iter().filter(is_live) {
                    prop_assert!(!directory.derived(derived).contains(&id), "an erasure in a branch reaches its source");
                }
            }
        }
        Vec::from_iter(cluster.0.directory().iter().map(|(id, _)| id)).into_iter().for_each(|id| cluster.run(id));
        prop_assert!(cluster.0.directory().iter().all(|(_, database)| database.lineage.replacement.is_none()));
    }
}
