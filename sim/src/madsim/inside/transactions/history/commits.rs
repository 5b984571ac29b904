//! A commit is one request's writes, and a transaction keeps its snapshot. Neither check relies on what the feed calls a commit.

use kotoba_db_cluster::{
    error::ClusterError,
    query::{Map, Value},
};

use super::{super::singles, Historian, require, revert::Selection, text, timeline::difference};
use crate::{
    check::{Check, Verdict, Violation},
    serial::{
        graph::{self, Entity, ID},
        single::SingleWrite,
    },
};

/// The projection stops for four open transactions.
const OLDER_TRANSACTIONS: usize = 5;

impl Historian {
    /// The recipe of `docs/guide/history.md` undoes an accident, and none of the single writes that follow it at once.
    pub(super) async fn undo_accident(&mut self) -> Verdict {
        let (mut expected, start) = (self.timeline.present(), self.timeline.changes.len());
        // The first commits in one phase, and so may share its timestamp.
        let (pattern, argument) = match self.entity().filter(|_| self.one_in(2)) {
            Some(id) => ("MATCH (n) WHERE elementId(n) = $0", text(&id)),
            None => ("MATCH (n) WITH n LIMIT $0", Value::Integer(1 + self.below(4) as i64)),
        };
        let accident = format!("{pattern} SET n.accident = $1");
        self.query(&accident, &[argument, Value::Integer(self.timeline.end)]).await?;
        let mut bystanders = Vec::new();
        for _ in 0..3 {
            let turn = self.worker.begin_turn();
            let node = Entity::labelled("Bystander").with(ID, graph::Value::Integer(turn.id));
            bystanders.extend(singles::send(&self.worker, &turn, SingleWrite::CreateNode(node)).await);
        }
        self.catch_up().await?;
        expected.extend(self.timeline.present().into_iter().filter(|(id, _)| bystanders.contains(id)));
        let own = self.timeline.changes[start..].iter().find(|change| !bystanders.contains(&change.id));
        let Some((timestamp, Some(commit))) = own.map(|change| (change.timestamp, change.commit.clone()))
        else {
            return Ok(());
        };
        let mut refusal = self.check_revert(&Selection::Range(timestamp, Some(timestamp + 1)), false).await?;
        if refusal.as_ref().is_some_and(|error| error.what().contains(&commit)) {
            self.count("shared-timestamps-refused");
            refusal = self.check_revert(&Selection::Commit(timestamp, commit), false).await?;
        }
        let difference = difference(&self.timeline.present(), &expected).filter(|_| refusal.is_none());
        require(difference.is_none(), || format!("{difference:?} after the undo of timestamp {timestamp}"))
    }

    /// A transaction that has seen its timestamp keeps it, also when the projection has passed it.
    pub(super) async fn check_snapshot_stays(&mut self) -> Verdict {
        let failed =
            |error: ClusterError| Violation::new(Check::Liveness, format!("an open transaction: {error}"));
        let (mut sessions, none) = (Vec::new(), Map::default());
        for _ in 0..=OLDER_TRANSACTIONS {
            let mut session = self.worker.client.statements().await.map_err(failed)?;
            session.begin().await.map_err(failed)?;
            sessions.push(session);
        }
        let mut reader = sessions.pop().expect("there are six");
        let mut ask =
            async |statement| reader.query(statement, &none).await.map(|it| it.rows).map_err(failed);
        let nodes = self.timeline.present().values().filter(|entity| entity.link.is_none()).count();
        let expected = [vec![vec![Value::Integer(nodes as i64)]], ask("CALL db.timestamp()").await?];
        self.query("CREATE (:Bystander {id: $0})", &[Value::Integer(self.worker.begin_turn().id)]).await?;
        self.catch_up().await?;
        let found = [ask("MATCH (n) RETURN count(n)").await?, ask("CALL db.timestamp()").await?];
        require(found[0] == expected[0] && found[1][0][0] == expected[1][0][0], || {
            format!("a transaction reads {found:?}, not {expected:?}")
        })
    }
}
