"""The output: Markdown tables, and the summary that compares ours with the peers."""

import statistics
from collections.abc import Collection, Iterable

from measure import Figures

Results = dict[str, Figures]  # by engine


def rounded_ratio(ratio: float) -> float:
    """Two decimals, but never zero, which has no geometric mean."""
    return round(ratio, 2) or float(f"{ratio:.2g}")


def geometric_mean(ratios: Collection[float]) -> float | None:
    return round(statistics.geometric_mean(ratios), 2) if ratios else None


def print_row(cells: Iterable[str]) -> None:
    print(f"| {' | '.join(cells)} |")


def print_header(cells: list[str]) -> None:
    print_row(cells)
    print("|---" + "|--:" * (len(cells) - 1) + "|")


def cell(figures: Figures, keys: Iterable[str]) -> str:
    parts = [f"{t:.0f}" if t >= 10 else f"{t:.2f}" for k in keys if (t := figures.get(k))]
    if "over" in figures:
        parts.append(f">{figures['over']:.0f}")
    if "error" in figures:
        parts.append("error")
    return " / ".join(parts)


def compare(results: Results, names: list[str]) -> tuple[dict[str, float], list[str]]:
    """Prints the main table. Returns ours over the fastest peer with the same answer, warm, and the statements that differ."""
    ratios, differing = {}, []
    print_header(["CPU ms: first / warm", *results, "ours / best, warm", "answers"])
    for name in names:
        row = {engine: result["queries"][name] for engine, result in results.items()}
        ours, peers = row.get("ours", {}), {k: f for k, f in row.items() if k != "ours" and "warm" in f}
        answer = ours.get("answer") or statistics.mode([f["answer"] for f in peers.values()] or [None])
        agreeing = [f["warm"] for f in peers.values() if f["answer"] == answer]
        others = [k for k, f in peers.items() if f["answer"] != answer]
        if others and not agreeing:
            differing.append(name)
        ratio = "-"
        if agreeing and (spent := ours.get("warm") or ours.get("over")):
            ratios[name] = rounded_ratio(spent / min(agreeing))
            ratio = ">" * ("over" in ours) + str(ratios[name])
        verdict = "DIFFERS: " + ", ".join(others) if others else "same" if agreeing and "answer" in ours else "-"
        print_row([name, *(cell(figures, ["first", "warm", "after_writes"]) for figures in row.values()), ratio, verdict])
    return ratios, differing


def first_run_mean(results: Results) -> float | None:
    """The geometric mean of ours over the fastest peer, for new parameters. Over the cap counts as the cap."""
    ratios = []
    for name, ours in results.get("ours", {}).get("queries", {}).items():
        peers = [first for engine, result in results.items() if engine != "ours" and (first := result["queries"][name].get("first"))]
        if peers and (spent := ours.get("first") or ours.get("over")):
            ratios.append(spent / min(peers))
    return geometric_mean(ratios)


def report(results: Results, names: list[str]) -> Figures:
    """Prints the main table and the cost of loading. Returns the summary."""
    ratios, differing = compare(results, names)
    for engine, result in results.items():
        print(f"\n{engine}: load {result['load']}; peak {result['peak_mib']} MiB")
    mean, first = geometric_mean(ratios.values()), first_run_mean(results)
    print(f"\ngeometric mean of the ratios: {mean} warm, {first} first")
    ours = results.get("ours", {}).get("queries", {})
    return {
        "geometric_mean": mean,
        "geometric_mean_first": first,
        "ratios": ratios,
        "differing": differing,
        "refused": [name for name, figures in ours.items() if "error" in figures],
        "over_cap": [name for name, figures in ours.items() if "over" in figures],
    }


def report_write_rate(results: Results, names: list[str], rate: float) -> None:
    print()
    print_header([f"CPU ms: alone / beside {rate:g} writes/s (ratio, writes/s reached)", *results])
    for name in names:
        cells = [name]
        for result in results.values():
            figures = result["queries"][name].get("beside_writer", {})
            ratio = f" ({figures['ratio']:.2f}, {figures['writes_per_s']:.0f})" if "ratio" in figures else ""
            cells.append(cell(figures, ["alone", "beside"]) + ratio)
        print_row(cells)
