//! Finds the intents that would change the result of a read.

use std::collections::BTreeSet;

use kotoba_store::graph_store::{KeyRange, StoreError};
use kotoba_txn::Holder;

use crate::{
    Block, Cid, Kind,
    model::block::{Identity, is_tombstone},
    read::mvcc::{IdQuery, ReadOp, executor::Executor, passes},
    state::{
        cursor::Cursor,
        rows::{self, INTENT, KEY_PREFIX, NODE, OUT},
        stored::Stored,
        transaction::Intent,
    },
};

/// Intents that are examined after the first blocking one. The reader finds further holders when it retries.
const INTENTS_AFTER_FIRST_MAX: usize = 1024;

impl Executor<'_> {
    /// The keys of the intents that may affect the read, and the prefixes of further ones.
    fn intent_places(&self, named: &NamedEntities) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
        let of_named =
            |table| named.0.iter().map(|node| rows::key(self.group, INTENT, &[&[table], node])).collect();
        let all = |table| (Vec::new(), vec![rows::key(self.group, INTENT, &[&[table]])]);
        match self.request.read_op {
            ReadOp::Nodes(_) | ReadOp::NumericIds(IdQuery::OfNodes(_)) => (of_named(NODE), Vec::new()),
            ReadOp::NumericIds(IdQuery::Nodes(_)) => all(NODE),
            ReadOp::NumericIds(IdQuery::OfEdges(_) | IdQuery::Edges(_)) => all(OUT),
            ReadOp::Out(_) => (of_named(NODE), of_named(OUT)),
            ReadOp::NodesLike(_) | ReadOp::Names { of_edges: false } => all(NODE),
            ReadOp::Edges(_) | ReadOp::EdgesLike(_) | ReadOp::In(_) | ReadOp::Names { of_edges: true } => {
                all(OUT)
            }
            ReadOp::Record(_)
            | ReadOp::Conflicts(_)
            | ReadOp::Candidates(_)
            | ReadOp::Changes(_)
            | ReadOp::History(_)
            | ReadOp::NumericIds(IdQuery::AnyIn(_)) => (Vec::new(), Vec::new()),
        }
    }

    /// The transactions that had intents which affect the result when the reader was admitted.
    pub(crate) fn blocking_holders(&self) -> Result<Vec<Holder>, StoreError> {
        let mut met = Vec::new();
        if self.hints.locked.as_ref().is_some_and(BTreeSet::is_empty) || mutant!(ReadIgnoresIntents) {
            return Ok(met);
        }
        if let ReadOp::Changes(_) | ReadOp::History(_) = self.request.read_op {
            return self.all_blocking_holders();
        }
        let named = match self.request.read_op {
            ReadOp::NumericIds(query) => NamedEntities(self.named_by(query)?.into_iter().collect()),
            read_op => NamedEntities::of(read_op),
        };
        let mut examine = |key: &[u8], row: &[u8]| {
            let intent = Intent::parse(row)?;
            let holder = intent.holder;
            let counts = intent.since <= self.request.admitted.0
                && (!mutant!(IntentAtAdmissionIgnored) || intent.since < self.request.admitted.0)
                && !self.request.ignored.contains(&holder.attempt)
                && !met.contains(&holder);
            if counts && self.concerns(&named, &key[KEY_PREFIX..], &intent)? {
                met.push(holder);
            }
            Ok::<bool, StoreError>(!met.is_empty())
        };
        let (keys, prefixes) = match &self.hints.locked {
            Some(keys) => (keys.iter().cloned().collect(), Vec::new()),
            None => self.intent_places(&named),
        };
        for key in &keys {
            self.view.get(key)?.map(|row| examine(key, &row)).transpose()?;
        }
        // A staged commit may have more intents than fit in memory.
        let mut after_first = 0;
        'scan: for prefix in prefixes {
            let mut cursor = Cursor::new(self.view, KeyRange::prefix(&prefix));
            while let Some((key, row)) = cursor.next()? {
                after_first += usize::from(examine(&key, &row)?);
                if after_first > INTENTS_AFTER_FIRST_MAX {
                    break 'scan;
                }
            }
        }
        Ok(met)
    }

    fn concerns(&self, named: &NamedEntities, place: &[u8], intent: &Intent) -> Result<bool, StoreError> {
        let row = [&rows::group_prefix(self.group)[..], place].concat();
        let identity = place.last_chunk().ok_or(StoreError::Damaged("an intent's key"))?;
        let is_node = place.first() == Some(&NODE);
        Ok(match self.request.read_op {
            ReadOp::Nodes(_) => is_node && named.0.contains(identity),
            ReadOp::Edges(_) => !is_node && named.0.contains(identity),
            ReadOp::NumericIds(query) => {
                is_node == (query.kind() == Kind::Node)
                    && (named.0.contains(identity) || query.seeks(identity, intent))
            }
            ReadOp::NodesLike(filters) => {
                let becomes = intent.then.as_ref().unwrap_or(&intent.block);
                is_node
                    && (passes(becomes, filters)? && !mutant!(ScanIgnoresEnteringIntent)
                        || match self.reader.node(Cid::from_digest(*identity))? {
                            Some(was) => !mutant!(ScanIgnoresLeavingIntent) && passes(&was.block, filters)?,
                            None => false,
                        })
            }
            ReadOp::EdgesLike(labels) => {
                !is_node && {
                    let (_, label, _) = rows::parse_edge_key(&row)?;
                    labels.is_empty() || labels.iter().any(|wanted| wanted == label)
                }
            }
            ReadOp::Out(_) if is_node => named.0.contains(identity) && is_tombstone(&intent.block),
            ReadOp::Out(_) => {
                let (source, ..) = rows::parse_edge_key(&row)?;
                named.0.contains(source.digest())
            }
            ReadOp::Record(_)
            | ReadOp::Conflicts(_)
            | ReadOp::Candidates(_)
            | ReadOp::Changes(_)
            | ReadOp::History(_) => false,
            ReadOp::Names { of_edges } => is_node != *of_edges,
            ReadOp::In(_) if is_node => false,
            ReadOp::In(_) => {
                let target = match Block::outline(&intent.block) {
                    Ok(Block::Edge(edge)) => Some(edge.target),
                    _ => {
                        let edge =
                            Stored::edge_at(Cid::from_digest(*identity), row, |key| self.view.get(key))?;
                        edge.and_then(|edge| edge.head.target).map(|ends| ends.node)
                    }
                };
                target.is_none_or(|target| named.0.contains(target.digest()))
            }
        })
    }
}

/// The entities that a read operation names.
struct NamedEntities(BTreeSet<Identity>);

impl NamedEntities {
    fn of(read_op: &ReadOp) -> Self {
        Self(match read_op {
            ReadOp::Nodes(named) | ReadOp::Edges(named) => named.iter().copied().collect(),
            ReadOp::Out(ends) | ReadOp::In(ends) => ends.nodes.iter().copied().collect(),
            ReadOp::NodesLike(_)
            | ReadOp::EdgesLike(_)
            | ReadOp::Record(_)
            | ReadOp::Conflicts(_)
            | ReadOp::Candidates(_)
            | ReadOp::Changes(_)
            | ReadOp::History(_)
            | ReadOp::NumericIds(_)
            | ReadOp::Names { .. } => BTreeSet::new(),
        })
    }
}
