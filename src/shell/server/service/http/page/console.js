// The console: runs the editor's statements, and shows the last one's result in the chosen view.

import { ask, isLoggedOn, isRefusedWrite, lacksDatabase, needsLogOn, pause, read, selectedDatabase } from "./api.js";
import { forgetAppearance } from "./appearance.js";
import { loadLabelColours } from "./colours.js";
import { byId, clock, counted, fill, html, onSingleClick } from "./dom.js";
import { saveCsv, saveJson, saveSvg } from "./downloads.js";
import { clearEditor, loadHistory, remember, setStatement } from "./editor.js";
import { clearGraph, explore } from "./explorer.js";
import { fit } from "./graph.js";
import { forgetCaptions } from "./panel.js";
import { commandHint, explainRefusal, showPlan, showRows } from "./results.js";
import { SAMPLE, SAMPLE_QUERY } from "./sample.js";
import { clearSchema, loadSchema } from "./schema.js";
import { relocate, splitScript, stoppedAt } from "./script.js";
import { asOf, followCommits, handlers, resetTime, updateTimeline } from "./timeline.js";

/** @typedef {{statement: string, parameters: string, writes: boolean}} Question */
/**
 * @typedef {object} Stopped A script that has lost its logon or its database.
 * @property {string} message
 * @property {string | null} [user] Present if the script has ended the logon itself: the user who may go on with it.
 * @property {string} [rest] The statements that have not run.
 * @property {string} [parameters]
 */

const VIEWS = ["graph", "rows", "plan"];
/** A write's result waits at most so long for the slider to have its commit. */
const COMMIT_WAIT_MS = 2000;
/** A node that takes longer to say whether a statement writes leaves that in doubt. */
const EXPLAIN_MS = 3000;

/** The script that runs: its `controller` cancels it, and `ended` is a promise. */
let running;
/** The last statement with its parameters, if the slider can run it again. */
let repeatable;
let result;
/** @type {Stopped | undefined} */
let stopped;
/** @type {AbortController | undefined} Present while the console is open. */
let opened;
let hasSchema = false;

/** Reads the overview, unless that has succeeded before. */
export function openConsole() {
  if (!opened) {
    opened = new AbortController();
    loadHistory();
    loadLabelColours(selectedDatabase());
    followCommits(opened.signal);
  }
  if (!hasSchema) refresh();
}

/** The editor keeps its text. The consent to write was for the database that is left. */
export function closeConsole() {
  const wasWriting = running?.writes;
  running?.controller.abort();
  opened?.abort();
  [opened, hasSchema, repeatable, stopped] = [undefined, false, undefined, undefined];
  setRunning(undefined);
  clearResult();
  clearSteps();
  clearSchema();
  byId("writes").checked = false;
  byId("welcome").hidden = false;
  if (wasWriting) fill("failure", "The change of the database has cancelled what was running. Some of it may have been committed: check before you run it again.");
}

/** @type {() => void} */
export function forgetUser() {
  closeConsole();
  clearEditor();
  forgetAppearance();
  forgetCaptions();
  byId("parameters").value = "";
}

/** @type {() => Promise<Stopped | undefined>} For when the node refuses all requests, so that no script lasts. */
export async function scriptEnded() {
  await running?.ended;
  return stopped;
}

/** @type {(script: Stopped) => void} */
export function resumeScript({ rest, parameters }) {
  if (!rest) return;
  setStatement(rest);
  byId("parameters").value = parameters;
  fill("summary", "The editor has the statements of your script that have not run.");
}

async function refresh() {
  hasSchema = true;
  if (!(await loadSchema(runStatement))) hasSchema = false;
}

function clearResult() {
  result = undefined;
  for (const id of ["summary", "source", "failure", "notifications", "rows", "plan"]) fill(id);
  for (const id of ["views", "downloads", ...VIEWS]) byId(id).hidden = true;
  clearGraph();
}

/** For statements that the page has written, which only read. */
function runStatement(statement) {
  if (running?.writes) return;
  setStatement(statement);
  run({ statement, parameters: "", writes: false }, false);
}

