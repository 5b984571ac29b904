// JavaScript's driver: values, an error, a result of many pages, eight clients on one node.
const assert = require('node:assert/strict')
const neo4j = require('neo4j-driver')

async function main({ URI, KOTOBA_USER, KOTOBA_PASSWORD, MERGE }) {
  const driver = neo4j.driver(URI, neo4j.auth.basic(KOTOBA_USER, KOTOBA_PASSWORD), { disableLosslessIntegers: true })
  const values = { name: 'Zoë', sizes: [1.5, 2.5], born: new neo4j.types.Date(1984, 10, 11) }
  const made = await driver.executeQuery('CREATE p = (n:Js)-[:TO]->() SET n = $values RETURN p', { values })
  assert.deepEqual(made.records[0].get('p').start.properties, values)
  assert.equal(made.summary.counters.updates().nodesCreated, 2)
  await assert.rejects(driver.executeQuery('RETURN ('), { code: 'Neo.ClientError.Statement.SyntaxError' })
  const many = await driver.executeQuery('UNWIND range(1, 9000) AS i RETURN i LIMIT $n', { n: 2500 }, { routing: 'READ' })
  assert.equal(many.records.length, 2500)

  await Promise.all(Array.from({ length: 8 }, async () => {
    for (let i = 0; i < 25; i++) await driver.executeQuery(MERGE)
  }))
  await driver.close()
}

main(process.env)
