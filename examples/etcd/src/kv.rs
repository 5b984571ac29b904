//! The KV service: ranges, puts, deletions and transactions.
//!
//! A write cannot be rolled back, so everything that can refuse a request is checked before its first change.

use std::{cmp::Ordering, collections::BTreeSet};

use bytes::Bytes;

use crate::{
    error::{Error, Result},
    mvcc::{Change, Mvcc},
    proto::*,
};

/// The default of etcd's `--max-txn-ops`.
const TXN_OPS_MAX: usize = 128;

/// The branches that a transaction and its nested ones take. All comparisons see the state before the transaction.
struct Plan {
    succeeded: bool,
    nested: Vec<Plan>,
}

impl Mvcc {
    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        validate_range(request)?;
        self.check_revision(request.revision)?;
        let revision = if request.revision > 0 { request.revision } else { self.meta.revision };
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let (target, order) = (request.sort_target(), request.sort_order());
        let within = |value, min, max| (min == 0 || value >= min) && (max == 0 || value <= max);
        // In the order of the index, one key beyond the limit is enough to set `more`.
        let needs_all = target != SortTarget::Key || order == SortOrder::Descend;
        let (mut found, mut count) = (Vec::new(), 0);
        self.visit((&request.key, &request.range_end), revision, |change| {
            count += 1;
            if !request.count_only
                && (needs_all || found.len() <= limit)
                && within(change.kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
                && within(change.kv.create_revision, request.min_create_revision, request.max_create_revision)
            {
                found.push(change);
            }
        })?;
        if target == SortTarget::Value {
            for change in &mut found {
                change.kv = self.with_value(change)?;
            }
        }
        found.sort_by(|Change { kv: a, .. }, Change { kv: b, .. }| {
            let ordering = match target {
                SortTarget::Key => a.key.cmp(&b.key),
                SortTarget::Version => a.version.cmp(&b.version),
                SortTarget::Create => a.create_revision.cmp(&b.create_revision),
                SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
                SortTarget::Value => a.value.cmp(&b.value),
            };
            if order == SortOrder::Descend { ordering.reverse() } else { ordering }
        });
        let more = found.len() > limit;
        let kvs = found.into_iter().take(limit).map(|change| match request.keys_only {
            true => Ok(KeyValue { value: Bytes::new(), ..change.kv }),
            false => self.with_value(&change),
        });
        Ok(RangeResponse { header: self.header(), kvs: kvs.collect::<Result<_>>()?, more, count })
    }

    fn check_revision(&self, revision: i64) -> Result<()> {
        Error::FutureRevision.unless(revision <= self.meta.revision)?;
        Error::Compacted.unless(revision <= 0 || revision >= self.meta.compacted)
    }

    pub(crate) fn put_key(&mut self, request: PutRequest) -> Result<PutResponse> {
        validate_put(&request)?;
        self.check_put(&request)?;
        self.execute_put(request)
    }

    fn check_put(&self, request: &PutRequest) -> Result<()> {
        let needs_key = request.ignore_value || request.ignore_lease;
        Error::LeaseNotFound.unless(request.lease == 0 || self.lease(request.lease)?.is_some())?;
        Error::KeyNotFound.unless(!needs_key || self.latest(&request.key)?.is_some_and(|it| it.is_put()))
    }

    fn execute_put(&mut self, request: PutRequest) -> Result<PutResponse> {
        let PutRequest { key, mut value, mut lease, prev_kv, ignore_value, ignore_lease } = request;
        let latest = self.latest(&key)?;
        let previous = latest.as_ref().filter(|it| it.is_put() && (prev_kv || ignore_value || ignore_lease));
        let previous = previous.map(|change| self.with_value(change)).transpose()?;
        if let Some(previous) = &previous {
            value = if ignore_value { previous.value.clone() } else { value };
            lease = if ignore_lease { previous.lease } else { lease };
        }
        self.put(latest.as_ref(), key, value, lease);
        Ok(PutResponse { header: self.header(), prev_kv: previous.filter(|_| prev_kv) })
    }

