//! The arguments and rows of the procedures about history and settings.

use std::{sync::Arc, time::Duration};

use kotoba_graph::{
    Cid,
    commit::CommitId,
    history::{FeedPosition, Hold, Retention},
    mvcc::{HistoryQuery, Identity, ReadOp},
};
use kotoba_isolation::reader::PartitionRead;
use kotoba_jobs::erasure::{Request, Target};
use kotoba_placement::{PartitionId, TimeAnchors};
use kotoba_query::{self as query, GraphProcedure, Map, Page, Value, excerpt, show};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    effects::DeferredChange,
    history::{
        History,
        feed::{authorship, change_row, contents, element_id, operation, text},
        net_changes::Selection,
        refusal,
    },
    past::point_in_time::{self, PointInTime, integer},
    transaction::Transaction,
};

/// Versions in a page of `db.history`.
const VERSIONS_PER_PAGE: u32 = 1000;
/// The shortest retention. A shorter one would fail ordinary transactions.
const PERIOD_MIN: Duration = Duration::from_secs(1);
const HOLD_NAME_BYTES_MAX: usize = 128;
/// How long `db.erase` waits for the nodes to rewrite their files, unless it is told.
const ERASURE_WAIT: Duration = Duration::from_mins(10);
/// The average month, as `duration` arithmetic has it.
const SECONDS_PER_MONTH: i64 = 2_629_746;

type Rows = Vec<Vec<Value>>;

/// The cursor of `db.history`.
#[derive(Serialize, Deserialize)]
struct VersionsResume {
    partition: u32,
    after: Vec<u8>,
    was_live: bool,
}

impl Transaction {
    pub(crate) async fn call_graph_procedure(
        &mut self,
        procedure: GraphProcedure,
        arguments: &[Value],
        after: Option<&[u8]>,
    ) -> Result<Page<Vec<Value>>, ClusterError> {
        let manager = Arc::clone(&self.manager);
        let items = match procedure {
            GraphProcedure::Versions => return self.versions(identity(&arguments[0])?, after).await,
            GraphProcedure::Changes => return self.changes(arguments, after).await,
            GraphProcedure::Timestamp => {
                self.core.observe_timestamp();
                // A later reader may have a lower, fenced snapshot. Its `db.changes` up to this timestamp is complete only if no
                // commit lands between the two, so the partitions admit it now.
                let timestamp = self.core.timestamp();
                Box::pin(manager.closing.admit_any_round(timestamp, timestamp)).await;
                vec![vec![integer(timestamp), point_in_time::time_of(timestamp, &*manager.anchors().await)]]
            }
            GraphProcedure::Revert => {
                let (selection, given) = self.selection(arguments).await?;
                let [is_dry_run] = options(given, ["dryRun"])?;
                Box::pin(self.revert(&selection, flag("dryRun", is_dry_run)?)).await?
            }
            GraphProcedure::Erase => {
                let [history_only, wait] = options(&arguments[1], ["historyOnly", "wait"])?;
                let wait = if *wait == Value::Null { ERASURE_WAIT } else { duration(wait)? };
                let targets = match &arguments[0] {
                    Value::List(entities) => entities.iter().map(target).collect::<Result<_, _>>()?,
                    entity => [target(entity)?].into(),
                };
                let request = Request { targets, keeps_current: flag("historyOnly", history_only)? };
                vec![Box::pin(self.erase(request, wait)).await?]
            }
            GraphProcedure::Retention => {
                manager.registers.latest_registers().await?;
                retention_rows(&self.retention()?, &*manager.anchors().await)
            }
            GraphProcedure::SetRetention | GraphProcedure::Hold | GraphProcedure::Release => {
                let change = self.retention_change(procedure, arguments).await?;
                self.defer(change).await?;
                retention_rows(&self.retention()?, &*manager.anchors().await)
            }
            GraphProcedure::Statements => Box::pin(self.statement_rows()).await?,
            GraphProcedure::Settings => self.settings_rows().await?,
            GraphProcedure::SetSetting => {
                self.set_setting(&arguments[0], &arguments[1]).await?;
                self.settings_rows().await?
            }
        };
        Ok(Page { items, resume: None })
    }

