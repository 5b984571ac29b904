// @neo4j/introspector, with the driver version that it asks for: GraphQL types from a graph.
const assert = require("node:assert");
const test = require("node:test");
const { toGraphQLTypeDefs } = require("@neo4j/introspector");
const neo4j = require("neo4j-driver");

test("types, optional fields and relationships", async (t) => {
  const driver = neo4j.driver(process.env.NEO4J_URI, neo4j.auth.basic(process.env.NEO4J_USERNAME, process.env.NEO4J_PASSWORD));
  t.after(() => driver.close());
  await driver.executeQuery(`
    CREATE (:Author {name: 'Ann', born: date('1970-01-02')})-[:WROTE {share: 0.5}]->(:Book:Rare {pages: 90, tags: ['maps'], at: point({x: 1, y: 2})}),
      (:Author {name: 'Eve', active: true, seen: datetime()})`);
  const types = await toGraphQLTypeDefs(() => driver.session({ defaultAccessMode: neo4j.session.READ }));
  for (const line of [
    "name: String!", "born: Date", "active: Boolean", "seen: DateTime", "pages: BigInt!", "tags: [String]!", "at: Point!", "share: Float!",
    'type Book @node(labels: ["Book", "Rare"]) {',
    'wroteBooks: [Book!]! @relationship(type: "WROTE", direction: OUT, properties: "WroteProperties")',
  ]) {
    assert(types.split("\n").some((found) => found.trim() === line), `no "${line}" in\n${types}`);
  }
});
