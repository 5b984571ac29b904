"""The method: what a load and a statement cost on one engine."""

import argparse
import contextlib
import hashlib
import json
import os
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from dataset import generate
from engines import Engine, Ours, OverCap
from statements import parameters, single_write

Figures = dict[str, Any]  # an object of the JSON output


def rounded(figures: Figures, digits: int) -> Figures:
    return {k: round(v, digits) if isinstance(v, float) else v for k, v in figures.items()}


@contextlib.contextmanager
def recording_failure(figures: Figures) -> Iterator[None]:
    try:
        yield
    except OverCap as over:
        figures["over"] = over.ms
    except Exception as error:
        figures["error"] = str(error)[:300]


def load(engine: Engine, size: int, seed: int, how: str) -> Figures:
    """Loads the graph, unless the engine's directory holds it. Returns what loading cost."""
    note = engine.directory / "loaded.json"
    if not note.exists():
        nodes, edges = generate(size, seed)
        engine.schema(edges)
        before, began, children = engine.cpu(), time.monotonic(), sum(os.times()[2:4])
        with tempfile.TemporaryDirectory() as files:
            if how == "import":
                engine.bulk(nodes, edges, Path(files))
            elif how == "offline":
                engine.offline(nodes, edges, Path(files))
            else:
                engine.unwind(nodes, edges, how.upper())
        figures: Figures = {"wall_s": time.monotonic() - began, "importer_cpu_s": sum(os.times()[2:4]) - children}
        engine.settle()
        figures.update(cpu_s=engine.cpu() - before, peak_mib=engine.peak_mib())
        figures["bytes_per_relationship"] = {k: round(v / size) for k, v in engine.disk().items()}
        note.write_text(json.dumps(rounded(figures, 2)))
    elif isinstance(engine, Ours):
        engine.settle()
    loaded: Figures = json.loads(note.read_text())
    return loaded


def measure(engine: Engine, name: str, options: argparse.Namespace) -> Figures:
    text, sets = engine.text(name), parameters(name, options.size, options.seed)
    figures: Figures = {}
    with recording_failure(figures):
        if len(sets) > 2:
            engine.timed(text, sets[:1], options.cap)
        sets = sets[1:] or sets
        figures["first"], answers = engine.timed(text, sets, options.cap)
        figures["answer"] = hashlib.sha256(json.dumps(answers).encode()).hexdigest()[:12]
        figures["sample"] = answers[0][:1]
        rounds: list[float] = []
        while len(rounds) < 5 and sum(rounds) * len(sets) < 1000:
            rounds.append(engine.timed(text, sets, options.cap)[0])
        figures["warm"] = min(rounds)
        if options.writes:
            rounds = []
            for values in (sets * 3)[:3]:
                for number in range(options.writes):
                    engine.run(*single_write(number, options.size))
                rounds.append(engine.timed(text, [values], options.cap)[0])
            figures["after_writes"] = statistics.mean(rounds)
    return rounded(figures, 3)
