//! What a node knows of its partitions from memory, because it sees every batch on its way into the store.
//!
//! A range scan looks into every table of the store, also where it finds nothing, and most scans of a transaction find nothing:
//! no later clock, no locked row, no node with that value in this partition. A *watch* spares them. It begins when a transaction
//! first reads a partition, so batches cost only its lock until then, and nothing of it is ever stored.
//!
//! A watch errs on one side only: what a batch adds is noted before the store shows it, what it removes afterwards.

mod census;
mod invalidation;
mod news;
#[cfg(feature = "node")]
mod search;
mod sieves;

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard},
};

use bytes::Bytes;

use self::{census::Census, news::Journal, sieves::Sieves};
pub use self::{
    invalidation::Invalidations,
    news::{News, Topic},
};
use super::{
    Applied, applied,
    mvcc::{Filter, Hints, Identity, Quota, ReadOp, ReadRequest, ReadResponse, Until, read_with},
    rows::{self, APPLIED, CLOCK, HELD, IMPORTING, INTENT, RECORD},
    transaction::{Concern, Left, clock_of, holders_of, left_of, split_held_key},
};
use crate::{
    raft::{GroupId, GroupMap, Index},
    storage::graph_store::{
        Batch, Change, GraphStore, KeyRange, Order, Persisting, ReadView, StoreError, StoreFigures, Visitor,
    },
    txn::{Attempt, Holder, Timestamp},
};

/// Locked rows that are read one by one. More are found faster by a scan.
const LOCKED_MAX: usize = 256;

/// A store whose batches are watched. Nobody may write to the one within.
#[derive(Clone, Debug)]
pub struct Watched<S> {
    store: S,
    posts: Arc<RwLock<Posts>>,
}

type Posts = GroupMap<Arc<Mutex<Post>>>;

/// Where a group's batches pass.
#[derive(Debug, Default)]
struct Post {
    /// Batches that have passed, and may not be in the store yet. Whatever began to watch now would miss them.
    under_way: u32,
    /// How many watches have begun here.
    begun: u64,
    watch: Option<Watch>,
    /// How many batches have locked or unlocked rows, or changed a record of a transaction …
    lockings: u64,
    /// … how many had when a reader last found none locked …
    unlocked_at: Option<u64>,
    /// … and when there was no record either.
    tidy_at: Option<u64>,
}

#[derive(Debug)]
struct Watch {
    /// No version has a larger number.
    clock: Timestamp,
    /// The [`HELD`] keys of all intents, which sort by transaction.
    locked: BTreeSet<Vec<u8>>,
    journal: Journal,
    sieves: Sieves,
    census: Option<Census>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}

impl<S: GraphStore> Watched<S> {
    /// Wraps a store.
    pub fn new(store: S) -> Self {
        Self { store, posts: Arc::default() }
    }

    /// Whether it is known without the store that a reader who was let in finds nothing, and meets nobody.
    pub fn finds_nothing(&self, group: GroupId, question: &ReadOp) -> bool {
        let lacks = |watch: &Watch| {
            (watch.locked.is_empty() || mutant!(M265))
                && match question {
                    ReadOp::Conflicts(query) => watch.clock < query.since,
                    _ => watch.sieves.lack_all(question),
                }
        };
        self.posts().get(&group).is_some_and(|post| lock(post).watch.as_ref().is_some_and(lacks))
    }

    /// Whether a read would have to scan for intents.
    pub(crate) fn has_many_intents(&self, group: GroupId) -> bool {
        let has_many = |watch: &Watch| watch.locked.len() > LOCKED_MAX;
        self.posts().get(&group).is_some_and(|post| lock(post).watch.as_ref().is_some_and(has_many))
    }

    /// Nodes among which a reader who was let in finds all that pass a filter, where that is known without the store and it
    /// would meet nobody.
    pub(crate) fn candidates(
        &self,
        groups: impl Iterator<Item = GroupId>,
        filter: &Filter,
    ) -> Option<Vec<Identity>> {
        let (posts, mut nodes) = (self.posts(), Vec::new());
        for group in groups {
            let post = lock(posts.get(&group)?);
            let watch = post.watch.as_ref().filter(|watch| watch.locked.is_empty())?;
            if !watch.sieves.lack_like(filter) {
                nodes.push(watch.sieves.only(filter)?);
            }
        }
        Some(nodes)
    }