/** @type {(question: Question, isTravel: boolean) => void} A script that may write is never replaced by another. */
function run(question, isTravel) {
  if (running?.writes) return;
  running?.controller.abort();
  const own = { controller: new AbortController(), writes: question.writes };
  setRunning(own);
  clearSteps();
  stopped = undefined;
  if (!isTravel) {
    remember(question.statement);
    clearResult();
    repeatable = undefined;
  }
  byId("welcome").hidden = true;
  const time = asOf();
  own.ended = runScript(own, question, isTravel).finally(() => {
    if (running !== own) return;
    setRunning(undefined);
    // The slider has moved meanwhile.
    if (repeatable && asOf() !== time) run(repeatable, true);
  });
}

/** @type {(own: {controller: AbortController}, question: Question, isTravel: boolean) => Promise<void>} Each statement is a transaction of its own. */
async function runScript(own, question, isTravel) {
  const [{ signal }, time, statements, notifications] = [own.controller, asOf(), splitScript(question.statement), new Set()];
  if (!statements.length) return showFailure("There is no statement to run.");
  // A script that relies on :begin or :use must not run in part.
  const hint = statements.map(({ text }) => commandHint(text)).find(Boolean);
  if (hint) return showFailure(statements.length > 1 ? `Nothing was run. ${hint}` : hint);
  let [answer, done, mayHaveWritten] = [undefined, 0, false];
  try {
    for (const { text } of statements) {
      fill("summary", statements.length > 1 ? `Running statement ${done + 1} of ${statements.length} …` : "Running …");
      answer = await ask("query", { ...question, statement: text, as_of: time }, signal);
      mayHaveWritten ||= !answer.only_reads;
      for (const notification of answer.notifications) notifications.add(notification);
      done++;
      if (statements.length > 1) showStep(done, text, answer);
      const refusal = "system-updates" in answer.changes && (await ask("overview", {}, signal).then(() => false, (error) => error));
      if (refusal && needsLogOn(refusal)) {
        stopped = endedLogOn(statements, done, answer.user, refusal, question.parameters);
        return;
      }
    }
  } catch (error) {
    // An erasure or IN TRANSACTIONS may have done a part of its work.
    if (question.writes && running === own && !needsLogOn(error)) refresh();
    const reason = error.status ? relocate(explainRefusal(error, question.parameters, time), statements[done]) : await silence(question, statements[done].text, signal);
    if (running !== own) return;
    if (isTravel && isRefusedWrite(error)) return showNothingToRepeat();
    if (needsLogOn(error) || lacksDatabase(error)) stopped = { message: stoppedAt(statements, done).trim() };
    return showFailure(stoppedAt(statements, done) + reason);
  }
  if (mayHaveWritten) await Promise.race([updateTimeline(), pause(COMMIT_WAIT_MS)]);
  if (running !== own) return;
  if (mayHaveWritten) refresh();
  const followsSlider = answer.only_reads && answer.as_of === null && answer.database === selectedDatabase();
  if (followsSlider) repeatable = { ...question, statement: statements.at(-1).text, writes: false };
  // The slider must not name a time that is not the result's.
  else resetTime();
  showResult({ ...answer, notifications: [...notifications] }, time, isTravel);
}

/** @type {(statements: import("./script.js").Statement[], done: number, user: string | null, refusal: {status: number}, parameters: string) => Stopped} */
function endedLogOn(statements, done, user, { status }, parameters) {
  let next = isLoggedOn() ? "Log on with your new password." : "The cluster has users now: log on.";
  if (user === null) next = "Your user no longer exists.";
  if (status === 403) next = "You have no role here any more.";
  const success = `${statements.length > 1 ? `Statement ${done}` : "The statement"} has succeeded. ${next}`;
  if (done === statements.length) return { message: success, user };
  const rest = statements.slice(done).map(({ text }) => text).join(";\n");
  return { message: `${success}\n${stoppedAt(statements, done).trim()}`, user, rest, parameters };
}

/** @type {(question: Question, statement: string, signal: AbortSignal) => Promise<string>} Only the node knows whether a statement writes. */
async function silence({ writes }, statement, signal) {
  const what = signal.aborted ? "Cancelled." : "The node did not answer.";
  const explain = () => read(`EXPLAIN ${statement}`, {}, { signal: AbortSignal.timeout(EXPLAIN_MS) });
  const isHarmless = !writes || (await explain().then((answer) => answer.only_reads, () => false));
  return isHarmless ? what : `${what} The statement may have been committed: check before you run it again.`;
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
  if (repeatable) run(repeatable, true);
  else if (!running) showNothingToRepeat();
}

