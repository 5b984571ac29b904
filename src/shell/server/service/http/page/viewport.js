// Pan and zoom of the graph view, by pointer, wheel, pinch and keyboard.

import { set } from "./dom.js";

const SCALES = { least: 0.01, most: 4, fitting: 1.5 };
const MARGIN = 50;
/** Captions are laid out again once the view has rested for so long. */
const REST_MS = 80;
const ZOOM_KEYS = { "+": 1.4, "=": 1.4, "-": 1 / 1.4 };

export class Viewport {
  x = 0;
  y = 0;
  scale = 1;
  /** Whether the view is as `fit` has left it. */
  #isFitted = false;
  #pointers = new Map();
  #lastSize = { x: 0, y: 0 };
  #resting;

  /** `world` is the group within `canvas` that moves. `points` gives what is drawn in it. */
  constructor(canvas, world, points, onRest) {
    Object.assign(this, { canvas, world, points, onRest });
    canvas.addEventListener("wheel", (event) => {
      event.preventDefault();
      this.zoom(Math.exp(-Math.max(-200, Math.min(200, event.deltaY * (event.deltaMode ? 30 : 1))) / 400), this.#local(event));
    }, { passive: false });
    canvas.addEventListener("pointerdown", (event) => {
      if (event.target.matches(".vertex")) return;
      event.target.setPointerCapture(event.pointerId);
      this.#pointers.set(event.pointerId, this.#local(event));
    });
    canvas.addEventListener("pointermove", (event) => this.#drag(event));
    for (const type of ["pointerup", "pointercancel"]) canvas.addEventListener(type, (event) => this.#pointers.delete(event.pointerId));
    canvas.addEventListener("keydown", (event) => event.key in ZOOM_KEYS && !event.ctrlKey && !event.metaKey && this.zoom(ZOOM_KEYS[event.key]));
    new ResizeObserver(() => this.#resize()).observe(canvas);
  }

  get size() {
    return { x: this.canvas.clientWidth, y: this.canvas.clientHeight };
  }

  toScreen({ x, y }) {
    return { x: x * this.scale + this.x, y: y * this.scale + this.y };
  }

  toWorld(event) {
    const { x, y } = this.#local(event);
    return { x: (x - this.x) / this.scale, y: (y - this.y) / this.scale };
  }

  shows(point, size = this.size) {
    const { x, y } = this.toScreen(point);
    return x >= 0 && y >= 0 && x <= size.x && y <= size.y;
  }

  zoom(factor, centre = { x: this.size.x / 2, y: this.size.y / 2 }) {
    const scale = Math.max(SCALES.least, Math.min(SCALES.most, this.scale * factor));
    for (const axis of ["x", "y"]) this[axis] = centre[axis] - ((centre[axis] - this[axis]) * scale) / this.scale;
    this.scale = scale;
    this.#apply();
  }

  fit(points) {
    if (!points.length) return;
    const spans = ["x", "y"].map((axis) => [Math.min, Math.max].map((end) => end(...points.map((point) => point[axis]))));
    const scales = spans.map(([least, most], axis) => (Object.values(this.size)[axis] - 2 * MARGIN) / (most - least));
    this.scale = Math.max(SCALES.least, Math.min(SCALES.fitting, ...scales));
    this.centre({ x: (spans[0][0] + spans[0][1]) / 2, y: (spans[1][0] + spans[1][1]) / 2 });
    this.#isFitted = true;
  }

  centre(point) {
    for (const axis of ["x", "y"]) this[axis] = this.size[axis] / 2 - point[axis] * this.scale;
    this.#apply();
  }

  /** The centre stays, and a graph that was wholly in view remains so. */
  #resize() {
    const [before, size, points] = [this.#lastSize, this.size, this.points()];
    if (!size.x || !size.y) return;
    this.#lastSize = size;
    const showsAll = (within) => points.every((point) => this.shows(point, within));
    const wasWhole = showsAll(before);
    for (const axis of ["x", "y"]) this[axis] += (size[axis] - before[axis]) / 2;
    if (points.length && (this.#isFitted || (wasWhole && !showsAll(size)))) this.fit(points);
    else this.#apply();
  }

  #local({ clientX, clientY }) {
    const { left, top } = this.canvas.getBoundingClientRect();
    return { x: clientX - left, y: clientY - top };
  }

  #drag(event) {
    const [before, now] = [this.#pointers.get(event.pointerId), this.#local(event)];
    if (!before) return;
    const other = [...this.#pointers.values()].find((point) => point !== before);
    this.#pointers.set(event.pointerId, now);
    const distance = (point) => Math.hypot(point.x - other.x, point.y - other.y) || 1;
    if (other) return this.zoom(distance(now) / distance(before), other);
    this.x += now.x - before.x;
    this.y += now.y - before.y;
    this.#apply();
  }

  #apply() {
    this.#isFitted = false;
    set(this.world, { transform: `translate(${this.x} ${this.y}) scale(${this.scale})` });
    clearTimeout(this.#resting);
    this.#resting = setTimeout(this.onRest, REST_MS);
  }
}
