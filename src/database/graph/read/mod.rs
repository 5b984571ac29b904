//! Reads of one group's graph, from the store or a view. The functions here read the latest state, and `mvcc` reads at a timestamp.
//!
//! An edge is stored with its source, whose generation is checked here. The target may be in another group, so the caller must check that
//! [`EdgeEnds::target_generation`] is the target's [`live_generation_of`].

#[doc(hidden)]
pub mod closed;
#[doc(hidden)]
pub mod conflict;
#[doc(hidden)]
pub mod feed;
#[doc(hidden)]
pub mod mvcc;
#[doc(hidden)]
pub mod read_set;
#[doc(hidden)]
pub mod target;
#[doc(hidden)]
pub mod validation;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use bytes::Bytes;
use kotoba_base::limits::LABEL_BYTES_MAX;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};

use crate::{
    Block, Cid, EdgeBlock, Generation, Kind, Marks, NodeBlock, Properties, Value,
    model::dag_cbor,
    state::{
        cursor::Cursor,
        keys,
        rows::{self, EDGE, FarEnd, Head, IN, KEY_PREFIX, NODE, OUT, VERSION, label_part},
        shared_values,
        stored::{Stored, later_block},
    },
};

/// The current state of a node or an edge.
#[derive(Clone, Debug, PartialEq)]
pub struct Entity {
    /// Its identity.
    pub cid: Cid,
    /// Its current version; its identity while there is only the first.
    pub version: Cid,
    /// Whether it is deleted, or is an edge whose source's generation has ended.
    pub deleted: bool,
    /// Its generation.
    pub generation: Generation,
    /// Its kind, with its key or endpoints.
    pub detail: Detail,
    /// All its properties; none while deleted.
    pub properties: Properties,
    /// The log position of the current version.
    pub index: Index,
}

/// The fields specific to a node or an edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Detail {
    /// A node.
    Node {
        /// The key of its first block.
        key: Option<String>,
    },
    /// An edge.
    Edge(EdgeEnds),
}

/// An edge's label and endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeEnds {
    /// The edge's type.
    pub label: String,
    /// The source node.
    pub source: Cid,
    /// The target node.
    pub target: Cid,
    /// The source's generation.
    pub source_generation: Generation,
    /// The target's generation.
    pub target_generation: Generation,
}

impl Entity {
    /// Node or edge.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self.detail {
            Detail::Node { .. } => Kind::Node,
            Detail::Edge(_) => Kind::Edge,
        }
    }
}

/// An edge as seen from one of its ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeRef {
    /// The edge's identity.
    pub edge: Cid,
    /// Its label and endpoints.
    pub ends: EdgeEnds,
}

/// One version of an entity.
#[derive(Clone, Debug, PartialEq)]
pub struct VersionRecord {
    /// The CID of its block.
    pub version: Cid,
    /// Whether it is a tombstone.
    pub deleted: bool,
    /// Its generation.
    pub generation: Generation,
    /// All properties after the change.
    pub properties: Properties,
    /// The log index that wrote it.
    pub index: Index,
}

/// The start and the limits of a paged read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The opaque cursor from the previous page, or `None` to begin.
    pub after: Option<Vec<u8>>,
    /// The most items to return.
    pub limit: usize,
    /// The most rows to examine. A selective read may return fewer than `limit` items before the end.
    pub examine: usize,
    /// The approximate limit on the bytes of properties or edges. Every page but the last has at least one item, however large.
    pub bytes: usize,
}

impl Page {
    /// The first page, with at most `limit` items.
    #[must_use]
    pub fn first(limit: usize) -> Self {
        Self { after: None, limit, examine: usize::MAX, bytes: usize::MAX }
    }
}

/// The size that a page counts for an edge without its label and properties: about two CIDs as text.
pub const EDGE_BYTES: usize = 150;

