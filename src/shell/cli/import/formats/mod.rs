//! Format detection, and the code that all formats share.

mod apoc_times;
pub(super) mod cargo_metadata;
mod cells;
mod column_types;
mod dates;
mod edge_columns;
mod edge_list;
mod graphml;
mod header;
pub(super) mod json;
mod numbers;
#[cfg(any(feature = "excel", feature = "parquet"))]
mod panics;
#[cfg(feature = "parquet")]
mod parquet;
#[cfg(feature = "parquet")]
mod parquet_pages;
mod python;
mod record;
mod survey;
mod table;
mod table_rows;
#[cfg(feature = "excel")]
mod workbook;

use std::path::{Path, PathBuf};

use kotoba_files::gzip::ExpansionLimit;
use kotoba_graph::Value;
use kotoba_rpc::error::ClusterError;

pub(super) use self::{apoc_times::ApocTimes, cells::Type, column_types::ColumnTypes, survey::declare};
use self::{cells::Notation, header::Header, table_rows::Source};
use super::{
    args::{Format, Missing, Options},
    load::{Content, Ends, Load, Sink},
    rejects::Rejects,
};
use crate::{
    files::{
        at, input,
        text::{Text, name_of},
        unreadable, wrong,
    },
    query::script,
};

const PARQUET_MAGIC: &[u8] = b"PAR1";
const WORKBOOK_MAGIC: &[u8] = b"PK\x03\x04";
const CONVERT: &str = "save it as GraphML, which Gephi and NetworkX can";
/// Unsupported formats: their extensions, their signatures in lower case, their name, and advice.
const OTHERS: [(&[&str], &[&str], &str, &str); 5] = [
    (
        &["ttl", "nt", "nq", "n3", "rdf", "owl"],
        &["@prefix", "@base", "<http"],
        "RDF",
        "write it as CSV with source, type and target",
    ),
    (&["gml"], &["graph [", "graph\n[", "creator \""], "GML", CONVERT),
    (&["dot", "gv"], &["digraph ", "graph {", "strict "], "Graphviz", CONVERT),
    (&["paj"], &["*vertices", "*network"], "Pajek", CONVERT),
    (
        &["mtx"],
        &["%%matrixmarket"],
        "Matrix Market",
        "remove the line with its size, and use --format edge-list",
    ),
];

/// Reads and checks all files.
pub(super) fn read_all<S: Sink + 'static>(
    paths: &[PathBuf],
    options: &Options,
    sink: S,
) -> Result<Load<S>, ClusterError> {
    let (mut load, mut lone) = (Load::new(sink), None);
    load.is_quiet = options.is_quiet || cfg!(test);
    load.rejects = options.rejects.as_deref().map(|path| Rejects::create(path, paths)).transpose()?;
    for path in paths {
        let name = name_of(path);
        load.begin(name.clone());
        read(path, options, &mut lone, &mut load).map_err(at(name))?;
    }
    load.sink.flush()?;
    load.rejects.as_mut().map_or(Ok(()), Rejects::flush)?;
    if let Some((name, _)) = load.scripts.first() {
        return match load.scripts.len() == paths.len() {
            true => Ok(load),
            false => Err(wrong(format!(
                "{name} is Cypher, and other files are not: import them by separate commands"
            ))),
        };
    }
    if let Some((flag, name)) = options.unmet_column() {
        return Err(wrong(format!(
            "no file has the column {name:?} that {flag} names: correct it, or leave it out"
        )));
    }
    load.apoc_times.check(&load.files)?;
    if load.is_empty {
        load.add_notice("the files have no nodes and no edges".to_owned());
    }
    Ok(load)
}

