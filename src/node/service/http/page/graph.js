// The nodes and relationships of a result as a picture.

import { counted, html, hued, named, set, svg } from "./dom.js";
import { layOut } from "./layout.js";

const HEIGHT = 420;
/** Among more than these, only the chosen ones have a caption. */
const CAPTIONS_MAX = { vertices: 70, edges: 20 };
const STEPS = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };

/** Returns the picture, its legend, and the place where the chosen node is described. */
export function picture({ nodes, relationships, is_cut: isCut }, width) {
  const size = { x: width, y: HEIGHT };
  const vertices = nodes.map((node) => ({ ...node, radius: nodes.length > CAPTIONS_MAX.vertices ? 6 : 11 }));
  const edges = relationships.map((edge) => ({ ...edge, from: vertices[edge.start], to: vertices[edge.end] }));
  const bundles = [...Map.groupBy(edges, ({ start, end }) => [start, end].sort().join()).values()];
  for (const bundle of bundles) bundle.forEach((edge, nth) => Object.assign(edge, { nth, among: bundle.length }));
  layOut(vertices, bundles.map(([first]) => first), size);

  const labels = [...new Set(vertices.filter(({ text }) => text).map(({ label }) => label))].sort();
  const count = `${counted(vertices.length, "node")}, ${counted(edges.length, "relationship")}${isCut ? " (the table has more)" : ""}`;
  const arrow = { id: "arrow", markerUnits: "userSpaceOnUse", markerWidth: 7, markerHeight: 6, refX: 6, refY: 3, orient: "auto" };
  const canvas = svg(
    "svg",
    { viewBox: `0 0 ${size.x} ${size.y}`, role: "group", "aria-label": count },
    svg("marker", arrow, svg("path", { d: "M0 0 7 3 0 6z" })),
    ...edges.map(drawEdge),
    ...vertices.map((vertex) => drawVertex(vertex, labels)),
  );
  canvas.classList.toggle("many-vertices", vertices.length > CAPTIONS_MAX.vertices);
  canvas.classList.toggle("many-edges", edges.length > CAPTIONS_MAX.edges);
  const description = html("pre", { "aria-live": "polite" });
  vertices[0].element.tabIndex = 0;
  for (const vertex of vertices) listen(vertex, { vertices, edges, canvas, size, description });

  const hint = html("span", { class: "quiet" }, `${count}. Click or drag a node; arrow keys choose the next.`);
  return [canvas, html("div", { class: "bar" }, ...labels.map((label, nth) => named(label || "no label", nth)), hint), description];
}

function drawVertex(vertex, labels) {
  const { radius, caption, label, text } = vertex;
  const attributes = { class: "vertex", tabindex: -1, role: "img", "aria-label": `${label} ${caption}`.trim() || "node" };
  vertex.element = svg("g", attributes, svg("circle", { r: radius }), svg("text", { y: radius + 12 }, caption));
  placeVertex(vertex);
  return text ? hued(vertex.element, labels.indexOf(label)) : vertex.element;
}

function drawEdge(edge) {
  edge.line = svg("path", { "marker-end": "url(#arrow)" });
  edge.caption = svg("text", { dy: 3 }, edge.kind);
  edge.element = svg("g", { class: "edge" }, svg("title", {}, edge.text), edge.line, edge.caption);
  placeEdge(edge);
  return edge.element;
}

const placeVertex = ({ element, x, y }) => set(element, { transform: `translate(${x} ${y})` });

/** Edges between the same vertices bend apart, and loops grow. */
function placeEdge({ from, to, start, end, nth, among, line, caption }) {
  const rim = (vertex, towards) => {
    const angle = Math.atan2(towards.y - vertex.y, towards.x - vertex.x);
    return `${vertex.x + vertex.radius * Math.cos(angle)} ${vertex.y + vertex.radius * Math.sin(angle)}`;
  };
  if (from === to) {
    const reach = 38 + 16 * nth;
    const [left, right] = [-reach, reach].map((aside) => ({ x: from.x + aside, y: from.y - reach }));
    set(line, { d: `M${rim(from, left)}C${left.x} ${left.y} ${right.x} ${right.y} ${rim(from, right)}` });
    set(caption, { x: from.x, y: from.y - 0.8 * reach });
    return;
  }
  const [dx, dy] = [to.x - from.x, to.y - from.y];
  const bend = ((nth - (among - 1) / 2) * Math.min(50, 200 / among) * Math.sign(end - start)) / (Math.hypot(dx, dy) || 1);
  const aside = (share) => ({ x: from.x + dx / 2 - dy * bend * share, y: from.y + dy / 2 + dx * bend * share });
  const control = aside(1);
  set(line, { d: `M${rim(from, control)}Q${control.x} ${control.y} ${rim(to, control)}` });
  set(caption, aside(0.5));
}

function listen(vertex, { vertices, edges, canvas, size, description }) {
  const { element } = vertex;
  const isNear = ({ from, to }) => from === vertex || to === vertex;
  element.addEventListener("focus", () => {
    // The whole picture is one stop of the Tab key.
    for (const other of vertices) other.element.tabIndex = other === vertex ? 0 : -1;
    for (const edge of edges) edge.element.classList.toggle("near", isNear(edge));
    description.textContent = `${vertex.text || "The statement did not return this node."}\n${vertex.cid}`;
  });
  element.addEventListener("keydown", (event) => {
    if (!(event.key in STEPS)) return;
    event.preventDefault();
    vertices.at((vertices.indexOf(vertex) + STEPS[event.key]) % vertices.length).element.focus();
  });
  element.addEventListener("pointerdown", (event) => element.setPointerCapture(event.pointerId));
  element.addEventListener("pointermove", (event) => {
    if (!element.hasPointerCapture(event.pointerId)) return;
    const point = new DOMPoint(event.clientX, event.clientY).matrixTransform(canvas.getScreenCTM().inverse());
    for (const axis of ["x", "y"]) vertex[axis] = Math.min(Math.max(point[axis], 0), size[axis]);
    placeVertex(vertex);
    edges.filter(isNear).forEach(placeEdge);
  });
}
