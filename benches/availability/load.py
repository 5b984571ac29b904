"""The load through Python's driver. application.py describes it."""

import itertools
import logging
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from neo4j import Driver, GraphDatabase
from neo4j.exceptions import DriverError, Neo4jError

CLIENTS, PAUSE, DATABASE = int(os.environ["CLIENTS"]), int(os.environ["PAUSE_MS"]) / 1000, os.environ["DATABASE"] or None


def call(driver: Driver, number: int) -> str:
    try:
        if number // CLIENTS % 3:
            driver.execute_query(os.environ["READ"], number=number, database_=DATABASE, routing_="r")
            return "read"
        driver.execute_query(os.environ["WRITE"], number=number, database_=DATABASE)
        return f"wrote {number}"
    except (DriverError, Neo4jError) as error:
        name = getattr(error, "code", None) or type(error).__name__
        return f"{'unknown' if name.endswith(('IncompleteCommit', 'TransactionCommitFailed')) else 'error'} {name}"


def client(driver: Driver, first: int, ended: threading.Event) -> None:
    numbers = itertools.count(first, CLIENTS)
    while not ended.wait(PAUSE):
        os.write(sys.stdout.fileno(), f"{call(driver, next(numbers))}\n".encode())


def main() -> None:
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    ended = threading.Event()
    with GraphDatabase.driver(os.environ["URI"]) as driver, ThreadPoolExecutor(CLIENTS) as threads:
        with ExitStack() as sessions:
            for _ in range(int(os.environ["CONNECTIONS"])):
                sessions.enter_context(driver.session(database=DATABASE)).begin_transaction()
        clients = [threads.submit(client, driver, first, ended) for first in range(CLIENTS)]
        sys.stdin.read()
        ended.set()
        for each in clients:
            each.result()


if __name__ == "__main__":
    main()
