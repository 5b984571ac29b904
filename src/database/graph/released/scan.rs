//! Derives the rows of release 0.1 from the current layout.

use std::ops::ControlFlow;

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError, Visitor};

use super::{FIRST, HEAD, Head, IN, OUT, VERSION, block_row, end_row};
use crate::{
    content,
    cursor::Cursor,
    rows::{self, COUNTERS, KEY_PREFIX, SESSION, group_prefix},
    stored::{Later, Stored},
};

/// Visits all rows after a key, in order.
pub(crate) fn scan(
    view: &dyn ReadView,
    group: GroupId,
    after: Option<&[u8]>,
    visit: Visitor<'_>,
) -> Result<(), StoreError> {
    if content::plain(view, group, COUNTERS..=COUNTERS, after, visit)?.is_break() {
        return Ok(());
    }
    for table in [FIRST, HEAD, VERSION, OUT, IN] {
        // The key suffix of the last row, if it was in this table.
        let after = match after.and_then(|after| Some((rows::table_of(after)?, &after[KEY_PREFIX..]))) {
            Some((at, _)) if at > table => continue,
            Some((at, last)) if at == table => Some(last),
            _ => None,
        };
        let flow = match table {
            FIRST | HEAD => entities(view, group, table, after, visit),
            VERSION => versions(view, group, after, visit),
            _ => ends(view, group, table, after, visit),
        }?;
        if flow.is_break() {
            return Ok(());
        }
    }
    content::plain(view, group, SESSION..=u8::MAX, after, visit).map(|_| ())
}

/// The rows of a current table after a key suffix.
fn range_after(group: GroupId, table: u8, after: Option<&[u8]>) -> KeyRange {
    let range = KeyRange::prefix(&rows::key(group, table, &[]));
    match after {
        Some(after) => range.after(&rows::key(group, table, &[after])),
        None => range,
    }
}

/// Nodes and edges together, in the order of their identities.
pub(crate) struct Entities<'v> {
    view: &'v dyn ReadView,
    group: GroupId,
    nodes: Cursor<'v>,
    edges: Cursor<'v>,
}

impl<'v> Entities<'v> {
    /// Starts after an identity's digest.
    pub(crate) fn new(view: &'v dyn ReadView, group: GroupId, after: Option<&[u8]>) -> Self {
        let cursor = |table| Cursor::new(view, range_after(group, table, after));
        Self { view, group, nodes: cursor(rows::NODE), edges: cursor(rows::EDGE) }
    }

    pub(crate) fn next(&mut self) -> Result<Option<Stored>, StoreError> {
        let (node, edge) = (self.nodes.peek()?, self.edges.peek()?);
        let is_node = match (node, edge) {
            (None, None) => return Ok(None),
            (Some((node, _)), Some((edge, _))) => node[KEY_PREFIX..] < edge[KEY_PREFIX..],
            (node, None) | (node, _) => node.is_some(),
        };
        let next = if is_node { self.nodes.next()? } else { self.edges.next()? };
        let Some((key, row)) = next else { return Ok(None) };
        let identity = rows::parse_node_key(&key)?;
        let entity = if is_node {
            Stored::node(self.group, identity, |_| Ok(Some(row.clone())))?
        } else {
            let key = rows::out_key_of(self.group, identity, &row)?;
            Stored::edge_at(identity, key, |key| self.view.get(key))?
        };
        entity.ok_or(StoreError::Damaged("an edge that is missing")).map(Some)
    }
}

fn entities(
    view: &dyn ReadView,
    group: GroupId,
    table: u8,
    after: Option<&[u8]>,
    visit: Visitor<'_>,
) -> Result<ControlFlow<()>, StoreError> {
    let mut entities = Entities::new(view, group, after);
    while let Some(entity) = entities.next()? {
        let row = if table == FIRST {
            let (index, block) = entity.first(view)?;
            block_row(entity.head.kind(), index, &block)
        } else {
            let Some(head) = Head::of(&entity.head) else { continue };
            head.encode()
        };
        if visit(&rows::key(group, table, &[entity.identity.digest()]), &row).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

fn versions(
    view: &dyn ReadView,
    group: GroupId,
    after: Option<&[u8]>,
    visit: Visitor<'_>,
) -> Result<ControlFlow<()>, StoreError> {
    let mut places = Cursor::new(view, range_after(group, rows::VERSION, after));
    while let Some((key, place)) = places.next()? {
        let Later { kind, index, block } = Later::at(view, group, &place)?;
        let version = rows::parse_node_key(&key)?;
        let row = block_row(kind, index, &block);
        if visit(&rows::key(group, VERSION, &[version.digest()]), &row).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Edges that are not deleted, by one of their ends.
fn ends(
    view: &dyn ReadView,
    group: GroupId,
    table: u8,
    after: Option<&[u8]>,
    visit: Visitor<'_>,
) -> Result<ControlFlow<()>, StoreError> {
    let (mut flow, mut failure) = (ControlFlow::Continue(()), None);
    let today = if table == OUT { rows::OUT } else { rows::IN };
    let other = |row: &[u8]| {
        if table == OUT {
            let head = rows::Head::parse(row)?;
            let target = head.target.ok_or(StoreError::Damaged("an edge"))?;
            return Ok((target, head.deleted));
        }
        rows::parse_in_row(row)
    };
    view.scan(&range_after(group, today, after), Order::Ascending, &mut |key, row| {
        flow = match other(row) {
            Ok((_, true)) => ControlFlow::Continue(()),
            Ok((other, false)) => {
                let key = [&group_prefix(group)[..], &[table], &key[KEY_PREFIX..]].concat();
                visit(&key, &end_row(&other))
            }
            Err(error) => {
                failure = Some(error);
                ControlFlow::Break(())
            }
        };
        flow
    })?;
    failure.map_or(Ok(flow), Err)
}
