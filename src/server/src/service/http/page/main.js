// Keeps the page up to date, and asks for a password when the node wants one.

import { showCostly, showRunning, showSlow } from "./activity.js";
import { ask, isLoggedOn, logOff, logOn, useDatabase } from "./api.js";
import { showCluster } from "./cluster.js";
import { closeConsole, openConsole } from "./console.js";
import { byId, counted, fill } from "./dom.js";

const PAUSE_MS = 1000;
const TIMEOUT_MS = 10_000;
const PAGES = ["console", "activity", "cluster"];

/** Why this browser may run no statements, if it may not. */
let closedBecause;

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
  showDatabases(overview);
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
  byId("log-off").hidden = !isLoggedOn();
  byId("board").hidden = false;
  if (!byId("log-on").hidden) byId("statement").focus();
  byId("log-on").hidden = true;
}

function showDatabases({ database, databases }) {
  const select = byId("database");
  // Replacing the options would close the open list.
  if (`${[...select.options].map(({ value }) => value)}` !== `${databases}`) select.replaceChildren(...databases.map((name) => new Option(name)));
  select.value = database;
  select.hidden = databases.every((name) => name === "neo4j");
  select.onchange = async () => {
    useDatabase(select.value);
    closeConsole();
    show(await ask("overview", {}, AbortSignal.timeout(TIMEOUT_MS)));
  };
}

function faultOf({ id, replicas }) {
  const faulted = replicas.filter(({ fault }) => fault);
  return faulted.length ? [`${id} has ${counted(faulted.length, "replica")} out of service: ${faulted[0].fault}`] : [];
}

async function askForPassword() {
  fill("log-on-problem", isLoggedOn() ? "The user's name or the password is wrong." : "");
  logOff();
  closeConsole();
  fill("slow");
  fill("costly");
  fill("running");
  showState("not logged on", "warn", []);
  byId("board").hidden = byId("database").hidden = byId("log-off").hidden = byId("pages").hidden = true;
  byId("log-on").hidden = false;
  byId(byId("user").value ? "password" : "user").focus();
  await new Promise((resolve) => byId("log-on").addEventListener("submit", resolve, { once: true }));
  logOn(byId("user").value, byId("password").value);
  byId("password").value = "";
}

async function follow() {
  for (;;) {
    try {
      if (!document.hidden) show(await ask("overview", {}, AbortSignal.timeout(TIMEOUT_MS)));
      if (!document.hidden && !byId("activity-page").hidden) await Promise.all([showRunning, showCostly].map((list) => list(AbortSignal.timeout(TIMEOUT_MS))));
    } catch (error) {
      if (error.status === 401) {
        await askForPassword();
        continue;
      }
      byId("cluster-page").classList.add("stale");
      if (error.status) showState(error.status === 403 ? "refused" : "not serving", "bad", [error.message]);
      else showState("no answer", "bad", ["This node does not answer: what is shown is old. The page keeps trying."]);
    }
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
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

byId("log-on").addEventListener("submit", (event) => event.preventDefault());
byId("log-off").addEventListener("click", () => location.reload());
window.addEventListener("hashchange", showPage);
offerThemes();
follow();
