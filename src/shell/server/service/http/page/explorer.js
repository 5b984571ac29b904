// What the graph view holds: a result, the relationships between its nodes, and the neighbours of expanded nodes.

import { read } from "./api.js";
import { byId, fill } from "./dom.js";
import { draw, fit, handlers, reveal } from "./graph.js";
import { layOut } from "./layout.js";
import { showEntity, showLegend } from "./panel.js";

/** Neighbours that one expansion adds. */
const NEIGHBOURS = 100;
const NODES = "UNWIND $ids AS id MATCH (n) WHERE elementId(n) = id RETURN n";
const BETWEEN = "UNWIND $ids AS id MATCH (a)-[r]->(b) WHERE elementId(a) = id AND elementId(b) IN $ids RETURN r";
const AROUND = "MATCH (a)-[r]-(b) WHERE elementId(a) = $id RETURN r, b LIMIT $limit";

/** The result's graph, and its `origin`: the database and the point in time that it shows. */
let source;
/** How many neighbours are shown, by element id. */
let expanded = new Map();
let hidden = new Set();
/** Nodes keep their places while the user explores or travels in time. */
let places = new Map();
let shown = { vertices: [], edges: [] };
let building = new AbortController();

/** `isSameQuestion`: only the point in time differs from the last result. */
export function explore(graph, origin, isSameQuestion) {
  if (!isSameQuestion) clearGraph();
  source = { graph, origin };
  return build();
}

export function clearGraph() {
  building.abort();
  [expanded, hidden, places] = [new Map(), new Set(), new Map()];
  source = undefined;
  show([], []);
  fill("graph-note");
}

function show(vertices, edges) {
  shown = { vertices, edges };
  draw(vertices, edges);
}

async function build() {
  building.abort();
  building = new AbortController();
  const [{ signal }, { graph, origin }] = [building, source];
  const [nodes, relationships, notes] = [new Map(), new Map(), new Set()];
  const add = ({ nodes: own, relationships: links, is_cut: isCut }) => {
    for (const node of own) if (!nodes.get(node.cid)?.properties && !hidden.has(node.cid)) nodes.set(node.cid, node);
    for (const link of links) relationships.set(link.cid, { ...link, start: own[link.start].cid, end: own[link.end].cid });
    if (isCut) notes.add("Only a part is drawn.");
  };
  const fetchInto = async (statement, parameters) => {
    const result = await read(statement, parameters, { ...origin, signal });
    add({ ...result.graph, is_cut: result.graph.is_cut || result.is_cut });
    return result.rows.length;
  };
  add(graph);
  try {
    fill("graph-note", "Reading …");
    for (const [id, limit] of expanded) {
      if (nodes.has(id) && (await fetchInto(AROUND, { id, limit })) === limit) notes.add("Expand again for more neighbours.");
    }
    const bare = [...nodes.values()].filter(({ properties }) => !properties).map(({ cid }) => cid);
    if (bare.length) await fetchInto(NODES, { ids: bare });
    if (byId("connect").checked && nodes.size) await fetchInto(BETWEEN, { ids: [...nodes.keys()] });
  } catch (error) {
    notes.add(`Some relationships are missing: ${error.message}`);
  }
  if (signal.aborted) return;

  for (const { cid, x, y } of shown.vertices) places.set(cid, { x, y });
  const vertices = new Map([...nodes].map(([cid, node]) => [cid, { ...node, ...places.get(cid) }]));
  const linked = [...relationships.values()].map((link) => ({ ...link, from: vertices.get(link.start), to: vertices.get(link.end) }));
  const [all, edges] = [[...vertices.values()], linked.filter(({ from, to }) => from && to)];
  const added = all.filter(({ x }) => x === undefined);
  await layOut(all, edges, (share) => {
    if (!signal.aborted) fill("graph-note", `Layout: ${Math.round(share * 100)} %`);
    return !signal.aborted;
  });
  if (signal.aborted) return;
  show(all, edges);
  if (added.length === all.length) fit();
  else reveal(added);
  fill("graph-note", [...notes].join(" "));
}

handlers.expand = ({ cid }) => {
  expanded.set(cid, (expanded.get(cid) ?? 0) + NEIGHBOURS);
  build();
};
handlers.hide = ({ cid }) => {
  hidden.add(cid);
  build();
};
handlers.select = (entity) => {
  if (!entity) return showLegend(shown.vertices, shown.edges, () => draw(shown.vertices, shown.edges));
  showEntity(entity, entity.labels ? { Expand: () => handlers.expand(entity), Hide: () => handlers.hide(entity) } : {});
};
byId("connect").addEventListener("change", build);
