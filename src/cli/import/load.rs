//! What files say, checked and ready to be sent.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::notes::{Notes, subject};
use crate::{
    cli::{
        files::{no_room, spool::Spool, wrong},
        progress::Count,
    },
    error::ClusterError,
    graph::{
        Block, Cid, GraphOperation, Marks, NodeBlock, Operation, OperationDetails, OperationError,
        Properties, single::Extras,
    },
    limits::{LABEL_BYTES_MAX, OPERATION_BYTES_MAX},
    wire::{convert, marks},
};

/// Where something stands: the number of its file, and its own.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Place(usize, u64);

/// The names of the files, each with what is counted in it.
#[derive(Debug, Default)]
pub(super) struct Files(Vec<(String, &'static str)>);

impl Files {
    pub(super) fn name(&self, Place(file, number): Place) -> impl fmt::Display {
        fmt::from_fn(move |f| write!(f, "{}: {} {number}", self.0[file].0, self.0[file].1))
    }
}

/// What a node or an edge holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Content {
    pub(super) properties: Properties,
    pub(super) marks: Marks,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Ends {
    pub(super) label: String,
    pub(super) from: String,
    pub(super) to: String,
}

/// A node with its key, or an edge with its ends.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Record<T> {
    pub(super) place: Place,
    pub(super) name: T,
    /// The properties, as those of a node.
    block: Vec<u8>,
    pub(super) marks: Marks,
}

impl<T> Record<T> {
    pub(super) fn properties(&self) -> Result<Properties, ClusterError> {
        Block::decode(&self.block).map(Block::into_properties).map_err(no_room)
    }
}

/// What is known of a name.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Named {
    /// The node that the files create for it, unless there is one.
    pub(super) new: Option<[u8; 32]>,
    /// That node is only there for the edges of a list.
    pub(super) is_implied: bool,
    /// The node that the cluster has for it, and its life.
    pub(super) there: Option<([u8; 32], u64)>,
    /// The cluster has others of this key.
    pub(super) is_shared: bool,
}

impl Named {
    pub(super) fn cid(&self) -> Option<Cid> {
        self.there.map(|(there, _)| there).or(self.new).map(Cid::from_digest)
    }
}

/// How many were left out for a reason, and where the first one stands.
pub(super) type Skipped = BTreeMap<&'static str, (u64, String)>;

/// All files of an import.
pub(super) struct Load {
    pub(super) files: Files,
    pub(super) nodes: Spool<Record<String>>,
    /// Nodes that are created unless the files or the cluster have them.
    pub(super) implied: Spool<Record<String>>,
    pub(super) edges: Spool<Record<Ends>>,
    /// Every name once, with where it stands first.
    pub(super) names: Spool<(Place, String)>,
    pub(super) named: Notes<Named>,
    /// How often each edge came.
    equal: Notes<u64>,
    /// Whether anything has labels or types.
    pub(super) has_marks: bool,
    /// Whether any name is a CID.
    pub(super) has_cids: bool,
    pub(super) skipped: Skipped,
    read: Count,
}

impl Load {
    pub(super) fn new() -> Result<Self, ClusterError> {
        Ok(Self {
            files: Files::default(),
            nodes: Spool::new()?,
            implied: Spool::new()?,
            edges: Spool::new()?,
            names: Spool::new()?,
            named: Notes::default(),
            equal: Notes::default(),
            has_marks: false,
            has_cids: false,
            skipped: Skipped::new(),
            read: Count::new("nodes and edges checked"),
        })
    }

    /// What follows is of this file.
    pub(super) fn begin(&mut self, name: String) {
        self.files.0.push((name, "line"));
    }

    /// Its numbers are not those of lines.
    pub(super) fn counts(&mut self, unit: &'static str) {
        if let Some(file) = self.files.0.last_mut() {
            file.1 = unit;
        }
    }

    pub(super) fn place(&self, number: u64) -> Place {
        Place(self.files.0.len() - 1, number)
    }

    pub(super) fn skip(&mut self, number: u64, why: &'static str) {
        let place = self.files.name(self.place(number));
        self.skipped.entry(why).or_insert_with(|| (0, place.to_string())).0 += 1;
    }

    pub(super) fn node(&mut self, number: u64, key: String, content: Content) -> Result<(), ClusterError> {
        let (cid, record) = self.node_record(number, key, content)?;
        let known = self.mention(record.place, &record.name)?;
        if known.new.is_some_and(|other| other != cid && !known.is_implied) {
            return Err(wrong(format!(
                "the node {:?} was given other properties before: a key names one node",
                record.name
            )));
        }
        self.named.set(subject(record.name.as_bytes()), Named { new: Some(cid), ..Named::default() })?;
        self.nodes.push(&record)
    }

