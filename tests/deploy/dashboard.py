"""The dashboard's queries, as Grafana would send them, and a Prometheus to answer them."""

import json
import re
from string import Template

from containers import DEPLOY, attempt, run, until

ADDRESS = "127.0.0.1:9090"


def queries():
    """Yields each query with the labels that its legend or variable takes from the result."""
    dashboard = json.loads((DEPLOY / "grafana.json").read_text())
    choices, values = {"job": "kotoba", "instance": ".*"}, {"__rate_interval": "5m"}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            yield Template(selector).substitute(values), {label}
            values[variable["name"]] = choices[label]
    for panel in dashboard["panels"]:
        if panel["type"] != "row":
            for target in panel["targets"]:
                yield Template(target["expr"]).substitute(values), set(re.findall(r"{{(\w+)}}", target.get("legendFormat", "")))


def start_prometheus(host, targets, tls):
    job = {"job_name": "kotoba", "scrape_interval": "2s", "scheme": "https", "tls_config": tls, "static_configs": [{"targets": targets}]}
    directory = host.volume("prometheus", {"prometheus.yml": json.dumps({"scrape_configs": [job]})})
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={ADDRESS}"]
    host.spawn("prometheus", ["prometheus", *flags], cwd=directory)
    until("Prometheus is ready", lambda: attempt("curl", "-fsS", f"http://{ADDRESS}/-/ready").returncode == 0)


def await_series(query):
    line = ["promtool", "query", "instant", "--format=json", f"http://{ADDRESS}", query]
    return until(f"{query} has a result", lambda: json.loads(run(*line)))
