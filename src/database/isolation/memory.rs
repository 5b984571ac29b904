//! Charges what the node allocates for a statement outside the query engine: decoded pages, copies of values, encoded rows.

use std::sync::Arc;

use kotoba_error::ClusterError;
use kotoba_graph::mvcc::{Found, ReadResponse};
use kotoba_query::{Error, Failure, Map, Node, Relationship, Share, Value};

use crate::{Supervisor, errors::cluster_error, values};

/// Bytes that are counted locally before the pool is charged and the monitor is checked.
const QUANTUM: usize = 32 << 10;
/// Copying, encoding or freeing more than this is a long step.
pub const LARGE_BYTES: usize = 2 << 20;
/// Decoding more than this is a long step.
pub const LARGE_ENCODED_BYTES: usize = 128 << 10;
/// The ids of a node or relationship, written out.
const ENTITY_BYTES: usize = 256;

/// The memory cost of a deep copy of values.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    pub per_value: usize,
    pub per_byte: usize,
}

impl Cost {
    /// Values as statements hold them.
    pub const VALUES: Self = Self { per_value: size_of::<Value>(), per_byte: 1 };
    /// Values in another representation, and the encoding of that.
    pub const CONVERSION: Self = Self { per_value: 96, per_byte: 3 };

    /// Reports the cost piece by piece, since a value that shares its parts may be too large to walk to its end.
    fn value<E>(self, value: &Value, add: &mut impl FnMut(usize) -> Result<(), E>) -> Result<(), E> {
        add(self.per_value)?;
        match value {
            Value::String(text) => add(text.len() * self.per_byte),
            Value::Bytes(bytes) => add(bytes.len() * self.per_byte),
            Value::List(items) => items.iter().try_for_each(|item| self.value(item, add)),
            Value::Map(map) => self.map(map, add),
            Value::Node(node) => self.entity(&node.labels, &node.properties, add),
            Value::Relationship(edge) => self.entity([&edge.kind], &edge.properties, add),
            Value::Path(path) => {
                path.nodes.iter().try_for_each(|node| self.entity(&node.labels, &node.properties, add))?;
                path.relationships
                    .iter()
                    .try_for_each(|edge| self.entity([&edge.kind], &edge.properties, add))
            }
            Value::Null | Value::Boolean(_) | Value::Integer(_) | Value::Float(_) => Ok(()),
            _ => add(32 * self.per_byte),
        }
    }

    fn map<E>(self, map: &Map, add: &mut impl FnMut(usize) -> Result<(), E>) -> Result<(), E> {
        // Maps allocate room for several entries at a time.
        add(4 * self.per_value)?;
        map.iter().try_for_each(|(name, value)| {
            add(self.per_value + name.len() * self.per_byte)?;
            self.value(value, add)
        })
    }

    fn entity<'a, E>(
        self,
        names: impl IntoIterator<Item = &'a Arc<str>>,
        properties: &Map,
        add: &mut impl FnMut(usize) -> Result<(), E>,
    ) -> Result<(), E> {
        add(ENTITY_BYTES
            + names.into_iter().map(|name| self.per_value + name.len() * self.per_byte).sum::<usize>())?;
        self.map(properties, add)
    }
}

/// Whether a copy of a map takes at most this many bytes.
pub fn fits(map: &Map, mut bytes_left: usize) -> bool {
    Cost::VALUES
        .map(map, &mut |bytes| bytes_left.checked_sub(bytes).map(|left| bytes_left = left).ok_or(()))
        .is_ok()
}

/// What memory is reserved for.
#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    Request,
    Page,
    Property,
    Result,
    Commit,
}

/// Memory charged to a supervisor until dropped. Growing it is also a checkpoint.
#[derive(Debug)]
pub struct Reservation {
    supervisor: Arc<dyn Supervisor>,
    purpose: Purpose,
    /// Most reservations stay below one quantum, and never touch the pool.
    share: Option<Share>,
    charged: usize,
    bytes: usize,
}

impl Reservation {
    pub fn new<S: Supervisor + 'static>(supervisor: &Arc<S>, purpose: Purpose) -> Self {
        Self::of(supervisor.clone(), purpose)
    }

    pub(crate) fn of(supervisor: Arc<dyn Supervisor>, purpose: Purpose) -> Self {
        Self { supervisor, purpose, share: None, charged: 0, bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub fn add(&mut self, bytes: usize) -> Result<(), Failure> {
        self.bytes += bytes;
        if self.bytes - self.charged < QUANTUM { Ok(()) } else { self.charge() }
    }

    pub fn add_values<'a>(
        &mut self,
        values: impl IntoIterator<Item = &'a Value>,
        cost: Cost,
    ) -> Result<(), Failure> {
        values.into_iter().try_for_each(|value| cost.value(value, &mut |bytes| self.add(bytes)))
    }

    /// Call before filling the reservation in one step.
    pub fn before_use(&self) -> Result<(), Failure> {
        if self.bytes > LARGE_BYTES { self.supervisor.check_before_long_step() } else { Ok(()) }
    }

    /// The charge alone, for memory that outlives its transaction.
    pub fn into_share(self) -> Option<Share> {
        self.share
    }

    /// Charges the responses of partitions, before they are decoded.
    pub fn add_answers(&mut self, answers: &[ReadResponse]) -> Result<(), ClusterError> {
        self.add_found(answers.iter().flat_map(|answer| &answer.found))
    }

    pub fn add_found<'a>(&mut self, found: impl IntoIterator<Item = &'a Found>) -> Result<(), ClusterError> {
        self.add(found.into_iter().map(|found| size_of::<Found>() + found.block.len()).sum())
            .map_err(cluster_error)
    }

    pub fn node(&mut self, found: &Found) -> Result<Arc<Node>, ClusterError> {
        self.pruned_node(found, None)
    }

    /// Decodes just the named properties, if there is a list of them.
    pub fn pruned_node(
        &mut self,
        found: &Found,
        names: Option<&[Arc<str>]>,
    ) -> Result<Arc<Node>, ClusterError> {
        let node = names.map_or_else(|| values::node(found), |names| values::pruned_node(found, names))?;
        self.add(values::node_bytes(&node)).map(|()| node).map_err(cluster_error)
    }

    pub fn relationship(&mut self, found: &Found) -> Result<Arc<Relationship>, ClusterError> {
        let edge = values::relationship(found)?;
        self.add(values::relationship_bytes(&edge)).map(|()| edge).map_err(cluster_error)
    }

    fn charge(&mut self) -> Result<(), Failure> {
        let statement = self.supervisor.statement_bytes_max();
        let (subject, bytes_max, advice) = match self.purpose {
            Purpose::Request => ("The statement with its parameters", usize::MAX, "send less at a time"),
            Purpose::Page => ("Reading from the graph", statement, "read less at a time"),
            Purpose::Property => ("A property value", statement, "use a smaller one"),
            Purpose::Result => ("The result", statement, "return less, or read it before the next statement"),
            Purpose::Commit => {
                ("The commit", usize::MAX, "commit less at a time, as CALL { } IN TRANSACTIONS does")
            }
        };
        let share = self
            .share
            .get_or_insert_with(|| Share::new(self.supervisor.pool().clone(), "a statement", bytes_max));
        let growth = self.bytes - std::mem::replace(&mut self.charged, self.bytes);
        share.try_hold(growth).map_err(|more| Failure {
            code: Error::MEMORY,
            message: format!("{subject} needs {more}: {advice}"),
        })?;
        self.supervisor.check()
    }
}
