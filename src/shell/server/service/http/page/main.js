// Keeps the page up to date, and asks for a password when the node wants one.

import { clearActivity, showCostly, showRunning, showSlow } from "./activity.js";
import { ask, isLoggedOn, lacksDatabase, logOff, needsLogOn, pause, selectedDatabase, useDatabase } from "./api.js";
import { clearCluster, showCluster } from "./cluster.js";
import { closeConsole, forgetUser, openConsole, resumeScript, scriptEnded } from "./console.js";
import { clearDatabases, followUrl, onDatabaseChange, showDatabases } from "./databases.js";
import { byId, counted, fill } from "./dom.js";
import { hideLogOn, isAsking, onLogOn, refuseLogOn, showLogOn } from "./logon.js";

const PAUSE_MS = 1000;
const TIMEOUT_MS = 10_000;
const PAGES = ["console", "activity", "cluster"];

/** Why this browser may run no statements, if it may not. */
let closedBecause;
/** Aborted when the user or the database changes: no answer for the earlier one is shown, and the next update comes at once. */
let round = new AbortController();
/** The page has shown something since the last logon. */
let isAdmitted = false;
/** The script that the end of a logon or of a database has stopped. */
let stopped;

function showPage() {
  const wanted = closedBecause ? "cluster" : (PAGES.find((page) => location.hash === `#${page}`) ?? PAGES[0]);
  for (const [nth, page] of PAGES.entries()) {
    byId(`${page}-page`).hidden = page !== wanted;
    byId("pages").children[nth].ariaCurrent = page === wanted ? "page" : null;
  }
}

function showState(state, tone, problems) {
  fill("state", state);
  byId("state").className = `badge ${tone}`;
  fill("problem", problems.join("\n"));
}

function show(overview) {
  const { node, version, serving, waiting_for: waiting, closed } = overview;
  document.title = `${node} · KotobaDB`;
  fill("node", node);
  fill("about", `${counted(overview.partition_count, "partition")} · replication factor ${overview.replication_factor} · version ${version}`);
  const problems = [...waiting.map((what) => `The cluster waits for ${what}.`), ...overview.problems, ...overview.nodes.flatMap(faultOf)];
  if (!serving) showState("not serving", "bad", problems);
  else if (overview.problems.length || overview.nodes.some(({ state }) => state !== "up")) showState("degraded", "warn", problems);
  else showState("serving", "good", problems);
  // The node's own choice could change with the user's roles.
  useDatabase(overview.database);
  if (!closed) showDatabases(overview.databases);
  showCluster(overview);
  showSlow(overview);
  fill("closed", closed ?? "");
  closedBecause = closed;
  byId("pages").hidden = Boolean(closed);
  showPage();
  if (serving && !closed) openConsole();
  byId("costly-card").hidden = !overview.shows_slow;
  byId("slow-card").hidden = !overview.shows_slow;
  byId("cluster-page").classList.remove("stale");
  byId("board").hidden = false;
  admit();
  stopped = undefined;
}

function admit() {
  isAdmitted = true;
  byId("log-off").hidden = !isLoggedOn();
  if (!isAsking()) return;
  if (hideLogOn() === stopped?.user) resumeScript(stopped);
  stopped = undefined;
  byId("statement").focus();
}

function faultOf({ id, replicas }) {
  const faulted = replicas.filter(({ fault }) => fault);
  return faulted.length ? [`${id} has ${counted(faulted.length, "replica")} out of service: ${faulted[0].fault}`] : [];
}

/** Nothing of the last user stays in the page. */
async function askForPassword(error) {
  const hadPassword = isLoggedOn();
  byId("board").hidden = byId("log-off").hidden = byId("pages").hidden = true;
  showState("not logged on", "warn", []);
  if (isAdmitted) {
    stopped = await scriptEnded();
    const lost = error.status === 401 ? "Your password was changed, or your user was removed." : error.message;
    const reason = stopped?.user === undefined ? (hadPassword ? lost : "The cluster has users now.") : "";
    for (const forget of [forgetUser, clearActivity, clearCluster, clearDatabases, followUrl]) forget();
    showLogOn([reason, stopped?.message].filter(Boolean).join("\n"), stopped?.user ?? "");
  } else if (!isAsking()) {
    showLogOn("", "");
  } else if (hadPassword) {
    refuseLogOn(error);
  }
  isAdmitted = false;
  logOff();
}

/** Offers the other databases, since the trouble may be with the selected one alone. */
async function showRefusal(error, signal) {
  const others = selectedDatabase() && (await ask("overview", {}, signal, null).catch((error) => ({ error })));
  if (round.signal.aborted) return;
  if (others?.error && needsLogOn(others.error)) return askForPassword(others.error);
  if (others?.databases) {
    showDatabases(others.databases);
    admit();
  }
  if (!lacksDatabase(error)) return showState(error.status === 403 ? "refused" : "not serving", "bad", [error.message]);
  byId("board").hidden = byId("pages").hidden = true;
  const message = `There is no database ${selectedDatabase()}${isLoggedOn() ? " in which you have a role" : ""}. Choose another one at the top of the page.`;
  stopped = (await scriptEnded()) ?? stopped;
  closeConsole();
  showState("no such database", "warn", [message, stopped?.message].filter(Boolean));
}

async function update() {
  const signal = () => AbortSignal.any([round.signal, AbortSignal.timeout(TIMEOUT_MS)]);
  try {
    show(await ask("overview", {}, signal()));
    if (!byId("activity-page").hidden) await Promise.all([showRunning, showCostly].map((list) => list(signal())));
  } catch (error) {
    if (round.signal.aborted) return;
    if (needsLogOn(error)) return askForPassword(error);
    byId("cluster-page").classList.add("stale");
    if (error.status) return showRefusal(error, signal());
    showState("no answer", "bad", ["This node does not answer: what is shown is old. The page keeps trying."]);
  }
}

async function follow() {
  for (;;) {
    round = new AbortController();
    if (!document.hidden) await update();
    await pause(PAUSE_MS, round.signal);
  }
}

function offerThemes() {
  const theme = byId("theme");
  const apply = () => (document.documentElement.style.colorScheme = theme.value);
  theme.addEventListener("change", apply);
  try {
    theme.value = localStorage.theme ?? theme.value;
    theme.addEventListener("change", () => (localStorage.theme = theme.value));
  } catch {
    // The browser stores nothing: a choice lasts as long as the page.
  }
  apply();
}

onLogOn(() => round.abort());
onDatabaseChange(() => {
  stopped = undefined;
  closeConsole();
  round.abort();
});
byId("log-off").addEventListener("click", () => location.reload());
window.addEventListener("hashchange", showPage);
offerThemes();
followUrl();
follow();