/// A page of items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageOf<T> {
    /// The items, in key order.
    pub items: Vec<T>,
    /// Where the next page begins; `None`: there is none.
    pub resume: Option<Vec<u8>>,
}

/// Whether this group holds the block, and so its entity. The CID of an edge or a version does not reveal its partition, so every node is
/// asked for its groups. Only collection and erasure turn the result false.
///
/// # Errors
/// If the store fails.
pub fn contains(view: &impl ReadView, group: GroupId, cid: Cid) -> Result<bool, StoreError> {
    for table in [NODE, EDGE, VERSION] {
        if view.get(&rows::key(group, table, &[cid.digest()]))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The group among these that holds the block.
///
/// # Errors
/// If the store fails.
pub fn locate(
    view: &impl ReadView,
    groups: impl IntoIterator<Item = GroupId>,
    cid: Cid,
) -> Result<Option<GroupId>, StoreError> {
    for group in groups {
        if contains(view, group, cid)? {
            return Ok(Some(group));
        }
    }
    Ok(None)
}

/// The bytes of a block: first blocks and versions alike.
///
/// # Errors
/// If the store fails.
pub fn block(view: &impl ReadView, group: GroupId, cid: Cid) -> Result<Option<Bytes>, StoreError> {
    if let Some(entity) = Stored::any(view, group, cid)? {
        return (!entity.head.is_truncated).then(|| entity.first(view).map(|(_, block)| block)).transpose();
    }
    let place = view.get(&rows::version_key(group, cid))?;
    place.map(|place| later_block(view, group, &place)).transpose()
}

/// What to return for an entity whose first block was collected or erased, or was never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfTruncated {
    /// No block.
    Nothing,
    /// A block with the entity's key, and an edge's label and endpoints. It has no properties, so its CID is not the identity.
    Outline,
}

/// Like [`block`], with a choice for truncated entities.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn block_or(
    view: &impl ReadView,
    group: GroupId,
    cid: Cid,
    truncated: IfTruncated,
) -> Result<Option<Bytes>, StoreError> {
    let found = block(view, group, cid)?;
    if found.is_some() || truncated == IfTruncated::Nothing {
        return Ok(found);
    }
    let Some(Stored { key, head, .. }) = Stored::any(view, group, cid)? else { return Ok(None) };
    let outline = match head.target {
        None => NodeBlock { key: head.key, properties: Properties::new() }.encode(),
        Some(FarEnd { node: target, source_generation, target_generation }) => {
            let (source, label, _) = rows::parse_edge_key(&key)?;
            let (label, properties) = (label.to_owned(), Properties::new());
            EdgeBlock { label, source, target, source_generation, target_generation, properties }
                .encode_with(&Marks { edge_key: head.key, ..Marks::default() })
        }
    };
    outline.map(Some).map_err(|_| StoreError::Damaged("an entity"))
}

/// An entity by its identity, or `None` if the group does not have it.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn entity(view: &impl ReadView, group: GroupId, identity: Cid) -> Result<Option<Entity>, StoreError> {
    let Some(Stored { key, head, block, .. }) = Stored::any(view, group, identity)? else { return Ok(None) };
    let mut entity = entity_of(&key, head, &block)?;
    if let Detail::Edge(ends) = &entity.detail {
        entity.deleted |= !lives(view, group, ends.source, ends.source_generation)?;
    }
    Ok(Some(entity))
}

/// The generation of a live node. `None` if it does not exist, is deleted or is an edge.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn live_generation_of(
    view: &impl ReadView,
    group: GroupId,
    node: Cid,
) -> Result<Option<Generation>, StoreError> {
    let row = view.get(&rows::node_key(group, node))?;
    row.map_or(Ok(None), |row| Head::parse(&row).map(|head| head.living()))
}

/// Whether a generation that a node of this group has begun is still live. Cheaper than [`live_generation_of`].
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn lives(
    view: &impl ReadView,
    group: GroupId,
    node: Cid,
    generation: Generation,
) -> Result<bool, StoreError> {
    Ok(known_generation(view, group, node)? == generation)
}

