// The panel beside the graph: the properties of what is selected, or else the legend with its choice of captions.

import { appearanceControls, isColouredByLabel } from "./appearance.js";
import { labelled } from "./colours.js";
import { button, byId, chip, counted, html } from "./dom.js";

/** The properties that a node is called by, best first. Without any, its first short string or its first value. */
const CAPTIONS = [/^name$/i, /^title$/i, /name$/i, /title$/i, /^label$/i, /^id$/i, /^key$/i, /id$/i];
const CAPTION_LENGTH_MAX = 24;

/** The user's choice of a property, by label. */
const chosenCaptions = new Map();

/** @type {() => void} */
export const forgetCaptions = () => chosenCaptions.clear();

export function captionOf({ labels, properties }) {
  const own = properties ?? [];
  const named = (pattern) => own.find(({ name }) => pattern.test(name));
  const usual = () => CAPTIONS.map(named).find(Boolean) ?? own.find(({ is_string: isString, text }) => isString && text.length < 60) ?? own[0];
  const chosen = chosenCaptions.get(labels[0]);
  const characters = [...((chosen ? own.find(({ name }) => name === chosen) : usual())?.text ?? labels[0] ?? "").slice(0, 100)];
  return characters.slice(0, CAPTION_LENGTH_MAX).join("") + (characters.length > CAPTION_LENGTH_MAX ? "…" : "");
}

/** `actions` are functions by the names of their buttons. */
export function showEntity({ cid, labels, kind, properties }, actions) {
  const entry = (name, text, kind = "") => [html("dt", {}, name), html("dd", { class: kind }, text)];
  const values = (properties ?? []).flatMap(({ name, text, is_string: isString }) => entry(name, isString ? `"${text}"` : text, isString ? "string" : ""));
  byId("panel").replaceChildren(
    html("h2", {}, labels ? "Node" : "Relationship"),
    html("div", { class: "chips" }, ...(labels?.map((label) => labelled(chip(label), label)) ?? [chip(kind)])),
    html("div", { class: "bar" }, ...Object.entries(actions).map(([name, action]) => button(name, action))),
    html("dl", {}, ...values, ...entry("element id", cid, "quiet")),
  );
}

export function showLegend(vertices, edges, redraw) {
  const isByLabel = isColouredByLabel(vertices);
  const captionChoice = ([label, own]) => {
    const names = [...new Set(own.flatMap(({ properties }) => (properties ?? []).map(({ name }) => name)))].sort();
    const options = names.map((name) => html("option", { value: name }, name));
    const choice = html("select", { "aria-label": `Caption of ${label ?? "nodes without a label"}` }, html("option", { value: "" }, "caption…"), ...options);
    choice.value = names.includes(chosenCaptions.get(label)) ? chosenCaptions.get(label) : "";
    choice.addEventListener("change", () => {
      chosenCaptions.set(label, choice.value);
      redraw();
    });
    const entry = chip(label ?? "no label", own.length);
    return html("label", {}, isByLabel && label !== undefined ? labelled(entry, label) : entry, choice);
  };
  const largest = (groups) => [...groups].sort(([, a], [, b]) => b.length - a.length).slice(0, 50);
  byId("panel").replaceChildren(
    ...appearanceControls(vertices, redraw),
    html("h2", {}, counted(vertices.length, "node")),
    ...largest(Map.groupBy(vertices, ({ labels }) => labels[0])).map(captionChoice),
    html("h2", {}, counted(edges.length, "relationship")),
    html("div", { class: "chips" }, ...largest(Map.groupBy(edges, ({ kind }) => kind)).map(([kind, own]) => chip(kind, own.length))),
    html("p", { class: "quiet" }, "Click for properties, double-click a node to expand it. Drag to move, scroll to zoom."),
  );
}