    /// What the arguments of `db.revert` select, and its options. Those may follow a commit at once.
    async fn selection<'v>(&self, arguments: &'v [Value]) -> Result<(Selection, &'v Value), ClusterError> {
        let manager = &self.manager;
        let Some(text) = as_text(&arguments[0]).filter(|text| text.starts_with(CommitId::PREFIX)) else {
            let start = manager.snapshot_at(manager.point_in_time(&arguments[0])?).await?;
            let end = match &arguments[1] {
                // A retry must not undo what was committed since the first attempt.
                Value::Null => *self.activity.present.get_or_init(|| self.core.timestamp()),
                end => self.end_of_range(end).await?,
            };
            return Ok((Selection::Range(start..end), &arguments[2]));
        };
        let commit: CommitId =
            text.parse().map_err(|()| refusal(format!("{:?} is no commit of db.changes", excerpt(text))))?;
        manager.snapshot_at(PointInTime::Position(FeedPosition::at(commit.timestamp))).await?;
        if commit.timestamp >= self.core.timestamp() {
            return Err(refusal(format!(
                "{commit} is later than this transaction's snapshot: begin a new one"
            )));
        }
        match (&arguments[1], &arguments[2]) {
            (Value::Null, given) => Ok((Selection::Commit(commit), given)),
            (given @ Value::Map(_), Value::Map(none)) if none.is_empty() => {
                Ok((Selection::Commit(commit), given))
            }
            _ => Err(refusal("db.revert takes a commit or a range of time, not both")),
        }
    }

    /// A point in time, or for null the transaction's snapshot. Nothing later is visible.
    async fn end_of_range(&self, value: &Value) -> Result<Timestamp, ClusterError> {
        if *value == Value::Null {
            return Ok(self.core.timestamp());
        }
        Ok(self.manager.snapshot_at(self.manager.point_in_time(value)?).await?.min(self.core.timestamp()))
    }

    async fn versions(
        &mut self,
        identity: Identity,
        after: Option<&[u8]>,
    ) -> Result<Page<Vec<Value>>, ClusterError> {
        if after.is_none() && !self.core.is_read_only() {
            // A later version of the entity is a conflict.
            self.core.record(
                [self.manager.router.partition_of_node(&Cid::from_digest(identity))],
                &ReadOp::Nodes(vec![identity]),
            );
            self.core.record(self.manager.router.partitions(), &ReadOp::Edges(vec![identity]));
        }
        let resume = after.and_then(|after| postcard::from_bytes::<VersionsResume>(after).ok());
        let op = Arc::new(ReadOp::History(HistoryQuery::Versions(identity)));
        let read = |partition| PartitionRead {
            after: resume.as_ref().map(|resume| resume.after.clone()),
            limit: bound!(VERSIONS_PER_PAGE),
            ..PartitionRead::new(partition, Arc::clone(&op))
        };
        let likeliest = resume.as_ref().map_or_else(
            || self.manager.router.partition_of_node(&Cid::from_digest(identity)),
            |resume| PartitionId(resume.partition),
        );
        // An edge may be in any partition.
        let others = Vec::from_iter(
            self.manager.router.partitions().filter(|other| *other != likeliest && resume.is_none()),
        );
        let mut reader = self.manager.reader_at(&self.activity, self.core.timestamp());
        for partitions in [vec![likeliest], others] {
            let responses = reader.core.fetch(partitions.iter().copied().map(read).collect()).await?;
            let mut responses = partitions.into_iter().zip(responses);
            let Some((partition, response)) = responses.find(|(_, response)| !response.found.is_empty())
            else {
                continue;
            };
            let (anchors, mut items) = (self.manager.anchors().await, Vec::new());
            let mut was_live = resume.as_ref().is_some_and(|resume| resume.was_live);
            for mut version in response.found {
                let change = version.take_change()?;
                let operation =
                    if change.is_truncated { "truncated" } else { operation(&version, &change, was_live) };
                let [labels, properties] =
                    if version.deleted { [Value::Null, Value::Null] } else { contents(&change.after)? };
                let time = change
                    .timestamp
                    .map_or(Value::Null, |timestamp| point_in_time::time_of(timestamp, &anchors));
                let timestamp = change.timestamp.map_or(Value::Null, integer);
                let [commit, user] = authorship(&change);
                items.push(vec![
                    timestamp,
                    time,
                    text(operation),
                    element_id(version.version),
                    labels,
                    properties,
                    commit,
                    user,
                ]);
                was_live = !version.deleted;
            }
            let resume =
                response.resume.map(|after| VersionsResume { partition: partition.0, after, was_live });
            let resume = resume.map(|resume| postcard::to_vec(&resume).expect("plain data always encodes"));
            return Ok(Page { items, resume });
        }
        Ok(Page { items: Vec::new(), resume: None })
    }

    async fn changes(
        &mut self,
        arguments: &[Value],
        after: Option<&[u8]>,
    ) -> Result<Page<Vec<Value>>, ClusterError> {
        let manager = Arc::clone(&self.manager);
        let resume = after.and_then(|after| postcard::from_bytes::<(FeedPosition, Timestamp)>(after).ok());
        let (from, end) = if let Some(resume) = resume {
            resume
        } else {
            let from =
                (arguments[0] != Value::Null).then(|| manager.point_in_time(&arguments[0])).transpose()?;
            let from = History::of(&manager).feed_start(from).await?;
            match self.end_of_range(&arguments[1]).await {
                Err(error) if manager.is_before_origin(manager.point_in_time(&arguments[1])?, &error) => {
                    return Ok(Page { items: Vec::new(), resume: None });
                }
                end => (from, end?),
            }
        };
        // The feed of the previous page has read ahead. Another call of the statement may have replaced it.
        let mut feed = match self.feed.take().filter(|feed| (feed.0.position, feed.1) == (from, end)) {
            Some(feed) => feed.0,
            None => History::of(&manager).open_feed(&self.activity, from, end).await,
        };
        let events = feed.next_page().await?;
        if events.is_empty() {
            // The statement has seen that nothing else has happened up to its snapshot.
            if end == self.core.timestamp() {
                self.record_all_changes();
            }
            return Ok(Page { items: Vec::new(), resume: None });
        }
        let (cluster, anchors) = (manager.cluster_id(), manager.anchors().await);
        let items =
            events.iter().map(|event| change_row(event, &cluster, &anchors)).collect::<Result<_, _>>()?;
        let resume = postcard::to_vec(&(feed.position, end)).expect("plain data always encodes");
        self.feed = Some(Box::new((feed, end)));
        Ok(Page { items, resume: Some(resume) })
    }

    async fn retention_change(
        &self,
        procedure: GraphProcedure,
        arguments: &[Value],
    ) -> Result<DeferredChange, ClusterError> {
        let manager = &self.manager;
        if procedure == GraphProcedure::SetRetention {
            let period = (arguments[0] != Value::Null).then(|| duration(&arguments[0])).transpose()?;
            if period.is_some_and(|period| period < PERIOD_MIN) {
                return Err(refusal("a retention is at least one second, or null to keep history for ever"));
            }
            let [as_default] = options(&arguments[1], ["asDefault"])?;
            return Ok(DeferredChange::Period {
                micros: period.map(micros),
                is_own: !flag("asDefault", as_default)?,
            });
        }
        let name = as_text(&arguments[0]).filter(|name| (1..=HOLD_NAME_BYTES_MAX).contains(&name.len()));
        let name = name
            .ok_or_else(|| refusal(format!("a hold's name has 1 to {HOLD_NAME_BYTES_MAX} bytes")))?
            .to_owned();
        if procedure == GraphProcedure::Release {
            return Ok(DeferredChange::Release(name));
        }
        let hold_micros = micros(duration(&arguments[1])?);
        let point =
            (arguments[2] != Value::Null).then(|| manager.point_in_time(&arguments[2])).transpose()?;
        let timestamp = manager
            .snapshot_at(point.unwrap_or(PointInTime::Position(FeedPosition::at(self.core.timestamp()))))
            .await?;
        Ok(DeferredChange::Hold(
            name,
            Hold { timestamp, expires: Timestamp(manager.router.known().0.saturating_add(hold_micros)) },
        ))
    }
}

