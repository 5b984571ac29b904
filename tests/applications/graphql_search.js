// @neo4j/graphql: the directives @fulltext and @vector.
const assert = require("node:assert");
const test = require("node:test");
const { Neo4jGraphQL } = require("@neo4j/graphql");
const { graphql } = require("graphql");
const neo4j = require("neo4j-driver");

const typeDefs = `
  type Book @node
    @fulltext(indexes: [{ indexName: "titles", queryName: "byTitle", fields: ["title"] }])
    @vector(indexes: [{ indexName: "topics", queryName: "byTopic", embeddingProperty: "topic" }]) { title: String! }`;

test("full-text and vector queries", async (t) => {
  const driver = neo4j.driver(process.env.NEO4J_URI, neo4j.auth.basic(process.env.NEO4J_USERNAME, process.env.NEO4J_PASSWORD));
  t.after(() => driver.close());
  await driver.executeQuery("CREATE FULLTEXT INDEX titles FOR (b:Book) ON EACH [b.title]");
  await driver.executeQuery("CREATE VECTOR INDEX topics FOR (b:Book) ON b.topic OPTIONS {indexConfig: {`vector.dimensions`: 2}}");
  await driver.executeQuery("CREATE (:Book {title: 'Old maps', topic: [1.0, 0.0]}), (:Book {title: 'New bridges', topic: [0.0, 1.0]})");
  const library = new Neo4jGraphQL({ typeDefs, driver });
  const schema = await library.getSchema();
  await library.assertIndexesAndConstraints();

  const edges = async (field) => {
    const { data, errors } = await graphql({ schema, source: `{ found: ${field} { edges { score node { title } } } }`, contextValue: {} });
    assert.ifError(errors?.[0]);
    return data.found.edges.map(({ node, score }) => `${node.title} ${score.toFixed(2)}`);
  };
  // BM25 of a word in one of two titles of equal length: ln 2 / 2.2.
  assert.deepStrictEqual(await edges('byTitle(phrase: "maps")'), ["Old maps 0.32"]);
  assert.deepStrictEqual(await edges("byTopic(vector: [0.0, 1.0])"), ["New bridges 1.00", "Old maps 0.50"]);
});
