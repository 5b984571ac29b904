//! The evaluation environment: what an expression reads apart from its row.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
};

use rand_chacha::{
    ChaCha20Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

use super::Overlay;
use crate::model::{
    context::Context,
    error::Error,
    meter::{Meter, node_bytes},
    value::{Map, Node, NodeId, Value},
};

/// The last bytes of the identity of an entity that is in no graph.
const VIRTUAL: &[u8; 8] = b"virtual.";

#[derive(Debug)]
pub(crate) struct Environment<'a> {
    pub(crate) context: &'a Context,
    pub(crate) parameters: &'a Map,
    pub(crate) overlay: &'a Overlay,
    pub(crate) meter: &'a Meter,
    pub(crate) memo: &'a Memo,
}

/// State that is kept between evaluations.
#[derive(Debug, Default)]
pub(crate) struct Memo {
    pub(crate) loops: super::bounds::Loops,
    pub(crate) lists: super::membership::ListIndexes,
    pub(crate) has_failed_speculation: Cell<bool>,
    draws: Cell<u64>,
    secure_generator: RefCell<Option<Box<ChaCha20Rng>>>,
    /// The virtual endpoints of virtual relationships.
    virtual_nodes: RefCell<BTreeMap<NodeId, Arc<Node>>>,
    patterns: super::regex::Patterns,
}

impl<'a> Environment<'a> {
    pub(crate) fn parameter(&self, name: &str) -> Result<Value, Error> {
        self.parameters.get(name).cloned().ok_or_else(|| Error::missing_parameter(name))
    }

    /// Fails if the statement has deleted the entity.
    pub(crate) fn check(&self, entity: &Value) -> Result<(), Error> {
        if !self.overlay.is_deleted(entity) {
            return Ok(());
        }
        let message = "This was deleted by the same statement: read what you need of it before DELETE";
        Err(Error::run(Error::ENTITY, "DeletedEntityAccess", message))
    }

    /// The latest properties of an entity, or the entries of a map.
    pub(crate) fn properties<'v>(&self, entity: &'v Value) -> Result<&'v Map, Error>
    where
        'a: 'v,
    {
        if !matches!(entity, Value::Map(_)) {
            self.meter.read_all_properties();
        }
        self.named_properties(entity)
    }

    /// The same, for a caller that reads only a property that the statement names.
    pub(crate) fn named_properties<'v>(&self, entity: &'v Value) -> Result<&'v Map, Error>
    where
        'a: 'v,
    {
        self.check(entity)?;
        match entity {
            Value::Node(node) => Ok(&self.overlay.node(node).properties),
            Value::Relationship(relationship) => Ok(&self.overlay.relationship(relationship).properties),
            Value::Map(map) => Ok(map),
            other => {
                let message = format!(
                    "Nodes, relationships and maps have properties, {} has none",
                    crate::model::text::kind_name(other)
                );
                Err(Error::type_mismatch(message))
            }
        }
    }

    /// The next number of a sequence that the context's seed decides: SplitMix64.
    pub(crate) fn draw(&self) -> u64 {
        let draw = self.memo.draws.get().wrapping_add(1);
        self.memo.draws.set(draw);
        let mut z = self.context.seed.wrapping_add(draw.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// The next number of a sequence that cannot be predicted without the context's key. Each side transaction has its own seed, and so its
    /// own stream.
    pub(crate) fn draw_securely(&self) -> u64 {
        let start = || {
            let mut generator = Box::new(ChaCha20Rng::from_seed(self.context.uuid_key));
            generator.set_stream(self.context.seed);
            generator
        };
        self.memo.secure_generator.borrow_mut().get_or_insert_with(start).next_u64()
    }

    pub(crate) fn virtual_id(&self) -> [u8; 32] {
        let mut id = [0; 32];
        id.as_chunks_mut().0.fill_with(|| self.draw().to_be_bytes());
        id[24..].copy_from_slice(VIRTUAL);
        id
    }

    /// Keeps a virtual node for `startNode()` and `endNode()`.
    pub(crate) fn keep_if_virtual(&self, node: &Arc<Node>) -> Result<(), Error> {
        if node.id.0.ends_with(VIRTUAL)
            && self.memo.virtual_nodes.borrow_mut().insert(node.id, Arc::clone(node)).is_none()
        {
            self.meter.hold(node_bytes(node), "Virtual nodes")?;
        }
        Ok(())
    }

    pub(crate) fn virtual_node(&self, id: NodeId) -> Option<Arc<Node>> {
        self.memo.virtual_nodes.borrow().get(&id).cloned()
    }

    /// Whether a regular expression matches all of a text.
    pub(crate) fn matches(&self, pattern: &Arc<str>, text: &str) -> Result<bool, Error> {
        self.memo.patterns.matches(pattern, text, self.meter.monitor())
    }
}
