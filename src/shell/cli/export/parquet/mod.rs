//! `export --format parquet`: a graph as a directory of tables, one for each label and relationship type.
//!
//! Rows wait in temporary files until the types of all columns are known.

mod column;
mod table;

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fmt::Write as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use kotoba_client::{Client, Part};
use kotoba_graph::Cid;
use kotoba_query::{Map, Node, Relationship, Value};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use self::table::Table;
use super::scan::Graph;
use crate::{connect::is_repartitioned, files::private, output, progress::Count};

/// The entry of a file's metadata that says, as JSON, which columns do not hold their properties as they were.
pub(crate) const LOSSES_KEY: &str = "kotoba.losses";
/// The table of the nodes without a label. No label is empty.
const UNLABELLED: &str = "";
/// Bytes of a file's name without its number and extension.
const STEM_BYTES_MAX: usize = 200;

/// The tables of a graph, by label and by type.
#[derive(Default)]
struct Tables {
    nodes: BTreeMap<Arc<str>, Table>,
    relationships: BTreeMap<Arc<str>, Table>,
}

pub(super) async fn run(mut graph: Graph, directory: &Path) -> Result<(), ClusterError> {
    if directory.exists() && directory.read_dir().map_err(unwritable(directory))?.next().is_some() {
        let what = format!("{} is not empty; next: name a new directory", directory.display());
        return Err(ClusterError::new(ErrorCode::Usage, what));
    }
    let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // The directory appears whole or not at all.
    let staging = private::temporary_directory(".export", parent).map_err(unwritable(parent))?;
    let tables = Tables::read(&mut graph).await?;
    let whole = staging.path().join("graph");
    kotoba_runtime::fs::create_private_dir(&whole).map_err(unwritable(parent))?;
    let files = tables.write(&whole)?;
    std::fs::rename(&whole, directory).map_err(unwritable(directory))?;
    let row = |(path, rows): (PathBuf, u64)| {
        vec![directory.join(path).display().to_string(), format!("{rows} rows")]
    };
    output::write(output::columns(&Vec::from_iter(files.into_iter().map(row))).as_bytes())
}

impl Tables {
    /// Statements read the projection, which is faster than a paged scan. But they need a majority, and fail once their layout is deleted.
    async fn read(graph: &mut Graph) -> Result<Self, ClusterError> {
        if graph.is_snapshot() {
            let partitions = graph.client().partitions().await?;
            match Self::query(graph.client()).await {
                Err(error) if is_repartitioned(graph.client(), partitions, &error).await => {}
                tables => return tables,
            }
        }
        let mut tables = Self::default();
        for kind in Graph::KINDS {
            graph.scan(kind, |line| tables.add(&line.into_value()?)).await?;
        }
        Ok(tables)
    }

    async fn query(client: &Client) -> Result<Self, ClusterError> {
        let (mut tables, mut progress) = (Self::default(), Count::new("nodes and edges read"));
        let mut node = client.statements().await?;
        node.begin().await?;
        for statement in ["MATCH (n) RETURN n", "MATCH ()-[r]->() RETURN r"] {
            node.run(statement, &Map::new()).await?;
            while let part @ (Part::Columns(_) | Part::Rows(_)) = node.next().await? {
                let Part::Rows(rows) = part else { continue };
                progress.add(rows.len());
                rows.iter().flatten().try_for_each(|entity| tables.add(entity))?;
            }
        }
        node.roll_back().await.map(|()| tables)
    }

    fn add(&mut self, entity: &Value) -> Result<(), ClusterError> {
        let id = |digest: [u8; 32]| Value::String(Cid::from_digest(digest).to_string().into());
        match entity {
            Value::Node(node) => {
                let Node { id: own, labels, properties } = &**node;
                let own =
                    [id(own.0), Value::List(Arc::new(labels.iter().cloned().map(Value::String).collect()))];
                let unlabelled = labels.is_empty().then(|| Arc::from(UNLABELLED));
                for label in labels.iter().chain(&unlabelled) {
                    table(&mut self.nodes, label, &["_id", "_labels"])?.add(&own, properties)?;
                }
                Ok(())
            }
            Value::Relationship(relationship) => {
                let Relationship { id: own, kind, start, end, properties } = &**relationship;
                let own = [id(own.0), Value::String(Arc::clone(kind)), id(start.0), id(end.0)];
                table(&mut self.relationships, kind, &["_id", "_type", "_start", "_end"])?
                    .add(&own, properties)
            }
            _ => Err(ClusterError::new(
                ErrorCode::Internal,
                "a node answered with something that is no entity",
            )),
        }
    }

    /// Returns the paths of the files within the directory, and their rows.
    fn write(self, directory: &Path) -> Result<Vec<(PathBuf, u64)>, ClusterError> {
        let (mut files, mut progress) = (Vec::new(), Count::new("rows written"));
        for (folder, tables) in [("nodes", self.nodes), ("relationships", self.relationships)] {
            std::fs::create_dir_all(directory.join(folder)).map_err(unwritable(directory))?;
            let mut names = UniqueNames::default();
            for (name, table) in tables {
                let own = Path::new(folder).join(format!("{}.parquet", names.take(&stem(&name))));
                let path = directory.join(&own);
                let file = private::create(&path).map_err(unwritable(&path))?;
                files.push((own, table.write(file, &path, &mut progress)?));
            }
        }
        Ok(files)
    }
}