    /// Answers a reader who was let in, like [`look`](super::look::look).
    pub fn look(
        &self,
        group: GroupId,
        look: &ReadRequest<&ReadOp>,
        quota: Quota<'_>,
    ) -> Result<ReadResponse, StoreError> {
        let post = self.post(group);
        let mut held = lock(&post);
        let view = self.store.group_view(group);
        held.begin(&view, group)?;
        let (is_still, begun) = (held.under_way == 0, held.begun);
        let Some(watch) = &mut held.watch else {
            drop(held);
            applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
            return read_with(&view, group, look, &Hints::default(), quota);
        };
        let wants_names = matches!(look.question, ReadOp::Names { .. });
        if is_still {
            watch.sieves.begin_for(group, look.question);
            if wants_names {
                watch.census.get_or_insert_with(|| Census::new(group));
            }
        }
        let mut hints = Hints {
            sees_all: watch.clock < look.timestamp,
            locked: watch.intents(group, &look.ignored),
            lacking: watch.sieves.lacking(look.question),
            only: match look.question {
                ReadOp::NodesLike(filters) => {
                    filters.iter().map(|filter| watch.sieves.only(filter)).collect()
                }
                _ => Vec::new(),
            },
            names: None,
        };
        let unsifted = watch.sieves.unread_for(look.question);
        let (census, clock) = (watch.census.as_ref().filter(|_| wants_names).cloned(), watch.clock);
        // Batches do not wait for the disk that a reader needs.
        drop(held);
        let learn = |learn: &dyn Fn(&mut Watch)| {
            let mut post = lock(&post);
            let is_same = post.begun == begun;
            post.watch.iter_mut().filter(|_| is_same).for_each(learn);
        };
        if let Some(unsifted) = unsifted {
            let sifted = unsifted.read(&view)?;
            learn(&|watch| watch.sieves.take(&sifted));
        }
        if let (Some(mut census), ReadOp::Names { of_edges }) = (census, look.question) {
            if census.read_on(&view, group, clock)? {
                learn(&|watch| watch.census.iter_mut().for_each(|known| known.take(&census)));
            }
            let wants_all = look.after.is_none() && !matches!(look.until, Some(Until::Place(_)));
            if wants_all && census.covers(look.timestamp) {
                hints.names = census.names(&view, group, look.timestamp, *of_edges)?;
                if hints.names.is_none() && hints.sees_all {
                    // A name may be gone. Readers who are still counting must not add to the next census.
                    let mut post = lock(&post);
                    post.begun += 1;
                    post.watch.iter_mut().for_each(|watch| watch.census = None);
                }
            }
        }
        read_with(&view, group, look, &hints, quota)
    }

    /// What has changed behind an entry, or is about to, for a reader who was let in. `None`: that cannot be told now.
    pub fn news(&self, group: GroupId, since: Index) -> Result<Option<News>, StoreError> {
        let post = self.post(group);
        let mut post = lock(&post);
        if post.watch.is_none() {
            post.begin(&self.store.group_view(group), group)?;
        }
        let Some(watch) = post.watch.as_ref().filter(|watch| watch.locked.len() <= bound!(LOCKED_MAX)) else {
            return Ok(None);
        };
        let mut news = watch.journal.news(since, watch.clock);
        if !watch.locked.is_empty() {
            // An intent that this view lacks was locked after the reader came, or the journal has what became of it.
            let view = self.store.group_view(group);
            let Some(locked) = watch.intents(group, &[]) else { return Ok(None) };
            drop(post);
            for key in &locked {
                news::of_intent(&view, group, key, &mut news.locked)?;
            }
        }
        Ok(Some(news))
    }

