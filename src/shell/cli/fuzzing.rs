//! The readers of `import` and the writers of `export`, opened to the fuzz targets.

use std::io::BufRead;

use kotoba_graph::{Marks, Properties};

use super::files::rows::Rows;
pub use super::{export::fuzzing::export, import::fuzzing::import};

/// A node or an edge in a file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FileEntity {
    /// A node's key, or an edge's type.
    pub name: String,
    /// The keys of an edge's source and target.
    pub ends: Option<[String; 2]>,
    /// Its properties.
    pub properties: Properties,
    /// Its labels, property types and edge key.
    pub marks: Marks,
}

/// The line number and the cells of each CSV row before the first error.
pub fn csv_rows(reader: &mut dyn BufRead, separator: u8) -> Vec<(u64, Vec<String>)> {
    let rows = Rows::new(reader, separator).map_while(Result::ok);
    rows.map(|row| (row.line, row.cells.into_iter().map(|cell| cell.text).collect())).collect()
}