/// `lone` is the last header, where it had no rows: it is that of files which have none.
fn read(
    path: &Path,
    options: &Options,
    lone: &mut Option<Header>,
    load: &mut Load,
) -> Result<(), ClusterError> {
    let file = input::open(path, options.expansion_limit())?;
    if input::starts_with(&file, PARQUET_MAGIC)? {
        return cfg_select! {
            feature = "parquet" => parquet::read(file, options, load),
            _ => Err(crate::features::missing("parquet", "read Parquet")),
        };
    }
    if input::starts_with(&file, WORKBOOK_MAGIC)? {
        return cfg_select! {
            feature = "excel" => workbook::read(&file, &name_of(path), options, load),
            _ => Err(crate::features::missing("excel", "read workbooks")),
        };
    }
    let text = Text::decoded(file, options.encoding.as_deref())?;
    let (head, ending) = (text.head()?, input::extension(path));
    let source = || Source::Text(&text, options.quoting.unwrap_or_default());
    let is_own = |found: &Result<Header, _>| {
        lone.as_ref().zip(found.as_ref().ok()).is_none_or(|(lone, found)| lone.gives_way_to(found))
    };
    let header = Header::find(&head, options).filter(is_own);
    let format = match options.format {
        Some(format) => format,
        None if edge_list::has_named_columns(&head, &ending, options) => Format::EdgeList,
        None => format_of(&head, &ending, header.is_some() || lone.is_some())?,
    };
    match (format, header) {
        (Format::Graph, _) => json::read(&text, options, load),
        (Format::Graphml, _) => graphml::read(&text, options, load),
        (Format::EdgeList, _) => edge_list::read(&text, &ending, options, load),
        (Format::AdjacencyList, _) => edge_list::read_adjacency(&text, options, load),
        (Format::Cypher, _) => {
            load.scripts.push((name_of(path), text));
            Ok(())
        }
        (Format::CargoMetadata, _) => {
            let lines =
                cargo_metadata::to_lines(&std::io::read_to_string(text.reader()?).map_err(unreadable)?)?;
            json::read(&Text::of(&mut lines.as_bytes())?, options, load)
        }
        (Format::Csv, Some(header)) => {
            let header = header?;
            let rows = table::read(source(), header.clone(), options, load)?;
            *lone = (rows == 0).then_some(Header { line: 0, ..header });
            Ok(())
        }
        (Format::Csv, None) => {
            let missing = || header::missing(head.trim_start().lines().next().unwrap_or_default());
            table::read(source(), lone.clone().ok_or_else(missing)?, options, load).map(drop)
        }
    }
}

fn format_of(head: &str, ending: &str, has_header: bool) -> Result<Format, ClusterError> {
    if ["cypher", "cypherl", "cql", "cyp"].contains(&ending)
        || (!has_header && script::looks_like_cypher(head))
    {
        return Ok(Format::Cypher);
    }
    let begins = head.trim_start().to_lowercase();
    for (endings, beginnings, name, next) in OTHERS {
        if endings.contains(&ending) || (!has_header && beginnings.iter().any(|it| begins.starts_with(it))) {
            return Err(wrong(format!("this looks like {name}: {next}")));
        }
    }
    Ok(match begins.chars().next() {
        _ if begins.starts_with("{\"packages\":") => Format::CargoMetadata,
        _ if has_header && matches!(ending, "csv" | "tsv") => Format::Csv,
        None | Some('{' | '[') => Format::Graph,
        Some('<') => Format::Graphml,
        _ if matches!(ending, "json" | "jsonl" | "ndjson") => Format::Graph,
        _ if matches!(ending, "adjlist" | "adj") => Format::AdjacencyList,
        _ if !has_header && edge_list::is_one(head, ending) => Format::EdgeList,
        Some(_) => Format::Csv,
    })
}

/// The positions of the columns with a role.
#[derive(Clone, Copy, Debug)]
enum Shape {
    Node { key: usize },
    Edge { from: usize, to: usize, kind: Option<usize> },
}

/// A key within its space.
fn spaced(space: Option<&str>, key: &str) -> String {
    space.map_or_else(|| key.to_owned(), |space| [space, ":", key].concat())
}

/// A list of strings as the cell of a table.
fn joined(items: &[Value]) -> Option<String> {
    let texts =
        items.iter().map(|item| if let Value::String(text) = item { Some(text.as_str()) } else { None });
    texts.collect::<Option<Vec<_>>>().filter(|texts| !texts.is_empty()).map(|texts| texts.join(";"))
}

impl Options {
    fn expansion_limit(&self) -> ExpansionLimit {
        ExpansionLimit { bytes: self.max_unpacked.map(|size| size.0), flag: Some("--max-unpacked") }
    }

    fn declared_type(&self, name: &str) -> Option<&Type> {
        self.column_types.iter().find(|(declared, _)| declared == name).map(|(_, holds)| holds)
    }

    fn is_null(&self, text: &str) -> bool {
        self.null_marks.iter().any(|mark| mark == text)
    }

    /// Applies `--null` and `--column-type` to the properties of formats that have types of their own.
    fn convert(&self, content: &mut Content) -> Result<(), ClusterError> {
        if !self.null_marks.is_empty() {
            content.properties.retain(|_, value| !matches!(value, Value::String(text) if self.is_null(text)));
        }
        for (name, holds) in &self.column_types {
            let Some(value) = content.properties.get(name) else { continue };
            if !self.met_types.borrow().contains(name) {
                self.met_types.borrow_mut().insert(name.clone());
            }
            let text = match (value, holds) {
                (Value::String(text), _)
                    if !content.marks.types.contains_key(name) && !matches!(holds, Type::Json(_)) =>
                {
                    text.clone()
                }
                (Value::Array(items), Type::List(item))
                    if matches!(**item, Type::Temporal(_))
                        && !content.marks.types.contains_key(name)
                        && let Some(texts) = joined(items) =>
                {
                    texts
                }
                (Value::Int(number), Type::Text | Type::Float) => number.to_string(),
                (Value::Float(number), Type::Text | Type::Int) => number.to_string(),
                _ => continue,
            };
            let decimal = self.decimal.filter(|_| matches!(value, Value::String(_))).unwrap_or_default();
            content.properties.remove(name);
            holds.put(name, &text, Notation { decimal, date_order: self.date_order }, content)?;
        }
        Ok(())
    }

