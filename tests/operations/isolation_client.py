"""A client for `adya run exec`: runs each line of its input as one transaction over Bolt. See isolation.py."""

import json
import logging
import random
import sys
import time

from neo4j import READ_ACCESS, WRITE_ACCESS, GraphDatabase
from neo4j.exceptions import DriverError, Neo4jError, TransientError

# Lists with even keys are properties. The others are relationships to new nodes, which spans partitions and risks phantoms. No constraint
# keeps a MERGE from making a second list.
STATEMENTS = {
    ("append", 0): "MERGE (l:List {key: $key}) SET l.items = coalesce(l.items, []) + $item",
    ("r", 0): "MATCH (l:List {key: $key}) UNWIND l.items AS item RETURN item",
    ("append", 1): "MERGE (l:List {key: $key}) WITH l, COUNT { (l)--() } AS n CREATE (l)-[:HAS {place: n}]->(:Item {item: $item})",
    ("r", 1): "MATCH (:List {key: $key})-[h:HAS]->(i) RETURN i.item ORDER BY h.place",
}


def execute(runner, operations):
    results = [runner.run(STATEMENTS[kind, key % 2], key=key, item=item).value() for kind, key, item in operations]
    return [[kind, key, result if kind == "r" else item] for (kind, key, item), result in zip(operations, results, strict=True)]


def transact(session, mode, operations):
    may_commit = mode == "no-transactions"
    try:
        if may_commit:
            return {"type": "ok", "value": execute(session, operations)}
        with session.begin_transaction(metadata={"kotoba.consistency": "eventual"} if mode == "eventual-reads" else None) as transaction:
            value = execute(transaction, operations)
            may_commit = True
            transaction.commit()
        return {"type": "ok", "value": value}
    except (DriverError, Neo4jError, OSError) as error:
        time.sleep(0.02)
        # Drivers retry a transient error, so it must mean that nothing was committed.
        is_aborted = not may_commit or (isinstance(error, TransientError) and mode != "no-transactions")
        return {"type": "fail" if is_aborted else "info", "error": str(error)}


def main(mode, database, *addresses):
    logging.disable()  # the driver logs each lost connection
    drivers = [GraphDatabase.driver(f"bolt://{address}", telemetry_disabled=True, notifications_min_severity="OFF") for address in addresses]
    for line in sys.stdin:
        operations = json.loads(line)["value"]
        access = READ_ACCESS if all(kind == "r" for kind, _, _ in operations) else WRITE_ACCESS
        # A new session has no bookmarks, so only the server orders transactions.
        with random.choice(drivers).session(database=database, default_access_mode=access, disable_auto_commit_retries=True) as session:
            print(json.dumps(transact(session, mode, operations)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
