//! The signatures of the `gds.` procedures.

use super::{
    algorithms::{Algorithm, Mode, Product},
    estimate, listing, modes, projection, properties,
};
use crate::{
    Benefit, Effect, Procedure,
    procedures::handler::{Handler, handler},
};

const CONFIGURATION: &str = "configuration = {} :: MAP";
const ESTIMATE: &str = "requiredMemory :: STRING, treeView :: STRING, mapView :: MAP, bytesMin :: INTEGER, bytesMax :: INTEGER, \
    nodeCount :: INTEGER, relationshipCount :: INTEGER, heapPercentageMin :: FLOAT, heapPercentageMax :: FLOAT";
const PROJECTED: &str =
    "graphName :: STRING, nodeCount :: INTEGER, relationshipCount :: INTEGER, projectMillis :: INTEGER";
const LISTED: &str = "graphName :: STRING, database :: STRING, databaseLocation :: STRING, memoryUsage :: STRING, sizeInBytes :: INTEGER, \
    nodeCount :: INTEGER, relationshipCount :: INTEGER, configuration :: MAP, density :: FLOAT, creationTime :: ANY, \
    modificationTime :: ANY, schema :: MAP, schemaWithOrientation :: MAP";
const RELATIONSHIP: &str = "sourceNodeId :: INTEGER, targetNodeId :: INTEGER, relationshipType :: STRING";
const WRITTEN: &str =
    "writeMillis :: INTEGER, graphName :: STRING, propertiesWritten :: INTEGER, configuration :: MAP";

pub(crate) fn procedures() -> impl Iterator<Item = Procedure> {
    let algorithms = Algorithm::all()
        .flat_map(|algorithm| algorithm.modes().iter().flat_map(|mode| of_algorithm(algorithm, *mode)));
    of_catalog().into_iter().chain(of_contents()).chain(algorithms)
}

fn procedure(signature: &str, description: &'static str, effect: Effect, handler: Handler) -> Procedure {
    Procedure::with_handler(signature, description, effect, handler)
}

fn of_algorithm(algorithm: &Algorithm, mode: Mode) -> [Procedure; 2] {
    let (name, mode_name) = (format!("gds.{}.{}", algorithm.name, mode.name()), mode.name());
    let own = match (mode, algorithm.product) {
        (Mode::Stats, Product::Similarities) => "similarityPairs :: INTEGER,".to_owned(),
        (Mode::Stream | Mode::Stats, _) => String::new(),
        (_, Product::NodeProperty) => {
            format!("nodePropertiesWritten :: INTEGER, {mode_name}Millis :: INTEGER,")
        }
        _ => format!("relationshipsWritten :: INTEGER, {mode_name}Millis :: INTEGER,"),
    };
    let shared = "preProcessingMillis :: INTEGER, computeMillis :: INTEGER, postProcessingMillis :: INTEGER, configuration :: MAP";
    let summary = format!("{own} {} {shared}", algorithm.stats_columns);
    let (columns, effect) = match mode {
        Mode::Stream => (algorithm.stream_columns, Effect::Read),
        Mode::Stats => (summary.trim(), Effect::Read),
        Mode::Mutate => (&*summary, Effect::Irreversible),
        Mode::Write => (&*summary, Effect::Write),
    };
    [
        procedure(
            &format!("{name}(graphName :: STRING, {CONFIGURATION}) :: ({columns})"),
            algorithm.description,
            effect,
            handler!(modes::run),
        ),
        procedure(
            &format!(
                "{name}.estimate(graphNameOrConfiguration :: ANY, algoConfiguration = {{}} :: MAP) :: ({ESTIMATE})"
            ),
            "The memory that the call reserves.",
            Effect::Read,
            handler!(estimate::of_algorithm),
        ),
    ]
}

