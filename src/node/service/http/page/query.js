// The query box, its result, and the slow queries.

import { ask } from "./api.js";
import { badge, byId, counted, fill, html, table, time } from "./dom.js";
import { picture } from "./graph.js";

/** Cancels the statement that runs. */
let running;

export function showSlow({ slow, slow_ms: threshold }) {
  fill("slow-note", `on this node, from ${threshold} ms, without their values`);
  const row = ({ at, ms, through, failed, outline }) =>
    [time(new Date(at)), ms, through, html("code", {}, outline), failed ? badge("failed", "bad") : ""];
  const none = html("span", { class: "quiet" }, "None since the node started.");
  fill("slow", slow.length ? table(["Ended", "ms", "Through", "Statement", ""], slow.map(row)) : none);
}

export function clearResult() {
  for (const id of ["summary", "failure", "graph", "rows"]) fill(id);
  for (const id of ["views", "graph", "rows"]) byId(id).hidden = true;
}

async function run(event) {
  event.preventDefault();
  if (running) return;
  const writes = byId("writes").checked;
  setRunning(new AbortController());
  clearResult();
  fill("summary", "Running …");
  try {
    showResult(await ask("query", { statement: byId("statement").value, writes }, running.signal));
  } catch (error) {
    const silence = running.signal.aborted ? "Cancelled." : "The node did not answer.";
    const doubt = writes ? " The statement may have been committed: look before you run it again." : "";
    fill("summary");
    fill("failure", error.status ? error.message : silence + doubt);
  } finally {
    setRunning(undefined);
  }
}

function setRunning(controller) {
  running = controller;
  if (document.activeElement === byId("cancel")) byId("run").focus();
  byId("run").ariaDisabled = Boolean(running);
  byId("cancel").hidden = !running;
}

function showResult({ columns, rows, is_cut: isCut, graph, changes, plan, ms }) {
  const count = counted(rows.length, "row");
  const changed = Object.entries(changes).map(([what, count]) => `${what.replaceAll("-", " ")}: ${count}`);
  fill("summary", [isCut ? `Cut off after ${count}; kotoba-cluster query gives all` : count, ...changed, `${ms} ms`].join(" · "));
  fill("rows", table(columns, rows.map((row) => row.map((cell) => html("code", {}, cell)))), html("pre", {}, plan));
  const hasGraph = graph.nodes.length > 0;
  if (hasGraph) fill("graph", ...picture(graph, byId("query").clientWidth));
  byId("views").hidden = !hasGraph;
  showView();
}

function showView() {
  byId("graph").hidden = byId("views").hidden || byId("as-table").checked;
  byId("rows").hidden = !byId("graph").hidden;
}

byId("query").addEventListener("submit", run);
byId("views").addEventListener("change", showView);
byId("cancel").addEventListener("click", () => running?.abort());
byId("query").addEventListener("keydown", (event) => {
  if (event.key === "Escape") running?.abort();
  if (event.key !== "Enter" || event.target.matches("button")) return;
  // Enter on a check box would submit: a write must not run again by accident.
  if (event.target.matches("input")) event.preventDefault();
  if (event.ctrlKey || event.metaKey) byId("query").requestSubmit();
});
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.matches("textarea, #log-on input")) return;
  event.preventDefault();
  byId("statement").focus();
});
