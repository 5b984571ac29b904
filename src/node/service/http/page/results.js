// A result as a table, and its plan as a tree.

import { button, byId, counted, html, table } from "./dom.js";

/** Rows that the table grows by. */
const ROWS_AT_ONCE = 500;

export function showRows(columns, rows, count = ROWS_AT_ONCE) {
  const cells = rows.slice(0, count).map((row) => row.map((cell) => html("code", {}, cell)));
  const more = rows.length > count ? [button(`Show more of ${counted(rows.length, "row")}`, () => showRows(columns, rows, count + ROWS_AT_ONCE))] : [];
  byId("rows").replaceChildren(table(columns, cells), ...more);
}

/** Each step lies within the last one of a smaller depth. */
export function showPlan(steps) {
  const [lists, most] = [[html("ul")], Math.max(1, ...steps.map(({ rows }) => rows ?? 0))];
  for (const { operator, depth, arguments: text, variables, estimated, rows, hits } of steps) {
    const figures = [estimated !== null && `≈ ${counted(estimated, "row")}`, rows !== null && counted(rows, "row"), hits !== null && counted(hits, "hit")];
    const parts = [
      html("b", {}, operator),
      text && html("code", {}, text),
      rows !== null && html("meter", { value: rows, max: most }),
      html("span", { class: "quiet" }, figures.filter(Boolean).join(" · ")),
    ];
    const inner = html("ul");
    lists.length = Math.min(lists.length, depth + 1);
    lists.at(-1).append(html("li", {}, html("div", { class: "operator", title: variables.join(", ") }, ...parts.filter(Boolean)), inner));
    lists.push(inner);
  }
  byId("plan").replaceChildren(lists[0]);
}
