//! Reads the labels and properties of a stored block in one pass. [`Block`](crate::Block) also checks its structure, and copies more.

use std::ops::Range;

use crate::{
    Value,
    model::dag_cbor::{DagCborError, Reader},
};

/// A block, read up to its properties.
#[derive(Debug)]
#[doc(hidden)]
pub struct BlockContents<'b> {
    /// In ascending order.
    pub labels: Vec<&'b str>,
    types: Vec<(&'b str, &'b str)>,
    reader: Reader<'b>,
}

/// A property's name, value and type tag.
pub(crate) type Property<'b> = (&'b str, Value, Option<&'b str>);

pub(crate) type EncodedProperty<'b> = (&'b [u8], &'b [u8], Option<&'b str>);

impl<'b> BlockContents<'b> {
    pub fn read(block: &'b [u8]) -> Result<Self, DagCborError> {
        let (mut reader, mut labels, mut types) = (Reader::new(block), Vec::new(), Vec::new());
        reader.map()?;
        // Canonical order puts the shorter keys first.
        loop {
            match reader.text_bytes()? {
                b"properties" => return Ok(Self { labels, types, reader }),
                b"labels" => {
                    for _ in 0..reader.list()? {
                        labels.push(reader.text()?);
                    }
                }
                b"types" => {
                    for _ in 0..reader.map()? {
                        types.push((reader.text()?, reader.text()?));
                    }
                }
                _ => reader.skip()?,
            }
        }
    }

    /// Each property's name, encoded value and type tag, in canonical order. The block must have been checked.
    pub(crate) fn encoded_properties(mut self, block: &'b [u8]) -> impl Iterator<Item = EncodedProperty<'b>> {
        (0..self.reader.map().unwrap_or(0)).map_while(move |_| {
            let (name, start) = (self.reader.text_bytes().ok()?, self.reader.position());
            self.reader.skip().ok()?;
            Some((name, &block[start..self.reader.position()], self.type_of(name)))
        })
    }

    fn type_of(&self, name: &[u8]) -> Option<&'b str> {
        let place =
            self.types.binary_search_by_key(&(name.len(), name), |(name, _)| (name.len(), name.as_bytes()));
        place.ok().map(|place| self.types[place].1)
    }

    /// Where the encoded value of each property is in the block.
    pub(crate) fn value_ranges(mut self) -> Result<Vec<Range<usize>>, DagCborError> {
        let mut ranges = Vec::new();
        for _ in 0..self.reader.map()? {
            self.reader.text_bytes()?;
            let start = self.reader.position();
            self.reader.skip()?;
            ranges.push(start..self.reader.position());
        }
        Ok(ranges)
    }

    /// The names of the properties that are null.
    pub fn null_names(block: &'b [u8]) -> Result<Vec<&'b str>, DagCborError> {
        const NULL: u8 = 0xf6;
        let mut names = Vec::new();
        if block.contains(&NULL) {
            let mut reader = Self::read(block)?.reader;
            for _ in 0..reader.map()? {
                let name = reader.text()?;
                names.extend((block.get(reader.position()) == Some(&NULL)).then_some(name));
                reader.skip()?;
            }
        }
        Ok(names)
    }

    /// Skips the values whose names are not wanted.
    pub fn for_each_property(
        mut self,
        is_wanted: impl Fn(&str) -> bool,
        mut visit: impl FnMut(Property<'b>),
    ) -> Result<(), DagCborError> {
        for _ in 0..self.reader.map()? {
            let name = self.reader.text()?;
            if !is_wanted(name) {
                self.reader.skip()?;
                continue;
            }
            visit((name, self.reader.value()?, self.type_of(name.as_bytes())));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cid, EdgeBlock, Generation, Marks, NodeBlock, Properties, VersionBlock};

    #[test]
    fn every_kind_of_block_gives_its_labels_and_tagged_properties() {
        let properties: Properties = ["z", "labels", "at"].map(|name| (name.to_owned(), name.into())).into();
        let types =
            [("z", "date"), ("at", "time")].map(|(name, kind)| (name.to_owned(), kind.to_owned())).into();
        let marks =
            Marks { labels: ["A".to_owned(), "B".to_owned()].into(), types, edge_key: Some("e".into()) };
        let (cid, generation) = (Cid::of(b""), Generation::FIRST);
        let node = NodeBlock { key: Some("properties".into()), properties: properties.clone() };
        let version = VersionBlock {
            identity: cid,
            previous: cid,
            generation,
            deleted: false,
            properties: properties.clone(),
        };
        let edge = EdgeBlock {
            label: "labels".into(),
            source: cid,
            target: cid,
            source_generation: generation,
            target_generation: generation,
            properties,
        };
        let blocks = [node.encode_with(&marks), version.encode_with(&marks), edge.encode_with(&marks)];
        for (block, labels) in blocks.map(Result::unwrap).iter().zip([&["A", "B"][..], &["A", "B"], &[]]) {
            let (contents, mut read) = (BlockContents::read(block).unwrap(), Vec::new());
            assert_eq!(contents.labels, labels);
            contents.for_each_property(|name| name != "at", |property| read.push(property)).unwrap();
            let expected = [("z", Some("date")), ("labels", None)];
            assert_eq!(read, expected.map(|(name, kind)| (name, name.into(), kind)));
            assert!(BlockContents::read(&block[..20]).is_err());
        }
    }
}
