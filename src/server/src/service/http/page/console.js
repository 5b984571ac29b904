// The console: runs the editor's statements, and shows the last one's result in the chosen view.

import { ask, isRefusedWrite } from "./api.js";
import { loadLabelColours } from "./colours.js";
import { byId, counted, fill, html } from "./dom.js";
import { saveCsv, saveJson, saveSvg } from "./downloads.js";
import { loadHistory, remember, setStatement } from "./editor.js";
import { clearGraph, explore } from "./explorer.js";
import { fit } from "./graph.js";
import { commandHint, explainRefusal, showPlan, showRows } from "./results.js";
import { SAMPLE, SAMPLE_QUERY } from "./sample.js";
import { clearSchema, loadSchema } from "./schema.js";
import { relocate, splitScript, stoppedAt } from "./script.js";
import { asOf, clearTimeline, loadTimeline, onTravel, resetTime } from "./timeline.js";

const VIEWS = ["graph", "rows", "plan"];

/** The script that runs: its `controller` cancels it. */
let running;
/** The last statement with its parameters, unless it wrote. The time slider runs it again. */
let repeatable;
let result;
let isOpen = false;

/** Reads the overview, unless that has succeeded before. */
export async function openConsole() {
  if (isOpen) return;
  isOpen = true;
  loadHistory();
  loadLabelColours(byId("database").value);
  if (!(await refresh())) isOpen = false;
}

export function closeConsole() {
  running?.controller.abort();
  [isOpen, repeatable] = [false, undefined];
  clearResult();
  clearSteps();
  clearSchema();
  clearTimeline();
}

async function refresh() {
  const [hasSchema] = await Promise.all([loadSchema(runStatement), loadTimeline(true)]);
  return hasSchema;
}

function clearResult() {
  result = undefined;
  for (const id of ["summary", "failure", "notifications", "rows", "plan"]) fill(id);
  for (const id of ["views", "downloads", ...VIEWS]) byId(id).hidden = true;
  clearGraph();
}

/** For statements that the page has written, which only read. */
function runStatement(statement) {
  if (running?.writes) return;
  setStatement(statement);
  run({ statement, parameters: "", writes: false }, false);
}

/** Each statement of the script is a transaction of its own. */
async function run(question, isTravel) {
  if (running?.writes) return;
  running?.controller.abort();
  const own = { controller: new AbortController(), writes: question.writes };
  setRunning(own);
  clearSteps();
  if (!isTravel) {
    remember(question.statement);
    clearResult();
    repeatable = undefined;
  }
  byId("welcome").hidden = true;
  const [time, statements, notifications] = [asOf(), splitScript(question.statement), new Set()];
  const send = (statement, writes) => ask("query", { ...question, statement, writes, as_of: time }, own.controller.signal);
  let [done, isWrite, mayHaveWritten] = [0, false, false];
  try {
    if (!statements.length) return showFailure("There is no statement to run.");
    // A script that relies on :begin or :use must not run in part.
    const hint = statements.map(({ text }) => commandHint(text)).find(Boolean);
    if (hint) return showFailure(statements.length > 1 ? `Nothing was run. ${hint}` : hint);
    let answer;
    for (const { text } of statements) {
      fill("summary", statements.length > 1 ? `Running statement ${done + 1} of ${statements.length} …` : "Running …");
      isWrite = false;
      // Only the node knows whether a statement writes, so each is tried as a read first.
      answer = await send(text, false).catch((error) => {
        isWrite = question.writes && isRefusedWrite(error);
        if (!isWrite) throw error;
        // An erasure counts no changes, and IN TRANSACTIONS may commit some before it fails.
        mayHaveWritten = true;
        return send(text, true);
      });
      mayHaveWritten ||= Object.keys(answer.changes).length > 0;
      for (const notification of answer.notifications) notifications.add(notification);
      done++;
      if (statements.length > 1) showStep(done, text, answer);
    }
    if (answer.only_reads) repeatable = { ...question, statement: statements.at(-1).text, writes: false };
    // A result that cannot follow the slider belongs to the present.
    else if (asOf() !== time) resetTime();
    showResult({ ...answer, notifications: [...notifications] }, time, isTravel);
    if (!mayHaveWritten && !time && !isTravel) loadTimeline(false);
    // The slider has moved meanwhile.
    if (repeatable && asOf() !== time) queueMicrotask(() => run(repeatable, true));
  } catch (error) {
    if (done === statements.length) throw error;
    if (running !== own) return;
    const silence = own.controller.signal.aborted ? "Cancelled." : "The node did not answer.";
    const doubt = isWrite ? " The statement may have been committed: check before you run it again." : "";
    const reason = error.status ? relocate(explainRefusal(error, question.parameters, time), statements[done]) : silence + doubt;
    showFailure(stoppedAt(statements, done) + reason);
  } finally {
    if (running === own) setRunning(undefined);
    // Another client may have filled an empty database.
    if (isOpen && (mayHaveWritten || !byId("sample").hidden)) refresh();
  }
}

