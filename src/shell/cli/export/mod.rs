//! `export`: the whole graph in a form that `import` reads, or as tables for analytics.
#![expect(clippy::disallowed_types, reason = "names are only looked up")]

mod cypher;
#[cfg(feature = "fuzzing")]
pub(super) mod fuzzing;
mod pages;
#[cfg(feature = "parquet")]
mod parquet;
mod scan;
mod table;

use std::{
    collections::HashSet,
    io::{self, BufWriter, Write},
    mem::take,
    process::ExitCode,
};

use kotoba_base::{hashed, limits::LABEL_BYTES_MAX};
use kotoba_client::v1;
use kotoba_graph::{Kind, Marks, NodeBlock, Properties, json::properties_to_text};
use kotoba_isolation::values;
use kotoba_query::Value;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::{
        convert::{self, properties_from_wire},
        entities::marks_from_wire,
    },
};
use serde_json::json;

#[cfg(feature = "parquet")]
pub(super) use self::parquet::LOSSES_KEY;
use self::scan::Graph;
use super::{args::ExportArgs, connect::connect, output};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    /// A node or an edge a line, as JSON.
    #[default]
    Graph,
    /// One table with the typed header of Neo4j's import.
    Csv,
    /// JSON lines as APOC writes them.
    Apoc,
    /// A Cypher script, with constraints and indexes.
    Cypher,
    /// Parquet files in --directory, one for each label and type.
    Parquet,
}

pub(super) async fn run(args: ExportArgs) -> Result<ExitCode, ClusterError> {
    if args.directory.is_some() && args.format != Format::Parquet {
        let what = "--directory is for --format parquet: other formats go to standard output";
        return Err(ClusterError::new(ErrorCode::Usage, what));
    }
    if !cfg!(feature = "parquet") && args.format == Format::Parquet {
        return Err(crate::features::missing("parquet", "write Parquet"));
    }
    if args.directory.is_none() {
        crate::files::private::close_standard_output();
    }
    let client = connect(args.connect).await?;
    if args.format != Format::Cypher {
        cypher::warn_of_schema(&client).await;
    }
    let mut graph =
        Graph::open(client, args.format, args.consistency.consistency, args.consistency.read_from()).await?;
    if args.format == Format::Cypher {
        return cypher::run(graph).await.map(|()| ExitCode::SUCCESS);
    }
    #[cfg(feature = "parquet")]
    if let Some(directory) = &args.directory {
        return parquet::run(graph, directory).await.map(|()| ExitCode::SUCCESS);
    }
    let (mut out, mut names) = (BufWriter::with_capacity(1 << 16, io::stdout()), Names::default());
    let mut table = (args.format == Format::Csv).then(table::Table::new).transpose()?;
    for kind in Graph::KINDS {
        let write = |line: Line| match (&mut table, args.format) {
            (Some(table), _) => table.add(line, &mut names),
            (None, Format::Apoc) => output::whole(line.write_apoc(&mut names, &mut out)),
            (None, _) => output::whole(line.write(&mut names, &mut out)),
        };
        graph.scan(kind, write).await?;
    }
    table.map_or(Ok(()), |table| table.write(&mut out))?;
    output::whole(out.flush())?;
    Ok(ExitCode::SUCCESS)
}

/// The exported names of nodes: the key, or else the CID. A name that is already taken gets the CID as a suffix, so all are unique.
#[derive(Debug, Default)]
struct Names {
    taken: HashSet<String>,
    /// The names of the nodes that are not named by their CIDs.
    by_cid: hashed::HashMap<String, String>,
}

impl Names {
    fn call(&mut self, cid: String, key: String) -> String {
        let mut name = if key.is_empty() { cid.clone() } else { key };
        while !self.taken.insert(name.clone()) {
            // The result must still be a valid key.
            let room = LABEL_BYTES_MAX.saturating_sub(cid.len() + 1);
            name.truncate(name.floor_char_boundary(room));
            name = format!("{name}#{cid}");
        }
        if name != cid {
            self.by_cid.insert(cid, name.clone());
        }
        name
    }

    fn of<'a>(&'a self, cid: &'a String) -> &'a String {
        self.by_cid.get(cid).unwrap_or(cid)
    }
}

/// An entity whose line is written when its names are known.
struct Line {
    entity: v1::Entity,
    properties: Properties,
    marks: Marks,
}

impl Line {
    fn of(marks: Option<v1::Marks>, mut entity: v1::Entity) -> Result<Self, ClusterError> {
        let properties = properties_from_wire(take(&mut entity.properties))?;
        Ok(Self { entity, properties, marks: marks.map(marks_from_wire).unwrap_or_default() })
    }

