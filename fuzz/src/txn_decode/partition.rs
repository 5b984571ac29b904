//! A small partition, and what must hold when it applies an entry or answers a read.

use std::io::Cursor;

use kotoba_db_cluster::{
    FeatureLevel,
    fuzzing::decode_read_response,
    graph::{
        Effect, GraphError, GraphMachine, RequestId,
        digest::full_digest,
        mvcc::{
            ChangeQuery, Filter, Found, HistoryQuery, Names, ReadOp, ReadRequest, ReadResponse, Until,
            read_snapshot,
        },
        snapshot::{export, import},
        transaction::{Entry, entry_bytes},
    },
    raft::{GroupId, Index, Position, Term},
    storage::graph_store::{GraphStore, MemoryStore},
    txn::{Outcome, Timestamp},
};

use super::samples;
use crate::Situations;

pub(super) const GROUP: GroupId = GroupId(3);

thread_local! {
    pub(super) static SAMPLE: Partition = Partition::sample();
}

pub(super) struct Partition {
    store: MemoryStore,
    machine: GraphMachine,
    log: Vec<Vec<u8>>,
}

/// A request for all of the latest committed state, regardless of locks.
pub(super) fn latest(read_op: ReadOp) -> ReadRequest {
    let (number, admitted) = (Timestamp(u64::MAX), Index::ZERO);
    ReadRequest {
        timestamp: number,
        admitted,
        read_op,
        after: None,
        until: None,
        limit: u32::MAX,
        ignored: Vec::new(),
    }
}

/// Whether a response's `resume` is a result, and no position at which a next page begins.
fn has_marker(read_op: &ReadOp, response: &ReadResponse) -> bool {
    response.resume.as_deref().is_some_and(|resume| match read_op {
        ReadOp::Changes(_) => resume == ChangeQuery::EXPIRED,
        ReadOp::History(HistoryQuery::Earliest) | ReadOp::Candidates(_) => true,
        _ => false,
    })
}

impl Partition {
    pub(super) fn new() -> Self {
        let (store, start) = (MemoryStore::new(), Position::new(Index(1), Term(1)));
        let machine =
            GraphMachine::create_at_level(&store, GROUP, start, FeatureLevel::CURRENT).expect("in memory");
        Self { store, machine, log: Vec::new() }
    }

    /// A partition with nodes, edges and a lock.
    pub(super) fn sample() -> Self {
        let mut partition = Self::new();
        for entry in samples::history() {
            partition.append(&partition.encode(&entry));
        }
        partition
    }

    /// The entry as the session's next request.
    pub(super) fn encode(&self, entry: &Entry) -> Vec<u8> {
        entry_bytes("node", RequestId(self.log.len() as u64 + 1), RequestId(0), entry).into()
    }

    fn append(&mut self, entry: &[u8]) -> (Effect, Option<Outcome>) {
        self.log.push(entry.to_vec());
        let batch = [(Index(self.log.len() as u64 + 1), Term(1), entry)];
        // An error would stop every replica of the partition, again after each restart.
        let (_, effect) = self.machine.apply_batch(&self.store, &batch).expect("no entry is fatal").remove(0);
        (effect, self.machine.take_transaction_results().pop().and_then(|(_, response)| response.ok()))
    }

    pub(super) fn apply(&mut self, entry: &[u8], situations: &mut Situations) {
        let (before, clock) = (self.contents(), self.machine.clock());
        let applied = self.append(entry);
        assert!(self.machine.clock() >= clock, "the clock never goes back");
        match applied {
            (Effect::Operation(Err(GraphError::Malformed)), _) => situations.reach("a malformed entry"),
            (_, Some(Outcome::Refused)) => situations.reach("a refused write"),
            (_, Some(Outcome::Met(_))) => situations.reach("a lock conflict"),
            (_, Some(Outcome::Locked | Outcome::Decided(None))) => {}
            (_, Some(Outcome::Decided(Some(_)))) => return situations.reach("a commit"),
            _ => return,
        }
        assert_eq!(self.contents(), before, "only a commit changes what readers see");
    }

    fn contents(&self) -> [Vec<Found>; 2] {
        [ReadOp::NodesLike(vec![Filter::default()]), ReadOp::EdgesLike(Vec::new())]
            .map(|read_op| self.read(&latest(read_op)).found)
    }

    pub(super) fn read(&self, request: &ReadRequest) -> ReadResponse {
        read_snapshot(&self.store, GROUP, request).expect("no request makes the store look damaged")
    }

    /// The response is readable, independent of the page size, and repeated when the read set is validated.
    pub(super) fn check_read(&self, request: &ReadRequest, situations: &mut Situations) {
        let response = self.read(request);
        let bytes = postcard::to_vec(&(1_u64, &response)).expect("plain data always encodes");
        // A conflict names an entity, and has no block.
        if !matches!(request.read_op, ReadOp::Conflicts(_) | ReadOp::Candidates(_)) {
            assert_eq!(decode_read_response(&bytes).expect("the response decodes").bytes, bytes);
        }
        if !response.met.is_empty() {
            assert_eq!(response.found, [], "a blocked read returns nothing");
            return situations.reach("a read blocked by a lock");
        }
        let mut request = ReadRequest { after: None, until: None, ..request.clone() };
        let whole = self.read(&ReadRequest { until: Some(Until::End), ..request.clone() });
        // The number of pages stays small.
        request.limit = request.limit.max(whole.found.len() as u32 / 8);
        let (mut paged, mut names) = (Vec::new(), Names::default());
        loop {
            let page = self.read(&request);
            if has_marker(&request.read_op, &page) {
                return;
            }
            let until = Some(page.resume.clone().map_or(Until::End, Until::Place));
            assert_eq!(
                self.read(&ReadRequest { until, ..request.clone() }).found,
                page.found,
                "validation repeats a page"
            );
            paged.extend(page.found);
            names.labels.extend(page.names.labels);
            names.properties.extend(page.names.properties);
            if page.resume.is_none() {
                break;
            }
            assert!(page.resume > request.after, "paging makes progress");
            request.after = page.resume;
            situations.reach("a read of several pages");
        }
        if matches!(request.read_op, ReadOp::Names { .. }) {
            // Each page has an edge for each of its names, also if an earlier page had one.
            paged.retain(|edge| whole.found.contains(edge));
        }
        assert_eq!((paged, names), (whole.found, whole.names), "the page size does not matter");
    }

    /// A replica that applies the log in one batch, and one that installs a snapshot, reach the same state.
    pub(super) fn check_replicas(&self) {
        let digest = self.machine.digest();
        assert_eq!(full_digest(&self.store, GROUP).expect("the rows are intact").0, digest);
        let mut replica = Self::new();
        let entries: Vec<_> =
            (2..).zip(&self.log).map(|(index, entry)| (Index(index), Term(1), &entry[..])).collect();
        let mut applied = 0;
        // A verification marker ends a batch.
        while applied < entries.len() {
            applied += replica
                .machine
                .apply_batch(&replica.store, &entries[applied..])
                .expect("no entry is fatal")
                .len();
        }
        assert_eq!(replica.machine.digest(), digest, "batching does not matter");
        let frames = export(self.store.view(), GROUP).expect("in memory").collect::<Result<Vec<_>, _>>();
        replica.store = MemoryStore::new();
        let mut stream = Cursor::new(frames.expect("the rows are intact").concat());
        assert_eq!(import(&replica.store, GROUP, &mut stream).expect("the snapshot installs").digest, digest);
        assert_eq!(replica.contents(), self.contents(), "a snapshot keeps the contents");
    }
}
