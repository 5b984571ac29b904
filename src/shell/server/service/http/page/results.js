// A result as a table, its plan as a tree, or why there is none.

import { isRefusedWrite } from "./api.js";
import { tokens } from "./cypher.js";
import { button, byId, counted, html, table } from "./dom.js";

/** Rows that the table grows by. */
const ROWS_AT_ONCE = 500;
const MAP_HINT = "Write a map in braces, such as {name: 'Ann', age: 30}.";
/** Commands of Neo4j Browser and cypher-shell, and what takes their place. */
const COMMANDS = [
  [/^params?$/, `Use the Parameters box below the editor. ${MAP_HINT}`],
  [/^schema$/, "The overview lists labels, relationship types, indexes and constraints. SHOW INDEXES and SHOW CONSTRAINTS give details."],
  [/^history$/, "The overview lists recent statements, and Ctrl+↑ recalls them."],
  [/^queries$/, "The Statements page lists running and slow statements."],
  [/^sysinfo$/, "The Cluster page shows members and partitions."],
  [/^(server|connect|disconnect)$/, "The console uses the node in the address bar, and asks you to log on if the cluster has users."],
  [/^(use|dbs)$/, "Choose the database at the top of the page, or begin a statement with USE. SHOW DATABASES lists them."],
  [/^(begin|commit|rollback)$/, "Each statement is a transaction of its own. The prompt of `kotoba-cluster query` has :begin, :commit and :rollback."],
  [/^auto$/, "Leave it out: CALL { … } IN TRANSACTIONS runs as it is."],
  [/^clear$/, "Each result replaces the last one. Clear, in the overview, forgets the recent statements."],
  [/^style$/, "The legend beside the graph chooses colours, sizes and captions."],
];
const HELP = "Run a Cypher statement with Ctrl+Enter, or click a label in the overview. Ctrl+Space completes a word. SHOW PROCEDURES and SHOW FUNCTIONS list what you can call.";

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

/** Undefined unless the statement is a command such as `:help`. */
export function commandHint(statement) {
  const [colon, name] = tokens(statement.slice(0, 1000)).filter(({ kind }) => !["blank", "comment"].includes(kind));
  if (colon?.text !== ":" || !name) return undefined;
  const [, hint = HELP] = COMMANDS.find(([pattern]) => pattern.test(name.text.toLowerCase())) ?? [];
  return `The console has no commands such as :${name.text}. ${hint}`;
}

export function explainRefusal(error, parameters, asOf) {
  if (asOf && isRefusedWrite(error)) return 'The statement writes, and the past cannot be changed: click "Back to now", and run it with "Allow writes" ticked.';
  if (asOf && error.message.startsWith("A timestamp or bookmark holds only")) return 'The slider shows the past of the selected database: click "Back to now", or choose the other database at the top of the page.';
  const [, what, line, column] = /^In the parameters: (.*) \(line (\d+), column (\d+)\)$/.exec(error.message.split("\n")[0]) ?? [];
  return what ? `In the parameters: ${parameterMistake(parameters, what, Number(line), Number(column))}` : error.message;
}

/** The node reads what is not JSON, trimmed, as line 2 of a statement. Its message is about that statement. */
function parameterMistake(typed, what, line, column) {
  if (!/^\s*\{/.test(typed)) return `Expected { at the start. ${MAP_HINT}`;
  if (line > 2) return `The text ends too early. ${MAP_HINT}`;
  try {
    if (/^\s*\{\s*"/.test(typed)) JSON.parse(typed);
  } catch (error) {
    return `A key in double quotes makes them JSON. ${error.message}`;
  }
  return `${what.replace(/^Expected a clause.*?, found /, "Expected the end, found ")} (column ${column + typed.search(/\S/)})`;
}
