//! Assembles the coordinator, and starts its background tasks.

use std::sync::{Arc, Mutex, OnceLock, Weak};

use futures_util::future::join;
use kotoba_node::{handle::Lifetime, routing::Router, users::Users};
use kotoba_placement::database::LayoutId;
use kotoba_query::Pool;
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::scheduler::Scheduler;
use kotoba_search::IndexDirectory;
use tokio::{sync::mpsc, time::Instant};

use crate::{
    commit,
    databases::{Databases, index_directory, supervisor},
    locks::{self, resolver::coordinator_id},
    manager::{NodeResources, StatementFiles, TransactionManager, random_bytes},
    peer_requests,
    projection::{ProjectionMemory, ProjectionService, WarmUp},
    read, schema,
    search::SearchService,
    statement::planning::PlanCache,
    supervision::{
        budget::Budget,
        registry::{Registry, watch_users},
        statistics::StatementStatistics,
    },
    timestamp,
};

/// Starts the background tasks for the partitions that this node leads.
pub(crate) fn spawn_tasks(manager: &Arc<TransactionManager>, index_directory: Option<IndexDirectory>) {
    let (handle, weak) = (&manager.router.handle, || Arc::downgrade(manager));
    let database = || Arc::clone(&handle.database);
    let wanted = handle.layout.take_timestamp_requests().expect("a layout has one manager on a node");
    handle.spawn_for(
        Lifetime::Layout,
        Box::pin(timestamp::client::provide(Arc::downgrade(&manager.timestamps), wanted)),
    );
    let (hooks, hook_requests) = mpsc::unbounded_channel();
    manager.router.hooks.get_or_init(|| hooks);
    handle.spawn(commit::single_writes::run(weak(), hook_requests));
    handle.spawn(schema::catalogue::resume_stalled(weak(), database()));
    if !handle.layout.id.is_genesis() && handle.layout.is_home() {
        handle.spawn_for(Lifetime::Database, Box::pin(schema::control::follow(weak(), database())));
    }
    handle.spawn(locks::cleanup::run(Arc::downgrade(&manager.intents), database()));
    ProjectionService::start(manager);
    handle.spawn(read::row_cache::run(weak(), database()));
    handle.spawn(crate::maintenance::horizon::advance(weak()));
    handle.spawn(crate::maintenance::horizon::collect(weak()));
    handle.spawn(crate::maintenance::purge::run(weak()));
    manager.closing.start();
    SearchService::start(manager, index_directory);
}

impl Databases {
    /// Starts the node's coordinator: the default database's manager, and the tasks that serve all databases.
    ///
    /// # Errors
    ///
    /// If the system provides no random bytes.
    pub fn start(
        router: &Arc<Router>,
        budget: Budget,
        scheduler: Arc<Scheduler>,
        files: StatementFiles,
        data_dir: Option<IndexDirectory>,
    ) -> Result<Arc<Self>, ClusterError> {
        let (nonce, pool, shared) = (
            u64::from_le_bytes(random_bytes()?),
            Pool::new(budget.query_bytes).for_new_tenant(),
            &router.handle.shared,
        );
        let resources = NodeResources {
            nonce,
            budget,
            feed_pool: pool.child(),
            search: crate::search::SearchResources::new(
                pool.child(),
                budget.query_bytes,
                scheduler.parallelism(),
            ),
            pool,
            projection_memory: Arc::new(ProjectionMemory::new(budget.projection_bytes)),
            plans: Arc::new(PlanCache::new(budget.query_bytes / 16)),
            graph_cache: Arc::new(crate::procedure_host::GraphCache::new(budget.query_bytes / 4)),
            scheduler,
            files: Arc::new(files),
            registry: Arc::new(Registry::new(shared.peer, coordinator_id(shared.peer, nonce))),
            users: Users::new(shared),
            drain: Arc::default(),
            spawn_tasks,
        };
        let databases = Arc::new_cyclic(|weak: &Weak<Self>| {
            let indexes = index_directory(data_dir.as_ref(), LayoutId::GENESIS);
            let default =
                TransactionManager::start(Arc::clone(router), None, weak.clone(), resources.clone(), indexes);
            Self {
                default,
                others: Mutex::default(),
                schedule: Mutex::default(),
                started: Instant::now(),
                archive: OnceLock::new(),
                statistics: StatementStatistics::default(),
                warm_up: WarmUp::default(),
                resources,
                data_dir,
                changing: tokio::sync::Mutex::default(),
            }
        });
        let default = || Arc::downgrade(&databases.default);
        router.peers.set_call_handler(Arc::new(peer_requests::Server(default())));
        kotoba_runtime::spawn(join(
            watch_users(default()),
            supervisor::run(Arc::downgrade(&databases), shared.directory.subscribe()),
        ));
        if let Some(directory) = &databases.data_dir {
            databases.start_warm_up(&directory.path);
        }
        Ok(databases)
    }
}