/// The generation of a node that is known to be stored, or [`Generation::NONE`] while it is deleted.
fn known_generation(view: &dyn ReadView, group: GroupId, node: Cid) -> Result<Generation, StoreError> {
    let ended = view.get(&rows::cid_key(group, rows::ENDED, node))?;
    ended.map_or(Ok(Generation::FIRST), |row| rows::parse_ended_row(&row))
}

/// The number of nodes from which one scan of the ended generations is cheaper than a lookup for each.
#[cfg(any(feature = "node", test))]
const SCAN_NODES_MIN: usize = 32;

/// [`lives`] for several nodes. Usually few nodes were ever deleted, and then one scan of those replaces the lookups.
#[cfg(any(feature = "node", test))]
#[doc(hidden)]
pub fn are_generations_live(
    view: &dyn ReadView,
    group: GroupId,
    wanted: &[(Cid, u64)],
) -> Result<Vec<bool>, StoreError> {
    let one_by_one = || {
        wanted.iter().map(|&(node, generation)| lives(&view, group, node, Generation(generation))).collect()
    };
    if wanted.len() < SCAN_NODES_MIN {
        return one_by_one();
    }
    let (all, page) = (KeyRange::prefix(&rows::key(group, rows::ENDED, &[])), Page::first(wanted.len()));
    let generation =
        |key: &[u8], row: &[u8]| Ok(Some((rows::parse_node_key(key)?, rows::parse_ended_row(row)?)));
    let PageOf { items: ended, resume: None } =
        scan(view, &all, None, &mut PageBudget::of(&page), |_| 0, generation)?
    else {
        return one_by_one();
    };
    let now = |node| {
        ended.binary_search_by_key(node, |&(node, _)| node).map_or(Generation::FIRST, |at| ended[at].1)
    };
    Ok(wanted.iter().map(|(node, generation)| now(node) == Generation(*generation)).collect())
}

/// All retained versions of an entity, oldest first, or `None` if the group does not have it.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn history(
    view: &impl ReadView,
    group: GroupId,
    identity: Cid,
) -> Result<Option<Vec<VersionRecord>>, StoreError> {
    Ok(history_page(view, group, identity, 0, usize::MAX)?.map(|page| page.versions))
}

/// Consecutive versions of an entity.
#[derive(Debug)]
#[doc(hidden)]
pub struct HistoryPage<T> {
    pub versions: Vec<T>,
    /// How many versions the entity has.
    pub total: u64,
}