    /// A node that an edge brings along.
    pub(super) fn imply(
        &mut self,
        number: u64,
        key: &str,
        content: impl FnOnce() -> Content,
    ) -> Result<(), ClusterError> {
        if self.mention(self.place(number), key)?.new.is_some() {
            return Ok(());
        }
        let (cid, record) = self.node_record(number, key.to_owned(), content())?;
        self.named
            .set(subject(key.as_bytes()), Named { new: Some(cid), is_implied: true, ..Named::default() })?;
        self.implied.push(&record)
    }

    pub(super) fn edge(
        &mut self,
        number: u64,
        ends: Ends,
        Content { properties, marks }: Content,
    ) -> Result<(), ClusterError> {
        let (place, somewhere) = (self.place(number), Cid::from_digest([0; 32]));
        let block = NodeBlock { key: None, properties };
        let bytes = block.encode()?;
        let (label, properties) = (ends.label.clone(), block.properties.into_iter().collect());
        let operation =
            Operation::CreateEdge { source_cid: somewhere, target_cid: somewhere, label, properties };
        let mut marks =
            self.checked(marks, &convert::canonical(operation, OperationDetails::default())?)?.marks;
        self.mention(place, &ends.from)?;
        self.mention(place, &ends.to)?;
        // Equal edges are told apart by their count, which is the same when the files come again.
        // A key made here is counted too, since an exported edge in the same files may have it.
        loop {
            let edge = subject(
                &postcard::to_allocvec(&(&ends, &marks, &bytes[..])).expect("plain data always encodes"),
            );
            let count = self.equal.get(edge)?.unwrap_or(0) + 1;
            self.equal.set(edge, count)?;
            if count == 1 {
                break;
            }
            marks.edge_key = Some(format!("{}#{count}", marks.edge_key.unwrap_or_default()));
        }
        self.edges.push(&Record { place, name: ends, block: bytes.into(), marks })
    }

    fn node_record(
        &mut self,
        number: u64,
        key: String,
        Content { properties, marks }: Content,
    ) -> Result<([u8; 32], Record<String>), ClusterError> {
        let block = first_block(&key, properties, marks.is_empty())?;
        let extras = self.checked(marks, &GraphOperation::CreateNode { block: block.clone() })?;
        let cid = *Cid::of(&extras.mark(&block)).digest();
        Ok((cid, Record { place: self.place(number), name: key, block: block.into(), marks: extras.marks }))
    }

    fn checked(&mut self, marks: Marks, operation: &GraphOperation) -> Result<Extras, ClusterError> {
        self.read.one_more();
        self.has_marks |= !marks.labels.is_empty() || !marks.types.is_empty();
        let extras = Extras { marks, ..Extras::default() };
        marks::check(&extras, operation)?;
        Ok(extras)
    }

    fn mention(&mut self, place: Place, name: &str) -> Result<Named, ClusterError> {
        let subject = subject(name.as_bytes());
        if let Some(known) = self.named.get(subject)? {
            return Ok(known);
        }
        if name.len() > LABEL_BYTES_MAX {
            return Err(OperationError::KeyTooLong(name.len()).into());
        }
        self.has_cids |= name.parse::<Cid>().is_ok();
        self.names.push(&(place, name.to_owned()))?;
        self.named.set(subject, Named::default())?;
        Ok(Named::default())
    }
}

/// The identity of the node with this key and these first properties: what the cluster will answer.
pub(in crate::cli) fn identity_of_node(key: &str, properties: Properties) -> Result<Cid, ClusterError> {
    first_block(key, properties, true).map(|block| Cid::of(&block))
}

fn first_block(key: &str, properties: Properties, is_plain: bool) -> Result<bytes::Bytes, ClusterError> {
    let mut node = NodeBlock { key: None, properties };
    // An export calls a node without a key by its CID. Where the properties are still the first ones, that very node is meant.
    match key.parse::<Cid>() {
        Ok(cid) if is_plain && cid == Cid::of(&node.encode()?) => {}
        _ => node.key = Some(key.to_owned()),
    }
    let block = node.encode()?;
    match (GraphOperation::CreateNode { block: block.clone() }).encoded_len() {
        bytes if bytes > OPERATION_BYTES_MAX => Err(OperationError::TooLarge(bytes).into()),
        _ => Ok(block),
    }
}
