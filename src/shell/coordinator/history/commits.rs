//! Lists commits by summing up the change feed. A page costs about its commits, however long the history before it is.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use kotoba_graph::{
    commit::CommitId,
    history::{ChangeEvent, FeedPosition},
};
use kotoba_query::Value;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use crate::{
    history::{History, feed::operation},
    past::point_in_time::time_of,
    supervision::activity::Activity,
};

/// The changes that are counted at one timestamp. The rest is skipped.
const TIMESTAMP_WORK_MAX: usize = 10_000;
/// The changes after which a page ends.
const PAGE_WORK_MAX: usize = 2 * TIMESTAMP_WORK_MAX;
/// A large change costs one more unit of work for each this many bytes.
const BYTES_PER_WORK: usize = 4096;
/// The commits that are listed at one timestamp.
const COMMITS_PER_TIMESTAMP_MAX: usize = 100;
/// The first window of a backward search, in microseconds, and the factor by which the next one grows.
const FIRST_WINDOW: u64 = 1_000_000;
const WINDOW_GROWTH: u64 = 16;

/// Which timestamps to list.
#[derive(Clone, Copy, Debug)]
pub struct CommitQuery {
    /// `None`: from the earliest retained change.
    pub from: Option<Timestamp>,
    /// Exclusive. `None`: up to the present.
    pub to: Option<Timestamp>,
    /// The end of that range at which the page lies.
    pub side: Side,
    /// The most timestamps in the page.
    pub limit: usize,
}

#[derive(Clone, Copy, Debug)]
pub enum Side {
    Oldest,
    Newest,
}

#[derive(Debug)]
pub struct CommitPage {
    /// Oldest first.
    pub groups: Vec<CommitGroup>,
    /// The range that was searched, with the query's open ends filled in.
    pub range: Range<Timestamp>,
    /// The page has reached the other end of the range. Otherwise there may be more commits.
    pub is_complete: bool,
    /// The retention's horizon, and its mark of the last erasure. Both are from before the page was read.
    pub horizon: Timestamp,
    pub erased: Timestamp,
}

/// The commits that share a timestamp. No snapshot lies between them.
#[derive(Debug)]
pub struct CommitGroup {
    pub timestamp: Timestamp,
    /// A datetime, or null.
    pub time: Value,
    /// Changes from before feature level 10 name no commit.
    pub commits: BTreeMap<Option<CommitId>, Commit>,
    /// The timestamp has changes that are not counted here.
    pub is_cut: bool,
    work: usize,
}

#[derive(Debug, Default)]
pub struct Commit {
    /// Empty: there was no user.
    pub user: String,
    /// The number of changes, by the feed's `operation`.
    pub changes: BTreeMap<&'static str, u64>,
}

impl CommitGroup {
    fn at(timestamp: Timestamp) -> Self {
        Self { timestamp, time: Value::Null, commits: BTreeMap::new(), is_cut: false, work: 0 }
    }

    fn count(&mut self, event: &ChangeEvent) {
        let ChangeEvent { entity, change, .. } = event;
        let id = change.commit();
        self.is_cut |= self.work >= TIMESTAMP_WORK_MAX
            || self.commits.len() == COMMITS_PER_TIMESTAMP_MAX && !self.commits.contains_key(&id);
        if self.is_cut {
            return;
        }
        self.work += 1 + event.bytes() / BYTES_PER_WORK;
        let user = || change.authorship.as_ref().map(|own| own.user.clone()).unwrap_or_default();
        let commit = self.commits.entry(id).or_insert_with(|| Commit { user: user(), ..Commit::default() });
        *commit.changes.entry(operation(entity, change, change.before.is_some())).or_default() += 1;
    }
}

fn is_full(groups: &[CommitGroup], limit: usize) -> bool {
    groups.len() >= limit || groups.iter().map(|group| group.work).sum::<usize>() >= PAGE_WORK_MAX
}

impl History<'_> {
    /// A page of the retained commits. It is empty only if the range is.
    pub async fn list_commits(self, query: CommitQuery) -> Result<CommitPage, ClusterError> {
        let activity = self.manager.feed_activity();
        let reader = self.manager.begin_current(&activity, None).await?;
        let (manager, now) = (Arc::clone(&reader.manager), reader.core.timestamp());
        drop(reader);
        let (anchors, retention) = (manager.anchors().await, manager.retention()?);
        let start = match query.from {
            Some(from) => from.max(retention.horizon()),
            None => History::of(&manager).feed_start(None).await?.timestamp,
        };
        let (range, limit) = (start..query.to.map_or(now, |to| to.min(now)), query.limit.max(1));
        let (mut groups, is_complete) = match query.side {
            Side::Oldest => History::of(&manager).oldest_commits(&activity, range.clone(), limit).await?,
            Side::Newest => History::of(&manager).newest_commits(&activity, range.clone(), limit).await?,
        };
        for group in &mut groups {
            group.time = time_of(group.timestamp, &anchors);
        }
        Ok(CommitPage { groups, range, is_complete, horizon: retention.horizon(), erased: retention.erased })
    }

    /// The first page of a range, and whether it has reached the end.
    async fn oldest_commits(
        self,
        activity: &Arc<Activity>,
        range: Range<Timestamp>,
        limit: usize,
    ) -> Result<(Vec<CommitGroup>, bool), ClusterError> {
        let mut groups = Vec::<CommitGroup>::new();
        let mut feed = self.open_feed(activity, FeedPosition::at(range.start), range.end).await;
        loop {
            let events = feed.next_page().await?;
            if events.is_empty() {
                return Ok((groups, true));
            }
            for event in &events {
                let timestamp = event.change.timestamp.expect("the feed refuses a change without one");
                if groups.last().is_none_or(|last| last.timestamp != timestamp) {
                    if is_full(&groups, limit) {
                        return Ok((groups, false));
                    }
                    groups.push(CommitGroup::at(timestamp));
                }
                groups.last_mut().expect("it was just added").count(event);
            }
            if let Some(last) = groups.last().filter(|last| last.is_cut) {
                let next = FeedPosition::at(last.timestamp.including());
                feed = self.open_feed(activity, next, range.end).await;
            }
        }
    }

    /// The last page of a range, and whether it has reached the start.
    ///
    /// The feed runs only forwards, so this reads windows from the end backwards. They grow until one has more than a page, and
    /// that one is then bisected. A single timestamp always fits.
    async fn newest_commits(
        self,
        activity: &Arc<Activity>,
        range: Range<Timestamp>,
        limit: usize,
    ) -> Result<(Vec<CommitGroup>, bool), ClusterError> {
        let (mut groups, mut end, mut window) = (Vec::new(), range.end, FIRST_WINDOW);
        // A timestamp from which on the range has more than a page.
        let mut crowded = None::<Timestamp>;
        while end > range.start && !is_full(&groups, limit) {
            let start = match crowded.filter(|low| *low < end) {
                Some(low) => Timestamp(low.0.midpoint(end.0)),
                None => Timestamp(end.0.saturating_sub(window)).max(range.start),
            };
            let (mut earlier, is_complete) = self.oldest_commits(activity, start..end, limit).await?;
            if is_complete {
                earlier.append(&mut groups);
                (groups, end, window) = (earlier, start, window.saturating_mul(WINDOW_GROWTH));
            } else {
                crowded = Some(start);
            }
        }
        let surplus = groups.len().saturating_sub(limit);
        Ok((groups.split_off(surplus), surplus == 0 && end <= range.start))
    }
}
