//! Runs openCypher's test suite, the TCK, against any [`Graph`].
//!
//! The suite is a directory of `.feature` files. Each scenario begins with its own graph, and specifies a statement's rows, side effects or
//! error. All of those are compared. A [`Scene`] provides the transactions: each statement runs in one, and another reads its effects.
//!
//! The project's own feature files use further steps, which `docs/internals/testing.md` lists.

mod expected;
mod gherkin;
mod scenario;

use std::{
    fs,
    future::ready,
    io,
    path::{Path, PathBuf},
};

use kotoba_db_cluster::query::{Failure, Graph};

use self::gherkin::Feature;

/// The database in which a scenario runs.
pub(crate) trait Scene {
    /// One transaction's view of the graph. Dropping it rolls back.
    type Graph: Graph;

    /// Begins a transaction.
    fn begin(&mut self) -> impl Future<Output = Result<Self::Graph, Failure>>;

    /// Commits a transaction.
    fn commit(&mut self, graph: Self::Graph) -> impl Future<Output = Result<(), Failure>>;
}

/// Each transaction has a copy, which takes the graph's place.
impl<G: Graph + Clone> Scene for G {
    type Graph = G;

    fn begin(&mut self) -> impl Future<Output = Result<G, Failure>> {
        ready(Ok(self.clone()))
    }

    fn commit(&mut self, graph: G) -> impl Future<Output = Result<(), Failure>> {
        *self = graph;
        ready(Ok(()))
    }
}

/// The outcome of one scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// Its file, from the suite's directory on.
    pub(crate) file: PathBuf,
    /// Its name. Those of one outline have a number, too.
    pub(crate) scenario: String,
    /// The failure. `None`: it passed.
    pub(crate) problem: Option<String>,
}

/// Runs all scenarios of a file or below a directory, each in a scene that `make` gives, whose graph is empty.
///
/// # Errors
///
/// Where a file cannot be read, or is no feature file.
pub(crate) async fn run<S: Scene>(
    location: &Path,
    mut make: impl AsyncFnMut() -> Result<S, Failure>,
) -> io::Result<Vec<Outcome>> {
    let mut files = Vec::new();
    let directory = if location.is_file() {
        files.push(location.to_owned());
        location.parent().unwrap_or(location)
    } else {
        find_features(location, &mut files)?;
        location
    };
    let mut outcomes = Vec::new();
    for path in files {
        let file = path.strip_prefix(directory).unwrap_or(&path).to_owned();
        let feature = Feature::parse(&fs::read_to_string(&path)?)
            .map_err(|problem| io::Error::other(format!("{}: {problem}", path.display())))?;
        for scenario in feature.scenarios {
            let problem = match make().await {
                Ok(scene) => scenario::run(&scenario, scene, &|name| named_graph(&path, name)).await.err(),
                Err(failure) => Some(failure.message),
            };
            outcomes.push(Outcome { file: file.clone(), scenario: scenario.name, problem });
        }
    }
    Ok(outcomes)
}

fn find_features(directory: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut entries = fs::read_dir(directory)?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<Vec<_>, _>>()?;
    entries.sort();
    for path in entries {
        if path.is_dir() {
            find_features(&path, found)?;
        } else if path.extension().is_some_and(|extension| extension == "feature") {
            found.push(path);
        }
    }
    Ok(())
}

/// The statements that make a named graph: the suite has them in a directory `graphs`, beside the features.
fn named_graph(feature: &Path, name: &str) -> io::Result<String> {
    let places =
        feature.ancestors().map(|above| above.join("graphs").join(name).join(format!("{name}.cypher")));
    let missing =
        || io::Error::new(io::ErrorKind::NotFound, format!("there is no graph {name} beside the features"));
    places.into_iter().find(|place| place.is_file()).ok_or_else(missing).and_then(fs::read_to_string)
}