function showNothingToRepeat() {
  repeatable = undefined;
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
  // The button keeps its place, so that nothing else moves under the pointer.
  byId("cancel").disabled = !running;
}

/** @type {(answer: {rows: string[][], json: string[], is_cut: boolean, changes: Record<string, number>, ms: number}) => string} */
function summaryOf({ rows, json, is_cut: isCut, changes, ms }) {
  const count = counted(json.length, "row");
  const cut = rows.length > json.length ? `Cut off within row ${rows.length.toLocaleString("en")}, which downloads leave out` : `Cut off after ${count}`;
  const changed = Object.entries(changes).map(([what, count]) => `${what.replaceAll("-", " ")}: ${count}`);
  return [isCut ? `${cut}; kotoba-cluster query gives all` : count, ...changed, `${ms} ms`].join(" · ");
}

/** @type {(answer: {database: string, as_of: string | null, changes: object}) => Promise<void>} Names what `USE` and `AS OF` have chosen. */
async function showSource(answer) {
  const { database, as_of: timestamp, changes } = answer;
  // Commands about users and databases run in the default one.
  const place = database === selectedDatabase() || "system-updates" in changes ? "" : `in ${database}`;
  const name = (time) => fill("source", [place, time].filter(Boolean).join(" · "));
  name(timestamp && `as of timestamp ${timestamp}`);
  if (!timestamp) return;
  const found = await read("CALL db.timestamp() YIELD time", {}, { asOf: timestamp, database }).catch(() => undefined);
  if (found && result === answer) name(`as of ${clock(found.rows[0][0])} · timestamp ${timestamp}`);
}

function showResult(answer, time, isTravel) {
  const { columns, rows, json, graph, plan, notifications } = answer;
  fill("summary", summaryOf(answer));
  fill("failure");
  // The past may lack a label.
  fill("notifications", time ? "" : notifications.join("\n"));
  showRows(columns, rows);
  showPlan(plan);
  // While the slider moves the view stays, even if the graph was empty then.
  const keepsView = isTravel && result && (result.graph.nodes.length > 0 || !byId("as-graph").disabled || !graph.nodes.length);
  result = answer;
  showSource(answer);
  if (!keepsView) {
    const offered = { graph: graph.nodes.length > 0, rows: true, plan: plan.length > 0 };
    for (const view of VIEWS) byId(`as-${view}`).parentElement.hidden = byId(`as-${view}`).disabled = !offered[view];
    byId(`as-${["plan", "graph", "rows"].find((view) => offered[view])}`).checked = true;
  }
  byId("views").hidden = false;
  byId("downloads").hidden = !columns.length || (answer.is_cut && !json.length);
  showView();
  if (!byId("as-graph").disabled) explore(graph, { asOf: answer.as_of ?? time, database: answer.database }, isTravel);
}

function showView() {
  for (const view of VIEWS) byId(view).hidden = !byId(`as-${view}`).checked;
  byId("save-svg").hidden = byId("graph").hidden;
}

byId("query").addEventListener("submit", (event) => {
  event.preventDefault();
  run({ statement: byId("statement").value, parameters: byId("parameters").value, writes: byId("writes").checked }, false);
});
onSingleClick(byId("run"), () => byId("query").requestSubmit());
byId("views").addEventListener("change", () => {
  showView();
  if (!byId("graph").hidden) fit();
});
handlers.travel = travel;
handlers.commit = (isRewritten) => {
  // Counting after every commit would cost too much. But another client may have filled an empty database, or erased a label.
  if (isRewritten || !byId("sample").hidden) refresh();
};
handlers.revert = (commit) => {
  setStatement(`CALL db.revert('${commit}')`);
  byId("statement").focus();
};
onSingleClick(byId("load-sample"), loadSample);
byId("refresh").addEventListener("click", refresh);
byId("cancel").addEventListener("click", () => running?.controller.abort());
byId("save-csv").addEventListener("click", () => saveCsv(result));
byId("save-json").addEventListener("click", () => saveJson(result));
byId("save-svg").addEventListener("click", saveSvg);
byId("query").addEventListener("keydown", (event) => {
  if (event.key === "Escape") running?.controller.abort();
  // A key that is held down must not run a write again.
  if (event.key === "Enter" && event.repeat && (event.ctrlKey || event.metaKey || event.target === byId("run"))) return event.preventDefault();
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
