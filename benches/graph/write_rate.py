"""The method of --write-rate: what a statement costs beside a concurrent writer."""

import argparse
import concurrent.futures
import contextlib
import threading
import time
from collections.abc import Callable, Iterator

from engines import Engine
from measure import Figures, recording_failure, rounded
from statements import parameters, single_write

WINDOW = 1.0  # the shortest measurement, in seconds
WRITES_PER_WINDOW = 5  # a low rate lengthens the window to hold so many


@contextlib.contextmanager
def writer(engine: Engine, rate: float, size: int) -> Iterator[Callable[[], int]]:
    """Writes at `rate`, or as fast as one connection can. Yields a function that counts the finished writes."""
    stop, count = threading.Event(), 0

    def write() -> None:
        nonlocal count
        with engine.second_connection() as connection:
            due = time.monotonic()
            while not stop.wait(due - time.monotonic()):
                connection(*single_write(count, size))
                count += 1
                due = max(due + 1 / rate, time.monotonic() - 0.1)  # bounds the burst after a stall

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        job = pool.submit(write)
        try:
            yield lambda: count
        finally:
            stop.set()
        job.result()


class Meter:
    """CPU time in windows, less what the engine uses when idle."""

    def __init__(self, engine: Engine, options: argparse.Namespace) -> None:
        self.engine, self.options = engine, options
        self.window = max(WINDOW, WRITES_PER_WINDOW / options.write_rate)
        self.idle_ms_per_s = 0.0
        ms, seconds = self.during(self.wait)
        self.idle_ms_per_s = ms / seconds

    def wait(self) -> None:
        time.sleep(self.window)

    def during(self, action: Callable[[], None]) -> tuple[float, float]:
        """CPU ms and wall seconds."""
        before, began = self.engine.cpu(), time.monotonic()
        action()
        seconds = time.monotonic() - began
        return 1000 * (self.engine.cpu() - before) - self.idle_ms_per_s * seconds, seconds

    def repeat(self, name: str) -> tuple[float, float, int]:
        """Runs whole rounds of a statement for a window. Returns CPU ms, wall seconds and the number of runs."""
        sets = parameters(name, self.options.size, self.options.seed)
        sets, runs = sets[1:] or sets, 0

        def rounds() -> None:
            nonlocal runs
            end = time.monotonic() + self.window
            while time.monotonic() < end:
                self.engine.timed(self.engine.text(name), sets, self.options.cap)
                runs += len(sets)

        return *self.during(rounds), runs

    def alone(self, name: str) -> float:
        ms, _, runs = self.repeat(name)
        return ms / runs

    def beside_writer(self, name: str) -> Figures:
        with writer(self.engine, self.options.write_rate, self.options.size) as written:
            time.sleep(0.3)  # the writer connects, and its statements are planned
            before = written()
            writer_ms, _ = self.during(self.wait)
            between = written()
            ms, seconds, runs = self.repeat(name)
            writes = written() - between
        if between == before:
            raise RuntimeError(f"no write finished in {self.window} s")
        # The writer's share is scaled by writes, not seconds, because a statement can slow the writer down.
        write_ms = writer_ms / (between - before)
        return {"beside": (ms - write_ms * writes) / runs, "write": write_ms, "writes_per_s": writes / seconds}


def measure_beside_writer(engine: Engine, names: list[str], options: argparse.Namespace) -> Iterator[tuple[str, Figures]]:
    """Measures all statements alone first, so that no baseline includes work left by the writer."""
    meter = Meter(engine, options)
    results: dict[str, Figures] = {name: {} for name in names}
    for name, figures in results.items():
        with recording_failure(figures):
            figures["alone"] = meter.alone(name)
    for name, figures in results.items():
        if "alone" in figures:
            with recording_failure(figures):
                figures.update(meter.beside_writer(name))
                figures["ratio"] = figures["beside"] / figures["alone"]
        yield name, rounded(figures, 3)