    /// The transactions whose locks may hide something from a reader.
    pub fn holders(&self, group: GroupId, concern: Concern<'_>) -> Result<BTreeSet<Holder>, StoreError> {
        let post = self.post(group);
        let held = lock(&post);
        if held.unlocked_at == Some(held.lockings) {
            return Ok(BTreeSet::new());
        }
        let (view, still_at) = (self.store.group_view(group), (held.under_way == 0).then_some(held.lockings));
        drop(held);
        applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
        let holders = holders_of(&view, group, concern)?;
        if holders.is_none() {
            lock(&post).unlocked_at = still_at;
        }
        Ok(holders.unwrap_or_default())
    }

    /// What transactions have left. Every leader asks twice a second, and nearly always there is nothing.
    pub fn left(&self, group: GroupId) -> Result<Left, StoreError> {
        let post = self.post(group);
        let held = lock(&post);
        if held.tidy_at == Some(held.lockings) {
            return Ok(Left::default());
        }
        let (view, still_at) = (self.store.group_view(group), (held.under_way == 0).then_some(held.lockings));
        drop(held);
        applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
        let (records, holders) = left_of(&view, group)?;
        if records.is_empty() && holders.is_empty() {
            lock(&post).tidy_at = still_at;
        }
        Ok((records, holders))
    }

    fn post(&self, group: GroupId) -> Arc<Mutex<Post>> {
        let known = self.posts().get(&group).cloned();
        known.unwrap_or_else(|| {
            let mut posts = self.posts.write().expect("no holder of this lock panics");
            Arc::clone(posts.get_or_insert_with(group, Arc::default))
        })
    }

    fn posts(&self) -> RwLockReadGuard<'_, Posts> {
        self.posts.read().expect("no holder of this lock panics")
    }
}

impl Post {
    /// Begins to watch, where that is possible now. The view was taken under the post's lock.
    fn begin(&mut self, view: &impl ReadView, group: GroupId) -> Result<(), StoreError> {
        if self.watch.is_some() || self.under_way > 0 {
            return Ok(());
        }
        let index = applied(view, group)?.ok_or(StoreError::NoState(group.0))?.position.index;
        let mut locked = BTreeSet::new();
        view.scan(&KeyRange::prefix(&rows::key(group, HELD, &[])), Order::Ascending, &mut |key, _| {
            locked.insert(key.to_vec());
            ControlFlow::Continue(())
        })?;
        let (clock, journal) = (clock_of(view, group)?, Journal::new(index));
        self.watch = Some(Watch { clock, locked, journal, sieves: Sieves::default(), census: None });
        self.begun += 1;
        Ok(())
    }

    /// Notes a batch. Returns the intents that it removes.
    fn pass<'b>(
        &mut self,
        group: GroupId,
        changes: impl Iterator<Item = Change<'b>> + Clone,
    ) -> BTreeSet<Vec<u8>> {
        self.under_way += 1;
        let is_of_transaction =
            |change: Change<'_>| matches!(rows::table_of(change.key), Some(INTENT | RECORD));
        self.lockings += u64::from(changes.clone().any(is_of_transaction));
        let unlocked = self.watch.as_mut().and_then(|watch| watch.note(group, changes));
        if unlocked.is_none() {
            self.watch = None;
        }
        unlocked.unwrap_or_default()
    }
}

impl Watch {
    /// The keys of the intents of all other transactions; `None` if they are too many. A commit validates each of its reads, and
    /// must not pass all its own locks each time.
    fn intents(&self, group: GroupId, ignored: &[Attempt]) -> Option<BTreeSet<Vec<u8>>> {
        let (mut intents, mut rest) = (BTreeSet::new(), self.locked.range::<Vec<u8>, _>(..));
        while let Some(key) = rest.next() {
            let (prefix, attempt, intent) = split_held_key(group, key)?;
            if ignored.contains(&attempt) {
                rest = self.locked.range(KeyRange::prefix(prefix).end?..);
            } else if intents.insert(intent) && intents.len() > bound!(LOCKED_MAX) {
                return None;
            }
        }
        Some(intents)
    }

