//! Membership filters, which tell what a partition does not hold: values of the properties in seeks, and targets of its edges.
//!
//! Such reads go to every partition, and nearly all have nothing. A membership filter keeps a four-byte fingerprint of each hash that
//! has index rows, live or retired. Readers fill it, a range of rows each, while batches add theirs; it is used once all rows were read. While values
//! are few it also names their nodes, so that the one partition which has a value need not scan for it.

use kotoba_base::{
    hashed::{HashMap, HashSet},
    limits::{LABEL_BYTES_MAX, NAMED_VALUES_MAX, SIFTED_VALUES_MAX},
};
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, ReadView, StoreError};

use super::{read_some, shorter};
use crate::{
    model::block::Identity,
    read::mvcc::{Filter, ReadOp},
    state::{
        index,
        rows::{self, IN, KEY_PREFIX, RETIRED, VALUED, label_part},
    },
};

/// Membership filters of one partition.
const MEMBERSHIP_FILTERS_MAX: usize = 64;
/// Rows that one reader adds to a membership filter.
const ROWS_AT_ONCE: usize = 2048;

#[derive(Debug, Default)]
pub(super) struct MembershipFilters(Vec<MembershipFilter>);

#[derive(Debug)]
struct MembershipFilter {
    /// The key prefix of the covered rows. A hash follows it.
    prefix: Vec<u8>,
    /// The fingerprints. `None`: there were too many.
    fingerprints: Option<HashSet<u32>>,
    /// The node of each fingerprint, if it has only one. `None`: there were too many, or the subject is not a property.
    nodes: Option<HashMap<u32, Option<Identity>>>,
    unread: Option<KeyRange>,
}

/// Rows that a membership filter has not read yet.
#[derive(Debug)]
pub(super) struct PendingScan {
    place: usize,
    prefix: Vec<u8>,
    range: KeyRange,
}

/// The first rows of a [`PendingScan`] range, once read.
#[derive(Debug)]
pub(super) struct ScannedRows {
    place: usize,
    rows: Vec<(u32, Identity)>,
    unread: Option<KeyRange>,
}

/// What a membership filter covers.
#[derive(Clone, Copy)]
enum Subject<'q> {
    Targets,
    Property(&'q str),
}

fn fingerprint(hash: &[u8]) -> u32 {
    hash.first_chunk().map_or(0, |fingerprint| u32::from_le_bytes(*fingerprint))
}

/// The fingerprint of an index row, and the identity that its key ends with.
fn row(key: &[u8], prefix_bytes: usize) -> (u32, Identity) {
    (fingerprint(&key[prefix_bytes..]), key.last_chunk().copied().unwrap_or_default())
}

/// The values of a filter that there are index rows for.
fn values(filter: &Filter) -> impl Iterator<Item = (Subject<'_>, u32)> {
    let indexed =
        filter.equal.iter().filter(|(name, _)| !filter.labels.is_empty() && name.len() <= LABEL_BYTES_MAX);
    indexed.map(|(name, value)| (Subject::Property(name), fingerprint(value)))
}

/// The membership filters that would help a read operation. Its node filters are nearly always alike.
fn subjects(operation: &ReadOp) -> Vec<Subject<'_>> {
    match operation {
        ReadOp::In(_) => vec![Subject::Targets],
        ReadOp::NodesLike(filters) => filters
            .first()
            .into_iter()
            .chain(filters.last())
            .flat_map(values)
            .map(|(subject, _)| subject)
            .collect(),
        _ => Vec::new(),
    }
}

impl MembershipFilters {
    /// Starts the membership filters that would help. No batch may be in progress.
    pub(super) fn begin_for(&mut self, group: GroupId, operation: &ReadOp) {
        for subject in subjects(operation) {
            if self.place(subject).is_none() && self.0.len() < bound!(MEMBERSHIP_FILTERS_MAX) {
                let prefix = match subject {
                    Subject::Targets => rows::key(group, IN, &[]),
                    Subject::Property(name) => rows::key(group, VALUED, &[&label_part(name)]),
                };
                let unread = Some(KeyRange::prefix(&prefix));
                let nodes = matches!(subject, Subject::Property(_)).then(HashMap::default);
                self.0.push(MembershipFilter {
                    prefix,
                    fingerprints: Some(HashSet::default()),
                    nodes,
                    unread,
                });
            }
        }
    }

    /// For each filter or node of a read operation, whether it certainly has no rows.
    pub(super) fn lacking(&self, operation: &ReadOp) -> Vec<bool> {
        match operation {
            ReadOp::In(ends) => {
                ends.nodes.iter().map(|node| self.lack(Subject::Targets, fingerprint(node))).collect()
            }
            ReadOp::NodesLike(filters) => filters.iter().map(|filter| self.lack_like(filter)).collect(),
            _ => Vec::new(),
        }
    }

    /// Whether all filters or nodes of a read operation certainly have no rows.
    pub(super) fn lack_all(&self, operation: &ReadOp) -> bool {
        match operation {
            ReadOp::In(ends) => ends.nodes.iter().all(|node| self.lack(Subject::Targets, fingerprint(node))),
            ReadOp::NodesLike(filters) => filters.iter().all(|filter| self.lack_like(filter)),
            _ => false,
        }
    }

