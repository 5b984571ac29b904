//! `verify`: a consistency check that compares the digests of each partition's replicas at one log index.
//!
//! A marker entry goes through each partition's log, and every member keeps its state at that index. So the comparison is exact even while
//! the cluster takes writes. A faulted replica or an unreachable member does not keep the others from being compared, but the verdict names
//! it and is not "equal".

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
    sync::OnceLock,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::join_all;
use kotoba_client::{Client, v1};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode, ExitStatus};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::{args::VerifyArgs, connect::connect, databases, output, progress::Progress};

const POLL: Duration = Duration::from_millis(20);
/// How long a member may take to apply the log up to the marker.
const APPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a new marker, if a member had no state at the last one. It doubles each time.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The grace period for a member that neither this client nor the cluster can reach.
const UNREACHABLE_GRACE: Duration = Duration::from_secs(3);
/// How many times as long as the fastest member another may take for its digest.
const SLOWDOWN_MAX: u32 = 4;
const ROUNDS_PER_MESSAGE: u64 = 5;
const PAGE: u32 = 1000;

pub(super) async fn run(args: VerifyArgs) -> Result<ExitCode, ClusterError> {
    let is_named = args.connect.database_name().is_some();
    let client = connect(args.connect).await?;
    let (first, mut others) = (verify(&client).await?, Vec::new());
    let (mut json, mut text, mut errors) = (first.json(), first.sentence(), Vec::from_iter(first.error()));
    let further = match if is_named { Ok(Vec::new()) } else { databases::further(&client).await } {
        Ok(further) => further,
        // What was found is shown even if the cluster cannot list its databases.
        Err(error) => {
            errors.push(error);
            Vec::new()
        }
    };
    for database in further {
        match databases::visit(&client, &database, async |client| verify(&client).await).await {
            Ok(verdict) => others.extend(verdict.map(|verdict| (database.name, verdict))),
            Err(error) => errors.push(error),
        }
    }
    if !others.is_empty() {
        text = format!("database neo4j: {text}");
    }
    for (name, verdict) in others {
        text += &format!("\ndatabase {name}: {}", verdict.sentence());
        json["further_databases"][&name] = verdict.json();
        let named = |error: ClusterError| {
            ClusterError::new(error.code(), format!("in the database {name}: {}", error.what()))
        };
        errors.extend(verdict.error().map(named));
    }
    json["equal"] = errors.is_empty().into();
    output::print(args.output.output, &json, || text)?;
    // A difference matters more than a member that was not compared.
    let Some(error) = errors.iter().min_by_key(|error| error.code() != ErrorCode::StatesDiffer) else {
        return Ok(ExitCode::SUCCESS);
    };
    output::message(&error.report());
    Ok(ExitCode::from(error.code().exit_status().number()))
}

/// What a verification found.
#[derive(Debug)]
pub(super) struct Verdict {
    partitions: usize,
    members: usize,
    first_difference: Option<Difference>,
    not_compared: NotCompared,
}

/// Which partitions of which member were not compared, by the reason.
#[derive(Debug, Default)]
struct NotCompared(BTreeMap<(String, String), Vec<u32>>);

/// Partitions that are listed in each "not compared" line.
const PARTITIONS_NAMED: usize = 8;

impl NotCompared {
    fn note(&mut self, member: &str, reason: &str, partition: PartitionId) {
        self.0.entry((member.to_owned(), reason.to_owned())).or_default().push(partition.0);
    }

