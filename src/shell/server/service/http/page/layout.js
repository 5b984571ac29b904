// A force-directed layout with the Barnes-Hut approximation. It uses no randomness.

const ROUNDS = 260;
/** The natural length of an edge. */
const LENGTH = 110;
const REPULSION = 900;
/** Keeps parts together that no edge joins. Screens are wider than high. */
const GRAVITY = { x: 0.04, y: 0.12 };
/** A cell that is further away than its width divided by this acts as one body. */
const THETA = 1;
/** How long the layout computes before it lets the browser draw. */
const SLICE_MS = 60;
const GOLDEN_ANGLE = 2.399963;

/**
 * Gives `x` and `y` to the vertices that have none; the others stay where they are. Edges have vertices as `from` and `to`.
 * `goOn` gets the share that is done, and ends the layout by returning false.
 */
export async function layOut(vertices, edges, goOn) {
  const bodies = new Map(vertices.map((vertex) => [vertex, { x: vertex.x, y: vertex.y, vx: 0, vy: 0, isFree: vertex.x === undefined, neighbours: new Set() }]));
  const links = [];
  for (const [from, to] of edges.map(({ from, to }) => [bodies.get(from), bodies.get(to)])) {
    if (from === to || from.neighbours.has(to)) continue;
    from.neighbours.add(to);
    to.neighbours.add(from);
    links.push([from, to]);
  }
  const all = [...bodies.values()];
  const free = all.filter(({ isFree }) => isFree);
  seed(all, free);
  for (let round = 0, since = performance.now(); round < ROUNDS && free.length; round++) {
    step(all, free, links, 0.005 ** (round / ROUNDS));
    if (performance.now() - since < SLICE_MS) continue;
    await new Promise((resolve) => setTimeout(resolve));
    if (!goOn(round / ROUNDS)) return;
    since = performance.now();
  }
  for (const [vertex, { x, y }] of bodies) Object.assign(vertex, { x, y });
}

/** Breadth first, each body starts beside the neighbour that reached it. A new component starts on a spiral. */
function seed(all, free) {
  const queue = all.filter(({ isFree }) => !isFree);
  const roots = free.toSorted((a, b) => b.neighbours.size - a.neighbours.size).values();
  const put = (body, x, y, distance, angle) => {
    Object.assign(body, { x: x + distance * Math.cos(angle), y: y + distance * Math.sin(angle), angle });
    queue.push(body);
  };
  for (let next = 0; next < all.length; next++) {
    while (next === queue.length) {
      const root = roots.next().value;
      if (root.x === undefined) put(root, 0, 0, 0.6 * LENGTH * Math.sqrt(next), next * GOLDEN_ANGLE);
    }
    const { x, y, angle, neighbours } = queue[next];
    const children = [...neighbours].filter((body) => body.x === undefined);
    const spread = queue[next].isChild ? 2 : 2 * Math.PI;
    for (const [nth, child] of children.entries()) {
      child.isChild = true;
      put(child, x, y, LENGTH * (1 + (nth % 3) / 7), (angle ?? Math.atan2(y, x)) + spread * ((nth + 0.5) / children.length - 0.5) + next / 97);
    }
  }
}

function step(all, free, links, heat) {
  const tree = quadtree(all, 0);
  for (const body of free) {
    repel(body, tree, heat);
    body.vx -= body.x * GRAVITY.x * heat;
    body.vy -= body.y * GRAVITY.y * heat;
  }
  for (const [from, to] of links) {
    const [dx, dy] = [to.x - from.x, to.y - from.y];
    const [own, other] = [from.neighbours.size, to.neighbours.size];
    // A hub pulls no harder than its neighbours can bear, and moves less than they do.
    const pull = ((1 - LENGTH / (Math.hypot(dx, dy) || 1)) * heat) / Math.min(own, other) / (own + other);
    from.vx += dx * pull * other;
    from.vy += dy * pull * other;
    to.vx -= dx * pull * own;
    to.vy -= dy * pull * own;
  }
  for (const body of free) {
    body.x += body.vx *= 0.6;
    body.y += body.vy *= 0.6;
  }
}

/** A cell has the centre of its bodies, their `count`, its `width`, and either its `cells` or its few `bodies`. */
function quadtree(bodies, depth) {
  let [left, right, top, bottom, x, y] = [Infinity, -Infinity, Infinity, -Infinity, 0, 0];
  for (const body of bodies) {
    left = Math.min(left, body.x);
    right = Math.max(right, body.x);
    top = Math.min(top, body.y);
    bottom = Math.max(bottom, body.y);
    x += body.x;
    y += body.y;
  }
  const cell = { x: x / bodies.length, y: y / bodies.length, count: bodies.length, width: Math.max(right - left, bottom - top), cells: [], bodies };
  if (bodies.length <= 6 || depth === 24) return cell;
  const quarters = [[], [], [], []];
  for (const body of bodies) quarters[Number(body.x > cell.x) + 2 * Number(body.y > cell.y)].push(body);
  cell.cells = quarters.filter(({ length }) => length).map((quarter) => quadtree(quarter, depth + 1));
  return cell;
}

function repel(body, cell, heat) {
  if ((cell.width / THETA) ** 2 * 2 < (body.x - cell.x) ** 2 + (body.y - cell.y) ** 2) push(body, cell, cell.count * heat);
  else if (cell.cells.length) for (const inner of cell.cells) repel(body, inner, heat);
  else for (const other of cell.bodies) push(body, other, heat);
}

function push(body, from, mass) {
  const [dx, dy] = [body.x - from.x, body.y - from.y];
  const force = (REPULSION * mass) / (dx * dx + dy * dy + 100);
  body.vx += dx * force;
  body.vy += dy * force;
}
