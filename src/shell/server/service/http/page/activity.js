// Running statements, which can be terminated, and costly and slow ones.

import { ask, read } from "./api.js";
import { badge, button, byId, fill, html, table, time } from "./dom.js";

// Without the statements that fill these lists.
const RUNNING = `SHOW TRANSACTIONS YIELD transactionId, elapsedTime, node, username, protocol, status, currentQuery
  WHERE NOT coalesce(currentQuery, '') IN $own
  RETURN transactionId, elapsedTime.seconds AS seconds, node, username, protocol, status, left(currentQuery, 500) ORDER BY seconds DESC`;

// The node sums up the page's own statements in one row, which begins with a comment. The others have lost their comments.
const COSTLY = `SHOW STATEMENTS YIELD * WHERE NOT statement STARTS WITH '//'
  RETURN toInteger(totalMillis), calls, round(meanMillis, 2), round(maxMillis, 2), failures, database, statement ORDER BY totalMillis DESC LIMIT 20`;

/** @type {() => void} */
export function clearActivity() {
  for (const id of ["running", "running-note", "costly", "slow"]) fill(id);
}

export async function showCostly(signal) {
  if (byId("costly-card").hidden) return;
  const row = (values) => [...values.slice(0, -1), html("code", {}, values.at(-1))];
  try {
    const rows = (await read(COSTLY, {}, { signal })).json.map((values) => row(JSON.parse(values)));
    const head = ["Total ms", "Calls", "Mean ms", "Longest ms", "Failures", "Database", "Statement"];
    fill("costly", rows.length ? table(head, rows) : html("span", { class: "quiet" }, "None."));
  } catch (error) {
    if (error.name !== "AbortError") fill("costly", html("p", { class: "problem" }, error.message));
  }
}

export function showSlow({ slow, slow_ms: threshold }) {
  fill("slow-note", `on this node, from ${threshold} ms, without their values`);
  const row = ({ at, ms, through, failed, outline }) =>
    [time(new Date(at)), ms, through, html("code", {}, outline), failed ? badge("failed", "bad") : ""];
  const none = html("span", { class: "quiet" }, "None since the node started.");
  fill("slow", slow.length ? table(["Ended", "ms", "Through", "Statement", ""], slow.map(row)) : none);
}

export async function showRunning(signal) {
  const row = ([id, seconds, node, user, protocol, status, statement]) =>
    [id, seconds, node ?? "", user ?? "", protocol, status, html("code", {}, statement ?? ""), button("Terminate", () => terminate(id))];
  try {
    const rows = (await read(RUNNING, { own: [RUNNING, COSTLY] }, { signal })).json.map((values) => row(JSON.parse(values)));
    // A button that is replaced while it is pressed would lose the click.
    if (byId("running").matches(":active")) return;
    const head = ["Transaction", "Seconds", "Node", "User", "Through", "Status", "Statement", ""];
    fill("running", rows.length ? table(head, rows) : html("span", { class: "quiet" }, "None."));
  } catch (error) {
    if (error.name !== "AbortError") fill("running", html("p", { class: "problem" }, error.message));
  }
}

async function terminate(id) {
  const question = { statement: "TERMINATE TRANSACTIONS $id YIELD message", parameters: JSON.stringify({ id }), writes: true };
  const outcome = await ask("query", question).then(({ rows }) => rows[0]?.[0], (error) => error.message);
  fill("running-note", `${id}: ${outcome}`);
}