fn of_catalog() -> Vec<Procedure> {
    let (native, queries) = (
        "nodeProjection :: ANY, relationshipProjection :: ANY",
        "nodeQuery :: STRING, relationshipQuery :: STRING",
    );
    vec![
        procedure(
            &format!("gds.graph.project(graphName :: STRING, {native}, {CONFIGURATION}) :: ({native}, {PROJECTED})"),
            "Makes a [named graph](../guide/algorithms.md) of some labels and types.",
            Effect::Irreversible,
            handler!(projection::project),
        )
        .with_benefit(Benefit::Large),
        procedure(
            &format!("gds.graph.project.cypher(graphName :: STRING, {queries}, {CONFIGURATION}) :: ({queries}, {PROJECTED})"),
            "Makes a named graph of the rows `id`, `labels` and `source`, `target`, `type`. Other columns are properties.",
            Effect::Irreversible,
            handler!(projection::project),
        )
        .with_benefit(Benefit::Large),
        procedure(
            &format!("gds.graph.project.estimate({native}, {CONFIGURATION}) :: ({ESTIMATE})"),
            "The memory of a named graph.",
            Effect::Read,
            handler!(estimate::of_projection),
        )
        .with_benefit(Benefit::Large),
        procedure(
            &format!("{}(rows :: ANY) :: (result :: MAP)", super::FINALIZER),
            "",
            Effect::Irreversible,
            handler!(projection::aggregate::finalize),
        ),
        procedure(
            &format!("gds.graph.list(graphName = null :: STRING) :: (degreeDistribution :: MAP, {LISTED}, username :: STRING, timestamp :: INTEGER)"),
            "The user's named graphs, or for an admin all.",
            Effect::Read,
            handler!(listing::list),
        ),
        procedure(
            "gds.graph.exists(graphName :: STRING) :: (graphName :: STRING, exists :: BOOLEAN)",
            "Whether the user has a named graph.",
            Effect::Read,
            handler!(listing::exists),
        ),
        procedure(
            &format!(
                "gds.graph.drop(graphName :: ANY, failIfMissing = true :: BOOLEAN, dbName = '' :: STRING, username = '' :: STRING) :: ({LISTED})"
            ),
            "Removes a named graph, or a list of them, from all nodes.",
            Effect::Irreversible,
            handler!(listing::drop),
        ),
        procedure(
            "gds.listProgress(jobId = '' :: STRING, showCompleted = false :: BOOLEAN) :: (username :: STRING, jobId :: STRING, \
             taskName :: STRING, progress :: STRING, progressBar :: STRING, status :: STRING, timeStarted :: ANY, elapsedTime :: STRING, \
             transactionId :: STRING)",
            "The algorithms that are running on any node. Completed jobs expire at once.",
            Effect::Read,
            handler!(listing::progress),
        ),
        procedure(
            "gds.debug.sysInfo() :: (key :: STRING, value :: ANY)",
            "The version and edition of GDS that clients may assume.",
            Effect::Read,
            handler!(listing::system_info),
        ),
    ]
}

fn of_contents() -> Vec<Procedure> {
    let (labels, types) = ("nodeLabels = '*' :: ANY", "relationshipTypes = '*' :: ANY");
    let signature = |name: &str, arguments: &str, columns: &str| {
        format!("gds.graph.{name}(graphName :: STRING, {arguments}, {CONFIGURATION}) :: ({columns})")
    };
    let nodes = |name: &str, keys: &str, key: &str| {
        let columns = format!("nodeId :: INTEGER, {key}propertyValue :: ANY, nodeLabels :: LIST<STRING>");
        let signature = signature(name, &format!("nodeProperties :: {keys}, {labels}"), &columns);
        procedure(
            &signature,
            "Reads the nodes of a named graph.",
            Effect::Read,
            handler!(properties::stream_nodes),
        )
    };
    let relationships = |name: &str, keys: &str, values: &str| {
        let signature = signature(name, &format!("{keys}{types}"), &format!("{RELATIONSHIP}{values}"));
        procedure(
            &signature,
            "Reads the relationships of a named graph.",
            Effect::Read,
            handler!(properties::stream_relationships),
        )
    };
    let write_type = |name: &str, keys: &str| {
        let columns =
            format!("relationshipType :: STRING, {keys} :: ANY, relationshipsWritten :: INTEGER, {WRITTEN}");
        let signature = signature(name, &format!("relationshipType :: STRING, {keys} = '' :: ANY"), &columns);
        procedure(
            &signature,
            "Writes a type of a named graph to the database.",
            Effect::Write,
            handler!(properties::write_relationships),
        )
    };
    vec![
        nodes("nodeProperty.stream", "STRING", ""),
        nodes("nodeProperties.stream", "ANY", "nodeProperty :: STRING, "),
        relationships("relationships.stream", "", ""),
        relationships(
            "relationshipProperty.stream",
            "relationshipProperty :: STRING, ",
            ", propertyValue :: FLOAT",
        ),
        relationships(
            "relationshipProperties.stream",
            "relationshipProperties :: ANY, ",
            ", relationshipProperty :: STRING, propertyValue :: FLOAT",
        ),
        write_type("relationship.write", "relationshipProperty"),
        write_type("writeRelationship", "relationshipProperty"),
        write_type("relationshipProperties.write", "relationshipProperties"),
        procedure(
            &signature(
                "nodeProperties.write",
                &format!("nodeProperties :: ANY, {labels}"),
                &format!("nodeProperties :: LIST<STRING>, {WRITTEN}"),
            ),
            "Writes node properties of a named graph to the database.",
            Effect::Write,
            handler!(properties::write_nodes),
        ),
        procedure(
            &signature(
                "nodeProperties.drop",
                "nodeProperties :: ANY",
                "graphName :: STRING, nodeProperties :: LIST<STRING>, propertiesRemoved :: INTEGER",
            ),
            "Removes node properties from a named graph.",
            Effect::Irreversible,
            handler!(properties::drop_part),
        ),
        procedure(
            "gds.graph.relationships.drop(graphName :: STRING, relationshipType :: STRING) :: (graphName :: STRING, \
             relationshipType :: STRING, deletedRelationships :: INTEGER, deletedProperties :: MAP)",
            "Removes a type from a named graph.",
            Effect::Irreversible,
            handler!(properties::drop_part),
        ),
        procedure(
            "internal.namedGraphProperty(graphName :: STRING, node :: ANY, key :: STRING, label :: STRING) :: (value :: ANY)",
            "",
            Effect::Read,
            handler!(properties::node_property),
        ),
    ]
}
