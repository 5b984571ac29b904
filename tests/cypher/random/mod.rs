//! Random statements on random graphs, compared with a brute-force evaluator: rows, their order, errors and the final graph.

#[cfg(feature = "node")]
mod feed;
mod pages;
#[cfg(feature = "node")]
mod transactions;

use std::{collections::BTreeMap, env, fmt};

use kotoba_cypher_model::{Expected, Generator, Model, Query, Rejection, execute};
use kotoba_db_cluster::query::Error;
use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng, SeedableRng},
};

use crate::tck::Scene;
use crate::{
    features::announce,
    memory::{Conditions, Database, block_on},
};

struct Case {
    /// The generator's input for the statement and for the graph.
    tapes: [Vec<u8>; 2],
    conditions: Conditions,
    has_index: bool,
    /// The statement reads the setup's uncommitted writes.
    is_one_transaction: bool,
    setup: Query,
    statement: Query,
}

impl Case {
    const INDEX: &str = "CREATE INDEX FOR (n:A) ON (n.k)";

    fn from_seed(seed: u64) -> Self {
        let mut tapes = [vec![0; 1024], vec![0; 192]];
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        tapes.iter_mut().for_each(|tape| random.fill_bytes(tape));
        Self::from_tapes(&tapes)
    }

    fn from_tapes(tapes: &[Vec<u8>; 2]) -> Self {
        let mut generators = tapes.each_ref().map(|tape| Generator::new(tape));
        let [statement, graph] = &mut generators;
        Self {
            conditions: graph.pick(&Conditions::ALL),
            has_index: graph.chance(15),
            is_one_transaction: graph.chance(20),
            setup: graph.graph(),
            statement: statement.statement(),
            tapes: [0, 1].map(|i| tapes[i][..tapes[i].len() - generators[i].unread()].to_vec()),
        }
    }

    fn expected(&self) -> Result<Expected, Rejection> {
        let mut model = Model::default();
        Expected::after(&mut model, &self.setup)?;
        Expected::after(&mut model, &self.statement)
    }

    /// Runs the case in an empty database, and describes how the outcome differs.
    async fn difference(&self, expected: &Expected, mut scene: impl Scene) -> Option<String> {
        let mut graph = scene.begin().await.unwrap();
        if self.has_index {
            execute(&mut graph, Self::INDEX).await.unwrap();
            scene.commit(graph).await.unwrap();
            graph = scene.begin().await.unwrap();
        }
        execute(&mut graph, &self.setup.to_string()).await.unwrap();
        if !self.is_one_transaction || expected.result.is_err() {
            scene.commit(graph).await.unwrap();
            graph = scene.begin().await.unwrap();
        }
        let run = async {
            let rows = execute(&mut graph, &self.statement.to_string()).await?;
            scene.commit(graph).await?;
            Ok::<_, Error>(rows)
        };
        let difference = expected.result_difference(run.await);
        difference.or(expected.graph_difference(&mut scene.begin().await.unwrap()).await)
    }

    fn size(&self) -> (usize, usize) {
        let bytes = self.tapes.iter().flatten().map(|byte| usize::from(*byte)).sum();
        (self.statement.to_string().len() + self.setup.to_string().len(), bytes)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.conditions != Conditions::PLAIN {
            writeln!(f, "// in memory: {:?}", self.conditions)?;
        }
        if self.has_index {
            writeln!(f, "{};", Self::INDEX)?;
        }
        if self.is_one_transaction {
            writeln!(f, "// in one transaction:")?;
        }
        write!(f, "{};\n{};", self.setup, self.statement)
    }
}

/// Deletes and lowers bytes of the tapes while the case still fails, for at most `runs` runs.
async fn shrink<S: Scene>(
    (mut case, mut difference): (Case, String),
    mut runs: usize,
    make: &mut impl AsyncFnMut(Conditions) -> S,
) -> String {
    let mut before = None;
    while before.replace(case.size()) != Some(case.size()) {
        for (width, tape) in
            [64, 24, 12, 10, 8, 7, 6, 5, 4, 3, 2, 1].into_iter().flat_map(|width| [(width, 0), (width, 1)])
        {
            let starts = (0..case.tapes[tape].len()).rev().step_by(1 + width / 12);
            for (start, zeros) in starts.flat_map(|start| [0, 1, width].map(|zeros| (start, zeros))) {
                let mut tapes = case.tapes.clone();
                let length = tapes[tape].len();
                tapes[tape].splice(start.min(length)..(start + width).min(length), vec![0; zeros]);
                let candidate = Case::from_tapes(&tapes);
                if runs > 0
                    && candidate.size() < case.size()
                    && let Ok(expected) = candidate.expected()
                {
                    runs -= 1;
                    if let Some(found) =
                        candidate.difference(&expected, make(candidate.conditions).await).await
                    {
                        (case, difference) = (candidate, found);
                    }
                }
            }
        }
    }
    format!("{case}\n{difference}")
}

/// Names the seed if the engine panics.
struct Running(u64);

impl Drop for Running {
    fn drop(&mut self) {
        if std::thread::panicking() {
            announce(&format!(
                "CYPHER_SEED={} CYPHER_COUNT=1 panicked:\n{}",
                self.0,
                Case::from_seed(self.0)
            ));
        }
    }
}

fn setting<T: std::str::FromStr>(name: &str, default: T) -> T {
    env::var(name).map_or(default, |text| {
        text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text}"))
    })
}

/// Compares `count` statements, each in an empty database from `make`. Rejected statements do not count.
pub(crate) async fn compare<S: Scene>(count: usize, mut make: impl AsyncFnMut(Conditions) -> S) {
    let (shrink_runs, count) = (count, setting("CYPHER_COUNT", count));
    let (mut rejected, mut failures) = (BTreeMap::<_, usize>::new(), Vec::new());
    let [mut compared, mut with_rows, mut with_order, mut with_writes, mut with_error] = [0; 5];
    for seed in setting("CYPHER_SEED", 0).. {
        if compared == count {
            break;
        }
        let case = Case::from_seed(seed);
        let _running = Running(seed);
        let Ok(expected) = case.expected().map_err(|reason| *rejected.entry(reason).or_default() += 1) else {
            continue;
        };
        let blocks = expected.result.as_deref().unwrap_or_default();
        compared += 1;
        with_rows += usize::from(!blocks.is_empty());
        with_order += usize::from(blocks.iter().any(|block| *block != blocks[0]));
        with_writes += usize::from(expected.changes_graph);
        with_error += usize::from(expected.result.is_err());
        if let Some(difference) = case.difference(&expected, make(case.conditions).await).await {
            failures.push((seed, case, difference));
        }
    }
    let failed = failures.len();
    failures.sort_by_cached_key(|(_, case, _)| case.statement.to_string().len());
    for (seed, case, difference) in failures.into_iter().take(setting("CYPHER_SHOW", 3)) {
        let small = shrink((case, difference), shrink_runs, &mut make).await;
        announce(&format!("\n// CYPHER_SEED={seed} CYPHER_COUNT=1, shrunk:\n{small}"));
    }
    announce(&format!(
        "{count} random statements: {with_rows} return rows, {with_order} in a defined order, {with_writes} change the graph, \
         {with_error} must fail; not counted: {rejected:?}"
    ));
    assert_eq!(failed, 0, "statements disagree with the evaluator; the shortest are printed above");
    if count >= 1000 {
        assert!(
            with_rows > count / 3 && with_order.min(with_writes) > count / 10,
            "the generated statements do too little"
        );
    }
}

#[test]
fn in_memory() {
    block_on(compare(1000, async |conditions| Database::new(conditions)));
}
