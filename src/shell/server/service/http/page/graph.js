// Draws nodes and relationships, and reports what is selected, dragged or opened.

import { colourScale, sizeScale } from "./appearance.js";
import { coloured } from "./colours.js";
import { byId, counted, set, svg } from "./dom.js";
import { captionOf } from "./panel.js";
import { Viewport } from "./viewport.js";

/** Below this scale arrows and relationship types are left out. */
const NEAR_SCALE = 0.45;
/** Captions reserve the screen in cells of this size. */
const CELL = { x: 12, y: 8 };
const STEPS = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };

const canvas = byId("canvas");
const layers = { edges: svg("g"), vertices: svg("g"), captions: svg("g") };
const world = svg("g", {}, ...Object.values(layers));
const arrow = { id: "arrow", markerUnits: "userSpaceOnUse", markerWidth: 9, markerHeight: 8, refX: 8, refY: 4, orient: "auto" };
canvas.append(svg("marker", arrow, svg("path", { d: "M0 0 9 4 0 8z" })), world);

const viewport = new Viewport(canvas, world, () => vertices, showCaptions);
const entities = new WeakMap();
let [vertices, edges] = [[], []];
let selected;
let dragged;

/** The explorer sets them. */
export const handlers = { select() {}, expand() {}, hide() {} };

export const fit = () => viewport.fit(vertices);

/** Fits the view if any of these vertices is outside it. */
export function reveal(wanted) {
  const { size } = viewport;
  if (!wanted.every((vertex) => viewport.shows(vertex, size))) fit();
}

/** The vertices have their places. Edges have them as `from` and `to`. */
export function draw(newVertices, newEdges) {
  [vertices, edges] = [newVertices, newEdges];
  for (const vertex of vertices) vertex.edges = [];
  for (const bundle of Map.groupBy(edges, ({ from, to }) => [from.cid, to.cid].sort().join()).values()) {
    bundle.forEach((edge, nth) => Object.assign(edge, { nth, among: bundle.length }));
  }
  for (const edge of edges) for (const end of new Set([edge.from, edge.to])) end.edges.push(edge);
  const [colours, sizes] = [colourScale(vertices), sizeScale(vertices)];
  for (const vertex of vertices) Object.assign(vertex, { colour: colours.of(vertex), radius: sizes.of(vertex) });
  layers.vertices.replaceChildren(...vertices.map(drawVertex));
  layers.captions.replaceChildren(...vertices.map(({ caption }) => caption));
  layers.edges.replaceChildren(...edges.map(drawEdge));
  canvas.ariaLabel = `${counted(vertices.length, "node")}, ${counted(edges.length, "relationship")}`;
  select([...vertices, ...edges].find(({ cid }) => cid === selected?.cid));
}

function drawVertex(vertex) {
  vertex.element = svg("circle", { class: "vertex", r: vertex.radius });
  vertex.caption = svg("text", { dy: "1.05em" }, captionOf(vertex));
  coloured(vertex.element, vertex.colour);
  entities.set(vertex.element, vertex);
  placeVertex(vertex);
  return vertex.element;
}

function drawEdge(edge) {
  edge.lines = ["line", "reach"].map((kind) => svg("path", { class: kind }));
  edge.caption = svg("text", { dy: "0.35em" }, edge.kind.slice(0, 40));
  edge.element = svg("g", { class: "edge" }, ...edge.lines, edge.caption);
  entities.set(edge.element, edge);
  placeEdge(edge);
  return edge.element;
}

function placeVertex({ element, caption, x, y, radius }) {
  set(element, { cx: x, cy: y });
  set(caption, { x, y: y + radius });
}

/** Edges between the same vertices bend apart, and loops grow. */
function placeEdge(edge) {
  const { from, to, nth, among } = edge;
  const rim = (vertex, towards) => {
    const angle = Math.atan2(towards.y - vertex.y, towards.x - vertex.x);
    return `${vertex.x + vertex.radius * Math.cos(angle)} ${vertex.y + vertex.radius * Math.sin(angle)}`;
  };
  let d;
  if (from === to) {
    const reach = 60 + 20 * Math.min(nth, 10);
    const [left, right] = [-reach, reach].map((aside) => ({ x: from.x + aside, y: from.y - reach }));
    d = `M${rim(from, left)}C${left.x} ${left.y} ${right.x} ${right.y} ${rim(from, right)}`;
    edge.middle = { x: from.x, y: from.y - 0.8 * reach };
  } else {
    const [dx, dy] = [to.x - from.x, to.y - from.y];
    const bend = ((nth - (among - 1) / 2) * Math.min(50, 200 / among) * (from.cid < to.cid ? 1 : -1)) / (Math.hypot(dx, dy) || 1);
    const aside = (share) => ({ x: from.x + dx / 2 - dy * bend * share, y: from.y + dy / 2 + dx * bend * share });
    const control = aside(1);
    d = `M${rim(from, control)}Q${control.x} ${control.y} ${rim(to, control)}`;
    edge.middle = aside(0.5);
  }
  for (const line of edge.lines) set(line, { d });
  set(edge.caption, edge.middle);
}