    pub(crate) fn delete_range(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        Error::EmptyKey.unless(!request.key.is_empty())?;
        let (found, mut prev_kvs) = (self.current(&request.key, &request.range_end)?, Vec::new());
        for change in &found {
            if request.prev_kv {
                prev_kvs.push(self.with_value(change)?);
            }
            self.delete(change);
        }
        Ok(DeleteRangeResponse { header: self.header(), deleted: found.len() as i64, prev_kvs })
    }

    pub(crate) fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse> {
        validate_txn(request, TXN_OPS_MAX)?;
        written_keys(&request.success).and(written_keys(&request.failure))?;
        let response = self.execute_txn(request, self.plan(request)?)?;
        Ok(TxnResponse { header: self.header(), ..response })
    }

    /// A transaction that has [only ranges](TxnRequest::only_ranges), and so needs no log entry.
    pub(crate) fn read_only_txn(&self, request: &TxnRequest) -> Result<TxnResponse> {
        validate_txn(request, TXN_OPS_MAX)?;
        let succeeded = self.plan(request)?.succeeded;
        let responses = ops(request.branch(succeeded)).map(|op| match op {
            Op::Range(range) => Ok(ResponseOp { response: Some(OpResponse::Range(self.range(range)?)) }),
            _ => Err(Error::Malformed),
        });
        Ok(TxnResponse { header: self.header(), succeeded, responses: responses.collect::<Result<_>>()? })
    }

    fn plan(&self, request: &TxnRequest) -> Result<Plan> {
        let mut plan = Plan { succeeded: true, nested: Vec::new() };
        for compare in &request.compare {
            plan.succeeded = plan.succeeded && self.holds(compare)?;
        }
        for op in ops(request.branch(plan.succeeded)) {
            match op {
                Op::Range(range) => self.check_revision(range.revision)?,
                Op::Put(put) => self.check_put(put)?,
                Op::DeleteRange(_) => {}
                Op::Txn(txn) => plan.nested.push(self.plan(txn)?),
            }
        }
        Ok(plan)
    }

    /// Whether a comparison holds for all keys of its range. A missing key has zeros, and no value to compare.
    fn holds(&self, compare: &Compare) -> Result<bool> {
        let mut found = self.current(&compare.key, &compare.range_end)?;
        if found.is_empty() {
            if compare.target() == CompareTarget::Value {
                return Ok(false);
            }
            found.push(Change::default());
        }
        found.iter().try_fold(true, |all, change| {
            let ordering = match compare.target() {
                CompareTarget::Version => change.kv.version.cmp(&compare.version),
                CompareTarget::Create => change.kv.create_revision.cmp(&compare.create_revision),
                CompareTarget::Mod => change.kv.mod_revision.cmp(&compare.mod_revision),
                CompareTarget::Value => self.with_value(change)?.value.cmp(&compare.value),
                CompareTarget::Lease => change.kv.lease.cmp(&compare.lease),
            };
            let holds = match compare.result() {
                CompareResult::Equal => Ordering::is_eq,
                CompareResult::Greater => Ordering::is_gt,
                CompareResult::Less => Ordering::is_lt,
                CompareResult::NotEqual => Ordering::is_ne,
            };
            Ok(all && holds(ordering))
        })
    }

    fn execute_txn(&mut self, request: &TxnRequest, plan: Plan) -> Result<TxnResponse> {
        let (mut nested, mut responses) = (plan.nested.into_iter(), Vec::new());
        for op in ops(request.branch(plan.succeeded)) {
            let response = match op {
                Op::Range(range) => OpResponse::Range(self.range(range)?),
                Op::Put(put) => OpResponse::Put(self.execute_put(put.clone())?),
                Op::DeleteRange(delete) => OpResponse::DeleteRange(self.delete_range(delete)?),
                Op::Txn(txn) => {
                    OpResponse::Txn(self.execute_txn(txn, nested.next().expect("it is planned"))?)
                }
            };
            responses.push(ResponseOp { response: Some(response) });
        }
        Ok(TxnResponse { header: ResponseHeader::default(), succeeded: plan.succeeded, responses })
    }
}

