// Places vertices by forces, after Fruchterman and Reingold. The same graph always gives the same picture.

const ROUNDS = 250;
/** Keeps parts together that no edge joins. */
const GRAVITY = 0.6;
const MARGIN = { x: 55, y: 40 };
/** Pixels that the natural length of an edge is stretched to, at most. */
const SCALE_MAX = 130;

/** Gives each vertex `x` and `y` within `size`. Edges have vertices as `from` and `to`. */
export function layOut(vertices, edges, size) {
  for (const [nth, vertex] of vertices.entries()) {
    // A spiral: no two begin at the same place.
    Object.assign(vertex, { x: Math.sqrt(nth) * Math.cos(nth * 2.4), y: Math.sqrt(nth) * Math.sin(nth * 2.4) });
  }
  for (let round = ROUNDS; round > 0; round--) step(vertices, edges, (round / ROUNDS) ** 2);
  for (const axis of ["x", "y"]) {
    const places = vertices.map((vertex) => vertex[axis]);
    const [least, most] = [Math.min(...places), Math.max(...places)];
    const scale = Math.min(SCALE_MAX, (size[axis] - 2 * MARGIN[axis]) / (most - least));
    for (const vertex of vertices) vertex[axis] = size[axis] / 2 + (vertex[axis] - (least + most) / 2) * scale;
  }
}

function step(vertices, edges, reach) {
  for (const vertex of vertices) {
    vertex.dx = -GRAVITY * vertex.x;
    vertex.dy = -GRAVITY * vertex.y;
    for (const other of vertices) push(vertex, other, 1 / (squaredDistance(vertex, other) + 0.001));
  }
  for (const { from, to } of edges) {
    const pull = Math.sqrt(squaredDistance(from, to)) / 3;
    push(from, to, -pull);
    push(to, from, -pull);
  }
  for (const vertex of vertices) {
    const share = Math.min(1, reach / Math.hypot(vertex.dx, vertex.dy));
    vertex.x += vertex.dx * share;
    vertex.y += vertex.dy * share;
  }
}

const squaredDistance = (a, b) => (a.x - b.x) ** 2 + (a.y - b.y) ** 2;

function push(vertex, from, strength) {
  vertex.dx += (vertex.x - from.x) * strength;
  vertex.dy += (vertex.y - from.y) * strength;
}
