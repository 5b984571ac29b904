// The time slider. Each stop is the graph after the commits of one timestamp; a long history gets evenly spaced stops instead.

import { read } from "./api.js";
import { byId, counted, fill } from "./dom.js";

/** So many changes are read to find the commits. */
const CHANGES_MAX = 5000;
const EVEN_STOPS = 500;
/** The slider rests for so long before the statement runs again. */
const REST_MS = 120;
const COMMITS = `CALL db.changes($from, $to) YIELD timestamp, time, commit, user WITH * LIMIT ${CHANGES_MAX}
  RETURN timestamp, max(time) AS time, count(*) AS changes, count(DISTINCT commit) AS sharers,
    coalesce(max(commit), '') AS name, coalesce(max(user), '') AS user ORDER BY timestamp`;

const NOTHING = { commits: [], until: null };

const slider = byId("time");
/** Oldest first. The slider's last position, behind them, is the present. */
let stops = [];
let latestStops = [];
let resting;
/** The commits that were read, and the timestamp at which reading goes on. */
let known = NOTHING;
/** Only the latest load counts: an earlier one may precede an erasure, or be for another database. */
let loads = 0;

/** The timestamp that the slider shows, as text. Undefined: the present. */
export const asOf = () => stops[slider.value]?.timestamp.toString();

export function resetTime() {
  clearTimeout(resting);
  // The stops change only in the present, so that none moves under the user.
  stops = latestStops;
  slider.max = stops.length;
  byId("timeline").hidden = !stops.length;
  slider.value = slider.max;
  describe();
}

export function clearTimeline() {
  [known, latestStops] = [NOTHING, []];
  loads++;
  resetTime();
}

/** A cluster below feature level 9 has no slider. */
export async function loadTimeline(fromStart) {
  if (fromStart) known = NOTHING;
  const [{ commits, until: from }, own] = [known, ++loads];
  let loaded;
  try {
    const [[to]] = (await read("CALL db.timestamp() YIELD timestamp")).rows;
    const rows = isLong(commits) ? [] : (await read(COMMITS, { from, to })).rows;
    const added = rows.map(([timestamp, time, changes, sharers, name, user]) => (
      { timestamp: BigInt(timestamp), time, changes: Number(changes), sharers: Number(sharers), name, user }
    ));
    loaded = { commits: [...commits, ...added], until: to };
  } catch {
    loaded = NOTHING;
  }
  if (own !== loads) return;
  known = loaded;
  latestStops = known.commits.length ? stopsOf(known.commits, BigInt(known.until)) : [];
  if (!asOf()) resetTime();
}

const isLong = (commits) => commits.reduce((sum, { changes }) => sum + changes, 0) >= CHANGES_MAX;

/** A snapshot has the changes with lower timestamps. */
function stopsOf(commits, now) {
  const first = { timestamp: commits[0].timestamp, text: "before the first retained change" };
  if (!isLong(commits)) {
    return [first, ...commits.slice(0, -1).map((commit) => ({ timestamp: commit.timestamp + 1n, text: summary(commit) }))];
  }
  const even = (_, nth) => ({ timestamp: first.timestamp + ((now - first.timestamp) * BigInt(nth + 1)) / BigInt(EVEN_STOPS) });
  return [first, ...Array.from({ length: EVEN_STOPS - 1 }, even)];
}

/** `db.revert` takes the name of a commit. Changes from before feature level 10 have none. */
function summary({ time, changes, sharers, name, user }) {
  const origin = sharers > 1 ? [counted(sharers, "commit")] : [user, name];
  return [clock(time), counted(changes, "change"), ...origin].filter(Boolean).join(" · ");
}

const clock = (time) => (Number.isNaN(Date.parse(time)) ? "time unknown" : new Date(time).toLocaleString("sv"));

function describe() {
  const stop = stops[slider.value];
  slider.ariaValueText = stop ? (stop.text ?? `timestamp ${stop.timestamp}`) : "now";
  fill("time-note", slider.ariaValueText);
  byId("time-note").title = stop ? `AS OF ${stop.timestamp}` : "";
  byId("timeline").classList.toggle("past", Boolean(stop));
  byId("present").hidden = !stop;
}

async function findTime() {
  const stop = stops[slider.value];
  if (!stop || stop.text) return;
  const result = await read("CALL db.timestamp() YIELD time", {}, { asOf: asOf() }).catch(() => undefined);
  stop.text = result && clock(result.rows[0][0]);
  describe();
}

export function onTravel(travel) {
  slider.addEventListener("input", () => {
    if (!asOf()) resetTime();
    describe();
    clearTimeout(resting);
    resting = setTimeout(() => [travel(), findTime()], REST_MS);
  });
  byId("present").addEventListener("click", () => {
    resetTime();
    slider.focus();
    travel();
  });
}
