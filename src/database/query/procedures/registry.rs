//! The built-in procedures. Their names, arguments and columns are those that programs for Neo4j and APOC use.

use super::{
    Body, GraphProcedure, Procedure, databases, dynamic, entities,
    handler::{Handler, handler},
    json, meta,
    native::{self, Native, column},
    periodic, refactor,
    users::Listing,
};
use crate::{Benefit, Effect, EntityKind, Privilege, Value, gds};

#[derive(Clone, Copy)]
enum Source {
    Rust(Native),
    TextSearch(EntityKind),
    Graph(GraphProcedure),
    Reads(&'static str),
    Writes(&'static str),
    Reader(Handler, Benefit),
    /// It commits by itself.
    Committer(Handler, Privilege),
}

use Source::{Committer, Graph, Reader, Reads, Rust, TextSearch, Writes};

const META_GRAPH: Source = Reads(include_str!("cypher/meta_graph.cypher"));
const NOTHING: Source = Rust(Native::Report(|_, _| Vec::new()));
const SET_VECTOR: Source = Writes("SET entity[key] = toFloatList(vector)");

/// Signature, description and body, by name.
const PROCEDURES: &[(&str, &str, Source)] = &[
    (
        "apoc.create.addLabels(nodes :: ANY, labels :: LIST<STRING>) :: (node :: NODE)",
        "Adds labels to nodes. Here and below, those are a node, its id, its element id, or a list of such.",
        Writes("CALL internal.nodes(nodes) YIELD node SET node:$(coalesce(labels, [])) RETURN node"),
    ),
    (
        "apoc.create.node(labels :: LIST<STRING>, props :: MAP) :: (node :: NODE)",
        "Creates a node.",
        Writes("CREATE (node:$(coalesce(labels, []))) SET node = coalesce(props, {}) RETURN node"),
    ),
    (
        "apoc.create.relationship(from :: NODE, relType :: STRING, props :: MAP, to :: NODE) :: (rel :: RELATIONSHIP)",
        "Creates a relationship.",
        Writes("CREATE (from)-[rel:$(relType)]->(to) SET rel = coalesce(props, {}) RETURN rel"),
    ),
    (
        "apoc.create.removeLabels(nodes :: ANY, labels :: LIST<STRING>) :: (node :: NODE)",
        "Removes labels from nodes.",
        Writes("CALL internal.nodes(nodes) YIELD node REMOVE node:$(coalesce(labels, [])) RETURN node"),
    ),
    (
        "apoc.create.setProperty(nodes :: ANY, key :: STRING, value :: ANY) :: (node :: NODE)",
        "Sets a property of nodes.",
        Writes("CALL internal.nodes(nodes) YIELD node SET node[key] = value RETURN node"),
    ),
    (
        "apoc.create.setRelProperty(rels :: ANY, key :: STRING, value :: ANY) :: (rel :: RELATIONSHIP)",
        "The same, for relationships.",
        Writes("CALL internal.relationships(rels) YIELD rel SET rel[key] = value RETURN rel"),
    ),
    (
        "apoc.cypher.run(statement :: STRING, params :: MAP) :: (value :: MAP)",
        "The rows of a statement that only reads. It has the parameters as variables too.",
        Reader(handler!(dynamic::run), Benefit::Small),
    ),
    (
        "apoc.import.json(file :: STRING, config = {} :: MAP) :: (file :: STRING, source :: STRING, format :: STRING, nodes :: INTEGER, \
         relationships :: INTEGER, properties :: INTEGER, rows :: INTEGER, done :: BOOLEAN)",
        "Creates the entities of `apoc.export.json`, in one transaction. Takes `importIdName` and `cleanup`. Use [`import`](../guide/import.md) for large files.",
        Writes(include_str!("cypher/import_json.cypher")),
    ),
    (
        "apoc.load.json(url :: STRING, path = '' :: STRING, config = {} :: MAP) :: (value :: MAP)",
        "The objects of a file that [`LOAD CSV`](../guide/load-csv.md) may read. Takes `failOnError`, and no path.",
        Reader(handler!(json::load), Benefit::None),
    ),
    (
        "apoc.merge.node(labels :: LIST<STRING>, identProps :: MAP, onCreateProps = {} :: MAP, onMatchProps = {} :: MAP) :: (node :: NODE)",
        "`MERGE` of a node, by the properties of a map.",
        Writes(include_str!("cypher/merge_node.cypher")),
    ),
    (
        "apoc.merge.relationship(startNode :: NODE, relType :: STRING, identProps :: MAP, onCreateProps :: MAP, endNode :: NODE, \
         onMatchProps = {} :: MAP) :: (rel :: RELATIONSHIP)",
        "`MERGE` of a relationship, by the properties of a map.",
        Writes(include_str!("cypher/merge_relationship.cypher")),
    ),
    (
        "apoc.meta.data(config = {} :: MAP) :: (label :: STRING, property :: STRING, count :: INTEGER, unique :: BOOLEAN, index :: BOOLEAN, \
         existence :: BOOLEAN, type :: STRING, array :: BOOLEAN, sample :: LIST<ANY>, left :: INTEGER, right :: INTEGER, other :: LIST<STRING>, \
         otherLabels :: LIST<STRING>, elementType :: STRING)",
        "A row for each property of a label or type, and for each type that leaves a label. Reads the whole graph, whatever `sample` says. \
         `sample`, `left` and `right` are null. Takes `includeLabels`, `excludeLabels`, `includeRels` and `excludeRels`.",
        Reads(include_str!("cypher/meta_data.cypher")),
    ),
    (
        "apoc.meta.graph(config = {} :: MAP) :: (nodes :: LIST<NODE>, relationships :: LIST<RELATIONSHIP>)",
        "A virtual node for each label, and a virtual relationship for each type between two labels, with counts. Takes the options of `apoc.meta.data`.",
        META_GRAPH,
    ),
    (
        "apoc.meta.schema(config = {} :: MAP) :: (value :: MAP)",
        "The facts of `apoc.meta.data` and `apoc.meta.graph`, in one map by label and type.",
        Reads(include_str!("cypher/meta_schema.cypher")),
    ),
    (
        "apoc.meta.stats() :: (labelCount :: INTEGER, relTypeCount :: INTEGER, nodeCount :: INTEGER, relCount :: INTEGER, labels :: MAP, \
         relTypesCount :: MAP)",
        "The numbers of nodes and relationships, in all and by label and type. Reads the whole graph.",
        Reads(include_str!("cypher/meta_stats.cypher")),
    ),
    (
        "apoc.meta.subGraph(config :: MAP) :: (nodes :: LIST<NODE>, relationships :: LIST<RELATIONSHIP>)",
        "The same as `apoc.meta.graph`.",
        META_GRAPH,
    ),
    (
        "apoc.path.subgraphAll(startNode :: ANY, config :: MAP) :: (nodes :: LIST<NODE>, relationships :: LIST<RELATIONSHIP>)",
        "The nodes of `apoc.path.subgraphNodes`, and all relationships among them.",
        Reads(include_str!("cypher/subgraph_all.cypher")),
    ),
    (
        "apoc.path.subgraphNodes(startNode :: ANY, config :: MAP) :: (node :: NODE)",
        "The reachable nodes, breadth first. Takes `minLevel`, `maxLevel`, `limit`, `optional`, `filterStartNode`, \
         `allowlistNodes`, `denylistNodes`, `endNodes`, `terminatorNodes`, `relationshipFilter` and `labelFilter`, without sequences.",
        Rust(Native::Subgraph),
    ),
    (
        "apoc.periodic.iterate(cypherIterate :: STRING, cypherAction :: STRING, config :: MAP) :: (batches :: INTEGER, total :: INTEGER, \
         timeTaken :: INTEGER, committedOperations :: INTEGER, failedOperations :: INTEGER, failedBatches :: INTEGER, retries :: INTEGER, \
         errorMessages :: MAP, batch :: MAP, operations :: MAP, wasTerminated :: BOOLEAN, failedParams :: MAP, updateStatistics :: MAP)",
        "Runs the second statement on batches of the first one's rows, each in a transaction of its own, and one at a time even with `parallel`. \
         Its statement must be auto-commit and must not have written, and goes on at a new snapshot. Takes `batchSize`, `batchMode`, `params`, `retries` and `failedParams`.",
        Committer(handler!(periodic::iterate), Privilege::Write),
    ),
    (
        "apoc.refactor.mergeNodes(nodes :: LIST<NODE>, config = {} :: MAP) :: (node :: NODE)",
        "Moves the labels, properties and relationships of the other nodes to the first, and deletes them. `properties` is `overwrite` (the default), \
         `discard` or `combine`, or a map from patterns of keys to those. `mergeRels` joins relationships of one type between the same nodes, \
         and by default combines their properties. Takes `produceSelfRel`, `preserveExistingSelfRels` and `singleElementAsArray`.",
        Writes(include_str!("cypher/merge_nodes.cypher")),
    ),
    (
        "apoc.schema.nodes(config = {} :: MAP) :: (name :: STRING, label :: STRING, properties :: LIST<STRING>, status :: STRING, type :: STRING, \
         size :: INTEGER, valuesSelectivity :: FLOAT)",
        "The indexes on nodes, with their entries and the share of distinct values, then the constraints. Takes `labels` and `excludeLabels`.",
        Reads(include_str!("cypher/schema_nodes.cypher")),
    ),
    (
        "apoc.schema.properties.distinct(label :: STRING, key :: STRING) :: (value :: LIST<ANY>)",
        "The distinct values of a property.",
        Reads("MATCH (n:$(label)) RETURN collect(DISTINCT n[key]) AS value"),
    ),
    (
        "apoc.util.sleep(duration :: INTEGER) :: ()",
        "Waits for so many milliseconds, or until the transaction is aborted.",
        Rust(Native::Sleep),
    ),
    (
        "apoc.util.validate(predicate :: BOOLEAN, message :: STRING, params :: LIST<ANY>) :: ()",
        "Fails if the predicate is true. The parameters replace `%s` and `%d` in the message.",
        Rust(Native::Validate),
    ),
    (
        "db.awaitIndex(indexName :: STRING, timeOutSeconds = 300 :: INTEGER) :: ()",
        "Waits until this node has built a [search index](../guide/search.md). An index is usable before that too.",
        Rust(Native::AwaitIndexes),
    ),
    (
        "db.awaitIndexes(timeOutSeconds = 300 :: INTEGER) :: ()",
        "The same, for all indexes.",
        Rust(Native::AwaitIndexes),
    ),
    (
        "db.changes(from = null :: ANY, to = null :: ANY) :: (cursor :: STRING, timestamp :: INTEGER, time :: ANY, operation :: STRING, kind :: STRING, elementId :: STRING, version :: STRING, type :: STRING, start :: STRING, end :: STRING, before :: MAP, after :: MAP, commit :: STRING, user :: STRING)",
        "The [change feed](../guide/history.md#the-change-feed), in commit order.",
        Graph(GraphProcedure::Changes),
    ),
    (
        "db.constraints(types = null :: LIST<STRING>) :: (id :: INTEGER, name :: STRING, type :: STRING, entityType :: STRING, labelsOrTypes :: LIST<STRING>, \
         properties :: LIST<STRING>, ownedIndex :: STRING, propertyType :: STRING, options :: MAP, createStatement :: STRING)",
        "`SHOW CONSTRAINTS`.",
        Rust(Native::Constraints),
    ),
    (
        "db.create.setNodeVectorProperty(entity :: NODE, key :: STRING, vector :: ANY) :: ()",
        "Sets a property to a list of floats.",
        SET_VECTOR,
    ),
    (
        "db.create.setRelationshipVectorProperty(entity :: RELATIONSHIP, key :: STRING, vector :: ANY) :: ()",
        "The same, for a relationship.",
        SET_VECTOR,
    ),
    (
        "db.create.setVectorProperty(entity :: NODE, key :: STRING, vector :: ANY) :: (node :: NODE)",
        "The older form of `db.create.setNodeVectorProperty`.",
        Writes("SET entity[key] = toFloatList(vector) RETURN entity AS node"),
    ),
    (
        "db.erase(entities :: ANY, options = {} :: MAP) :: (nodes :: INTEGER, relationships :: INTEGER, unknown :: LIST<STRING>, pending :: LIST<STRING>, erasedIn :: LIST<STRING>, heldBy :: LIST<STRING>, archivedUntil :: ANY)",
        "[Erases](../guide/history.md#erasure) entities from the graph, its history, its branches and the servers' files, but not from backups. `{key: …}` names a node by its key. Takes `historyOnly` and `wait`.",
        Graph(GraphProcedure::Erase),
    ),
    (
        "db.findNodes(labels :: ANY, properties :: MAP) :: (node :: NODE)",
        "Seeks the nodes with some labels and property values. Neo4j has no such procedure.",
        Rust(Native::FindNodes),
    ),
    (
        "db.history(entity :: ANY) :: (timestamp :: INTEGER, time :: ANY, operation :: STRING, version :: STRING, labels :: LIST<STRING>, properties :: MAP, commit :: STRING, user :: STRING)",
        "The retained versions of a node, a relationship or an element id, oldest first.",
        Graph(GraphProcedure::Versions),
    ),
    (
        "db.index.fulltext.awaitEventuallyConsistentIndexRefresh() :: ()",
        "Returns at once: a search sees its transaction's snapshot.",
        NOTHING,
    ),
    (
        "db.index.fulltext.listAvailableAnalyzers() :: (analyzer :: STRING)",
        "The analyzers of full-text indexes.",
        Rust(Native::Report(native::analyzers)),
    ),
    (
        "db.index.fulltext.queryNodes(indexName :: STRING, queryString :: STRING, options = {} :: MAP) :: (node :: NODE, score :: FLOAT)",
        "The nodes that match a query, best first. Takes `skip`, `limit` and `analyzer`.",
        TextSearch(EntityKind::Node),
    ),
    (
        "db.index.fulltext.queryRelationships(indexName :: STRING, queryString :: STRING, options = {} :: MAP) :: (relationship :: RELATIONSHIP, score :: FLOAT)",
        "The same, for relationships.",
        TextSearch(EntityKind::Relationship),
    ),
    (
        "db.index.vector.createNodeIndex(indexName :: STRING, label :: STRING, propertyKey :: STRING, vectorDimension :: INTEGER, \
         vectorSimilarityFunction :: STRING) :: ()",
        "The older form of `CREATE VECTOR INDEX`.",
        Committer(handler!(dynamic::create_vector_index), Privilege::Schema),
    ),
    (
        "db.index.vector.queryNodes(indexName :: STRING, numberOfNearestNeighbours :: INTEGER, query :: ANY) :: (node :: NODE, score :: FLOAT)",
        "The nodes nearest to a vector, best first.",
        Rust(Native::Nearest(EntityKind::Node)),
    ),
    (
        "db.index.vector.queryRelationships(indexName :: STRING, numberOfNearestNeighbours :: INTEGER, query :: ANY) :: \
         (relationship :: RELATIONSHIP, score :: FLOAT)",
        "The same, for relationships.",
        Rust(Native::Nearest(EntityKind::Relationship)),
    ),
    (
        "db.indexes(types = null :: LIST<STRING>) :: (id :: INTEGER, name :: STRING, state :: STRING, populationPercent :: FLOAT, type :: STRING, \
         entityType :: STRING, labelsOrTypes :: LIST<STRING>, properties :: LIST<STRING>, indexProvider :: STRING, owningConstraint :: STRING, \
         lastRead :: ANY, readCount :: INTEGER, trackedSince :: ANY, options :: MAP, failureMessage :: STRING, createStatement :: STRING)",
        "`SHOW INDEXES`. Reads are not counted.",
        Rust(Native::Indexes),
    ),
    (
        "db.info() :: (id :: STRING, name :: STRING, creationDate :: STRING)",
        "The database. No other one has its id, not even one that is restored from it. The date is that of its first timestamp, which a branch or a restore inherits, or null if that is no longer known.",
        Rust(Native::DatabaseInfo),
    ),
    (
        "db.labels() :: (label :: STRING)",
        "The labels in use.",
        Rust(Native::Report(|schema, _| column(&schema.labels))),
    ),
    (
        "db.ping() :: (success :: BOOLEAN)",
        "True.",
        Rust(Native::Report(|_, _| vec![vec![Value::Boolean(true)]])),
    ),
    (
        "db.propertyKeys() :: (propertyKey :: STRING)",
        "The property names in use.",
        Rust(Native::Report(|schema, _| column(&schema.property_names))),
    ),
    (
        "db.relationshipTypes() :: (relationshipType :: STRING)",
        "The relationship types in use.",
        Rust(Native::Report(|schema, _| column(&schema.kinds))),
    ),
    (
        "db.retention() :: (period :: DURATION, horizon :: INTEGER, time :: ANY, holds :: LIST<MAP>)",
        "How long [history is kept](../guide/history.md#retention).",
        Graph(GraphProcedure::Retention),
    ),
    (
        "db.retention.hold(name :: STRING, duration :: DURATION, from = null :: ANY) :: (period :: DURATION, horizon :: INTEGER, time :: ANY, holds :: LIST<MAP>)",
        "Keeps the history from a point in time on, by default the present, for some time.",
        Graph(GraphProcedure::Hold),
    ),
    (
        "db.retention.release(name :: STRING) :: (period :: DURATION, horizon :: INTEGER, time :: ANY, holds :: LIST<MAP>)",
        "Ends a hold.",
        Graph(GraphProcedure::Release),
    ),
    (
        "db.retention.set(period :: DURATION, options = {} :: MAP) :: (period :: DURATION, horizon :: INTEGER, time :: ANY, holds :: LIST<MAP>)",
        "Sets the retention. Null keeps history forever. With `asDefault` it leaves a period alone that was set without.",
        Graph(GraphProcedure::SetRetention),
    ),
    (
        "db.revert(from :: ANY, to = null :: ANY, options = {} :: MAP) :: (operation :: STRING, kind :: STRING, elementId :: STRING, newElementId :: STRING)",
        "[Undoes](../guide/history.md#undo) a commit, or the changes between two points in time. Takes `dryRun`.",
        Graph(GraphProcedure::Revert),
    ),
    (
        "db.schema.nodeTypeProperties() :: (nodeType :: STRING, nodeLabels :: LIST<STRING>, propertyName :: STRING, propertyTypes :: LIST<STRING>, mandatory :: BOOLEAN)",
        "The properties of each combination of labels, and whether all its nodes have them.",
        Reads(concat!(
            "MATCH (e) WITH e, labels(e) AS names ",
            include_str!("cypher/type_properties.cypher"),
            ", kind AS nodeType, names AS nodeLabels"
        )),
    ),
    (
        "db.schema.relTypeProperties() :: (relType :: STRING, propertyName :: STRING, propertyTypes :: LIST<STRING>, mandatory :: BOOLEAN)",
        "The same, for relationship types.",
        Reads(concat!(
            "MATCH ()-[e]->() WITH e, [type(e)] AS names ",
            include_str!("cypher/type_properties.cypher"),
            ", kind AS relType"
        )),
    ),
    (
        "db.schema.visualization() :: (nodes :: LIST<NODE>, relationships :: LIST<RELATIONSHIP>)",
        "The same as `apoc.meta.graph`.",
        Reads("CALL apoc.meta.graph() YIELD nodes, relationships RETURN nodes, relationships"),
    ),
    (
        "db.settings() :: (name :: STRING, value :: STRING, defaultValue :: STRING)",
        "The [cluster's settings](../operate/operations.md#cluster-settings).",
        Graph(GraphProcedure::Settings),
    ),
    (
        "db.settings.set(name :: STRING, value :: ANY) :: (name :: STRING, value :: STRING, defaultValue :: STRING)",
        "Changes one of them. Null restores its default.",
        Graph(GraphProcedure::SetSetting),
    ),
    (
        "db.timestamp() :: (timestamp :: INTEGER, time :: ANY)",
        "The snapshot that the statement reads.",
        Graph(GraphProcedure::Timestamp),
    ),
    (
        "dbms.clientConfig() :: (name :: STRING, description :: STRING, value :: STRING)",
        "The settings for Neo4j Browser. There are none.",
        NOTHING,
    ),
    (
        "dbms.components() :: (name :: STRING, versions :: LIST<STRING>, edition :: STRING)",
        "The version of Neo4j that is followed, in one row.",
        Rust(Native::Components),
    ),
    (
        "dbms.currentUser() :: (user :: STRING, roles :: LIST<STRING>, passwordChangeRequired :: BOOLEAN, suspended :: BOOLEAN, home :: STRING)",
        "`SHOW CURRENT USER`.",
        Rust(Native::Users(Listing::CurrentUser)),
    ),
    (
        "dbms.databases(name = null :: STRING) :: (name :: STRING, type :: STRING, access :: STRING, writer :: BOOLEAN, requestedStatus :: STRING, \
         currentStatus :: STRING, default :: BOOLEAN, home :: BOOLEAN, address :: STRING, role :: STRING, aliases :: LIST<STRING>, \
         constituents :: LIST<STRING>, statusMessage :: STRING, id :: INTEGER, partitions :: INTEGER, nodes :: LIST<STRING>, \
         quotaMiB :: INTEGER, branchOf :: STRING, automaticPartitions :: BOOLEAN)",
        "`SHOW DATABASES`.",
        Rust(Native::Databases(databases::Listing::Databases)),
    ),
    (
        "dbms.droppedDatabases(name = null :: STRING) :: (name :: STRING, id :: INTEGER, keptUntil :: ANY, partitions :: INTEGER)",
        "`SHOW DROPPED DATABASES`.",
        Rust(Native::Databases(databases::Listing::Dropped)),
    ),
    (
        "dbms.functions() :: (name :: STRING, category :: STRING, description :: STRING, signature :: STRING, isBuiltIn :: BOOLEAN, aggregating :: BOOLEAN)",
        "`SHOW FUNCTIONS`.",
        Rust(Native::Report(native::functions)),
    ),
    (
        "dbms.procedures() :: (name :: STRING, description :: STRING, mode :: STRING, worksOnSystem :: BOOLEAN, signature :: STRING)",
        "`SHOW PROCEDURES`.",
        Rust(Native::Report(native::procedures)),
    ),
    (
        "dbms.product() :: (name :: STRING, version :: STRING)",
        "This program and its version.",
        Rust(Native::Report(native::product)),
    ),
    (
        "dbms.roleMembers() :: (role :: STRING, member :: STRING)",
        "`SHOW ROLES WITH USERS`.",
        Rust(Native::Users(Listing::RoleMembers)),
    ),
    ("dbms.roles() :: (role :: STRING)", "`SHOW ROLES`.", Rust(Native::Users(Listing::Roles))),
    (
        "dbms.showCurrentUser() :: (username :: STRING, roles :: LIST<STRING>, flags :: LIST<STRING>)",
        "The user who runs the statement.",
        Rust(Native::Users(Listing::CurrentUserWithFlags)),
    ),
    (
        "dbms.statements() :: (database :: STRING, statement :: STRING, calls :: INTEGER, failures :: INTEGER, totalMillis :: FLOAT, \
         meanMillis :: FLOAT, maxMillis :: FLOAT)",
        "`SHOW STATEMENTS`.",
        Graph(GraphProcedure::Statements),
    ),
    (
        "dbms.transactions.show(ids :: LIST<ANY>) :: (database :: STRING, transactionId :: STRING, currentQueryId :: STRING, connectionId :: STRING, \
         clientAddress :: STRING, username :: STRING, currentQuery :: STRING, startTime :: STRING, status :: STRING, elapsedTime :: DURATION, \
         protocol :: STRING, metaData :: MAP, currentQueryElapsedTime :: DURATION, estimatedUsedHeapMemory :: INTEGER, node :: STRING)",
        "`SHOW TRANSACTIONS`.",
        Rust(Native::ShowTransactions),
    ),
    (
        "dbms.transactions.terminate(ids :: LIST<ANY>) :: (transactionId :: STRING, username :: STRING, message :: STRING)",
        "`TERMINATE TRANSACTIONS`.",
        Rust(Native::TerminateTransactions),
    ),
    (
        "dbms.userPrivileges(user = null :: STRING) :: (access :: STRING, action :: STRING, resource :: STRING, graph :: STRING, \
         segment :: STRING, role :: STRING, immutable :: BOOLEAN, user :: STRING)",
        "`SHOW USER PRIVILEGES`.",
        Rust(Native::Databases(databases::Listing::Privileges)),
    ),
    (
        "dbms.users() :: (user :: STRING, roles :: LIST<STRING>, passwordChangeRequired :: BOOLEAN, suspended :: BOOLEAN, home :: STRING)",
        "`SHOW USERS`.",
        Rust(Native::Users(Listing::Users)),
    ),
    (
        "gds.debug.arrow() :: (running :: BOOLEAN, enabled :: BOOLEAN, listenAddress :: STRING, versions :: LIST<STRING>)",
        "Tells clients that there is no Arrow server.",
        Reads("RETURN false AS running, false AS enabled, '' AS listenAddress, [] AS versions"),
    ),
    (
        "gds.list(part = '' :: STRING) :: (name :: STRING, description :: STRING, signature :: STRING, type :: STRING)",
        "The procedures and functions of graph algorithms.",
        Reads(include_str!("cypher/gds_list.cypher")),
    ),
];

/// The parts of bodies in Cypher that are written in Rust.
pub(super) const INTERNAL: &[(&str, Handler)] = &[
    ("internal.nodes(named :: ANY) :: (node :: NODE)", handler!(entities::nodes)),
    ("internal.relationships(named :: ANY) :: (rel :: RELATIONSHIP)", handler!(entities::relationships)),
    ("internal.mergeOptions(config :: ANY) :: (options :: MAP)", handler!(refactor::merge_options)),
    ("internal.metaOptions(config :: ANY) :: (options :: MAP)", handler!(meta::meta_options)),
    ("internal.importOptions(config :: ANY) :: (options :: MAP)", handler!(json::import_options)),
];

pub(super) fn built_in() -> impl Iterator<Item = Procedure> {
    let internal = INTERNAL
        .iter()
        .map(|(signature, handler)| Procedure::with_handler(signature, "", Effect::Read, *handler));
    let listed = PROCEDURES.iter().map(|&(signature, description, source)| {
        let body = match source {
            Rust(native) => Body::Native(native),
            TextSearch(entity) => Body::TextSearch(entity),
            Graph(procedure) => Body::Graph(procedure),
            Reads(text) | Writes(text) => Body::cypher(text),
            Reader(handler, _) => Body::Handler(handler, Privilege::Read),
            Committer(handler, privilege) => Body::Handler(handler, privilege),
        };
        let effect = match source {
            Rust(native) => native.effect(),
            Graph(procedure) => procedure.effect(),
            TextSearch(_) | Reads(_) | Reader(..) => Effect::Read,
            Committer(..) => Effect::Irreversible,
            Writes(_) => Effect::Write,
        };
        let benefit = if let Reader(_, benefit) = source { benefit } else { Benefit::None };
        Procedure {
            effect,
            benefit,
            ..Procedure::new(signature, description, body).expect("a valid signature")
        }
    });
    listed.chain(gds::procedures()).chain(internal)
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;
    use crate::Statement;

    #[test]
    fn each_procedure_can_be_called_and_writes_as_it_declares() {
        for procedure in built_in().filter(|procedure| !procedure.is_internal()) {
            let arguments = vec!["$x"; procedure.arguments.len()].join(", ");
            let statement = Statement::parse(&format!("CALL {}({arguments})", procedure.name));
            let statement = statement.unwrap_or_else(|error| panic!("{}: {error}", procedure.name));
            assert_eq!(
                (statement.is_read_only(), statement.fields().len()),
                (!procedure.writes(), procedure.columns.len()),
                "{}",
                procedure.name
            );
        }
    }

    #[test]
    fn the_reference_page_is_current() {
        let mut page = "# Procedures\n\nGenerated from `src/database/query/procedures/registry.rs`. `SHOW PROCEDURES` adds the types. `[x]` is an optional argument.\n\
                        [algorithms.md](../guide/algorithms.md) has the graph algorithms.\n\n\
                        | `CALL` | [effect](../internals/transactions.md#effects) | yields | |\n|---|---|---|---|\n"
            .to_owned();
        for procedure in
            built_in().filter(|procedure| !procedure.is_internal() && !gds::is_algorithm(&procedure.name))
        {
            let optional = |place| if place < procedure.required() { ["", ""] } else { ["[", "]"] };
            let arguments =
                procedure.arguments.iter().enumerate().map(|(place, (name, _))| optional(place).join(name));
            let columns =
                Vec::from_iter(procedure.columns.iter().map(|(name, _)| format!("`{name}`"))).join(", ");
            writeln!(
                page,
                "| `{}({})` | {} | {columns} | {} |",
                procedure.name,
                Vec::from_iter(arguments).join(", "),
                format!("{:?}", procedure.effect).to_lowercase(),
                procedure.description
            )
            .unwrap();
        }
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/procedures.md");
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(path, &page).unwrap();
        }
        assert!(
            std::fs::read_to_string(path).unwrap() == page,
            "docs/reference/procedures.md is out of date: run this test with UPDATE_GOLDEN=1"
        );
    }
}
