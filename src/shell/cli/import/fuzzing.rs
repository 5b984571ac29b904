//! `import` without a cluster, for the fuzz targets.

use std::path::PathBuf;

use clap::{Args as _, Command, FromArgMatches as _};
use kotoba_rpc::error::ClusterError;

use super::{Options, formats, load::Ends, spools::Spools};
use crate::fuzzing::FileEntity;

/// The nodes, then the edges that the files hold.
///
/// # Errors
/// If a file is refused.
///
/// # Panics
/// If the flags are invalid, or an accepted record cannot be read back.
pub fn import(paths: &[PathBuf], flags: &[&str]) -> Result<Vec<FileEntity>, ClusterError> {
    const READABLE: &str = "an accepted record can be read back";
    // Building the parser takes longer than reading a small file.
    let options = if flags.is_empty() {
        Options::default()
    } else {
        let matches =
            Options::augment_args(Command::new("import").no_binary_name(true)).try_get_matches_from(flags);
        matches.and_then(|matches| Options::from_arg_matches(&matches)).expect("the flags are valid")
    };
    let options = Options { is_quiet: true, ..options };
    let (mut load, mut entities) = (formats::read_all(paths, &options, Spools::new()?)?, Vec::new());
    for node in load.sink.nodes.read()?.chain(load.sink.implied.read()?) {
        let node = node.expect(READABLE);
        let properties = node.properties().expect(READABLE);
        entities.push(FileEntity { name: node.name, ends: None, properties, marks: node.marks });
    }
    for edge in load.sink.edges.in_file_order().expect(READABLE) {
        let properties = edge.properties().expect(READABLE);
        let Ends { label, from, to } = edge.name;
        entities.push(FileEntity { name: label, ends: Some([from, to]), properties, marks: edge.marks });
    }
    Ok(entities)
}
