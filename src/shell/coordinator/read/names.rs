//! Whether a label, type or property key is in use, for the warnings about misspelt ones.

use std::sync::{Arc, Mutex, MutexGuard};

use kotoba_base::hashed::HashSet;
use kotoba_graph::mvcc::{Filter, ReadOp};
use kotoba_isolation::{
    Environment,
    reader::{Blocks, PartitionRead},
};
use kotoba_query::{Counted, GraphReads as _, NameKind};
use kotoba_runtime::MutexExt as _;

use crate::{supervision::activity::Protocol, transaction::Transaction};

const KNOWN_LABELS_MAX: usize = 4096;

/// The labels that this node has found in the store.
#[derive(Debug, Default)]
pub(crate) struct KnownLabels(Mutex<HashSet<Arc<str>>>);

impl KnownLabels {
    fn lock(&self) -> MutexGuard<'_, HashSet<Arc<str>>> {
        self.0.locked()
    }
}

impl Transaction {
    /// Like [`GraphReads::knows_name`](kotoba_query::GraphReads::knows_name). It adds nothing to the read set.
    ///
    /// The projection knows all three kinds. The store has an index of labels only, and the others are not worth a scan.
    pub(crate) async fn is_name_used(&mut self, kind: NameKind, name: &Arc<str>) -> Option<bool> {
        if self.core.any_projection().is_some_and(|projection| projection.knows_name(kind, name)) {
            return Some(true);
        }
        if self.core.write_set().is_empty() && self.core.projection().is_some() {
            return Some(false);
        }
        let is_told = matches!(self.activity.client.protocol, Protocol::Bolt | Protocol::Grpc);
        if kind != NameKind::Label || !is_told || !self.core.write_set().is_empty() {
            return None;
        }
        let manager = Arc::clone(&self.manager);
        if manager.known_labels.lock().contains(name) {
            return Some(true);
        }
        let is_used = manager.cardinality.estimate(Counted::Nodes(name)) > Some(0)
            || Box::pin(self.has_label(name)).await?;
        if is_used {
            let mut known = manager.known_labels.lock();
            if known.len() >= bound!(KNOWN_LABELS_MAX) {
                known.clear();
            }
            known.insert(Arc::clone(name));
        }
        Some(is_used)
    }

    /// `None`: the partitions do not answer, which the statement will report if it needs them.
    async fn has_label(&mut self, label: &str) -> Option<bool> {
        let filter = Filter { labels: vec![label.to_owned()], equal: Vec::new() };
        let requests = self.core.everywhere(ReadOp::NodesLike(vec![filter]));
        let requests =
            Vec::from_iter(requests.into_iter().map(|request| PartitionRead { limit: 1, ..request }));
        let responses = self.manager.read(&requests, self.core.view(), Blocks::Unread).await.ok()?;
        Some(responses.iter().any(|response| !response.found.is_empty() || response.resume.is_some()))
    }
}