    fn count(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    fn first(&self) -> Option<(&str, u32)> {
        let ((member, _), partitions) = self.0.first_key_value()?;
        Some((member, *partitions.first()?))
    }

    fn json(&self) -> Json {
        let row = |((member, reason), partitions): (&(String, String), &Vec<u32>)| json!({ "member": member, "partitions": partitions, "reason": reason });
        self.0.iter().map(row).collect()
    }

    fn lines(&self) -> String {
        let line = |((member, reason), partitions): (&(String, String), &Vec<u32>)| {
            let named: Vec<_> = partitions.iter().take(PARTITIONS_NAMED).map(u32::to_string).collect();
            let more = match partitions.len() - named.len() {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            format!("\n  not compared: {member} in partition {}{more}: {reason}", named.join(", "))
        };
        self.0.iter().map(line).collect()
    }
}

#[derive(Debug)]
struct Difference {
    partition: PartitionId,
    log_index: u64,
    /// The first row that is not the same everywhere; `None` where the digests differ and the rows do not.
    key: Option<Bytes>,
    /// Each member's value of that row, or its digest.
    members: BTreeMap<String, Option<String>>,
}

impl Verdict {
    /// Every member's state of every partition was compared, and they are the same.
    pub(super) fn equal(&self) -> bool {
        self.first_difference.is_none() && self.not_compared.0.is_empty()
    }

    /// The error, unless all are equal.
    fn error(&self) -> Option<ClusterError> {
        if let Some(difference) = &self.first_difference {
            let mut what =
                format!("partition {} differs at log index {}", difference.partition.0, difference.log_index);
            if let Some(key) = &difference.key {
                what.push_str(&format!(", first at the row {}", data_encoding::HEXLOWER.encode(key)));
            }
            return Some(ClusterError::new(ErrorCode::StatesDiffer, what));
        }
        let (member, partition) = self.not_compared.first()?;
        let count = self.not_compared.count();
        let what =
            format!("replicas not compared: {count}, that of partition {partition} on {member} among them");
        Some(ClusterError::new(ErrorCode::Unavailable, what))
    }

    fn json(&self) -> Json {
        let difference = self.first_difference.as_ref().map(|difference| {
            json!({
                "partition": difference.partition.0,
                "index": difference.log_index,
                "key": difference.key.as_ref().map(|key| data_encoding::HEXLOWER.encode(key)),
                "members": difference.members,
            })
        });
        json!({
            "equal": self.equal(),
            "partitions": self.partitions,
            "members": self.members,
            "first_difference": difference,
            "not_compared": self.not_compared.json(),
        })
    }

    fn sentence(&self) -> String {
        let Some(difference) = &self.first_difference else {
            let compared = if self.equal() { "equal" } else { "no difference found, but NOT ALL COMPARED" };
            let lines = self.not_compared.lines();
            return format!("{compared}: {} partitions on {} members{lines}", self.partitions, self.members);
        };
        let mut text =
            format!("DIFFERENT: partition {} at log index {}", difference.partition.0, difference.log_index);
        if let Some(key) = &difference.key {
            text.push_str(&format!(", first at the row {}", data_encoding::HEXLOWER.encode(key)));
        }
        for (member, value) in &difference.members {
            text.push_str(&format!("\n  {member}: {}", value.as_deref().unwrap_or("has no such row")));
        }
        text + &self.not_compared.lines()
    }
}

/// The members of a partition: each node's name and address.
type Members = BTreeMap<String, String>;

/// Compares all members of all partitions.
pub(super) async fn verify(client: &Client) -> Result<Verdict, ClusterError> {
    let cluster = client.refresh().await?;
    let mut verdict = Verdict {
        partitions: cluster.partitions.len(),
        members: cluster.nodes.len(),
        first_difference: None,
        not_compared: NotCompared::default(),
    };
    let (mut absent, progress) = (Absent::default(), Progress::new("verify", verdict.partitions as u64));
    for partition in &cluster.partitions {
        let comparison = Comparison {
            client,
            partition: PartitionId(partition.partition),
            absent: &mut absent,
            not_compared: &mut verdict.not_compared,
        };
        verdict.first_difference = comparison.run(&cluster).await?;
        if verdict.first_difference.is_some() {
            break;
        }
        progress.increment();
    }
    Ok(verdict)
}

fn members_of(partition: PartitionId, cluster: &v1::ClusterConfig) -> Result<Members, ClusterError> {
    let address = |id: &String| {
        let known = cluster.nodes.iter().find(|node| node.id == *id);
        let address = known.and_then(kotoba_client::routes::address_of);
        let unknown = || ClusterError::Unavailable(format!("the address of member {id} is not known"));
        Ok((id.clone(), address.ok_or_else(unknown)?))
    };
    let row = cluster.partitions.iter().find(|row| row.partition == partition.0);
    row.into_iter().flat_map(|row| row.nodes.iter().chain(&row.learners)).map(address).collect()
}

/// Members that have timed out, and are not waited for again.
#[derive(Default)]
struct Absent {
    /// The unreachable ones, with the reasons.
    unreachable: BTreeMap<String, String>,
    /// The lagging ones, which get a single request without a wait.
    slow: BTreeSet<String>,
}

/// The comparison of one partition.
struct Comparison<'a> {
    client: &'a Client,
    partition: PartitionId,
    absent: &'a mut Absent,
    not_compared: &'a mut NotCompared,
}

/// Each member's digest or error.
type Digests = BTreeMap<String, Result<String, ClusterError>>;

impl Comparison<'_> {
    async fn run(mut self, cluster: &v1::ClusterConfig) -> Result<Option<Difference>, ClusterError> {
        let (client, partition) = (self.client, self.partition);
        let mut members = members_of(partition, cluster)?;
        let (until, mut pause) = (Instant::now() + APPLY_TIMEOUT, RETRY_DELAY);
        let (log_index, results) = loop {
            let log_index = client.start_verify(partition).await?;
            let results = self.request_digests(log_index, &members).await;
            if !results.values().any(has_no_state) || Instant::now() >= until {
                break (log_index, results);
            }
            sleep(pause).await;
            pause *= 2;
            members = members_of(partition, &client.refresh().await?)?;
        };
        let mut digests = BTreeMap::new();
        for (id, result) in results {
            match result {
                Ok(digest) => _ = digests.insert(id, Some(digest)),
                Err(error) => self.not_compared.note(&id, &error.what(), partition),
            }
        }
        members.retain(|id, _| digests.contains_key(id));
        let mut distinct = digests.values();
        let first = distinct.next();
        if distinct.all(|digest| Some(digest) == first) {
            return Ok(None);
        }
        let mut difference = Difference { partition, log_index, key: None, members: digests };
        match first_row(client, partition, log_index, &members).await {
            Ok(Some((key, values))) => {
                difference.key = Some(key);
                difference.members = values;
            }
            Ok(None) => {}
            // The difference is reported even without its row.
            Err(error) => output::message(&error.report()),
        }
        Ok(Some(difference))
    }

