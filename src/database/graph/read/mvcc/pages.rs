//! Reads the rows of a scan, a page at a time. For an index those include the rows that were retired after the reader's timestamp.

use std::{collections::BTreeSet, ops::ControlFlow};

use bytes::Bytes;
use kotoba_store::graph_store::{KeyRange, Order, StoreError};

use crate::{
    Cid,
    model::block::Identity,
    read::mvcc::executor::{Executor, ROWS_AT_ONCE},
    state::{
        index,
        rows::{self, LABELLED, NODE},
    },
};

/// Retired rows beyond which a reader scans the nodes: they are sorted by timestamp, so each response has to read them all.
const RETIRED_MAX: usize = 4096;

/// Where the rows of a scan come from.
pub(crate) enum Source {
    /// The scan's own range, and the index rows of these further nodes.
    Range(BTreeSet<Identity>),
    /// The index rows of just these nodes.
    Candidates(BTreeSet<Identity>),
    /// All nodes, as if each had an index row.
    Nodes,
}

/// Rows in key order. An index row is empty, or has its node's row.
pub(crate) struct Page {
    pub(crate) rows: Vec<(Vec<u8>, Bytes)>,
    pub(crate) is_last: bool,
}

impl Executor<'_> {
    /// `rarest` is the prefix itself, or that of a value with less than a page of rows which all results have too.
    pub(crate) fn source_of(&self, of: u32, prefix: &[u8], rarest: &[u8]) -> Result<Source, StoreError> {
        if let Some(Some(node)) = self.hints.only.get(of as usize) {
            return Ok(Source::Candidates([*node].into()));
        }
        let mut nodes = BTreeSet::new();
        if rows::is_of_index(rarest) && !self.hints.sees_all && !mutant!(SeekOmitsRetiredRows) {
            let retired = index::retired_since(rarest, self.request.timestamp);
            if !self.add_nodes(&retired, bound!(RETIRED_MAX, 2), &mut nodes)? {
                return Ok(Source::Nodes);
            }
        }
        if rarest == prefix {
            return Ok(Source::Range(nodes));
        }
        self.add_nodes(&KeyRange::prefix(rarest), usize::MAX, &mut nodes)?;
        Ok(Source::Candidates(nodes))
    }

    /// Adds the nodes of index rows. Returns false if the range has more than `limit` rows.
    fn add_nodes(
        &self,
        range: &KeyRange,
        limit: usize,
        nodes: &mut BTreeSet<Identity>,
    ) -> Result<bool, StoreError> {
        let mut count = 0;
        self.view.scan(range, Order::Ascending, &mut |key, _| {
            nodes.extend(key.last_chunk());
            count += 1;
            if count <= limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(count <= limit)
    }

    /// The first rows of a range within a prefix.
    pub(crate) fn page(&self, source: &Source, prefix: &[u8], range: &KeyRange) -> Result<Page, StoreError> {
        let (mut page, nodes) = match source {
            Source::Range(nodes) => (self.read_page(range, <[u8]>::to_vec)?, nodes),
            Source::Candidates(nodes) => (Page { rows: Vec::new(), is_last: true }, nodes),
            Source::Nodes => {
                let table = rows::key(self.group, NODE, &[]);
                let start = [&table[..], &range.start[prefix.len()..]].concat();
                let range = KeyRange { start, ..KeyRange::prefix(&table) };
                return self.read_page(&range, |key| [prefix, &key[table.len()..]].concat());
            }
        };
        if !nodes.is_empty() {
            let end = page.rows.last().filter(|_| !page.is_last).map(|(key, _)| key.clone());
            let keys = nodes.iter().map(|node| [prefix, node].concat());
            let keys = keys.filter(|key| *key >= range.start && end.as_ref().is_none_or(|end| key < end));
            page.rows.extend(keys.map(|key| (key, Bytes::new())));
            page.rows.sort();
            page.rows.dedup();
        }
        if rows::table_of(prefix) == Some(LABELLED) {
            self.fetch_nodes(&mut page.rows)?;
        }
        Ok(page)
    }

    fn read_page(&self, range: &KeyRange, key_of: impl Fn(&[u8]) -> Vec<u8>) -> Result<Page, StoreError> {
        let (mut page, mut bytes) = (Page { rows: Vec::new(), is_last: true }, 0);
        self.view.scan(range, Order::Ascending, &mut |key, row| {
            page.rows.push((key_of(key), Bytes::copy_from_slice(row)));
            bytes += row.len();
            page.is_last = page.rows.len() < bound!(ROWS_AT_ONCE) && bytes < self.quota.page_bytes;
            if page.is_last { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(page)
    }

    /// Replaces the empty rows of a label index by the nodes' rows. Both have the same order, and skipping a row costs a tenth of a
    /// seek, so the scan goes on while enough of the nodes have the label.
    fn fetch_nodes(&self, page: &mut [(Vec<u8>, Bytes)]) -> Result<(), StoreError> {
        const PASSED_MAX: usize = 8;
        let first =
            page.first().and_then(|(key, _)| key.last_chunk()).filter(|_| page.len() > bound!(PASSED_MAX));
        let Some(first) = first.map(|node| rows::node_key(self.group, Cid::from_digest(*node))) else {
            return Ok(());
        };
        let range = KeyRange { start: first, ..KeyRange::prefix(&rows::key(self.group, NODE, &[])) };
        let (mut fetched, mut passed, mut bytes) = (0, 0, 0);
        self.view.scan(&range, Order::Ascending, &mut |key, row| {
            if page[fetched].0.last_chunk::<32>() == key.last_chunk() {
                page[fetched].1 = Bytes::copy_from_slice(row);
                fetched += 1;
            }
            (passed, bytes) = (passed + 1, bytes + row.len());
            let goes_on = fetched < page.len()
                && passed <= bound!(PASSED_MAX) * (fetched + 2)
                && bytes < self.quota.page_bytes;
            if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
    }
}
