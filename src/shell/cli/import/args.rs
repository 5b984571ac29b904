//! The command line of `import`.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    path::PathBuf,
};

use clap::{Args, ValueEnum};
use kotoba_base::limits::PARTITIONS_MAX;
use kotoba_files::quoting::Quoting;

use super::formats::Type;
use crate::{
    args::{ConnectArgs, OutputArgs},
    resources::Size,
};

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// The files, which make one graph; `-` for standard input. A CSV header may be a file of its own before its rows.
    #[arg(value_name = "FILE", required = true)]
    pub(super) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) options: Options,
    /// Writes a backup for `restore` into this empty directory, and needs no cluster: the fastest way to a new one.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["endpoints", "database", "user", "password_file"])]
    pub(super) to_backup: Option<PathBuf>,
    /// The partitions of that backup [default: automatic].
    #[arg(long, value_name = "N", requires = "to_backup")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_MAX)))]
    pub(super) partitions: Option<u32>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

impl ImportArgs {
    pub(crate) fn is_offline(&self) -> bool {
        self.to_backup.is_some()
    }
}

#[derive(Debug, Default, Args)]
pub(super) struct Options {
    /// The files' format [default: inferred from content and name].
    #[arg(long, value_enum)]
    pub(super) format: Option<Format>,
    /// Says what would be created and updated, and writes nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// A label for every node.
    #[arg(long)]
    pub(super) label: Vec<String>,
    /// The type of edges that have none [default: RELATED_TO].
    #[arg(long = "type", value_name = "TYPE")]
    pub(super) kind: Option<String>,
    /// The column with the keys of nodes [default: id or key].
    #[arg(long, value_name = "COLUMN")]
    pub(super) key: Option<String>,
    /// The column with the key of an edge's source node [default: source, from or src].
    #[arg(long, value_name = "COLUMN")]
    pub(super) from: Option<String>,
    /// The column with the key of an edge's target node [default: target, to or dst].
    #[arg(long, value_name = "COLUMN")]
    pub(super) to: Option<String>,
    /// The column with the types of edges [default: type or label].
    #[arg(long, value_name = "COLUMN")]
    pub(super) type_column: Option<String>,
    /// The ID space: prefixes every key as NAME:KEY, so that equal keys of different files stay apart.
    #[arg(long, value_name = "NAME")]
    pub(super) space: Option<String>,
    /// The ID space of the edges' target nodes, if it differs from `--space`.
    #[arg(long, value_name = "NAME")]
    pub(super) to_space: Option<String>,
    /// Updates the nodes of the same keys even if their labels or properties suggest other entities.
    #[arg(long)]
    pub(super) merge_labels: bool,
    /// Creates nodes and edges even if the cluster seems to have them: without their keys, or with their dates as strings.
    #[arg(long)]
    pub(super) allow_duplicates: bool,
    /// What to do if an edge names a node that does not exist [default: create for edge lists, else refuse].
    #[arg(long, value_enum, value_name = "WHAT")]
    pub(super) missing_nodes: Option<Missing>,
    /// The decimal separator in CSV and edge lists [default: inferred from the numbers].
    #[arg(long, value_enum, value_name = "SIGN")]
    pub(super) decimal: Option<Decimal>,
    /// The names of the columns of files without a header.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(super) columns: Vec<String>,
    /// The type of a column or property, like zip:string or born:date [default: inferred from its cells].
    #[arg(long = "column-type", value_name = "NAME:TYPE", value_parser = column_type)]
    pub(super) column_types: Vec<(String, Type)>,
    /// A string that marks a missing value, like NA or '\N' [default: the usual ones, among numbers, booleans and dates].
    #[arg(long = "null", value_name = "MARK", allow_hyphen_values = true)]
    pub(super) null_marks: Vec<String>,
    /// Whether 01/02/2024 begins with the day or the month [default: inferred from the dates].
    #[arg(long, value_enum, value_name = "ORDER")]
    pub(super) date_order: Option<DateOrder>,
    /// The field separator of CSV and edge lists: one character, or `tab` [default: inferred from the header].
    #[arg(long, value_name = "SIGN", value_parser = separator)]
    pub(super) separator: Option<u8>,
    /// How CSV quotes its cells [default: inferred from the rows].
    #[arg(long, value_enum, value_name = "STYLE")]
    pub(super) quoting: Option<Quoting>,
    /// The sheet of a workbook to read [default: all that have a header].
    #[arg(long, value_name = "NAME")]
    pub(super) sheet: Option<String>,
    /// Writes bad rows into this file and imports the others, instead of refusing all.
    #[arg(long, value_name = "FILE")]
    pub(super) rejects: Option<PathBuf>,
    /// How far a compressed file may expand, like 20GiB [default: 100 times its size, or 256MiB if that is more].
    #[arg(long, value_name = "SIZE")]
    pub(super) max_unpacked: Option<Size>,
    /// The encoding of files without a byte order mark, like windows-1252 or shift_jis [default: UTF-8].
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<String>,
    /// Which of the columns that flags name a file has had, once any was looked at for them.
    #[arg(skip)]
    pub(super) met: Cell<Option<[bool; 4]>>,
    /// The names of `--column-type` that a file has had.
    #[arg(skip)]
    pub(super) met_types: RefCell<BTreeSet<String>>,
    /// Notices are kept but not printed.
    #[arg(skip)]
    pub(super) is_quiet: bool,
}

impl Options {
    /// A flag that was given and would change what a data file is read as.
    pub(super) fn flag_for_data(&self) -> Option<&'static str> {
        let flags = [
            ("--label", !self.label.is_empty()),
            ("--type", self.kind.is_some()),
            ("--space", self.space.is_some()),
            ("--null", !self.null_marks.is_empty()),
            ("--column-type", !self.column_types.is_empty()),
            ("--rejects", self.rejects.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }
}

fn column_type(text: &str) -> Result<(String, Type), String> {
    let typed = text
        .rsplit_once(':')
        .and_then(|(name, kind)| Some((name.to_owned(), Type::named(&kind.to_lowercase())?)));
    typed.ok_or_else(|| {
        "expected NAME:TYPE with a type like string, int, float, boolean, date, datetime or int[]".to_owned()
    })
}

fn separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character, or tab".to_owned()),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// JSON: a node or edge a line as `export` and APOC write them, an array of them, or node-link.
    #[value(alias = "json", alias = "apoc")]
    Graph,
    /// A table with a header, plain or with the types of Neo4j's import.
    Csv,
    /// Two keys a line, and perhaps a weight or a type.
    EdgeList,
    /// A key a line, and then the keys of its neighbours.
    AdjacencyList,
    /// A Cypher script or dump.
    Cypher,
    /// GraphML.
    Graphml,
    /// The output of `cargo metadata --format-version 1`.
    CargoMetadata,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Missing {
    Refuse,
    Create,
    Skip,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Decimal {
    #[default]
    Point,
    Comma,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum DateOrder {
    Dmy,
    Mdy,
}