    /// `None`: the batch is not that of the log's next entries, and the watch is worth nothing any more.
    fn note<'b>(
        &mut self,
        group: GroupId,
        changes: impl Iterator<Item = Change<'b>> + Clone,
    ) -> Option<BTreeSet<Vec<u8>>> {
        let applied = changes.clone().filter(|change| rows::table_of(change.key) == Some(APPLIED)).last()?;
        self.journal.advance(Applied::decode(applied.value?).ok()?.position.index)?;
        let mut unlocked = BTreeSet::new();
        for Change { key, value, .. } in changes {
            match (rows::table_of(key)?, value) {
                (IMPORTING, _) => return None,
                (CLOCK, Some(row)) => {
                    self.clock = self.clock.max(Timestamp(u64::from_le_bytes(row[..].try_into().ok()?)));
                }
                (INTENT, _) => {}
                (HELD, Some(_)) => {
                    unlocked.remove(key);
                    self.locked.insert(key.to_vec());
                }
                (HELD, None) => drop(unlocked.insert(key.to_vec())),
                (_, Some(row)) => {
                    self.journal.note(group, key, row)?;
                    self.sieves.note(key);
                    self.census.as_mut().map_or(Ok(()), |census| census.note(key, row)).ok()?;
                }
                (_, None) if rows::is_of_graph(key) => return None,
                (_, None) => {}
            }
        }
        Some(unlocked)
    }
}

impl<S: GraphStore> ReadView for Watched<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.store.scan(range, order, visit)
    }
}

impl<S: GraphStore> GraphStore for Watched<S> {
    type View = S::View;

    fn view(&self) -> S::View {
        self.store.view()
    }

    fn group_view(&self, group: GroupId) -> S::View {
        self.store.group_view(group)
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let group_at =
            |at| batch.change(at).key.first_chunk().map(|group| GroupId(u32::from_be_bytes(*group)));
        // Nearly always there is one group, which needs no list.
        let (mut earlier, mut last, mut start) = (Vec::new(), None, 0);
        while start < batch.len() {
            let group = group_at(start);
            let end = (start + 1..batch.len()).find(|&at| group_at(at) != group).unwrap_or(batch.len());
            if let Some(group) = group {
                let post = self.post(group);
                let unlocked = lock(&post).pass(group, (start..end).map(|at| batch.change(at)));
                earlier.extend(last.replace((post, unlocked)));
            }
            start = end;
        }
        let committed = self.store.commit(batch);
        for (post, unlocked) in earlier.into_iter().chain(last) {
            let mut post = lock(&post);
            post.under_way -= 1;
            match &mut post.watch {
                Some(watch) if committed.is_ok() => {
                    unlocked.iter().for_each(|key| _ = watch.locked.remove(key));
                }
                watch => *watch = None,
            }
        }
        committed
    }

    fn persist(&self) -> Result<(), StoreError> {
        self.store.persist()
    }

    fn end_group(&self, group: GroupId) -> Result<(), StoreError> {
        let post = self.post(group);
        {
            let mut post = lock(&post);
            post.under_way += 1;
            post.lockings += 1;
            post.watch = None;
        }
        let ended = self.store.end_group(group);
        lock(&post).under_way -= 1;
        ended
    }

    fn begin_persist(&self, all: bool) -> Result<Persisting, StoreError> {
        self.store.begin_persist(all)
    }

    fn is_full(&self) -> bool {
        self.store.is_full()
    }

    fn figures(&self) -> StoreFigures {
        self.store.figures()
    }
}

/// Shows the first rows of a range. Returns the rest of it, where there is one.
fn read_some(
    view: &impl ReadView,
    range: &KeyRange,
    mut rows: usize,
    mut show: impl FnMut(&[u8], &[u8]),
) -> Result<Option<KeyRange>, StoreError> {
    let mut rest = None;
    view.scan(range, Order::Ascending, &mut |key, row| {
        if rows == 0 {
            rest = Some(KeyRange { start: key.to_vec(), end: range.end.clone() });
            return ControlFlow::Break(());
        }
        rows -= 1;
        show(key, row);
        ControlFlow::Continue(())
    })?;
    Ok(rest)
}

/// What is left to read, where two have read from the same beginning. `None`: nothing.
fn shorter(one: Option<&KeyRange>, other: Option<&KeyRange>) -> Option<KeyRange> {
    one.zip(other).map(|(one, other)| if one.start > other.start { one } else { other }).cloned()
}