/** Captions keep their size on the screen. Where they would overlap, the selection and then the best connected nodes win. */
function showCaptions() {
  const [{ scale, size }, taken] = [viewport, new Set()];
  const isNear = scale >= NEAR_SCALE;
  canvas.style.setProperty("--scale", scale);
  canvas.classList.toggle("far", !isNear);
  const reserve = (point, width, height, isForced) => {
    if (!viewport.shows(point, size) || !width) return false;
    const [{ x, y }, cells] = [viewport.toScreen(point), []];
    for (let column = Math.floor((x - width / 2) / CELL.x); column * CELL.x < x + width / 2; column++) {
      for (let row = Math.floor(y / CELL.y); row * CELL.y < y + height; row++) cells.push(`${column} ${row}`);
    }
    const isFree = !cells.some((cell) => taken.has(cell));
    if (isFree || isForced) cells.forEach((cell) => taken.add(cell));
    return isFree;
  };
  // From far away captions keep a distance, so that the graph shows between them.
  const room = scale < 0.1 ? { x: 40, y: 36 } : { x: scale < 0.3 ? 16 : 0, y: 13 };
  const neighbours = new Set(selected?.edges?.flatMap(({ from, to }) => [from, to]));
  const rank = (vertex) => (vertex === selected ? 2e6 : 0) + (neighbours.has(vertex) ? 1e6 : 0) + vertex.edges.length;
  for (const { caption, x, y, radius } of vertices.toSorted((a, b) => rank(b) - rank(a))) {
    caption.classList.toggle("shown", reserve({ x, y: y + radius }, caption.textContent && caption.textContent.length * 6.8 + room.x, room.y));
  }
  // Relationship types lie below the nodes.
  for (const { x, y, radius } of isNear ? vertices : []) reserve({ x, y: y - radius }, 2 * radius * scale, 2 * radius * scale, true);
  const isWanted = (edge) => edge === selected || (isNear && (edges.length <= 100 || scale >= 1 || edge.from === selected || edge.to === selected));
  for (const edge of edges) {
    const top = { x: edge.middle.x, y: edge.middle.y - 5 / scale };
    edge.caption.classList.toggle("shown", isWanted(edge) && reserve(top, edge.caption.textContent.length * 6.5, 10));
  }
}

function select(entity) {
  for (const element of canvas.querySelectorAll(".selected, .near")) element.classList.remove("selected", "near");
  selected = entity;
  selected?.element.classList.add("selected");
  for (const edge of selected?.edges ?? []) edge.element.classList.add("near");
  showCaptions();
  handlers.select(selected);
}

const entityAt = ({ target }) => entities.get(target.closest(".vertex, .edge"));
let pressed;

canvas.addEventListener("pointerdown", (event) => {
  pressed = event;
  if (!event.target.matches(".vertex")) return;
  dragged = entityAt(event);
  event.target.setPointerCapture(event.pointerId);
});
const hasMoved = (event) => Math.hypot(event.clientX - pressed.clientX, event.clientY - pressed.clientY) > 3;
canvas.addEventListener("pointermove", (event) => {
  if (!dragged || !hasMoved(event)) return;
  placeVertex(Object.assign(dragged, viewport.toWorld(event)));
  dragged.edges.forEach(placeEdge);
});
canvas.addEventListener("pointercancel", () => (dragged = undefined));
canvas.addEventListener("pointerup", (event) => {
  if (dragged || (pressed && !hasMoved(event))) select(entityAt(pressed));
  dragged = pressed = undefined;
});
canvas.addEventListener("dblclick", (event) => event.target.matches(".vertex") && handlers.expand(entityAt(event)));
canvas.addEventListener("keydown", (event) => {
  const vertex = vertices.includes(selected) ? selected : undefined;
  if (event.key in STEPS && vertices.length) {
    event.preventDefault();
    select(vertices.at(vertex ? (vertices.indexOf(vertex) + STEPS[event.key]) % vertices.length : 0));
    if (!viewport.shows(selected)) viewport.centre(selected);
  }
  if (event.key === "0") fit();
  if (event.key === "Escape") select(undefined);
  if (event.key === "Enter" && vertex) handlers.expand(vertex);
  if (event.key === "Delete" && vertex) handlers.hide(vertex);
});
byId("zoom-in").addEventListener("click", () => viewport.zoom(1.4));
byId("zoom-out").addEventListener("click", () => viewport.zoom(1 / 1.4));
byId("fit").addEventListener("click", fit);
