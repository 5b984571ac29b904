//! The scans that stream a whole graph into an export.

use kotoba_client::{Part, Statements};
use kotoba_query::{Map, Value};
use kotoba_rpc::error::ClusterError;

use crate::progress::Count;

/// Nodes come first, because relationships refer to them.
pub(super) const STATEMENTS: [&str; 2] = ["MATCH (n) RETURN n", "MATCH ()-[r]->() RETURN r"];

/// Passes each entity that `statement` returns to `add`.
pub(super) async fn run(
    node: &mut Statements,
    statement: &str,
    progress: &mut Count,
    mut add: impl FnMut(&Value) -> Result<(), ClusterError>,
) -> Result<(), ClusterError> {
    node.run(statement, &Map::new()).await?;
    loop {
        match node.next().await? {
            Part::Columns(_) => {}
            Part::Rows(rows) => {
                progress.add(rows.len());
                rows.iter().flatten().try_for_each(&mut add)?;
            }
            Part::Done(_) => return Ok(()),
        }
    }
}