fn table<'t>(
    tables: &'t mut BTreeMap<Arc<str>, Table>,
    name: &Arc<str>,
    own_columns: &[&str],
) -> Result<&'t mut Table, ClusterError> {
    Ok(match tables.entry(Arc::clone(name)) {
        Entry::Occupied(table) => table.into_mut(),
        Entry::Vacant(place) => place.insert(Table::new(own_columns)?),
    })
}

/// A label or type as the name of a file. Spark skips names that begin with `_` or `.`, and reads others as patterns.
fn stem(name: &str) -> String {
    if name == UNLABELLED {
        return "no-label".to_owned();
    }
    let mut stem = String::new();
    for character in name.chars() {
        if character.is_alphanumeric() || character == '_' && !stem.is_empty() {
            stem.push(character);
        } else {
            write!(stem, "-{:x}", u32::from(character)).expect("a string takes any text");
        }
    }
    stem.truncate(stem.floor_char_boundary(STEM_BYTES_MAX));
    stem
}

/// Names that differ in more than their case, as SQL engines and some file systems need.
#[derive(Default)]
struct UniqueNames(BTreeSet<String>);

impl UniqueNames {
    fn take(&mut self, wanted: &str) -> String {
        let numbered = (2_u64..).map(|number| format!("{wanted}_{number}"));
        let mut names = std::iter::once(wanted.to_owned()).chain(numbered);
        names.find(|name| self.0.insert(name.to_lowercase())).expect("the numbers do not end")
    }
}

fn unwritable<E: std::fmt::Display>(path: &Path) -> impl Fn(E) -> ClusterError {
    move |error| ClusterError::new(ErrorCode::File, format!("{} cannot be written: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use ::parquet::file::reader::SerializedFileReader;
    use kotoba_query::{Date, LocalDateTime, NodeId};

    use super::*;

    fn rows(labels: &[&str], properties: Vec<Vec<(&str, Value)>>) -> Vec<(String, Vec<String>)> {
        let (mut tables, directory) = (Tables::default(), tempfile::tempdir().unwrap());
        for properties in properties {
            let properties = properties.into_iter().map(|(name, value)| (name.into(), value)).collect();
            let labels = labels.iter().map(|&label| label.into()).collect();
            tables.add(&Value::Node(Arc::new(Node { id: NodeId([1; 32]), labels, properties }))).unwrap();
        }
        let read = |(path, _): (PathBuf, u64)| {
            let reader =
                SerializedFileReader::new(std::fs::File::open(directory.path().join(&path)).unwrap())
                    .unwrap();
            let cells = |row: ::parquet::record::Row| {
                Vec::from_iter(row.get_column_iter().skip(2).map(|(name, cell)| format!("{name}={cell}")))
                    .join(" ")
            };
            (path.display().to_string(), reader.into_iter().map(|row| cells(row.unwrap())).collect())
        };
        tables.write(directory.path()).unwrap().into_iter().map(read).collect()
    }

    fn column(values: Vec<Value>) -> Vec<String> {
        let properties =
            values.into_iter().map(|value| Vec::from_iter((value != Value::Null).then_some(("x", value))));
        rows(&["A"], properties.collect()).remove(0).1
    }

    #[test]
    fn a_column_has_the_narrowest_type_that_loses_nothing() {
        let (int, text) = (Value::Integer, |text: &str| Value::String(text.into()));
        let list = |items: Vec<Value>| Value::List(Arc::new(items));
        let time = |nanoseconds| Value::LocalDateTime(LocalDateTime { seconds: 1, nanoseconds });
        for (values, expected) in [
            (vec![int(1), Value::Null, int(i64::MAX)], &["1", "null", "9223372036854775807"][..]),
            (vec![int(1), Value::Float(0.5)], &["1.0", "0.5"]),
            (vec![int(i64::MAX), Value::Float(0.5)], &["\"9223372036854775807\"", "\"0.5\""]),
            (vec![int(1), text("1")], &["\"1\"", "\"\"1\"\""]),
            (
                vec![list(vec![]), Value::Null, list(vec![text("a"), text("b")])],
                &["[]", "null", "[\"a\", \"b\"]"],
            ),
            (vec![list(vec![int(1)]), int(1)], &["\"[1]\"", "\"1\""]),
            (vec![list(vec![int(1), Value::Null])], &["\"[1,null]\""]),
            (vec![Value::Date(Date { days: 1 })], &["1970-01-02"]),
            (
                vec![time(1000), time(1)],
                &["\"1970-01-01T00:00:01.000001\"", "\"1970-01-01T00:00:01.000000001\""],
            ),
        ] {
            assert_eq!(column(values), Vec::from_iter(expected.iter().map(|cell| format!("x={cell}"))));
        }
    }

    #[test]
    fn names_stay_apart_and_within_the_directory() {
        let properties = vec![["_ID", "a", "A"].map(|name| (name, Value::Boolean(true))).into()];
        let files = rows(&["../x", "_p", "Ä", "ä"], properties);
        let names = ["-2e-2e-2fx", "-5fp", "Ä", "ä_2"].map(|name| format!("nodes/{name}.parquet"));
        assert_eq!(Vec::from_iter(files.iter().map(|(name, _)| name.clone())), names);
        assert_eq!(files[0].1, ["A=true _ID_2=true a_2=true"]);
        assert_eq!(rows(&[], vec![vec![]])[0].0, "nodes/no-label.parquet");
    }
}
