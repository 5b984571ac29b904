//! The rows of a statement on their way to its client.

use std::{collections::VecDeque, sync::Arc};

use kotoba_db_cluster_proto::v1;

use crate::{
    node::txn::{
        Transaction,
        supervision::{
            activity::{Activity, Protocol},
            reservation::{Cost, LARGE_BYTES, Purpose, Reservation},
        },
    },
    query::{Cursor, Error, Graph, Share, Summary, Value},
    types::Table,
};

/// Rows that are taken at a time where all are wanted.
const ROWS: usize = 1024;

/// The result of a statement.
#[derive(Debug)]
pub(crate) enum Rows {
    Streaming(Box<Stream>),
    Buffered(Buffer),
}

/// A statement that runs as far as its rows are taken.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) cursor: Cursor<Transaction>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) _plan_memory: Option<Share>,
}

/// The rows of a statement that has run to its end. Memory for sending them is reserved, so that cannot fail after a commit.
#[derive(Debug)]
pub(crate) struct Buffer {
    /// Each row with the bytes reserved for it.
    rows: VecDeque<(Vec<Value>, usize)>,
    columns: Vec<Arc<str>>,
    pub(crate) summary: Summary,
    pub(crate) bytes: usize,
    memory: Option<Arc<Share>>,
}

/// Rows, with memory reserved for encoding them.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) rows: Vec<Vec<Value>>,
    /// Encoding the rows is a long step.
    pub(crate) is_large: bool,
    /// The reservation, to be kept until the rows are sent.
    pub(crate) memory: Option<Arc<Share>>,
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

    /// The next rows: at most `most`, and fewer where they are large.
    pub(crate) async fn next(&mut self, most: usize) -> Result<Batch, Error> {
        let Stream { cursor, activity, .. } = match self {
            Self::Streaming(stream) => &mut **stream,
            Self::Buffered(buffer) => return Ok(buffer.next(most)),
        };
        let rows = activity.within(std::pin::pin!(cursor.next_batch(most))).await?;
        let mut memory = Reservation::new(activity, Purpose::Result);
        if let Some(cost) = encoding_cost(activity.client.protocol) {
            memory.add_values(rows.iter().flatten(), cost)?;
        }
        Ok(Batch { rows, is_large: memory.bytes() > LARGE_BYTES, memory: memory.into_share().map(Arc::new) })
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
        while !cursor.is_complete() {
            if rows.len() > rows_max {
                return Ok(None);
            }
            for row in cursor.next_batch(bound!(ROWS)).await? {
                let before = memory.bytes();
                let overhead =
                    2 * size_of::<(Vec<Value>, usize)>() + (row.capacity() - row.len()) * size_of::<Value>();
                let charged = memory.add(overhead).and_then(|()| memory.add_values(&row, cost));
                charged.map_err(|failure| cursor.after_batches(failure.into()))?;
                rows.push_back((row, memory.bytes() - before));
            }
        }
        let columns = cursor.fields().to_vec();
        let (summary, graph) = cursor.finish().await?;
        let (bytes, memory) = (memory.bytes(), memory.into_share().map(Arc::new));
        Ok(Some((Self { rows, columns, summary, bytes, memory }, graph)))
    }

    pub(crate) fn into_table(self) -> Table {
        Table::new(self.columns, self.rows.into_iter().map(|(row, _)| row).collect(), self.summary)
    }

    fn next(&mut self, most: usize) -> Batch {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < most
            && bytes < LARGE_BYTES / 2
            && let Some((row, size)) = self.rows.pop_front()
        {
            rows.push(row);
            bytes += size;
        }
        Batch { rows, is_large: bytes > LARGE_BYTES, memory: self.memory.clone() }
    }
}
