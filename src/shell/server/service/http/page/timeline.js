// The history slider. Each stop is the graph just before a commit and names that commit, so reverting it leads to what the stop shows.

import { pause } from "./api.js";
import { History } from "./commits.js";
import { byId, clock, counted, fill, onSingleClick } from "./dom.js";

/** @typedef {import("./commits.js").Commit} Commit */
/** @typedef {import("./commits.js").Group} Group */
/** @typedef {import("./commits.js").Stop} Stop */

/** The slider rests for so long before the statement runs again. */
const REST_MS = 120;
const POLL_MS = 1000;
const POLL_MS_MAX = 10_000;
/** On a busy cluster the pause grows to this multiple of an update's time. */
const POLL_FACTOR = 4;
const PARTICIPLES = { create: "created", update: "updated", delete: "deleted", erase: "erased" };

const [slider, sharers] = [byId("time"), byId("sharers")];
let history = new History();
/** @type {Stop[]} The slider's last position, behind them, is the present. */
let stops = [];
/** @type {Stop | undefined} Undefined: the present. It stays while the stops change, and may lie between them. */
let shown;
let following = AbortSignal.abort();
let updating = Promise.resolve();
let stepping = Promise.resolve();
let resting;

/** The console sets them. `travel`: the past that is shown has changed. `commit`: there are new commits. `revert` gets a commit's name. */
export const handlers = { travel() {}, commit() {}, revert() {} };

/** @type {() => string | undefined} The timestamp that the slider shows. Undefined: the present. */
export const asOf = () => shown?.timestamp.toString();

/** @type {() => void} */
export function resetTime() {
  clearTimeout(resting);
  shown = undefined;
  draw();
}

/** @type {(signal: AbortSignal) => Promise<void>} Keeps the slider up to date until the signal, and then empties it. */
export async function followCommits(signal) {
  [following, updating] = [signal, Promise.resolve()];
  signal.addEventListener("abort", () => {
    history = new History();
    resetTime();
  });
  while (!signal.aborted) {
    const began = performance.now();
    if (!document.hidden && !byId("console-page").hidden) await updateTimeline();
    await pause(Math.min(POLL_MS_MAX, Math.max(POLL_MS, POLL_FACTOR * (performance.now() - began))));
  }
}

/** @type {() => Promise<void>} Afterwards the slider has the commits from before the call, if the node has answered. */
export function updateTimeline() {
  const [own, signal] = [history, following];
  const update = async () => {
    const latest = own.recent.at(-1)?.timestamp;
    const isRewritten = await own.update(signal);
    signal.throwIfAborted();
    if (isRewritten && shown) goTo({ timestamp: shown.timestamp });
    // No stop moves while the slider is dragged.
    else if (!slider.matches(":active")) draw();
    if (isRewritten || own.recent.at(-1)?.timestamp !== latest) handlers.commit(isRewritten);
  };
  // The page's header reports a node that fails, and a cluster below feature level 9 has no slider.
  return (updating = updating.then(update).catch(() => {}));
}

/** @type {() => void} */
function draw() {
  stops = history.stops();
  slider.max = stops.length;
  slider.value = shown ? Math.max(0, stops.findLastIndex(({ timestamp }) => timestamp <= shown.timestamp)) : stops.length;
  byId("timeline").hidden = !stops.length && !shown;
  describe();
}

/** @type {(stop: Stop | undefined) => void} */
function goTo(stop) {
  shown = stop;
  if (slider.matches(":active")) describe();
  else draw();
  clearTimeout(resting);
  resting = setTimeout(async () => {
    handlers.travel();
    if (!stop || stop.group) return;
    stop.group = (await history.next(stop.timestamp, following).catch(() => undefined))?.group;
    describe();
  }, REST_MS);
}

/** @type {(direction: -1 | 1) => Promise<void>} Goes to the neighbouring commit, also between two stops. */
async function step(direction) {
  const from = shown;
  let to;
  if (direction < 0) {
    to = (await (from ? history.previous(from.timestamp, following) : history.stops().at(-1))) ?? from;
  } else if (from) {
    const lacking = from.group ?? (await history.next(from.timestamp, following))?.group;
    to = lacking && (await history.next(lacking.timestamp + 1n, following));
  }
  if (shown === from && to !== from) goTo(to);
}

/** @type {(commit: Commit, group: Group) => string} */
function summary({ user, changes }, { is_cut: isCut }) {
  const counts = Object.entries(changes).map(([operation, count]) => `${count.toLocaleString("en")} ${PARTICIPLES[operation]}`);
  return [`${isCut ? "at least " : ""}${counts.join(", ")}`, user && `by ${user}`].filter(Boolean).join(" ");
}

/** @type {(group: Group) => string} Changes from before feature level 10 have no commit name. */
function describeGroup(group) {
  const { commits, time, is_cut: isCut } = group;
  if (commits.length > 1) return `${isCut ? "at least " : ""}${counted(commits.length, "commit")} · ${clock(time)}`;
  return `${commits[0].name ?? "a commit without a name"} · ${clock(time)} · ${summary(commits[0], group)}`;
}

/** @type {() => Commit | undefined} */
const chosenCommit = () => shown?.group?.commits[sharers.hidden ? 0 : sharers.selectedIndex];

/** @type {() => void} */
function describe() {
  const [group, latest] = [shown?.group, history.recent.at(-1)];
  if (!shown) slider.ariaValueText = latest ? `Now, after ${describeGroup(latest)}` : "Now";
  else slider.ariaValueText = group ? `Before ${describeGroup(group)}` : `At timestamp ${shown.timestamp}`;
  fill("time-note", slider.ariaValueText, shown?.timestamp < history.erased ? " · without what was erased since" : "");
  byId("time-note").title = shown ? `AS OF ${shown.timestamp}` : "";
  byId("timeline").classList.toggle("past", Boolean(shown));
  byId("present").hidden = !shown;
  sharers.hidden = !(group?.commits.length > 1);
  fill("sharers", ...(sharers.hidden ? [] : group.commits.map((commit) => new Option(`${commit.name ?? "no name"} · ${summary(commit, group)}`))));
  // An erasure cannot be undone.
  const commit = chosenCommit();
  byId("revert").hidden = !commit?.name || Object.keys(commit.changes).every((operation) => operation === "erase");
}

slider.addEventListener("input", () => goTo(stops[slider.value]));
sharers.addEventListener("change", describe);
for (const [id, direction] of [["earlier", -1], ["later", 1]]) {
  byId(id).addEventListener("click", () => (stepping = stepping.then(() => step(direction)).catch((error) => fill("time-note", error.message))));
}
onSingleClick(byId("present"), () => {
  resetTime();
  slider.focus();
  handlers.travel();
});
onSingleClick(byId("revert"), () => {
  const { name } = chosenCommit();
  resetTime();
  handlers.travel();
  handlers.revert(name);
});
