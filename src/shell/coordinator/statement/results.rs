//! The rows of a statement on their way to its client.

use std::{
    collections::{VecDeque, hash_map::Entry},
    sync::Arc,
};

use kotoba_db_cluster_proto::v1;
use kotoba_isolation::memory::{Cost, LARGE_BYTES, Purpose, Reservation};
use kotoba_query::{Cursor, EntityRef, Error, Graph, Notification, NumericIds, Share, Summary, Value};
use kotoba_rpc::types::Table;

use crate::{
    supervision::activity::{Activity, Protocol},
    transaction::Transaction,
};

/// Rows that are taken at a time where all are wanted.
const ROWS: usize = 1024;
/// Bytes of an entry of [`NumericIds`], and of looking it up.
const ID_BYTES: usize = 160;

/// The result of a statement.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a session has few results, and a box would cost each write an allocation"
)]
pub(crate) enum Rows {
    Streaming(Box<Stream>),
    Buffered(Buffer),
}

/// A statement that runs as far as its rows are taken.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) cursor: Cursor<Transaction>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) _plan_memory: Option<Arc<Share>>,
}

/// The rows of a statement that has run to its end. Memory for sending them is reserved, so that cannot fail after a commit.
#[derive(Debug)]
pub(crate) struct Buffer {
    /// Each row with the bytes reserved for it.
    rows: VecDeque<(Vec<Value>, usize)>,
    columns: Vec<Arc<str>>,
    ids: Option<Arc<NumericIds>>,
    pub(crate) summary: Summary,
    pub(crate) notifications: Vec<Notification>,
    pub(crate) bytes: usize,
    memory: Option<Arc<Share>>,
}

/// Rows, with memory reserved for encoding them.
#[derive(Debug, Default)]
pub struct Batch {
    pub rows: Vec<Vec<Value>>,
    /// The numeric ids of their entities, if they have any and the protocol sends those.
    pub ids: Option<Arc<NumericIds>>,
    /// Encoding the rows is a long step.
    pub is_large: bool,
    /// The reservation, to be kept until the rows are sent.
    pub memory: Option<Arc<Share>>,
}

/// The memory cost of encoding. `None`: rows are handed over as they are, or the encoder has a bound of its own.
fn encoding_cost(protocol: Protocol) -> Option<Cost> {
    match protocol {
        Protocol::Bolt => Some(Cost { per_value: 20, per_byte: 3 }),
        Protocol::Grpc => Some(Cost { per_value: size_of::<v1::Datum>() + 32, per_byte: 3 }),
        Protocol::Http | Protocol::Embedded => None,
    }
}

impl Rows {
    pub(crate) fn columns(&self) -> &[Arc<str>] {
        match self {
            Self::Streaming(stream) => stream.cursor.fields(),
            Self::Buffered(buffer) => &buffer.columns,
        }
    }

    /// The next rows: at most `rows_max`, and fewer if they are large.
    pub(crate) async fn next(&mut self, rows_max: usize) -> Result<Batch, Error> {
        let Stream { cursor, activity, .. } = match self {
            Self::Streaming(stream) => &mut **stream,
            Self::Buffered(buffer) => return Ok(buffer.next(rows_max)),
        };
        let rows = activity.within(std::pin::pin!(cursor.next_batch(rows_max))).await?;
        let mut memory = Reservation::new(activity, Purpose::Result);
        if let Some(cost) = encoding_cost(activity.client.protocol) {
            memory.add_values(rows.iter().flatten(), cost)?;
        }
        let mut ids = NumericIds::default();
        let entities = entities_to_number(&rows, activity.client.protocol);
        if !entities.is_empty() {
            activity
                .within(Box::pin(add_ids(cursor.graph_mut(), entities, &mut ids, &mut memory)).as_mut())
                .await?;
        }
        Ok(Batch {
            rows,
            ids: shared(ids),
            is_large: memory.bytes() > LARGE_BYTES,
            memory: memory.into_share().map(Arc::new),
        })
    }

    /// Whether all rows were taken.
    pub(crate) fn is_complete(&self) -> bool {
        match self {
            Self::Streaming(stream) => stream.cursor.is_complete(),
            Self::Buffered(buffer) => buffer.rows.is_empty(),
        }
    }
}

impl Buffer {
    /// Runs a statement to its end and keeps its rows.
    pub(crate) async fn fill<G: Graph>(
        cursor: Cursor<G>,
        activity: &Arc<Activity>,
    ) -> Result<(Self, G), Error> {
        Ok(Self::fill_up_to(cursor, activity, usize::MAX).await?.expect("no result has more rows"))
    }

