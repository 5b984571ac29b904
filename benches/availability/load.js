// The load through JavaScript's driver. application.py describes it.
const { setTimeout: sleep } = require('node:timers/promises')
const neo4j = require('neo4j-driver')

async function main({ URI, DATABASE, CONNECTIONS, CLIENTS, PAUSE_MS, READ, WRITE }) {
  const driver = neo4j.driver(URI)
  const database = DATABASE || undefined
  const sessions = Array.from({ length: CONNECTIONS }, () => driver.session({ database }))
  for (const session of sessions) await session.beginTransaction()
  for (const session of sessions) await session.close()

  process.stdin.resume()
  await Promise.all(Array.from({ length: CLIENTS }, async (_, client) => {
    for (let call = 0; !process.stdin.readableEnded; call++) {
      const number = neo4j.int(call * CLIENTS + client)
      const [statement, routing, line] = call % 3 ? [READ, 'READ', 'read'] : [WRITE, 'WRITE', `wrote ${number}`]
      try {
        await driver.executeQuery(statement, { number }, { database, routing })
        console.log(line)
      } catch (error) {
        console.log(error.code?.endsWith('TransactionCommitFailed') ? 'unknown' : 'error', error.code ?? error.message)
      }
      await sleep(Number(PAUSE_MS))
    }
  }))
  await driver.close()
}

main(process.env)