fn as_text(value: &Value) -> Option<&str> {
    if let Value::String(text) = value { Some(text) } else { None }
}

fn target(value: &Value) -> Result<Target, ClusterError> {
    match value {
        Value::Map(entries) => match (entries.get("key"), entries.len()) {
            (Some(Value::String(key)), 1) => Ok(Target::Key(Arc::clone(key))),
            _ => Err(refusal(format!("{} names no node: write {{key: '…'}}", excerpt(&show(value))))),
        },
        _ => identity(value).map(Target::Identity),
    }
}

fn retention_rows(retention: &Retention, anchors: &TimeAnchors) -> Rows {
    let period = retention.period.map_or(Value::Null, |micros| {
        let (seconds, nanoseconds) = ((micros / 1_000_000).cast_signed(), (micros % 1_000_000) as u32 * 1000);
        Value::Duration(query::Duration {
            months: 0,
            days: seconds / 86_400,
            seconds: seconds % 86_400,
            nanoseconds,
        })
    });
    let hold = |(name, hold): (&String, &Hold)| {
        let entries = [
            ("name", text(name)),
            ("timestamp", integer(hold.timestamp)),
            ("expires", point_in_time::time_of(hold.expires, anchors)),
        ];
        Value::Map(Arc::new(Map::from_iter(entries.map(|(key, value)| (key.into(), value)))))
    };
    let (horizon, holds) =
        (retention.horizon(), Value::List(Arc::new(retention.holds().iter().map(hold).collect())));
    vec![vec![period, integer(horizon), point_in_time::time_of(horizon, anchors), holds]]
}