    fn named_columns(&self) -> [(&'static str, Option<&str>); 4] {
        [
            ("--key", &self.key),
            ("--from", &self.from),
            ("--to", &self.to),
            ("--type-column", &self.type_column),
        ]
        .map(|(flag, name)| (flag, name.as_deref()))
    }

    /// A flag whose column no file has, and that column.
    fn unmet_column(&self) -> Option<(&'static str, &str)> {
        if let Some((name, _)) =
            self.column_types.iter().find(|(name, _)| !self.met_types.borrow().contains(name))
        {
            return Some(("--column-type", name));
        }
        let mut named = self.named_columns().into_iter().zip(self.met.get()?);
        named.find_map(|((flag, name), is_met)| Some((flag, name.filter(|_| !is_met)?)))
    }

    /// Classifies a row or an object with these names as a node or an edge.
    fn shape(&self, names: &[&str]) -> Option<Shape> {
        let place = |wanted: &str| {
            let like = || names.iter().position(|name| name.eq_ignore_ascii_case(wanted));
            names.iter().position(|name| *name == wanted).or_else(like)
        };
        let find = |given: &Option<String>, usual: &[&str]| {
            given.as_deref().map_or_else(|| usual.iter().find_map(|name| place(name)), place)
        };
        let met = self.named_columns().map(|(_, name)| name.and_then(place).is_some());
        let before = self.met.get().unwrap_or_default();
        self.met.set(Some(std::array::from_fn(|nth| met[nth] || before[nth])));
        let key = find(&self.key, &["id", "key", "~id", "_id", "_key"]);
        let from = find(&self.from, &["source", "from", "src", "source_id", "from_id", "~from", "_from"]);
        let to = find(&self.to, &["target", "to", "dst", "dest", "target_id", "to_id", "~to", "_to"]);
        // Flags take precedence over the usual column names.
        let is_node = key.is_some() && self.key.is_some() && self.from.is_none();
        match from.zip(to) {
            Some((from, to)) if !is_node => {
                Some(Shape::Edge { from, to, kind: find(&self.type_column, &["~label", "type", "label"]) })
            }
            None if from.or(to).is_some() && self.from.is_some() && self.key.is_none() => None,
            _ => key.map(|key| Shape::Node { key }),
        }
    }

    fn node(
        &self,
        load: &mut Load,
        number: u64,
        key: &str,
        mut content: Content,
    ) -> Result<(), ClusterError> {
        self.convert(&mut content)?;
        content.marks.labels.extend(self.label.iter().cloned());
        load.node(number, spaced(self.space.as_deref(), key), content)
    }

    fn edge(
        &self,
        load: &mut Load,
        number: u64,
        ends: [&str; 2],
        kind: Option<String>,
        mut content: Content,
    ) -> Result<(), ClusterError> {
        self.convert(&mut content)?;
        if self.missing_nodes == Some(Missing::Create) {
            self.imply(load, number, ends)?;
        }
        let label = kind.or_else(|| self.kind.clone()).unwrap_or_else(|| "RELATED_TO".to_owned());
        let [from, to] = self.ends(ends);
        load.edge(number, Ends { label, from, to }, content)
    }

    fn ends(&self, [from, to]: [&str; 2]) -> [String; 2] {
        [spaced(self.space.as_deref(), from), spaced(self.to_space.as_deref().or(self.space.as_deref()), to)]
    }

    /// Makes the ends of an edge where they are missing. Statements find them by the property `id`.
    fn imply(&self, load: &mut Load, number: u64, ends: [&str; 2]) -> Result<(), ClusterError> {
        self.ends(ends).iter().zip(ends).try_for_each(|(key, id)| self.imply_node(load, number, key, id))
    }

    fn imply_node(&self, load: &mut Load, number: u64, key: &str, id: &str) -> Result<(), ClusterError> {
        load.imply(number, key, || {
            let whole = id.parse::<i64>().ok().filter(|whole| whole.to_string() == id);
            let mut content = Content::default();
            content.properties.insert("id".to_owned(), whole.map_or_else(|| id.into(), Value::Int));
            content.marks.labels.extend(self.label.iter().cloned());
            content
        })
    }
}