/// About `bytes` of the versions after the first `skip`. The others are counted, not decoded.
#[doc(hidden)]
pub fn history_page(
    view: &dyn ReadView,
    group: GroupId,
    identity: Cid,
    skip: u64,
    mut bytes: usize,
) -> Result<Option<HistoryPage<VersionRecord>>, StoreError> {
    let Some(entity) = Stored::any(view, group, identity)? else { return Ok(None) };
    let mut page = HistoryPage { versions: Vec::new(), total: 0 };
    let mut note = |index: Index, block: &dyn Fn() -> Result<Bytes, StoreError>| -> Result<(), StoreError> {
        page.total += 1;
        if page.total <= skip || bytes == 0 {
            return Ok(());
        }
        let block = &block()?;
        bytes = bytes.saturating_sub(block.len());
        let version = Cid::of(block);
        let (deleted, generation, properties) = match decode(block)? {
            Block::Version(block) => (block.deleted, block.generation, block.properties),
            first => (false, Generation::FIRST, first.into_properties()),
        };
        page.versions.push(VersionRecord { version, deleted, generation, properties, index });
        Ok(())
    };
    if entity.head.version.is_some() {
        let (prefix, mut noted) = (rows::history_prefix(&entity.key), Ok(()));
        view.scan(&KeyRange::prefix(&prefix), Order::Ascending, &mut |key, row| {
            let block = |index| {
                shared_values::read(&entity.key, index, &Bytes::copy_from_slice(row), &mut |key| {
                    view.get(key)
                })
            };
            noted = rows::parse_history_key(key).and_then(|index| note(index, &|| Ok(block(index)?.1)));
            if noted.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        noted?;
    }
    note(entity.head.index, &|| Ok(entity.block.clone()))?;
    Ok(Some(page))
}

/// A node's outgoing edges, of one label or of any. Empty if the node is not live in this group.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn out_edges(
    view: &impl ReadView,
    group: GroupId,
    node: Cid,
    label: Option<&str>,
    page: &Page,
) -> Result<PageOf<EdgeRef>, StoreError> {
    let Some(generation) = live_generation_of(view, group, node)? else {
        return Ok(PageOf { items: Vec::new(), resume: None });
    };
    edges(view, group, OUT, Some((node, label)), page, |key, row| {
        let (source, label, edge) = rows::parse_edge_key(key)?;
        let head = Head::parse(row)?;
        let lives = head.target.filter(|target| !head.deleted && target.source_generation == generation);
        Ok(lives.map(|target| EdgeRef { edge, ends: ends(&target, label, source, target.node) }))
    })
}

/// A node's incoming edges that this group stores and whose sources are live.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn in_edges(
    view: &impl ReadView,
    group: GroupId,
    node: Cid,
    label: Option<&str>,
    page: &Page,
) -> Result<PageOf<EdgeRef>, StoreError> {
    edges(view, group, IN, Some((node, label)), page, |key, row| {
        let (target, label, edge) = rows::parse_edge_key(key)?;
        let (source, deleted) = rows::parse_in_row(row)?;
        let lives = !deleted && lives(view, group, source.node, source.source_generation)?;
        Ok(lives.then(|| EdgeRef { edge, ends: ends(&source, label, source.node, target) }))
    })
}

/// All edges of one label in this group whose sources are live.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn edges_by_label(
    view: &impl ReadView,
    group: GroupId,
    label: &str,
    page: &Page,
) -> Result<PageOf<EdgeRef>, StoreError> {
    let mut sources = Sources::new(view, group);
    edges(view, group, OUT, None, page, |key, row| {
        let (source, found, edge) = rows::parse_edge_key(key)?;
        if found != label {
            return Ok(None);
        }
        let head = Head::parse(row)?;
        let Some(target) = head.target.filter(|_| !head.deleted) else { return Ok(None) };
        let lives = sources.lives(source, target.source_generation)?;
        Ok(lives.then(|| EdgeRef { edge, ends: ends(&target, label, source, target.node) }))
    })
}

/// Scans edges by one endpoint.
fn edges(
    view: &dyn ReadView,
    group: GroupId,
    table: u8,
    of: Option<(Cid, Option<&str>)>,
    page: &Page,
    edge: impl FnMut(&[u8], &[u8]) -> Result<Option<EdgeRef>, StoreError>,
) -> Result<PageOf<EdgeRef>, StoreError> {
    if of.and_then(|(_, label)| label).is_some_and(|label| label.len() > LABEL_BYTES_MAX) {
        return Ok(PageOf { items: Vec::new(), resume: None });
    }
    // A cursor from the previous release names another table.
    let after = page
        .after
        .as_deref()
        .map(|key| rows::key(group, table, &[key.get(KEY_PREFIX..).unwrap_or_default()]));
    scan(view, &edge_range(group, table, of), after.as_deref(), &mut PageBudget::of(page), size_of_edge, edge)
}

/// All live nodes, edges or both, in storage order.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn live_of_kind(
    view: &impl ReadView,
    group: GroupId,
    kind: Option<Kind>,
    page: &Page,
) -> Result<PageOf<Entity>, StoreError> {
    live_with_marks(view, group, kind, page, &mut BTreeMap::new())
}

