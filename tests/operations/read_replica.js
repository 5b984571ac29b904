// Prints the row of a statement and its notification, as JavaScript's driver reads them. Arguments: URL, statement.
const neo4j = require('neo4j-driver')

async function main(url, statement) {
  const driver = neo4j.driver(url, undefined, { disableLosslessIntegers: true })
  try {
    const { records, summary } = await driver.executeQuery(statement, {}, { routing: 'READ' })
    console.log(JSON.stringify([[...records[0].values()], summary.notifications.map(({ description }) => description)]))
  } finally {
    await driver.close()
  }
}

main(...process.argv.slice(2))