fn identity(value: &Value) -> Result<Identity, ClusterError> {
    let identity = match value {
        Value::Node(node) => Some(node.id.0),
        Value::Relationship(relationship) => Some(relationship.id.0),
        Value::String(text) => text.parse::<Cid>().ok().map(|cid| *cid.digest()),
        _ => None,
    };
    identity
        .ok_or_else(|| refusal(format!("{} is no node, relationship or element id", excerpt(&show(value)))))
}

fn duration(value: &Value) -> Result<Duration, ClusterError> {
    let duration = match value {
        Value::Duration(query::Duration { months, days, seconds, nanoseconds }) => {
            let parts = [months.saturating_mul(SECONDS_PER_MONTH), days.saturating_mul(86_400), *seconds];
            let seconds = u64::try_from(parts.into_iter().fold(0, i64::saturating_add)).ok();
            seconds.map(|seconds| Duration::new(seconds, *nanoseconds))
        }
        _ => None,
    };
    duration.ok_or_else(|| {
        refusal(format!("{} is no positive duration, such as duration('P7D')", excerpt(&show(value))))
    })
}

/// At most about 30,000 years, which every time and integer can hold.
fn micros(duration: Duration) -> u64 {
    duration.as_micros().min(1 << 60) as u64
}

/// The values of some options, or null. A misspelt one must not turn a dry run into a real one.
fn options<'v, const N: usize>(value: &'v Value, names: [&str; N]) -> Result<[&'v Value; N], ClusterError> {
    let Value::Map(given) = value else { return Ok([&Value::Null; N]) };
    if let Some(unknown) = given.keys().find(|key| !names.contains(&&***key)) {
        return Err(refusal(format!(
            "there is no option {:?}: use {}",
            excerpt(unknown),
            names.join(" or ")
        )));
    }
    Ok(names.map(|name| given.get(name).unwrap_or(&Value::Null)))
}

fn flag(name: &str, value: &Value) -> Result<bool, ClusterError> {
    match value {
        Value::Null => Ok(false),
        Value::Boolean(is_set) => Ok(*is_set),
        _ => Err(refusal(format!("the option {name} is true or false"))),
    }
}
