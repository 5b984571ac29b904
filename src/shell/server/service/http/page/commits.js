// The commits of the selected database, as far as the history slider needs them. The node lists them in pages.

import { ask } from "./api.js";

/** @typedef {{name: string | null, user: string, changes: Record<string, number>}} Commit */
/** @typedef {{timestamp: bigint, time: string | null, commits: Commit[], is_cut: boolean}} Group The commits of one timestamp. */
/** @typedef {{timestamp: bigint, group?: Group}} Stop A snapshot, and the first commits that it lacks, once those are known. */

/** The latest timestamps with commits, which have a stop each. */
const RECENT_MAX = 200;
/** The stops that are spread evenly over the time before those. */
const EVEN_STOPS = 200;

/** @type {(question: {from?: bigint, to?: bigint, newest?: boolean, limit: number}, signal: AbortSignal) => Promise<object>} */
async function list({ from, to, ...rest }, signal) {
  const page = await ask("commits", { from: from?.toString(), to: to?.toString(), ...rest }, signal);
  const groups = page.stops.map((group) => ({ ...group, timestamp: BigInt(group.timestamp) }));
  return { ...page, groups, until: BigInt(page.until), horizon: BigInt(page.horizon), erased: BigInt(page.erased) };
}

/** @type {(group: Group | undefined) => Stop | undefined} A snapshot has the changes with lower timestamps. */
const before = (group) => group && { timestamp: group.timestamp, group };

export class History {
  /** @type {Group[]} Oldest first, without a gap up to the present. */
  recent = [];
  /** The snapshots below this timestamp have lost data to an erasure. */
  erased = 0n;
  /** @type {Group | undefined} The earliest retained commits, unless they are among the recent ones. */
  #first;
  /** @type {bigint | undefined} Where the next update goes on. */
  #until;
  /** @type {string | undefined} Changes when the database is replaced. */
  #id;

  /** @type {(signal: AbortSignal) => Promise<boolean>} Reads the new commits. Returns whether the past has changed too. */
  async update(signal) {
    let from = this.#until;
    // After a failure the next update starts afresh, because `from` may have expired.
    this.#until = undefined;
    let page = await list({ from, newest: true, limit: RECENT_MAX }, signal);
    const isRewritten = this.#id !== undefined && (page.history !== this.#id || page.erased !== this.erased);
    if (isRewritten) [from, page] = [undefined, await list({ newest: true, limit: RECENT_MAX }, signal)];

    const earlier = from === undefined ? [] : this.recent;
    const joined = page.is_complete ? [...earlier, ...page.groups] : page.groups;
    const recent = joined.filter(({ timestamp }) => timestamp >= page.horizon).slice(-RECENT_MAX);
    let first = from === undefined ? undefined : this.#first;
    const hasEarlier = first || !page.is_complete || joined.length > RECENT_MAX;
    if (hasEarlier && !(first?.timestamp >= page.horizon)) [first] = (await list({ limit: 1 }, signal)).groups;

    this.#first = first?.timestamp < recent[0]?.timestamp ? first : undefined;
    [this.recent, this.erased, this.#until, this.#id] = [recent, page.erased, page.until, page.history];
    return isRewritten;
  }

  /** @type {() => Stop[]} Oldest first. */
  stops() {
    const exact = this.recent.map(before);
    if (!this.#first) return exact;
    const [start, span] = [this.#first.timestamp, exact[0].timestamp - this.#first.timestamp];
    const even = Array.from({ length: EVEN_STOPS - 1 }, (_, nth) => ({ timestamp: start + (span * BigInt(nth + 1)) / BigInt(EVEN_STOPS) }));
    return [before(this.#first), ...even, ...exact];
  }

  /** @type {(timestamp: bigint, signal: AbortSignal) => Promise<Stop | undefined>} The stop before the first commit from a timestamp on. */
  async next(timestamp, signal) {
    if (!this.#first || timestamp >= this.recent[0].timestamp) return before(this.recent.find((group) => group.timestamp >= timestamp));
    return before((await list({ from: timestamp, limit: 1 }, signal)).groups[0]);
  }

  /** @type {(timestamp: bigint, signal: AbortSignal) => Promise<Stop | undefined>} The stop before the last commit below a timestamp. */
  async previous(timestamp, signal) {
    const known = this.recent.findLast((group) => group.timestamp < timestamp);
    if (known || !this.#first) return before(known);
    return before((await list({ to: timestamp, newest: true, limit: 1 }, signal)).groups[0]);
  }
}
