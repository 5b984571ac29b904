//! A user's mistakes with the history procedures. Each is refused, and changes nothing.

use kotoba_db_cluster::{
    error::{ClusterError, ErrorCode},
    query::{Map, Value},
};

use super::{Historian, require, text};
use crate::check::Verdict;

/// `$0` is a retained snapshot, `$1` an entity.
const MISTAKES: [&str; 21] = [
    "AS OF $0 + 3600000000 MATCH (n) RETURN n",
    "AS OF datetime() + duration('P1D') MATCH (n) RETURN n",
    "AS OF 'kdb:another:c' + toString($0) MATCH (n) RETURN n",
    "AS OF $0 CREATE ()",
    "CALL db.changes('cursor:another:aaaa')",
    "CALL db.history('no id')",
    "CALL db.revert($0 + 1, $0)",
    "CALL db.revert($0, null, {dry: true})",
    "CALL db.revert($0, null, {dryRun: 'yes'})",
    "CREATE () WITH 1 AS one CALL db.revert($0) YIELD kind RETURN kind",
    "CALL db.revert('commit:' + toString($0) + '.1')",
    "MATCH (n) WITH n LIMIT 1 CALL db.erase(n) YIELD nodes CREATE (:Audit {erased: nodes})",
    "MATCH (n) SET n.x = 0 WITH n CALL db.erase(n, {historyOnly: true}) YIELD nodes RETURN nodes",
    "CALL db.erase($1) YIELD nodes RETURN 1 / (nodes - nodes)",
    "CALL db.settings.set('rebuild_after', 'soon')",
    "CALL db.erase($1, {history: true})",
    "CALL db.erase([$1, 'no id'])",
    "CALL db.retention.set(duration('PT0.999S'))",
    "CALL db.retention.hold('', duration('P1D'))",
    "CALL db.retention.hold('h', duration('P1D'), $0 + 3600000000)",
    "CALL db.retention.release('none')",
];

impl Historian {
    pub(super) async fn check_refusal(&mut self) -> Verdict {
        let (changes, entity) = (self.timeline.changes.len(), self.entity().unwrap_or_default());
        for _ in 0..4 {
            let mistake = MISTAKES.get(self.below(MISTAKES.len() + 1));
            let outcome = match mistake {
                Some(mistake) => {
                    self.attempt(mistake, &[Value::Integer(self.snapshot()), text(&entity)]).await.map(drop)
                }
                None => self.erase_in_a_transaction(&entity).await,
            };
            let is_refused = outcome.as_ref().is_err_and(|error| error.code() == ErrorCode::Statement);
            require(is_refused, || format!("{mistake:?} ends with {outcome:?}"))?;
        }
        self.count("mistakes-refused");
        self.catch_up().await?;
        require(self.timeline.changes.len() == changes, || {
            "a refused statement has changed the graph".to_owned()
        })
    }

    async fn erase_in_a_transaction(&self, entity: &str) -> Result<(), ClusterError> {
        let mut session = self.worker.client.statements().await?;
        session.begin().await?;
        session.query("CALL db.erase($id)", &Map::from([("id".into(), text(entity))])).await.map(drop)
    }
}
