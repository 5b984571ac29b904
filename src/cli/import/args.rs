//! The command line of `import`.

use std::{cell::Cell, path::PathBuf};

use clap::{Args, ValueEnum};

use crate::{
    cli::args::{ConnectArgs, OutputArgs},
    limits::PARTITIONS_MAX,
};

#[derive(Debug, Args)]
pub(in crate::cli) struct ImportArgs {
    /// The files, which make one graph; `-` for standard input. A CSV header may be a file of its own before its rows.
    #[arg(value_name = "FILE", required = true)]
    pub(super) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) options: Options,
    /// Writes a backup for `restore` into this empty directory, and needs no cluster: the fastest way to a new one.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["endpoints", "user", "password_file"])]
    pub(super) to_backup: Option<PathBuf>,
    /// The partitions of that backup [default: 64].
    #[arg(long, value_name = "N", requires = "to_backup")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_MAX)))]
    pub(super) partitions: Option<u32>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

impl ImportArgs {
    pub(in crate::cli) fn is_offline(&self) -> bool {
        self.to_backup.is_some()
    }
}

#[derive(Debug, Default, Args)]
pub(super) struct Options {
    /// The files' format [default: told by content and name].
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
    /// The column with the keys of the nodes that edges leave [default: source, from or src].
    #[arg(long, value_name = "COLUMN")]
    pub(super) from: Option<String>,
    /// The column with those that they enter [default: target, to or dst].
    #[arg(long, value_name = "COLUMN")]
    pub(super) to: Option<String>,
    /// The column with the types of edges [default: type or label].
    #[arg(long, value_name = "COLUMN")]
    pub(super) type_column: Option<String>,
    /// Stands before every key, as NAME:KEY: for files whose keys also mean other nodes.
    #[arg(long, value_name = "NAME")]
    pub(super) space: Option<String>,
    /// The same for the nodes that edges enter, where that is another one.
    #[arg(long, value_name = "NAME")]
    pub(super) to_space: Option<String>,
    /// What to do where an edge names a node that is nowhere [default: create for edge lists, else refuse].
    #[arg(long, value_enum, value_name = "WHAT")]
    pub(super) missing_nodes: Option<Missing>,
    /// What stands before the fraction of a number in CSV and edge lists [default: told by the numbers].
    #[arg(long, value_enum, value_name = "SIGN")]
    pub(super) decimal: Option<Decimal>,
    /// The files' encoding, like windows-1251 or shift_jis [default: told by content].
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<String>,
    /// Which of the columns that flags name a file has had, once any was looked at for them.
    #[arg(skip)]
    pub(super) met: Cell<Option<[bool; 4]>>,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Decimal {
    Point,
    Comma,
}