/// Like [`live_of_kind`], and collects the entities' non-empty marks.
#[doc(hidden)]
pub fn live_with_marks(
    view: &dyn ReadView,
    group: GroupId,
    kind: Option<Kind>,
    page: &Page,
    marks: &mut BTreeMap<Cid, Marks>,
) -> Result<PageOf<Entity>, StoreError> {
    living_where(view, group, page, kind, &[], |_| true, marks)
}

/// The live nodes that have one of these keys.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn by_keys(
    view: &impl ReadView,
    group: GroupId,
    wanted: &BTreeSet<String>,
    page: &Page,
) -> Result<PageOf<Entity>, StoreError> {
    let is_wanted = |node: &Entity| matches!(&node.detail, Detail::Node { key: Some(key) } if !node.deleted && wanted.contains(key));
    let (mut budget, mut items) = (PageBudget::of(page), Vec::new());
    for prefix in wanted.iter().map(|key| keys::prefix(group, key)).collect::<BTreeSet<_>>() {
        if budget.is_used_up() {
            return Ok(PageOf { items, resume: Some(prefix) });
        }
        let after = page.after.as_deref().filter(|after| **after > *prefix);
        let found = scan(view, &KeyRange::prefix(&prefix), after, &mut budget, size_of_entity, |key, _| {
            let identity = key.last_chunk().ok_or(StoreError::Damaged("a row of an index"))?;
            Ok(entity(view, group, Cid::from_digest(*identity))?.filter(is_wanted))
        })?;
        items.extend(found.items);
        if found.resume.is_some() {
            return Ok(PageOf { items, resume: found.resume });
        }
    }
    Ok(PageOf { items, resume: None })
}

/// The live entities whose property `name` equals `value`.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn by_property(
    view: &impl ReadView,
    group: GroupId,
    name: &str,
    value: &Value,
    page: &Page,
) -> Result<PageOf<Entity>, StoreError> {
    let pattern = byte_pattern(name, value);
    let has = |entity: &Entity| entity.properties.get(name) == Some(value);
    living_where(view, group, page, None, &pattern, has, &mut BTreeMap::new())
}

/// Like [`by_property`], through the index, if only labelled nodes have the property. Its cursors are compatible with a scan's.
#[cfg(feature = "node")]
pub(super) fn by_index(
    view: &dyn ReadView,
    group: GroupId,
    prefix: &[u8],
    (name, value): (&str, &Value),
    page: &Page,
) -> Result<PageOf<Entity>, StoreError> {
    let after = page.after.as_ref().map(|after| [prefix, &after[KEY_PREFIX..]].concat());
    let found = scan(
        view,
        &KeyRange::prefix(prefix),
        after.as_deref(),
        &mut PageBudget::of(page),
        size_of_entity,
        |key, _| {
            let identity = key.last_chunk().ok_or(StoreError::Damaged("a row of an index"))?;
            Ok(entity(&view, group, Cid::from_digest(*identity))?
                .filter(|node| node.properties.get(name) == Some(value)))
        },
    )?;
    let resume =
        found.resume.map(|key| rows::key(group, NODE, &[key.get(prefix.len()..).unwrap_or_default()]));
    Ok(PageOf { resume, ..found })
}

/// A byte pattern that every block with this property contains, because the encoding is canonical.
fn byte_pattern(name: &str, value: &Value) -> Vec<u8> {
    let mut pattern = dag_cbor::Writer::default();
    pattern.text(name);
    let name = pattern.bytes().to_vec();
    // `0.0` and `-0.0` are equal but encoded differently.
    if has_zero(value) || pattern.value(value).is_err() { name } else { pattern.finish() }
}

fn has_zero(value: &Value) -> bool {
    match value {
        Value::Float(number) => *number == 0.0,
        Value::Array(values) => values.iter().any(has_zero),
        Value::Map(entries) => entries.values().any(has_zero),
        _ => false,
    }
}