    /// The node or relationship as Cypher sees it.
    fn into_value(self) -> Result<Value, ClusterError> {
        let Self { entity, properties, marks } = self;
        let block = NodeBlock { key: None, properties }.encode_with(&Marks { edge_key: None, ..marks });
        let block = block.map_err(|error| {
            ClusterError::new(ErrorCode::MalformedValue, format!("{}: {error}", entity.cid))
        })?;
        let digest = |cid: &str| convert::cid(cid).map(|cid| *cid.digest());
        if entity.kind == Kind::Node.name() {
            return values::node_of(digest(&entity.cid)?, &block).map(Value::Node);
        }
        let ends = [digest(&entity.source)?, digest(&entity.target)?];
        values::relationship_of(digest(&entity.cid)?, &entity.label, ends, &block).map(Value::Relationship)
    }

    /// The properties as JSON, and behind them the members for its marks.
    fn content(&self) -> String {
        let (mut text, Marks { labels, types, edge_key }) =
            (properties_to_text(&self.properties), &self.marks);
        text.extend((!labels.is_empty()).then(|| format!(",\"labels\":{}", json!(labels))));
        text.extend((!types.is_empty()).then(|| format!(",\"types\":{}", json!(types))));
        text.extend(edge_key.as_ref().map(|key| format!(",\"key\":{}", json!(key))));
        text
    }

    fn write_apoc(self, names: &mut Names, out: &mut impl Write) -> io::Result<()> {
        // Without `types`, `import` could not tell a string from one of APOC's dates, or a map from one of its points.
        let properties = self.content() + if self.marks.types.is_empty() { r#","types":{}"# } else { "" };
        let entity = self.entity;
        if entity.kind == Kind::Node.name() {
            let id = json!(names.call(entity.cid, entity.key));
            return writeln!(out, r#"{{"type":"node","id":{id},"properties":{properties}}}"#);
        }
        let [start, end] = [&entity.source, &entity.target].map(|end| json!({ "id": names.of(end) }));
        let (id, label) = (json!(entity.cid), json!(entity.label));
        writeln!(
            out,
            r#"{{"type":"relationship","id":{id},"label":{label},"properties":{properties},"start":{start},"end":{end}}}"#
        )
    }

    /// Writes the line, and records a node's name.
    fn write(self, names: &mut Names, out: &mut impl Write) -> io::Result<()> {
        let (properties, entity) = (self.content(), self.entity);
        let mut member = |before: &str, text: &str| {
            out.write_all(before.as_bytes())?;
            serde_json::to_writer(&mut *out, text).map_err(io::Error::from)
        };
        if entity.kind == Kind::Node.name() {
            member("{\"node\":", &names.call(entity.cid, entity.key))?;
            return writeln!(out, ",\"properties\":{properties}}}");
        }
        member("{\"edge\":", &entity.label)?;
        member(",\"from\":", names.of(&entity.source))?;
        member(&[",\"properties\":", &properties, ",\"to\":"].concat(), names.of(&entity.target))?;
        out.write_all(b"}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_name_their_ends_by_keys_where_there_are_any() {
        let mut keys = Names::default();
        let node = |cid: &str, key: &str| v1::Entity {
            cid: cid.into(),
            kind: "node".into(),
            key: key.into(),
            ..Default::default()
        };
        let mut line_of = |entity| {
            let mut line = Vec::new();
            Line::of(None, entity).unwrap().write(&mut keys, &mut line).unwrap();
            String::from_utf8(line).unwrap()
        };
        assert_eq!(line_of(node("b1", "one")), "{\"node\":\"one\",\"properties\":{}}\n");
        assert_eq!(line_of(node("b2", "")), "{\"node\":\"b2\",\"properties\":{}}\n");
        let edge = v1::Entity {
            kind: "edge".into(),
            label: "l".into(),
            source: "b1".into(),
            target: "b2".into(),
            ..Default::default()
        };
        assert_eq!(line_of(edge), "{\"edge\":\"l\",\"from\":\"one\",\"properties\":{},\"to\":\"b2\"}\n");
    }

    #[test]
    fn every_name_means_one_node() {
        let mut names = Names::default();
        let mut call = |cid: &str, key: &str| names.call(cid.into(), key.into());
        assert_eq!(call("b1", "k"), "k");
        assert_eq!(call("b2", "k"), "k#b2");
        assert_eq!(call("b3", "b4"), "b4", "a key that is another node's CID");
        assert_eq!(call("b4", ""), "b4#b4");
        assert_eq!(call("b5", "k#b2"), "k#b2#b5");
        let long = "é".repeat(LABEL_BYTES_MAX / 2);
        assert_eq!(call("b6", &long), long);
        let shortened = call("b7", &long);
        assert!(shortened.len() <= LABEL_BYTES_MAX && shortened.ends_with("é#b7"), "{shortened}");
        let of = |cid: &str| names.of(&cid.to_owned()).clone();
        assert_eq!((of("b2").as_str(), of("b4").as_str(), of("b3").as_str()), ("k#b2", "b4#b4", "b4"));
    }
}
