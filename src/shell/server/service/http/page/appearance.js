// Colours and sizes nodes by label and degree, or by the properties that the user has chosen, and makes the legend for that.

import { Palette, coloured, gradient, labelColour } from "./colours.js";
import { byId, chip, counted, html } from "./dom.js";

/**
 * @typedef {{name: string, text: string, is_string: boolean}} Property
 * @typedef {{labels: string[], properties: Property[] | null, edges: object[]}} Vertex
 */
/**
 * @template T
 * @typedef {{of: (vertex: Vertex) => T, legend: HTMLElement[]}} Scale
 */

const RADIUS = { missing: 7, min: 11, usual: 16, max: 40 };
/** Categories that the legend lists. */
const LISTED_MAX = 12;

/** Names of properties. A choice outlasts a result, and has no effect on one without that property. */
const chosen = { colour: "", size: "" };
let categories = new Palette();

/** @type {() => void} */
export function forgetAppearance() {
  chosen.colour = chosen.size = "";
}

/** @type {(vertices: Vertex[]) => boolean} */
export const isColouredByLabel = (vertices) => !vertices.some((vertex) => propertyOf(vertex, chosen.colour));

/** @type {(vertices: Vertex[]) => Scale<string | undefined>} Floats are scores. Other values, integers too, are categories. */
export function colourScale(vertices) {
  if (isColouredByLabel(vertices)) {
    categories = new Palette();
    return { of: ({ labels }) => (labels.length ? labelColour(labels[0]) : undefined), legend: [] };
  }
  const isFloat = (property) => isNumber(property) && !/^-?\d+$/.test(property.text);
  if (!vertices.some((vertex) => isFloat(propertyOf(vertex, chosen.colour)))) return categoryScale(vertices, chosen.colour);
  const ramp = html("span", { class: "ramp" });
  ramp.style.background = `linear-gradient(to right, ${[0, 0.25, 0.5, 0.75, 1].map(gradient)})`;
  return linearScale(vertices, chosen.colour, ramp, gradient, undefined);
}

/** @type {(vertices: Vertex[]) => Scale<number>} Gives radii. The area grows linearly with the value. */
export function sizeScale(vertices) {
  if (!vertices.some((vertex) => isNumber(propertyOf(vertex, chosen.size)))) {
    return { of: ({ edges }) => RADIUS.usual + Math.min(14, Math.sqrt(edges.length)), legend: [] };
  }
  const radius = (share) => Math.sqrt(RADIUS.min ** 2 + share * (RADIUS.max ** 2 - RADIUS.min ** 2));
  const discs = html("span", { class: "discs" }, html("span"), html("span"), html("span"));
  return linearScale(vertices, chosen.size, discs, radius, RADIUS.missing);
}

/** @type {(vertices: Vertex[], redraw: () => void) => HTMLElement[]} */
export function appearanceControls(vertices, redraw) {
  const control = (aspect, title, usual, properties, { legend }) => {
    const names = [...new Set(properties.map(({ name }) => name))].filter(Boolean).sort();
    const select = html("select", { id: `${aspect}-by` }, new Option(usual, ""), ...names.map((name) => new Option(name, name)));
    select.value = names.includes(chosen[aspect]) ? chosen[aspect] : "";
    select.addEventListener("change", () => {
      chosen[aspect] = select.value;
      redraw();
      // The element has been replaced.
      byId(select.id).focus();
    });
    return [html("label", {}, title, select), html("div", { id: `${aspect}-legend` }, ...legend)];
  };
  const all = vertices.flatMap(({ properties }) => properties ?? []);
  return [
    ...control("colour", "Colour by", "(label)", all, colourScale(vertices)),
    ...control("size", "Size by", "(degree)", all.filter(isNumber), sizeScale(vertices)),
  ];
}

/** @type {(vertex: Vertex, name: string) => Property | undefined} */
const propertyOf = ({ properties }, name) => (name ? properties?.find((property) => property.name === name) : undefined);

/** @type {(property: Property | undefined) => boolean} */
const isNumber = (property) => property?.is_string === false && Number.isFinite(Number(property.text));

/** @type {(vertices: Vertex[], name: string) => Scale<string | undefined>} */
function categoryScale(vertices, name) {
  // Values are compared as text: as numbers, ids above 2^53 would merge.
  const keyOf = (vertex) => {
    const property = propertyOf(vertex, name);
    return property?.is_string ? `"${property.text}"` : property?.text;
  };
  const groups = Map.groupBy(vertices, keyOf);
  const keys = [...groups.keys()].filter(Boolean).sort().sort((a, b) => groups.get(b).length - groups.get(a).length);
  // A category keeps its colour while it is shown, and the largest get the most distinct ones.
  categories = new Palette(categories.entriesOf(keys));
  const colours = new Map(keys.map((key) => [key, categories.colourOf(key)]));
  const entries = keys.slice(0, LISTED_MAX).map((key) => coloured(chip(key.slice(0, 100), groups.get(key).length), colours.get(key)));
  if (groups.has(undefined)) entries.push(coloured(chip("no value", groups.get(undefined).length), undefined));
  if (keys.length > LISTED_MAX) entries.push(html("span", { class: "quiet" }, counted(keys.length - LISTED_MAX, "more value")));
  return { of: (vertex) => colours.get(keyOf(vertex)), legend: [html("div", { class: "chips" }, ...entries)] };
}

/**
 * At least one vertex has a number. `output` gets 0 for the least and 1 for the greatest.
 * @type {<T>(vertices: Vertex[], name: string, picture: HTMLElement, output: (share: number) => T, missing: T) => Scale<T>}
 */
function linearScale(vertices, name, picture, output, missing) {
  const texts = vertices.map((vertex) => propertyOf(vertex, name)).filter(isNumber).map(({ text }) => text).sort((a, b) => Number(a) - Number(b));
  const ends = [texts[0], texts.at(-1)];
  // The difference of two halves cannot overflow.
  const half = (text) => Number(text) / 2;
  const [low, high] = ends.map(half);
  const of = (vertex) => {
    const property = propertyOf(vertex, name);
    return isNumber(property) ? output(low === high ? 0.5 : (half(property.text) - low) / (high - low)) : missing;
  };
  const [least, greatest] = ends.map((text) => html("span", { title: text }, text.length > 9 ? Number(text).toPrecision(4) : text));
  const legend = [html("div", { class: "range" }, least, picture, greatest)];
  if (texts.length < vertices.length) legend.push(html("div", { class: "chips" }, chip("no number", vertices.length - texts.length)));
  return { of, legend };
}
