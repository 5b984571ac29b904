//! Read sets, by pairs: a transaction runs a random statement, another commits a small write, and then the first one commits.
//!
//! If the independent evaluator gives the statement another outcome after that write, the commit must be refused. The evaluator also
//! picks the write, so most pairs have such a conflict.

use kotoba_cypher_model::{Expected, Generator, Model, engine_row, parameters};
use kotoba_isolation::replay::Transcript;

use super::{
    Client, Run,
    session::{Session, transact},
    statements::Query,
};
use crate::{
    check::Verdict,
    situations::Situation,
    transactions::{executor::Sim, workload::transaction::End},
};

const PAIRS: u32 = 8;
/// The statements and the writes that are drawn for one pair, at most.
const DRAWS: usize = 40;

struct Pair {
    statement: String,
    write: String,
    /// The graph after the write.
    written: Model,
    /// The outcome of the statement before the write, and its outcome and the graph after it.
    before: Expected,
    after: (Expected, Model),
}

pub(crate) async fn run(sim: Sim) {
    let client = Client::new(&sim, sim.with(|world| world.profile.clients));
    let (run, mut model) = (Run::start(&client), Model::default());
    let graph = Generator::new(&tape(&mut random(&client))).graph();
    Expected::after(&mut model, &graph).expect("the graph is small");
    transact(&client, &run, &[query(&graph.to_string())]).await;
    for _ in 0..PAIRS {
        client.next_turn();
        if let Some(pair) = Pair::draw(&model, &mut random(&client), !client.chance(150)) {
            let verdict = pair.run(&client, &run, &mut model).await;
            sim.with(|world| world.require(verdict));
        }
    }
}

fn random(client: &Client) -> fastrand::Rng {
    fastrand::Rng::with_seed(client.below(1 << 32) as u64)
}

fn tape(random: &mut fastrand::Rng) -> Vec<u8> {
    std::iter::repeat_with(|| random.u8(..)).take(512).collect()
}

fn query(text: &str) -> Query {
    Query { text: text.into(), parameters: parameters(), meaning: None }
}

/// `None` if the statement fails, or its outcome is not defined.
fn evaluate(model: &Model, statement: &kotoba_cypher_model::Query) -> Option<(Expected, Model)> {
    let mut next = model.fork();
    Some((Expected::after(&mut next, statement).ok().filter(|expected| expected.result.is_ok())?, next))
}

impl Pair {
    fn draw(model: &Model, random: &mut fastrand::Rng, conflicts: bool) -> Option<Self> {
        let (statement, (before, _)) = (0..DRAWS).find_map(|_| {
            let statement = Generator::new(&tape(random)).statement();
            evaluate(model, &statement).map(|before| (statement, before))
        })?;
        let (write, written, after) = (1..=DRAWS).find_map(|draw| {
            let write = Generator::new(&tape(random)).edit();
            let (_, written) = evaluate(model, &write).filter(|(expected, _)| expected.changes_graph)?;
            let after = evaluate(&written, &statement)?;
            ((after.0.result != before.result) == conflicts || draw > DRAWS * 3 / 4)
                .then_some((write, written, after))
        })?;
        Some(Self { statement: statement.to_string(), write: write.to_string(), written, before, after })
    }

    async fn run(self, client: &Client, run: &Run, model: &mut Model) -> Verdict {
        let Self { statement, write, written, before, after: (after, both) } = self;
        let (mut session, mut transcript) = (Session::begin(client, run, None).await, Transcript::default());
        let (rows, _) = session.run(0, &query(&statement), &mut transcript).await.expect("nothing else runs");
        let rows = Vec::from_iter(rows.iter().map(|row| engine_row(row)));
        let difference = before.result_difference(Ok(rows.clone()));
        ensure!(difference.is_none(), Answers, "{statement}\n{}", difference.unwrap_or_default());
        // With this write, only validation protects the reads.
        session.run(1, &query("CREATE (:Log)"), &mut transcript).await.expect("nothing else runs");
        let has_written = transact(client, run, &[query(&write)]).await;
        ensure!(has_written, Liveness, "{write} did not commit, although nothing else has");
        let difference = after.result_difference(Ok(rows));
        if session.commit().await != End::Committed {
            let is_needless = difference.is_none() && !before.changes_graph && !after.changes_graph;
            let situation =
                if is_needless { Situation::AbortedNeedlessly } else { Situation::TransactionAborted };
            client.sim.with(|world| world.situations.count(situation));
            *model = written;
            return Ok(());
        }
        transact(client, run, &[query("MATCH (n:Log) DELETE n")]).await;
        let Session { mailbox, mut transaction, .. } = Session::begin(client, run, None).await;
        let difference = difference.or(mailbox.drive(client, after.graph_difference(&mut transaction)).await);
        *model = both;
        verdict!(
            difference.is_none(),
            Serializability,
            "{statement}\ncommitted after {write}\n{}",
            difference.unwrap_or_default()
        )
    }
}