/// The live edges of a label, with their properties.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn edges_with_label(
    view: &impl ReadView,
    group: GroupId,
    label: &str,
    page: &Page,
) -> Result<PageOf<Entity>, StoreError> {
    let has = |entity: &Entity| matches!(&entity.detail, Detail::Edge(ends) if ends.label == label);
    living_where(view, group, page, Some(Kind::Edge), &[], has, &mut BTreeMap::new())
}

/// Nodes are sorted by identity, edges by source. Only blocks that contain `pattern` are decoded, since most rows do not match.
fn living_where(
    view: &dyn ReadView,
    group: GroupId,
    page: &Page,
    kind: Option<Kind>,
    pattern: &[u8],
    wanted: impl Fn(&Entity) -> bool,
    marked: &mut BTreeMap<Cid, Marks>,
) -> Result<PageOf<Entity>, StoreError> {
    let pattern = memchr::memmem::Finder::new(pattern);
    let mut sources = Sources::new(view, group);
    let mut visible = |key: &[u8], row: &[u8]| {
        if pattern.find(row).is_none() {
            return Ok(None);
        }
        let (head, block) = Head::split(key, row)?;
        if head.deleted {
            return Ok(None);
        }
        let (entity, marks) = marked_entity_of(key, head, &block)?;
        let is_visible = wanted(&entity)
            && match &entity.detail {
                Detail::Node { .. } => true,
                Detail::Edge(ends) => sources.lives(ends.source, ends.source_generation)?,
            };
        if is_visible && !marks.is_empty() {
            marked.insert(entity.cid, marks);
        }
        Ok(is_visible.then_some(entity))
    };
    let nodes = KeyRange::prefix(&rows::key(group, NODE, &[]));
    let edges = KeyRange::prefix(&rows::key(group, OUT, &[]));
    let (after, mut budget) = (page.after.as_deref(), PageBudget::of(page));
    let is_among_edges = after.is_some_and(|after| after >= &edges.start[..]);
    if kind == Some(Kind::Edge) || is_among_edges {
        return scan(view, &edges, after, &mut budget, size_of_entity, visible);
    }
    let mut found = scan(view, &nodes, after, &mut budget, size_of_entity, &mut visible)?;
    if kind.is_none() && found.resume.is_none() {
        if budget.is_used_up() {
            found.resume = Some(edges.start);
        } else {
            let more = scan(view, &edges, None, &mut budget, size_of_entity, visible)?;
            found.items.extend(more.items);
            found.resume = more.resume;
        }
    }
    Ok(found)
}

/// Checks the generations of sources by a merge join with a scan of edges.
struct Sources<'v> {
    group: GroupId,
    /// The nodes whose first generation has ended, in the same order.
    ended: Cursor<'v>,
}

impl<'v> Sources<'v> {
    fn new(view: &'v dyn ReadView, group: GroupId) -> Self {
        Self { group, ended: Cursor::new(view, KeyRange::prefix(&rows::key(group, rows::ENDED, &[]))) }
    }

    fn lives(&mut self, source: Cid, generation: Generation) -> Result<bool, StoreError> {
        let key = rows::ended_key(self.group, source);
        self.ended.skip_to(&key);
        let ended = self.ended.peek()?.filter(|(found, _)| *found == key);
        Ok(ended.map_or(Ok(Generation::FIRST), |(_, row)| rows::parse_ended_row(row))? == generation)
    }
}

/// Edges are returned without their properties.
fn size_of_edge(edge: &EdgeRef) -> usize {
    edge.ends.label.len() + EDGE_BYTES
}

/// The size that a page counts for an entity without its properties: about four CIDs as text.
const ENTITY_BYTES: usize = 250;

fn size_of_entity(entity: &Entity) -> usize {
    ENTITY_BYTES + entity.properties.iter().map(|(name, value)| name.len() + value.size()).sum::<usize>()
}

