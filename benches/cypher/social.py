"""Statements on a made-up social graph, beside ArcadeDB: one driver, the same parameters, in turns.

Answers are compared, and a difference ends the run. Needs `pip install neo4j arcadedb-embedded`.
"""

import argparse
import contextlib
import itertools
import multiprocessing
import random
import statistics
import time

import servers

PEOPLE, RELATIONSHIPS = 10_000, 120_000
TURNS = 7
START = "MATCH (a:Person {id: $a})"
BOTH = START + ", (b:Person {id: $b})"


def statements():
    """Names and texts. Those that write come last: behind them the graphs differ."""
    yield "look-up", START + " RETURN a.name, a.age"
    for hops in range(1, 5):
        way = START + "-[:KNOWS]->()" * (hops - 1) + "-[:KNOWS]->(n:Person)"
        # Thousands of rows would measure the driver.
        result = " RETURN n.id" if hops == 1 else " RETURN count(DISTINCT n.id)"
        name = "1 hop" if hops == 1 else f"{hops} hops"
        yield name, way + result
        yield name + ", filter", way + " WHERE n.age >= 40" + result
    yield "aggregate", "MATCH (n:Person) RETURN n.age, count(*)"
    yield "aggregate, filter", "MATCH (n:Person) WHERE n.id >= $a RETURN min(n.age), max(n.age), sum(n.age)"
    yield "shortest path", BOTH + " MATCH p = shortestPath((a)-[:KNOWS*..15]->(b)) RETURN length(p)"
    yield "create a node", "CREATE (:Person {id: $fresh, name: 'new', age: 1})"
    yield "create a relationship", BOTH + " CREATE (a)-[:KNOWS]->(b)"


def load(server):
    """The same graph each time. A few people have hundreds of relationships, most about ten."""
    draw = random.Random(1)
    people = [{"id": id, "name": f"person {id}", "age": draw.randrange(14, 80)} for id in range(PEOPLE)]
    weights = list(itertools.accumulate((rank + 1) ** -0.4 for rank in range(PEOPLE)))
    pairs = {}
    while len(pairs) < RELATIONSHIPS:
        a, b = draw.choices(range(PEOPLE), cum_weights=weights, k=2)
        if a != b:
            pairs[a, b] = {"a": a, "b": b}
    for rows, text in [
        (people, "CREATE (:Person {id: row.id, name: row.name, age: row.age})"),
        (list(pairs.values()), "MATCH (a:Person {id: row.a}) MATCH (b:Person {id: row.b}) CREATE (a)-[:KNOWS]->(b)"),
    ]:
        for first in range(0, len(rows), 2000):
            server.run("UNWIND $rows AS row " + text, rows=rows[first : first + 2000])


def parameters(draw):
    a, b = draw.sample(range(PEOPLE), 2)
    return {"a": a, "b": b, "fresh": PEOPLE + draw.getrandbits(62)}


def one_client(measured, text, seconds, draw):
    """For each server the median, and its processor time for one statement, in milliseconds."""
    times = [[] for _ in measured]
    used = [0.0 for _ in measured]
    end = time.monotonic() + seconds * len(measured)
    while time.monotonic() < end:
        turn, answers = [parameters(draw) for _ in range(20)], []
        for place, server in enumerate(measured):
            answers.append([])
            before = server.processor_seconds()
            for given in turn:
                begun = time.perf_counter()
                rows = server.run(text, **given)
                times[place].append(time.perf_counter() - begun)
                answers[place].append(sorted(rows))
            used[place] += server.processor_seconds() - before
            if answers[place] != answers[0]:
                raise SystemExit(f"{server.name} and {measured[0].name} differ: {text}\n{answers}")
    return [1000 * statistics.median(own) for own in times], [1000 * own / len(times[0]) for own in used]


def client(address, text, seconds, seed):
    """Statements a second. One that met another transaction does not count."""
    draw, done = random.Random(seed), 0
    driver, session = servers.connect(address)
    with driver, session:
        session.run("RETURN 1").consume()
        begun = time.monotonic()
        while time.monotonic() < begun + seconds:
            with contextlib.suppress(servers.neo4j.exceptions.TransientError):
                session.run(text, parameters(draw)).values()
                done += 1
        return done / (time.monotonic() - begun)


def many_clients(pool, clients, measured, text, seconds, draw):
    """For each server the statements a second: the median of short turns, so that a busy host slows all alike."""
    rates = [[] for _ in measured]
    for _ in range(TURNS):
        seeds = [draw.random() for _ in range(clients)]
        for own, server in zip(rates, measured):
            own.append(sum(pool.starmap(client, [(server.address, text, seconds / 2, seed) for seed in seeds])))
    return [statistics.median(own) for own in rates]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="kotoba-cluster, built with --release")
    parser.add_argument("--nodes", type=int, nargs="*", default=[1, 3], help="sizes of our clusters")
    parser.add_argument("--seconds", type=float, default=2, help="to warm up, for a median, for two turns of throughput")
    parser.add_argument("--clients", type=int, default=4, help="processes that measure throughput")
    parser.add_argument("--port", type=int, default=22000, help="the first of those that are taken")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        pool = stack.enter_context(multiprocessing.Pool(max(options.clients, 1)))
        measured, port = [stack.enter_context(servers.arcadedb(options.port))], options.port + 2
        for nodes in options.nodes:
            measured.append(stack.enter_context(servers.kotoba(options.program, nodes, port)))
            port += 2 * nodes
        for server in measured:
            begun = time.monotonic()
            load(server)
            loaded = time.monotonic()
            server.run(dict(statements())["4 hops"], a=PEOPLE // 2)
            cold = time.monotonic() - loaded
            print(f"{server.name}: loaded in {loaded - begun:.1f} s, the first 4 hops in {1000 * cold:.0f} ms")
            # The figures are those of servers that have read the whole graph, and of Java that is compiled.
            for arrow in ["-[:KNOWS]->", "<-[:KNOWS]-"]:
                server.run(f"MATCH (a:Person) WITH a MATCH (a){arrow}(n) RETURN sum(n.age)")
        for _, text in itertools.islice(statements(), 3):
            one_client(measured[:1], text, 3 * options.seconds, random.Random(3))
        names = " | ".join(server.name for server in measured)
        print(f"| | median ms: {names} | processor ms: {names} | a second: {names} |")
        print("|---" + "|--:" * 3 * len(measured) + "|")
        draw = random.Random(2)
        for name, text in statements():
            one_client(measured, text, options.seconds, draw)
            rates = many_clients(pool, options.clients, measured, text, options.seconds, draw)
            medians, used = one_client(measured, text, options.seconds, draw)
            cells = [f"{figure:.2f}" for figure in medians + used] + [f"{rate:,.0f}" for rate in rates]
            print(f"| {name} | {' | '.join(cells)} |", flush=True)
        print("; ".join(f"{server.name}: {server.mebibytes()} MiB" for server in measured))


if __name__ == "__main__":
    main()
