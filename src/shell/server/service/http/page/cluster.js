// Members, partitions, and what has changed between two overviews.

import { badge, byId, counted, fill, html, hued, named, table, time } from "./dom.js";

const GROUPS_SHOWN_MAX = 257;
const CHANGES_MAX = 100;
/** How long a partition stands out after its leader has changed. */
const MOVED_MS = 5000;

const states = new Map();
/** The leaders of the groups of one database. */
const leaders = new Map();
let database;

/** @type {() => void} */
export function clearCluster() {
  states.clear();
  leaders.clear();
  for (const id of ["members", "changes", "partitions", "partitions-note", "replicas"]) fill(id);
}

export function showCluster(overview) {
  const nodes = overview.nodes.map((node) => (node.sick && node.state === "up" ? { ...node, state: "sick" } : node));
  const groups = groupsOf(overview);
  if (overview.database !== database) leaders.clear();
  database = overview.database;
  noteStates(nodes);
  noteLeaders(groups);
  const members = nodes.map((node, nth) => {
    const led = groups.filter(({ leader }) => leader?.node === node.id).length;
    const figures = node.replicas.length ? [led, node.replicas.length, lagOf(node.replicas)] : ["–", "–", "–"];
    return [named(node.id, nth), badge(node.state, node.state === "up" ? "good" : "bad"), node.address, ...figures];
  });
  fill("members", table(["Node", "State", "Address", "Leads", "Replicas", "Lag"], members));

  const isCut = groups.length > GROUPS_SHOWN_MAX;
  if (isCut) groups.sort((a, b) => !b.leader - !a.leader || lagOf(b.replicas) - lagOf(a.replicas));
  const shown = groups.slice(0, GROUPS_SHOWN_MAX);
  const leaderless = groups.filter(({ leader }) => !leader).length;
  fill("partitions-note", leaderless ? `${leaderless} without a leader` : "all have one", isCut ? `; the worst ${shown.length} are shown` : "");
  fill("partitions", ...shown.map(tile));
  fill("replicas", table(["Group", "Leader", "Term", "Commit", "Lag in entries"], shown.map(row)));
}

const lagOf = (replicas) => Math.max(0, ...replicas.map(({ lag }) => lag));

function groupsOf({ nodes, partition_count: count }) {
  const groups = new Map(["meta", ...Array(count).keys()].map((name) => [name, { name, replicas: [] }]));
  for (const [nth, node] of nodes.entries()) {
    for (const told of node.replicas) {
      const [group, replica] = [groups.get(told.group), { ...told, node: node.id, nth }];
      group.replicas.push(replica);
      // A leader that is cut off may not know of its successor yet.
      if (replica.role === "leader" && replica.term > (group.leader?.term ?? -1)) group.leader = replica;
    }
  }
  return [...groups.values()];
}

function tile({ name, leader }) {
  const led = leader?.node ?? "none";
  const item = html("li", { title: `Leader of ${name}: ${led}` }, html("b", {}, name), html("span", {}, led));
  item.classList.toggle("moved", Date.now() - leaders.get(name).since < MOVED_MS);
  item.classList.toggle("bad", !leader);
  return leader ? hued(item, leader.nth) : item;
}

function row({ name, leader, replicas }) {
  const lags = replicas.map(({ node, lag, role }) => `${node}: ${lag}${["leader", "follower"].includes(role) ? "" : ` (${role})`}`);
  const led = leader ? [named(leader.node, leader.nth), leader.term, leader.commit] : [badge("none", "bad"), "–", "–"];
  return [String(name), ...led, lags.join(", ")];
}

function noteStates(nodes) {
  const isFirst = states.size === 0;
  for (const id of states.keys()) {
    if (nodes.some((node) => node.id === id)) continue;
    states.delete(id);
    note(`${id} has left`);
  }
  for (const { id, state } of nodes) {
    if (!isFirst && states.get(id) !== state) note(`${id}: ${states.get(id) ?? "new"} → ${state}`);
    states.set(id, state);
  }
}

function noteLeaders(groups) {
  const isFirst = leaders.size === 0;
  const moved = groups.filter(({ name, leader }) => isFirst || leaders.get(name)?.node !== leader?.node);
  for (const { name, leader } of moved) leaders.set(name, { node: leader?.node, since: isFirst ? 0 : Date.now() });
  if (isFirst) return;
  for (const [node, its] of Map.groupBy(moved, ({ leader }) => leader?.node)) {
    const names = its.slice(0, 6).map(({ name }) => name).join(", ");
    note(`${node ?? "Nobody"} now leads ${names}${its.length > 6 ? ` and ${counted(its.length - 6, "other")}` : ""}${database === "neo4j" ? "" : ` in ${database}`}`);
  }
}

function note(text) {
  byId("changes").prepend(html("li", {}, time(new Date()), text));
  byId("changes").children[CHANGES_MAX]?.remove();
}