/** The click is the user's consent to write, if the database is still empty. */
async function loadSample() {
  byId("load-sample").disabled = true;
  await refresh();
  byId("load-sample").disabled = false;
  if (running?.writes || byId("sample").hidden) return;
  resetTime();
  setStatement(SAMPLE_QUERY);
  run({ statement: SAMPLE, parameters: "", writes: true }, false);
}

function clearSteps() {
  byId("script").hidden = true;
  fill("steps");
}

/** @type {(number: number, statement: string, answer: object) => void} */
function showStep(number, statement, answer) {
  byId("script").hidden = false;
  fill("script-note", `${counted(number, "statement")} completed`);
  byId("steps").append(html("li", {}, `${number}.`, html("code", {}, statement.slice(0, 200)), html("span", { class: "quiet" }, summaryOf(answer))));
}

/** Nothing of another point in time stays on the screen. */
function travel() {
  if (repeatable) return run(repeatable, true);
  if (running) return;
  clearSteps();
  clearResult();
  if (asOf()) fill("summary", "Run a read to see the graph at this point in time.");
}

function showFailure(text) {
  clearResult();
  fill("failure", text);
}

function setRunning(statement) {
  running = statement;
  if (document.activeElement === byId("cancel")) byId("run").focus();
  byId("run").ariaDisabled = Boolean(running?.writes);
  byId("cancel").hidden = !running;
}

/** @type {(answer: {rows: string[][], is_cut: boolean, changes: Record<string, number>, ms: number}) => string} */
function summaryOf({ rows, is_cut: isCut, changes, ms }) {
  const count = counted(rows.length, "row");
  const changed = Object.entries(changes).map(([what, count]) => `${what.replaceAll("-", " ")}: ${count}`);
  return [isCut ? `Cut off after ${count}; kotoba-cluster query gives all` : count, ...changed, `${ms} ms`].join(" · ");
}

function showResult(answer, time, isTravel) {
  const { columns, rows, graph, plan, notifications } = answer;
  fill("summary", summaryOf(answer));
  fill("failure");
  // The past may lack a label.
  if (!time) fill("notifications", notifications.join("\n"));
  showRows(columns, rows);
  showPlan(plan);
  // While the slider moves the view stays, even if the graph was empty then.
  const keepsView = isTravel && result && (result.graph.nodes.length > 0 || !byId("as-graph").disabled || !graph.nodes.length);
  result = answer;
  if (!keepsView) {
    const offered = { graph: graph.nodes.length > 0, rows: true, plan: plan.length > 0 };
    for (const view of VIEWS) byId(`as-${view}`).parentElement.hidden = byId(`as-${view}`).disabled = !offered[view];
    byId(`as-${["plan", "graph", "rows"].find((view) => offered[view])}`).checked = true;
  }
  byId("views").hidden = false;
  byId("downloads").hidden = !columns.length;
  showView();
  if (!byId("as-graph").disabled) explore(graph, time, isTravel);
}

function showView() {
  for (const view of VIEWS) byId(view).hidden = !byId(`as-${view}`).checked;
  byId("save-svg").hidden = byId("graph").hidden;
}

byId("query").addEventListener("submit", (event) => {
  event.preventDefault();
  const writes = byId("writes").checked && !asOf();
  run({ statement: byId("statement").value, parameters: byId("parameters").value, writes }, false);
});
byId("views").addEventListener("change", () => {
  showView();
  if (!byId("graph").hidden) fit();
});
onTravel(travel);
byId("load-sample").addEventListener("click", loadSample);
byId("refresh").addEventListener("click", refresh);
byId("cancel").addEventListener("click", () => running?.controller.abort());
byId("save-csv").addEventListener("click", () => saveCsv(result));
byId("save-json").addEventListener("click", () => saveJson(result));
byId("save-svg").addEventListener("click", saveSvg);
byId("query").addEventListener("keydown", (event) => {
  if (event.key === "Escape") running?.controller.abort();
  if (event.key !== "Enter" || event.target.matches("button")) return;
  // Enter in another field would submit: a write must not run again by accident.
  if (event.target.matches("input")) event.preventDefault();
  if (event.ctrlKey || event.metaKey) byId("query").requestSubmit();
});
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.matches("textarea, #log-on input, #parameters")) return;
  event.preventDefault();
  byId("statement").focus();
});
