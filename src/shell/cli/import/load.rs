//! Validates the nodes and edges of the input files, and passes them to a sink.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use bytes::Bytes;
use kotoba_base::limits::{LABEL_BYTES_MAX, OPERATION_BYTES_MAX};
use kotoba_graph::{
    Block, Cid, GraphOperation, Marks, NodeBlock, Operation, OperationDetails, OperationError, Properties,
    single::Extras,
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::{convert, marks},
};
use serde::{Deserialize, Serialize};

use super::{
    formats::{ApocTimes, ColumnTypes},
    rejects::Rejects,
    spill_map::{KeyHash, key_hash},
};
use crate::{
    files::{at, no_room, text::Text, wrong},
    output,
    progress::Count,
};

/// A location in the input: the index of a file, and a line or record number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Place(usize, u64);

impl Place {
    /// Bytes in the same order.
    pub(super) fn sort_key(self) -> [u8; 16] {
        ((self.0 as u128) << 64 | u128::from(self.1)).to_be_bytes()
    }

    pub(super) fn file(self) -> usize {
        self.0
    }
}

/// The names of the files, each with the unit of its locations.
#[derive(Debug, Default)]
pub(super) struct Files(Vec<(String, &'static str)>);

impl Files {
    pub(super) fn name(&self, Place(file, number): Place) -> impl fmt::Display {
        fmt::from_fn(move |f| write!(f, "{}: {} {number}", self.0[file].0, self.0[file].1))
    }

    pub(super) fn position(&self, Place(file, number): Place) -> (&str, u64) {
        (&self.0[file].0, number)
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

impl Ends {
    /// Of the source's name and the target's.
    pub(super) fn hashes(&self) -> [KeyHash; 2] {
        [&self.from, &self.to].map(|name| key_hash(name.as_bytes()))
    }
}

/// A node with its key, or an edge with its ends.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Record<T> {
    pub(super) place: Place,
    pub(super) name: T,
    /// The properties, as those of a node.
    #[serde(with = "serde_bytes")]
    pub(super) block: Vec<u8>,
    pub(super) marks: Marks,
}

impl<T> Record<T> {
    pub(super) fn properties(&self) -> Result<Properties, ClusterError> {
        Block::decode(&self.block).map(Block::into_properties).map_err(no_room)
    }
}

/// For each reason, the count of skipped records and the first one's location.
pub(super) type Skipped = BTreeMap<&'static str, (u64, String)>;

/// Why `--missing-nodes skip` leaves an edge out.
pub(super) const END_MISSING: &str = "an end of the edge is missing";

const REJECTED: &str = "a bad row, which is in the file of --rejects";

/// A node as it would be created.
pub(super) struct NewNode {
    pub(super) identity: Cid,
    pub(super) first_block: Bytes,
    pub(super) record: Record<String>,
}

/// Takes the nodes and edges of the files, in their order, and relates them by name.
pub(super) trait Sink {
    fn node(&mut self, node: NewNode) -> Result<(), ClusterError>;

    /// Whether there may be no node of this name yet.
    fn may_lack(&mut self, place: Place, name: &str) -> Result<bool, ClusterError>;

    /// A node that is created unless there is another one of its name.
    fn implied(&mut self, node: NewNode) -> Result<(), ClusterError>;

    fn edge(&mut self, edge: Record<Ends>) -> Result<(), ClusterError>;

    /// Finishes what it has put off. It must follow the last file.
    fn flush(&mut self) -> Result<(), ClusterError> {
        Ok(())
    }
}

/// All files of an import.
pub(super) struct Load<S: ?Sized = dyn Sink> {
    pub(super) files: Files,
    /// Whether anything has labels or types.
    pub(super) has_marks: bool,
    pub(super) is_empty: bool,
    pub(super) skipped: Skipped,
    pub(super) rejects: Option<Rejects>,
    /// What was inferred, and what may be wrong with it.
    pub(super) notices: Vec<String>,
    noticed: BTreeSet<(usize, &'static str)>,
    /// The properties of each file that were reported to look like dates.
    date_properties: BTreeSet<(usize, String)>,
    pub(super) column_types: ColumnTypes,
    pub(super) apoc_times: ApocTimes,
    pub(super) is_quiet: bool,
    /// Files of Cypher, which are run instead of read.
    pub(super) scripts: Vec<(String, Text)>,
    pub(super) surveyed: Count,
    read: Count,
    pub(super) sink: S,
}

impl<S: Sink> Load<S> {
    pub(super) fn new(sink: S) -> Self {
        Self {
            files: Files::default(),
            has_marks: false,
            is_empty: true,
            skipped: Skipped::new(),
            rejects: None,
            notices: Vec::new(),
            noticed: BTreeSet::new(),
            date_properties: BTreeSet::new(),
            column_types: ColumnTypes::default(),
            apoc_times: ApocTimes::default(),
            is_quiet: false,
            scripts: Vec::new(),
            surveyed: Count::new("rows surveyed"),
            read: Count::new("nodes and edges checked"),
            sink,
        }
    }
}

impl<S: Sink + ?Sized> Load<S> {
    /// Begins the next file.
    pub(super) fn begin(&mut self, name: String) {
        self.files.0.push((name, "line"));
    }

    /// Sets the unit of the current file's locations, if they are not lines.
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

    /// Adds a notice about the current file, or about one of its lines.
    pub(super) fn notice(&mut self, number: Option<u64>, notice: impl fmt::Display) {
        let place = self.place(number.unwrap_or(0));
        let place = if number.is_some() {
            self.files.name(place).to_string()
        } else {
            self.files.position(place).0.to_owned()
        };
        self.add_notice(format!("{place}: {notice}"));
    }

    /// Adds a notice at most once for each file.
    pub(super) fn notice_once(&mut self, notice: &'static str) {
        if self.noticed.insert((self.files.0.len(), notice)) {
            self.notice(None, notice);
        }
    }

    /// Whether this is the first text of a property in this file that looks like a date.
    pub(super) fn is_first_date(&mut self, property: &str) -> bool {
        self.date_properties.insert((self.files.0.len(), property.to_owned()))
    }

    pub(super) fn add_notice(&mut self, notice: String) {
        if !self.is_quiet {
            output::message(&output::visible(&notice));
        }
        self.notices.push(notice);
    }

    pub(super) fn has_rejects(&self) -> bool {
        self.rejects.is_some()
    }

    /// Sets a bad row aside. Without `--rejects` it returns the error, with the row's place.
    pub(super) fn reject(
        &mut self,
        number: u64,
        error: ClusterError,
        row: impl FnOnce() -> Result<String, ClusterError>,
    ) -> Result<(), ClusterError> {
        let place = self.place(number);
        match &mut self.rejects {
            Some(rejects) if error.code() != ErrorCode::File => {
                rejects.add(&self.files, place, &error.what(), &row()?)?;
            }
            _ => return Err(at(format_args!("{} {number}", self.files.0[place.0].1))(error)),
        }
        self.skip(number, REJECTED);
        Ok(())
    }

    pub(super) fn node(&mut self, number: u64, key: String, content: Content) -> Result<(), ClusterError> {
        let node = self.new_node(number, key, content)?;
        check_key(&node.record.name)?;
        self.sink.node(node)
    }

    /// Adds a node that only an edge implies.
    pub(super) fn imply(
        &mut self,
        number: u64,
        key: &str,
        content: impl FnOnce() -> Content,
    ) -> Result<(), ClusterError> {
        check_key(key)?;
        if !self.sink.may_lack(self.place(number), key)? {
            return Ok(());
        }
        let node = self.new_node(number, key.to_owned(), content())?;
        self.sink.implied(node)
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
        let marks = self.checked(marks, &convert::canonical(operation, OperationDetails::default())?)?.marks;
        check_key(&ends.from)?;
        check_key(&ends.to)?;
        self.sink.edge(Record { place, name: ends, block: bytes.into(), marks })
    }

    fn new_node(
        &mut self,
        number: u64,
        key: String,
        Content { properties, marks }: Content,
    ) -> Result<NewNode, ClusterError> {
        let block = first_block(&key, properties, marks.is_empty())?;
        let extras = self.checked(marks, &GraphOperation::CreateNode { block: block.clone() })?;
        let first_block = extras.mark(&block);
        let record =
            Record { place: self.place(number), name: key, block: block.into(), marks: extras.marks };
        Ok(NewNode { identity: Cid::of(&first_block), first_block, record })
    }

    fn checked(&mut self, marks: Marks, operation: &GraphOperation) -> Result<Extras, ClusterError> {
        self.read.increment();
        self.is_empty = false;
        self.has_marks |= !marks.labels.is_empty() || !marks.types.is_empty();
        let extras = Extras { marks, ..Extras::default() };
        marks::check(&extras, operation)?;
        Ok(extras)
    }
}

pub(super) fn check_key(key: &str) -> Result<(), ClusterError> {
    if key.len() > LABEL_BYTES_MAX { Err(OperationError::KeyTooLong(key.len()).into()) } else { Ok(()) }
}

/// Two nodes of the files have this key and differ.
pub(super) fn duplicate_key(key: &str) -> ClusterError {
    wrong(format!(
        "the node {key:?} was given other properties before: a key names one node, so import tables that share keys one by one, each with its own --space"
    ))
}

/// An edge names a node that is not `within` the places that were searched.
pub(super) fn missing_node(name: &str, within: &str) -> ClusterError {
    let what = format!(
        "{name:?} is neither the key nor the CID of a node in {within} (--missing-nodes creates such nodes, or skips their edges; a node that Cypher has created has no such key)"
    );
    ClusterError::new(ErrorCode::EndpointMissing, what)
}

/// The CID that the cluster will give the node with this key and these initial properties.
pub(crate) fn identity_of_node(key: &str, properties: Properties) -> Result<Cid, ClusterError> {
    first_block(key, properties, true).map(|block| Cid::of(&block))
}

fn first_block(key: &str, properties: Properties, is_plain: bool) -> Result<Bytes, ClusterError> {
    let mut node = NodeBlock { key: None, properties };
    // An export names a node without a key by its CID. If its properties are still the initial ones, it gets that CID again.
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
