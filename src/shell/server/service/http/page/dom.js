// Makes elements. What comes from the node only ever becomes text, never markup.

export const byId = (id) => document.getElementById(id);

export function set(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

const maker = (namespace) => (tag, attributes = {}, ...children) => {
  const element = set(document.createElementNS(namespace, tag), attributes);
  element.append(...children);
  return element;
};
export const html = maker("http://www.w3.org/1999/xhtml");
export const svg = maker("http://www.w3.org/2000/svg");

/** Replaces the content where it differs: a selection stays, and a screen reader repeats nothing. */
export function fill(id, ...children) {
  const next = html("div", {}, ...children);
  if (next.innerHTML !== byId(id).innerHTML) byId(id).replaceChildren(...next.childNodes);
}

export function table(head, rows) {
  const kinds = head.map((_, at) => (rows.some((row) => typeof row[at] === "number") ? { class: "number" } : {}));
  const shown = (cell) => (typeof cell === "number" ? cell.toLocaleString("en") : cell);
  const line = (tag, cells) => html("tr", {}, ...cells.map((cell, at) => html(tag, { ...kinds[at], "data-column": head[at] }, shown(cell))));
  return html("table", {}, html("thead", {}, line("th", head)), html("tbody", {}, ...rows.map((row) => line("td", row))));
}

/** Red is left to faults. */
const HUES = [262, 170, 315, 75, 220, 130, 290, 50];

export function hued(element, nth) {
  element.classList.add("hued");
  element.style.setProperty("--hue", HUES.at(nth % HUES.length));
  return element;
}

/** @type {(element: HTMLElement, action: () => void) => void} The second click of a double click would repeat the action, or hit what has taken its place. */
export function onSingleClick(element, action) {
  element.addEventListener("click", ({ detail }) => detail > 1 || action());
}

export function button(text, action) {
  const element = html("button", { type: "button" }, text);
  onSingleClick(element, action);
  return element;
}

export const named = (name, nth) => hued(html("span", { class: "named" }, name), nth);
export const chip = (name, count) => html("span", { class: "chip" }, name, count === undefined ? "" : html("span", { class: "quiet" }, count.toLocaleString("en")));
export const badge = (text, tone) => html("span", { class: `badge ${tone}` }, text);
export const time = (date) => html("time", { class: "quiet", title: date.toString() }, date.toLocaleTimeString("en-GB"));
/** @type {(time: string | null) => string} A datetime of the node, in the browser's zone. */
export const clock = (time) => (Number.isNaN(Date.parse(time)) ? "time unknown" : new Date(time).toLocaleString("sv"));
export const counted = (count, noun) => `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