    /// Requests all digests concurrently, since a kept state would expire while the others are read.
    async fn request_digests(&mut self, log_index: u64, members: &Members) -> Digests {
        let request = &DigestRequest {
            client: self.client,
            partition: self.partition,
            log_index,
            began: Instant::now(),
            fastest: OnceLock::new(),
        };
        let absent = &*self.absent;
        let requests = members.iter().map(|(id, address)| async move {
            match absent.unreachable.get(id) {
                Some(reason) => {
                    Err(DigestError::Unreachable(ClusterError::new(ErrorCode::Unavailable, reason.clone())))
                }
                None if absent.slow.contains(id) => request.send(address, Duration::ZERO).await,
                None => request.send(address, APPLY_TIMEOUT).await,
            }
        });
        let (answers, mut results) = (join_all(Vec::from_iter(requests)).await, Digests::new());
        for (id, answer) in members.keys().zip(answers) {
            let digest = answer.map_err(|failure| match failure {
                DigestError::Unreachable(error) => {
                    self.absent.unreachable.insert(id.clone(), error.what());
                    error
                }
                DigestError::Behind(error) => {
                    self.absent.slow.insert(id.clone());
                    error
                }
                DigestError::Refused(error) => error,
            });
            results.insert(id.clone(), digest);
        }
        results
    }
}