    /// The only node that has ever had one of a filter's values, where that is known.
    pub(super) fn only(&self, filter: &Filter) -> Option<Identity> {
        values(filter)
            .find_map(|(subject, fingerprint)| *self.whole(subject)?.nodes.as_ref()?.get(&fingerprint)?)
    }

    /// Whether an operation would add rows to a membership filter.
    pub(super) fn would_read(&self, operation: &ReadOp) -> bool {
        let has_room = self.0.len() < bound!(MEMBERSHIP_FILTERS_MAX);
        subjects(operation)
            .into_iter()
            .any(|subject| self.place(subject).map_or(has_room, |place| self.0[place].unread.is_some()))
    }

    /// The rows to read next, to help operations like this one.
    pub(super) fn unread_for(&self, operation: &ReadOp) -> Option<PendingScan> {
        subjects(operation).into_iter().find_map(|subject| {
            let place = self.place(subject)?;
            let MembershipFilter { prefix, unread, .. } = &self.0[place];
            Some(PendingScan { place, prefix: prefix.clone(), range: unread.clone()? })
        })
    }

    pub(super) fn take(&mut self, scanned: &ScannedRows) {
        let own = &mut self.0[scanned.place];
        own.unread = shorter(own.unread.as_ref(), scanned.unread.as_ref());
        self.add(scanned.place, &scanned.rows);
    }

    /// Notes a written row. One that a batch both adds and retires comes only as a retired row.
    pub(super) fn note(&mut self, key: &[u8]) {
        let table_at = match rows::table_of(key) {
            Some(IN | VALUED) => KEY_PREFIX - 1,
            Some(RETIRED) if !mutant!(FilterMissesShortLivedValue) => KEY_PREFIX,
            _ => return,
        };
        let rest = |own: &MembershipFilter| key[table_at..].strip_prefix(&own.prefix[KEY_PREFIX - 1..]);
        if let Some((place, rest)) =
            self.0.iter().enumerate().find_map(|(place, own)| Some((place, rest(own)?)))
        {
            self.add(place, &[row(rest, 0)]);
        }
    }

    fn add(&mut self, place: usize, new: &[(u32, Identity)]) {
        let named: usize = self.0.iter().filter_map(|own| own.nodes.as_ref()).map(HashMap::len).sum();
        let held: usize = self.0.iter().filter_map(|own| own.fingerprints.as_ref()).map(HashSet::len).sum();
        let own = &mut self.0[place];
        match &mut own.nodes {
            Some(nodes) if named + new.len() <= bound!(NAMED_VALUES_MAX, 2) => {
                for &(fingerprint, node) in new {
                    nodes
                        .entry(fingerprint)
                        .or_insert(Some(node))
                        .take_if(|known| *known != node && !mutant!(ValueMapKeepsFirstNode));
                }
            }
            nodes => *nodes = None,
        }
        match &mut own.fingerprints {
            Some(fingerprints) if held + new.len() <= bound!(SIFTED_VALUES_MAX, 4) => {
                new.iter().for_each(|(fingerprint, _)| _ = fingerprints.insert(*fingerprint));
            }
            _ => (own.fingerprints, own.nodes, own.unread) = (None, None, None),
        }
    }

    pub(super) fn lack_like(&self, filter: &Filter) -> bool {
        values(filter).any(|(subject, fingerprint)| self.lack(subject, fingerprint))
    }

    fn lack(&self, subject: Subject<'_>, fingerprint: u32) -> bool {
        self.whole(subject)
            .and_then(|own| own.fingerprints.as_ref())
            .is_some_and(|fingerprints| !fingerprints.contains(&fingerprint))
    }

    fn whole(&self, subject: Subject<'_>) -> Option<&MembershipFilter> {
        self.place(subject).map(|place| &self.0[place]).filter(|own| own.unread.is_none())
    }

    fn place(&self, subject: Subject<'_>) -> Option<usize> {
        self.0.iter().position(|own| match (subject, &own.prefix[KEY_PREFIX - 1..]) {
            (Subject::Targets, [IN]) => true,
            (Subject::Property(name), [VALUED, _, _, own @ ..]) => own == name.as_bytes(),
            _ => false,
        })
    }
}

impl PendingScan {
    /// Continues the scan, in a view that is no older than the membership filter.
    pub(super) fn read(&self, view: &dyn ReadView) -> Result<ScannedRows, StoreError> {
        let (mut rows, mut range) = (Vec::new(), self.range.clone());
        // Retired rows come last, so a row that moves meanwhile is met there.
        let unread = loop {
            let table = rows::table_of(&range.start);
            let prefix_bytes = self.prefix.len() + usize::from(table == Some(RETIRED));
            let unread =
                read_some(view, &range, bound!(ROWS_AT_ONCE), |key, _| rows.push(row(key, prefix_bytes)))?;
            if unread.is_some() || table != Some(VALUED) || mutant!(FilterOmitsRetiredRows) {
                break unread;
            }
            range = KeyRange::prefix(&index::retired(&self.prefix));
        };
        Ok(ScannedRows { place: self.place, rows, unread })
    }
}