    /// Like [`Self::fill`], but abandons a statement that has more than `rows_max` rows.
    pub(crate) async fn fill_up_to<G: Graph>(
        mut cursor: Cursor<G>,
        activity: &Arc<Activity>,
        rows_max: usize,
    ) -> Result<Option<(Self, G)>, Error> {
        let cost = encoding_cost(activity.client.protocol)
            .map_or(Cost::VALUES, |cost| Cost { per_value: cost.per_value + Cost::VALUES.per_value, ..cost });
        let (mut rows, mut memory) = (VecDeque::new(), Reservation::new(activity, Purpose::Result));
        let mut ids = NumericIds::default();
        while !cursor.is_complete() {
            if rows.len() > rows_max {
                return Ok(None);
            }
            let batch = cursor.next_batch(bound!(ROWS)).await?;
            let entities = entities_to_number(&batch, activity.client.protocol);
            if !entities.is_empty() {
                let added = Box::pin(add_ids(cursor.graph_mut(), entities, &mut ids, &mut memory)).await;
                added.map_err(|error| cursor.after_batches(error))?;
            }
            for row in batch {
                let before = memory.bytes();
                let overhead =
                    2 * size_of::<(Vec<Value>, usize)>() + (row.capacity() - row.len()) * size_of::<Value>();
                let charged = memory.add(overhead).and_then(|()| memory.add_values(&row, cost));
                charged.map_err(|failure| cursor.after_batches(failure.into()))?;
                rows.push_back((row, memory.bytes() - before));
            }
        }
        let (columns, notifications) = (cursor.fields().to_vec(), cursor.notifications().to_vec());
        let (summary, graph) = cursor.finish().await?;
        let (bytes, memory) = (memory.bytes(), memory.into_share().map(Arc::new));
        Ok(Some((Self { rows, columns, ids: shared(ids), summary, notifications, bytes, memory }, graph)))
    }

    pub(crate) fn into_table(self) -> Table {
        Table::new(self.columns, self.rows.into_iter().map(|(row, _)| row).collect(), self.summary)
    }

    fn next(&mut self, rows_max: usize) -> Batch {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < rows_max
            && bytes < LARGE_BYTES / 2
            && let Some((row, size)) = self.rows.pop_front()
        {
            rows.push(row);
            bytes += size;
        }
        Batch { rows, ids: self.ids.clone(), is_large: bytes > LARGE_BYTES, memory: self.memory.clone() }
    }
}

/// The entities whose numeric ids a protocol sends with some rows. Bolt also sends those of a relationship's endpoints.
fn entities_to_number(rows: &[Vec<Value>], protocol: Protocol) -> Vec<EntityRef> {
    fn add(value: &Value, entities: &mut Vec<EntityRef>) {
        match value {
            Value::Node(node) => entities.push(EntityRef::Node(node.id)),
            Value::Relationship(edge) => {
                entities.extend([EntityRef::Node(edge.start), EntityRef::Node(edge.end)]);
                entities.push(EntityRef::Relationship(Arc::clone(edge)));
            }
            Value::Path(path) => {
                entities.extend(path.nodes.iter().map(|node| EntityRef::Node(node.id)));
                entities.extend(path.relationships.iter().cloned().map(EntityRef::Relationship));
            }
            Value::List(items) => items.iter().for_each(|item| add(item, entities)),
            Value::Map(map) => map.values().for_each(|item| add(item, entities)),
            _ => {}
        }
    }
    let mut entities = Vec::new();
    if protocol == Protocol::Bolt {
        rows.iter().flatten().for_each(|value| add(value, &mut entities));
    }
    entities
}

/// Looks up the ids that are not known yet.
async fn add_ids<G: Graph>(
    graph: &mut G,
    mut entities: Vec<EntityRef>,
    ids: &mut NumericIds,
    memory: &mut Reservation,
) -> Result<(), Error> {
    entities.retain(|entity| match ids.0.entry(*entity.identity()) {
        Entry::Occupied(_) => false,
        Entry::Vacant(entry) => {
            entry.insert(0);
            true
        }
    });
    memory.add(entities.len() * ID_BYTES)?;
    for entities in entities.chunks(4 * ROWS) {
        let found = graph.numeric_ids(entities).await?;
        ids.0.extend(entities.iter().map(|entity| *entity.identity()).zip(found));
    }
    Ok(())
}

fn shared(ids: NumericIds) -> Option<Arc<NumericIds>> {
    (!ids.0.is_empty()).then(|| Arc::new(ids))
}