/// Whether a replica has not started yet, has been removed, or has skipped the marker by a snapshot. A new marker is needed then.
fn has_no_state(result: &Result<String, ClusterError>) -> bool {
    result.as_ref().is_err_and(|error| error.code() == ErrorCode::NotFound)
}

/// Why a member has returned no digest.
enum DigestError {
    /// The member is unreachable.
    Unreachable(ClusterError),
    /// The member did not apply the marker in time.
    Behind(ClusterError),
    /// The member returned an error.
    Refused(ClusterError),
}

/// The request for all members' digests at one marker.
struct DigestRequest<'a> {
    client: &'a Client,
    partition: PartitionId,
    log_index: u64,
    began: Instant,
    /// How long the first digest took, which is the only measure of the partition's size.
    fastest: OnceLock<Duration>,
}

impl DigestRequest<'_> {
    /// Returns when a member is unreachable, or much slower than the fastest.
    async fn timeout(&self, address: &str, apply_timeout: Duration) -> ClusterError {
        for round in 1_u64.. {
            sleep(UNREACHABLE_GRACE).await;
            let elapsed = self.began.elapsed();
            if self.fastest.get().is_some_and(|fastest| elapsed > *fastest * SLOWDOWN_MAX + apply_timeout)
                || is_unreachable(self.client, address).await
            {
                break;
            }
            if round % ROUNDS_PER_MESSAGE == 0 {
                output::message(&format!(
                    "verify: waiting for partition {} at {address}, {} s so far",
                    self.partition.0,
                    elapsed.as_secs()
                ));
            }
        }
        ClusterError::new(ErrorCode::Unavailable, format!("node {address} did not answer in time"))
    }

    async fn send(&self, address: &str, apply_timeout: Duration) -> Result<String, DigestError> {
        let &Self { client, partition, log_index, began, .. } = self;
        loop {
            let answer = tokio::select! {
                biased;
                answer = client.await_digest(address, partition, log_index) => answer,
                error = self.timeout(address, apply_timeout) => Err(error),
            };
            let last = match answer {
                Ok(answer) if answer.ready => {
                    self.fastest.get_or_init(|| began.elapsed());
                    return Ok(answer.digest);
                }
                Ok(_) => {
                    format!("node {address} has not applied the log of partition {} so far", partition.0)
                }
                Err(error) if error.code().exit_status() == ExitStatus::Unavailable => {
                    if began.elapsed() >= UNREACHABLE_GRACE && is_unreachable(client, address).await {
                        let what = format!("a member is unreachable at {address}: {}", error.what());
                        return Err(DigestError::Unreachable(ClusterError::new(
                            ErrorCode::Unavailable,
                            what,
                        )));
                    }
                    error.what()
                }
                Err(error) => return Err(DigestError::Refused(error)),
            };
            if began.elapsed() >= apply_timeout {
                let what = format!("{} in time", last.trim_end_matches(" in time"));
                return Err(DigestError::Behind(ClusterError::new(ErrorCode::Unavailable, what)));
            }
            sleep(POLL).await;
        }
    }
}

/// Whether the cluster also reports the member as unreachable.
async fn is_unreachable(client: &Client, address: &str) -> bool {
    let is_it = |node: &v1::NodeStatus| node.address == address && node.state == "unreachable";
    client.status_now().await.is_ok_and(|status| status.nodes.iter().any(is_it))
}

type Row = (Bytes, BTreeMap<String, Option<String>>);

/// Walks through all members' rows in key order, up to the first that is not the same everywhere.
async fn first_row(
    client: &Client,
    partition: PartitionId,
    log_index: u64,
    members: &Members,
) -> Result<Option<Row>, ClusterError> {
    let mut after_key = Bytes::new();
    loop {
        let mut pages = BTreeMap::new();
        for (id, address) in members {
            let request = v1::VerifyScanRequest {
                partition: partition.0,
                log_index,
                after_key: after_key.clone(),
                limit: PAGE,
            };
            pages.insert(id.clone(), client.verify_scan(address, request).await?);
        }
        if let Some(row) = first_difference_of(&pages) {
            return Ok(Some(row));
        }
        let Some(page) = pages.values().next().filter(|page| !page.done) else { return Ok(None) };
        match page.rows.last() {
            Some(row) => after_key = row.key.clone(),
            None => return Ok(None),
        }
    }
}

