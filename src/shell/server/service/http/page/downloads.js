// Saves a result as CSV or JSON, and the graph view as SVG.

import { byId, html, set, svg } from "./dom.js";

const STYLES = ["fill", "stroke", "stroke-width", "stroke-opacity", "stroke-linejoin", "paint-order", "font-size", "font-family", "text-anchor", "marker-end"];
/** Characters that XML cannot hold, even escaped. */
const NOT_XML = /[^\t\n\r -\uD7FF\uE000-\uFFFD\u{10000}-\u{10FFFF}]/gu;

function save(name, type, text) {
  const href = URL.createObjectURL(new Blob([text], { type }));
  html("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** A spreadsheet would run a text that begins like a formula, also behind its own separators. It gets a `'` in front. */
function csvCell(text, value) {
  if (value === null) return "";
  if (typeof value === "number") return text;
  return `"${text.replace(/(^|[;\t\r\n])(?=['"]*\s*[=+\-@])/g, "$1'").replaceAll('"', '""')}"`;
}

/** @type {(result: {json: string[], is_cut: boolean}) => string} A file must not pass for the whole result if it is not. */
const fileName = ({ json, is_cut: isCut }) => (isCut ? `result-first-${json.length}` : "result");

export function saveCsv(result) {
  const { columns, rows, json } = result;
  const lines = json.map((values, nth) => JSON.parse(values).map((value, column) => csvCell(rows[nth][column], value)));
  // The byte order mark tells Excel the encoding.
  save(`${fileName(result)}.csv`, "text/csv", `\uFEFF${[columns.map((name) => csvCell(name, name)), ...lines].map((line) => `${line.join()}\r\n`).join("")}`);
}

/** The rows are never parsed, so large integers stay exact. */
export function saveJson(result) {
  save(`${fileName(result)}.json`, "application/json", `{"columns":${JSON.stringify(result.columns)},"rows":[${result.json.join(",\n")}]}\n`);
}

/** The file has no style sheet, so each element gets its computed style. */
export function saveSvg() {
  const copy = (element) => {
    const style = getComputedStyle(element);
    if (element.matches(".reach") || (style.display === "none" && element.tagName !== "marker")) return [];
    const children = element.children.length ? [...element.children].flatMap(copy) : [element.textContent];
    const own = set(element.cloneNode(false), Object.fromEntries(STYLES.map((name) => [name, style.getPropertyValue(name)])));
    for (const name of ["style", "class"]) own.removeAttribute(name);
    own.append(...children);
    return [own];
  };
  const canvas = byId("canvas");
  const ground = svg("rect", { width: "100%", height: "100%", fill: getComputedStyle(byId("graph")).backgroundColor });
  const picture = svg("svg", { viewBox: `0 0 ${canvas.clientWidth} ${canvas.clientHeight}` }, ground, ...[...canvas.children].flatMap(copy));
  save("graph.svg", "image/svg+xml", new XMLSerializer().serializeToString(picture).replace(NOT_XML, "\uFFFD"));
}