/// Scans a range page by page; `item` turns a row into an item or skips it.
fn scan<T>(
    view: &dyn ReadView,
    range: &KeyRange,
    after: Option<&[u8]>,
    budget: &mut PageBudget<'_>,
    size: impl Fn(&T) -> usize,
    mut item: impl FnMut(&[u8], &[u8]) -> Result<Option<T>, StoreError>,
) -> Result<PageOf<T>, StoreError> {
    let range = match after {
        Some(key) => range.clone().after(key),
        None => range.clone(),
    };
    let (mut items, mut last) = (Vec::new(), Vec::new());
    let (mut more, mut failure) = (false, None);
    if range.is_empty() {
        return Ok(PageOf { items, resume: None });
    }
    view.scan(&range, Order::Ascending, &mut |key, value| {
        if budget.is_used_up() {
            more = true;
            return ControlFlow::Break(());
        }
        budget.examined += 1;
        last.clear();
        last.extend_from_slice(key);
        match item(key, value) {
            Ok(None) => {}
            Ok(Some(found)) => {
                budget.note(size(&found));
                items.push(found);
            }
            Err(error) => {
                failure = Some(error);
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    })?;
    match failure {
        Some(error) => Err(error),
        None => Ok(PageOf { items, resume: more.then_some(last) }),
    }
}

/// The work and the bytes that a page has used, and its limits.
struct PageBudget<'p> {
    page: &'p Page,
    items: usize,
    examined: usize,
    bytes: usize,
}

impl<'p> PageBudget<'p> {
    fn of(page: &'p Page) -> Self {
        Self { page, items: 0, examined: 0, bytes: 0 }
    }

    fn note(&mut self, bytes: usize) {
        self.items += 1;
        self.bytes += bytes;
    }

    fn is_used_up(&self) -> bool {
        self.items >= self.page.limit || self.examined >= self.page.examine || self.bytes >= self.page.bytes
    }
}

/// Decodes an entity's row, without checking that an edge's source is live.
pub(super) fn entity_of(key: &[u8], head: Head, block: &[u8]) -> Result<Entity, StoreError> {
    marked_entity_of(key, head, block).map(|(entity, _)| entity)
}

fn marked_entity_of(key: &[u8], head: Head, block: &[u8]) -> Result<(Entity, Marks), StoreError> {
    let (block, marks) = Block::decode_with_marks(block).map_err(|_| StoreError::Damaged("a block"))?;
    let Head { deleted, generation, index, version, target, key: node_key, .. } = head;
    let (cid, detail) = match (target, &block) {
        (Some(target), _) => {
            let (source, label, edge) = rows::parse_edge_key(key)?;
            (edge, Detail::Edge(ends(&target, label, source, target.node)))
        }
        (None, Block::Node(node)) => (rows::parse_node_key(key)?, Detail::Node { key: node.key.clone() }),
        (None, _) => (rows::parse_node_key(key)?, Detail::Node { key: node_key }),
    };
    let (version, properties) = (version.unwrap_or(cid), block.into_properties());
    Ok((Entity { cid, version, deleted, generation, detail, properties, index }, marks))
}

fn edge_range(group: GroupId, table: u8, of: Option<(Cid, Option<&str>)>) -> KeyRange {
    KeyRange::prefix(&match of {
        None => rows::key(group, table, &[]),
        Some((node, None)) => rows::key(group, table, &[node.digest()]),
        Some((node, Some(label))) => rows::key(group, table, &[node.digest(), &label_part(label)]),
    })
}

fn ends(row: &FarEnd, label: &str, source: Cid, target: Cid) -> EdgeEnds {
    EdgeEnds {
        label: label.to_owned(),
        source,
        target,
        source_generation: row.source_generation,
        target_generation: row.target_generation,
    }
}

fn decode(block: &[u8]) -> Result<Block, StoreError> {
    Block::decode(block).map_err(|_| StoreError::Damaged("a block"))
}