/// The first row that is not the same on all pages. Pages that are equal hold the same keys, so the next
/// ones begin at the same key too.
fn first_difference_of(pages: &BTreeMap<String, v1::VerifyScanResponse>) -> Option<Row> {
    let longest = pages.values().map(|page| page.rows.len()).max()?;
    (0..longest).find_map(|at| {
        let rows = || pages.values().map(|page| page.rows.get(at));
        let first = rows().next()?;
        if rows().all(|row| row == first) {
            return None;
        }
        let key = rows().flatten().map(|row| row.key.clone()).min()?;
        let value = |page: &v1::VerifyScanResponse| {
            let row = page.rows.iter().find(|row| row.key == key)?;
            Some(data_encoding::HEXLOWER.encode(&row.value_hash))
        };
        Some((key.clone(), pages.iter().map(|(id, page)| (id.clone(), value(page))).collect()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(rows: &[(&'static str, &'static str)]) -> v1::VerifyScanResponse {
        let row = |(key, hash): &(&'static str, &'static str)| v1::VerifyRow {
            key: Bytes::from_static(key.as_bytes()),
            value_hash: Bytes::from_static(hash.as_bytes()),
        };
        v1::VerifyScanResponse { rows: rows.iter().map(row).collect(), done: true }
    }

    #[test]
    fn an_incomplete_comparison_is_not_equal() {
        let mut verdict = Verdict {
            partitions: 64,
            members: 3,
            first_difference: None,
            not_compared: NotCompared::default(),
        };
        assert!(verdict.equal() && verdict.error().is_none());
        assert_eq!(verdict.sentence(), "equal: 64 partitions on 3 members");
        (0..10).for_each(|partition| verdict.not_compared.note("b", "it is down", PartitionId(partition)));
        let code = |verdict: &Verdict| verdict.error().map(|error| error.code());
        assert_eq!((verdict.equal(), code(&verdict)), (false, Some(ErrorCode::Unavailable)));
        assert_eq!(
            verdict.sentence(),
            "no difference found, but NOT ALL COMPARED: 64 partitions on 3 members\n  \
             not compared: b in partition 0, 1, 2, 3, 4, 5, 6, 7 and 2 more: it is down"
        );
        assert_eq!(verdict.json()["not_compared"][0]["partitions"][9], 9);
        verdict.first_difference = Some(Difference {
            partition: PartitionId(3),
            log_index: 7,
            key: None,
            members: BTreeMap::from([("a".to_owned(), Some("1".to_owned())), ("c".to_owned(), None)]),
        });
        assert_eq!((verdict.equal(), code(&verdict)), (false, Some(ErrorCode::StatesDiffer)));
    }

    #[test]
    fn the_first_row_that_differs_is_found() {
        let difference = |a: &[_], b: &[_]| {
            let pages = BTreeMap::from([("a".to_owned(), page(a)), ("b".to_owned(), page(b))]);
            first_difference_of(&pages)
                .map(|(key, members)| (key, members["a"].clone(), members["b"].clone()))
        };
        let hex = |text: &str| Some(data_encoding::HEXLOWER.encode(text.as_bytes()));
        assert_eq!(difference(&[("k", "1"), ("l", "2")], &[("k", "1"), ("l", "2")]), None);
        assert_eq!(difference(&[("k", "1")], &[("k", "2")]), Some(("k".into(), hex("1"), hex("2"))));
        assert_eq!(difference(&[("k", "1")], &[("k", "1"), ("l", "2")]), Some(("l".into(), None, hex("2"))));
        assert_eq!(difference(&[("j", "1"), ("k", "1")], &[("k", "1")]), Some(("j".into(), hex("1"), None)));
    }
}
