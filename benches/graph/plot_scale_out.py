#!/usr/bin/env python3
"""Plots the capacities that scale_out.py printed, one panel for each run. Needs `pip install matplotlib`.

    python benches/graph/plot_scale_out.py docs/pictures/capacity.svg auto.txt never.txt

A panel is named after its file, and shows the run's first state.
"""

import argparse
import json
from pathlib import Path

from matplotlib import pyplot  # type: ignore[import-not-found, unused-ignore]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("picture", type=Path)
    parser.add_argument("runs", type=Path, nargs="+")
    options = parser.parse_args()
    pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "capacity", "font.family": "sans-serif"})
    figure, [panels] = pyplot.subplots(1, len(options.runs), sharey=True, squeeze=False, figsize=(9, 3.4), layout="constrained")
    colours: dict[str, str] = {}
    for panel, run in zip(panels, options.runs, strict=True):
        costs = next(iter(json.loads(run.read_text().splitlines()[-1]).values()))
        nodes = [int(count) for count in next(iter(costs.values()))]
        panel.plot(nodes, [count / nodes[0] for count in nodes], color="grey", linestyle=":", label="linear")
        for statement, row in costs.items():
            colour = colours.setdefault(statement, f"C{len(colours)}")
            panel.plot(nodes, [cost["capacity"] for cost in row.values()], color=colour, marker="o", label=statement)
        panel.set(title=run.stem, xlabel="nodes", xticks=nodes)
    panels[0].set(ylabel="capacity", ylim=(0, None))
    panels[0].legend(frameon=False, fontsize="small")
    figure.savefig(options.picture, metadata={"Date": None, "Creator": None})


if __name__ == "__main__":
    main()
