//! `export --format cypher`: a graph as a script for cypher-shell or `import`, with its constraints and indexes.
//!
//! As in APOC's dumps, nodes get a temporary label and id by which relationships find them.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    io::{self, BufWriter, Write as _},
    time::Duration,
};

use kotoba_base::limits::STATEMENT_BYTES_MAX;
use kotoba_client::{Client, Statements};
use kotoba_graph::Cid;
use kotoba_query::{Identifier, Map, MapLiteral, NodeId, Value};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use tokio::time::timeout;

use super::scan::Graph;
use crate::output;

const LABEL: &str = "`DUMP IMPORT LABEL`";
const ID: &str = "`DUMP IMPORT ID`";
const INDEX: &str = "dump_import_id";
/// A statement ends once its rows have so many bytes, and all do once they have sixteen times as many together.
const BATCH_BYTES: usize = 128 << 10;
const SCHEMA: [&str; 2] = [
    "SHOW CONSTRAINTS YIELD name, createStatement RETURN createStatement ORDER BY name",
    "SHOW INDEXES YIELD name, type, owningConstraint, createStatement WHERE owningConstraint IS NULL AND type <> 'LOOKUP' \
     RETURN createStatement ORDER BY name",
];
/// A notice is not worth a longer wait for a cluster without a majority.
const NOTICE_WAIT: Duration = Duration::from_secs(2);

struct Dump {
    out: BufWriter<io::Stdout>,
    /// Rows, by the rest of their statement.
    batches: BTreeMap<String, String>,
    bytes: usize,
}

pub(super) async fn run(mut graph: Graph) -> Result<(), ClusterError> {
    let mut dump = Dump { out: BufWriter::new(io::stdout()), batches: BTreeMap::new(), bytes: 0 };
    let schema = schema(&mut graph.client().statements().await?).await?;
    // The temporary index comes first, so that `import` recognises a dump that is cut off anywhere behind it.
    dump.write(&format!("CREATE INDEX {INDEX} IF NOT EXISTS FOR (n:{LABEL}) ON (n.{ID});\n"))?;
    for statement in schema.iter().filter(|statement| !statement.contains(LABEL)) {
        dump.write(&format!("{statement};\n"))?;
    }
    dump.write("CALL db.awaitIndexes(300);\n")?;
    for kind in Graph::KINDS {
        graph.scan(kind, |line| dump.add(&line.into_value()?)).await?;
        dump.flush()?;
    }
    let clean =
        format!("MATCH (n:{LABEL}) CALL {{ WITH n REMOVE n:{LABEL}, n.{ID} }} IN TRANSACTIONS OF 10000 ROWS");
    // The empty transaction tells `query --file` that the script has its own, even if the graph is empty.
    dump.write(&format!(":begin\n:commit\n{clean};\nDROP INDEX {INDEX};\n"))?;
    output::whole(dump.out.flush())
}

/// The statements that create the constraints and indexes.
async fn schema(node: &mut Statements) -> Result<Vec<String>, ClusterError> {
    let mut statements = Vec::new();
    for query in SCHEMA {
        for value in node.query(query, &Map::new()).await?.rows.iter().flatten() {
            if let Value::String(statement) = value {
                statements.push(statement.to_string());
            }
        }
    }
    Ok(statements)
}

/// Tells the user what the other formats leave out. A cluster below feature level 3 has no schema, and fails to answer.
pub(super) async fn warn_of_schema(client: &Client) {
    let asking = async { schema(&mut client.statements().await?).await };
    if let Ok(Ok(statements)) = timeout(NOTICE_WAIT, asking).await
        && !statements.is_empty()
    {
        let count = statements.len();
        output::message(&format!(
            "constraints and indexes left out: {count}; `export --format cypher` and `backup` keep them"
        ));
    }
}

impl Dump {
    fn add(&mut self, entity: &Value) -> Result<(), ClusterError> {
        let id = |node: NodeId| data_encoding::BASE32_NOPAD.encode(&node.0[..15]);
        let (identity, properties, ends, rest) = match entity {
            Value::Node(node) => {
                let labels =
                    String::from_iter(node.labels.iter().map(|label| format!(":{}", Identifier(label))));
                let rest = format!("CREATE (n{labels}:{LABEL} {{{ID}: row.id}}) SET n += row.properties");
                (node.id.0, &node.properties, format!("id: \"{}\"", id(node.id)), rest)
            }
            Value::Relationship(own) => {
                let rest = format!(
                    "MATCH (a:{LABEL} {{{ID}: row.from}}) MATCH (b:{LABEL} {{{ID}: row.to}}) CREATE (a)-[r:{}]->(b) SET r = row.properties",
                    Identifier(&own.kind)
                );
                (
                    own.id.0,
                    &own.properties,
                    format!("from: \"{}\", to: \"{}\"", id(own.start), id(own.end)),
                    rest,
                )
            }
            _ => {
                return Err(ClusterError::new(
                    ErrorCode::Internal,
                    "a node answered with something that is no entity",
                ));
            }
        };
        if let Some((name, _)) = properties.iter().find(|(_, value)| !is_writable(value)) {
            let what = format!(
                "{name:?} of {} holds bytes, a map or a null, which Cypher cannot store: use `export --format graph` or `backup`",
                Cid::from_digest(identity)
            );
            return Err(ClusterError::new(ErrorCode::MalformedValue, what));
        }
        let rows = self.batches.entry(rest.clone()).or_default();
        let before = rows.len();
        let separator = if rows.is_empty() { "" } else { ",\n" };
        write!(rows, "{separator}{{{ends}, properties: {}}}", MapLiteral(properties))
            .expect("a string takes any text");
        if rows.len() - before + rest.len() > STATEMENT_BYTES_MAX - 2 * BATCH_BYTES {
            let what = format!(
                "{} does not fit a statement: use `export --format graph` or `backup`",
                Cid::from_digest(identity)
            );
            return Err(ClusterError::new(ErrorCode::TooLarge, what));
        }
        self.bytes += rows.len() - before + if before == 0 { rest.len() } else { 0 };
        if rows.len() >= BATCH_BYTES {
            let rows = self.batches.remove(&rest).unwrap_or_default();
            self.write_batch(&rest, &rows)?;
        }
        if self.bytes >= 16 * BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), ClusterError> {
        std::mem::take(&mut self.batches).iter().try_for_each(|(rest, rows)| self.write_batch(rest, rows))
    }

    fn write_batch(&mut self, rest: &str, rows: &str) -> Result<(), ClusterError> {
        self.bytes -= rest.len() + rows.len();
        self.write(&format!(":begin\nUNWIND [\n{rows}\n] AS row {rest};\n:commit\n"))
    }

    fn write(&mut self, text: &str) -> Result<(), ClusterError> {
        output::whole(self.out.write_all(text.as_bytes()))
    }
}

fn is_writable(value: &Value) -> bool {
    match value {
        Value::List(items) => items.iter().all(|item| !matches!(item, Value::List(_)) && is_writable(item)),
        other => !matches!(other, Value::Bytes(_) | Value::Map(_) | Value::Null),
    }
}