impl TxnRequest {
    fn branch(&self, succeeded: bool) -> &[RequestOp] {
        if succeeded { &self.success } else { &self.failure }
    }

    /// Whether all operations are ranges that meet a condition.
    pub(crate) fn only_ranges(&self, condition: impl Fn(&RangeRequest) -> bool) -> bool {
        ops(&self.success).chain(ops(&self.failure)).all(|op| matches!(op, Op::Range(it) if condition(it)))
    }
}

fn ops(branch: &[RequestOp]) -> impl Iterator<Item = &Op> {
    branch.iter().filter_map(|op| op.request.as_ref())
}

fn validate_range(request: &RangeRequest) -> Result<()> {
    Error::EmptyKey.unless(!request.key.is_empty())?;
    Error::InvalidSort.unless(
        SortOrder::try_from(request.sort_order).and(SortTarget::try_from(request.sort_target)).is_ok(),
    )
}

fn validate_put(request: &PutRequest) -> Result<()> {
    Error::EmptyKey.unless(!request.key.is_empty())?;
    Error::ValueProvided.unless(!request.ignore_value || request.value.is_empty())?;
    Error::LeaseProvided.unless(!request.ignore_lease || request.lease == 0)
}

fn validate_txn(request: &TxnRequest, ops_max: usize) -> Result<()> {
    let count = request.compare.len().max(request.success.len()).max(request.failure.len());
    Error::TooManyOps.unless(count <= ops_max)?;
    for Compare { key, result, target, .. } in &request.compare {
        Error::EmptyKey.unless(!key.is_empty())?;
        Error::Malformed
            .unless(CompareResult::try_from(*result).and(CompareTarget::try_from(*target)).is_ok())?;
    }
    request.success.iter().chain(&request.failure).try_for_each(|op| match &op.request {
        Some(Op::Range(range)) => validate_range(range),
        Some(Op::Put(put)) => validate_put(put),
        Some(Op::DeleteRange(delete)) => Error::EmptyKey.unless(!delete.key.is_empty()),
        Some(Op::Txn(txn)) => validate_txn(txn, ops_max - count),
        None => Err(Error::KeyNotFound),
    })
}

/// The keys that a branch may put, and the ranges that it may delete. It must not put a key twice, or put and delete it.
///
/// Like etcd, this overlooks ranges without an end, and deletions in a later nested transaction. Clients may rely on that.
fn written_keys(branch: &[RequestOp]) -> Result<(BTreeSet<&Bytes>, Vec<&DeleteRangeRequest>)> {
    let (mut puts, mut deletes) = (BTreeSet::new(), Vec::new());
    let mut add = |key, deletes: &[&DeleteRangeRequest]| {
        let covers = |it: &&DeleteRangeRequest| match it.range_end.is_empty() {
            true => it.key == key,
            false => (&it.key..&it.range_end).contains(&key),
        };
        Error::DuplicateKey.unless(puts.insert(key) && !deletes.iter().any(covers))
    };
    deletes.extend(ops(branch).filter_map(|op| if let Op::DeleteRange(it) = op { Some(it) } else { None }));
    for op in ops(branch) {
        if let Op::Txn(txn) = op {
            let (success, failure) = (written_keys(&txn.success)?, written_keys(&txn.failure)?);
            success.0.union(&failure.0).try_for_each(|key| add(*key, &deletes))?;
            deletes.extend(success.1.into_iter().chain(failure.1));
        }
    }
    ops(branch).try_for_each(|op| if let Op::Put(put) = op { add(&put.key, &deletes) } else { Ok(()) })?;
    Ok((puts, deletes))
}
