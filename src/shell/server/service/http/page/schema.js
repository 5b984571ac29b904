// The overview of labels, relationship types, indexes and constraints. It also teaches the editor their names.

import { read } from "./api.js";
import { labelled, saveLabelColours } from "./colours.js";
import { names } from "./completion.js";
import { identifier } from "./cypher.js";
import { button, byId, html } from "./dom.js";

/** Labels or types that are listed and counted. */
const LISTED_MAX = 200;
const RULES = "YIELD name, type, entityType, labelsOrTypes, properties";

let loading = new AbortController();

export function clearSchema() {
  loading.abort();
  for (const id of ["labels", "types", "indexes"]) byId(id).replaceChildren();
  byId("sample").hidden = true;
  names.labels = names.types = names.properties = [];
}

/** `run` runs a statement in the console. Returns whether the overview could be read. */
export async function loadSchema(run) {
  loading.abort();
  loading = new AbortController();
  const { signal } = loading;
  const rows = async (statement) => (await read(statement, {}, { signal })).json.map((row) => JSON.parse(row));
  const column = async (statement) => (await rows(statement)).map(([name]) => name).sort();
  byId("overview").ariaBusy = true;
  try {
    [names.labels, names.types] = [await column("CALL db.labels()"), await column("CALL db.relationshipTypes()")];
    const entry = (name, pattern, returned) => {
      const count = html("span", { class: "quiet" });
      const element = button(name, () => run(`MATCH ${pattern} RETURN ${returned} LIMIT 100`));
      element.className = "chip";
      element.append(count);
      return { name, pattern, element, count };
    };
    const labels = names.labels.slice(0, LISTED_MAX).map((name) => entry(name, `(n:${identifier(name)})`, "n"));
    const types = names.types.slice(0, LISTED_MAX).map((name) => entry(name, `(a)-[r:${identifier(name)}]->(b)`, "a, r, b"));
    byId("labels").replaceChildren(...labels.map(({ name, element }) => labelled(element, name)));
    byId("types").replaceChildren(...types.map(({ element }) => element));
    saveLabelColours(names.labels);
    byId("sample").hidden = names.labels.length > 0 || (await rows("MATCH (n) RETURN 1 LIMIT 1")).length > 0;

    const indexes = await rows(`SHOW INDEXES ${RULES}, owningConstraint WHERE owningConstraint IS NULL AND type <> 'LOOKUP'`);
    const constraints = await rows(`SHOW CONSTRAINTS ${RULES}`);
    byId("indexes").replaceChildren(...indexes.map((row) => rule(row, "index")), ...constraints.map((row) => rule(row, "constraint")));
    byId("overview").ariaBusy = false;
    names.properties = await column("CALL db.propertyKeys()");
    if (!names.functions.length) names.functions = await column("SHOW FUNCTIONS YIELD name");
    if (!names.procedures.length) names.procedures = await column("SHOW PROCEDURES YIELD name");
    for (const { pattern, count } of [...labels, ...types]) {
      count.textContent = (await rows(`MATCH ${pattern} RETURN count(*)`))[0][0].toLocaleString("en");
    }
    return true;
  } catch (error) {
    // A large graph may take too long to count.
    return signal.aborted || error.status === 422 && names.functions.length > 0;
  }
}

function rule([name, type, entityType, labels, properties], noun) {
  const covered = entityType === "NODE" ? `:${labels.join("|")}` : `[:${labels.join("|")}]`;
  const kind = `${type.toLowerCase().replaceAll("_", " ")} ${noun}`;
  return html("li", { title: name }, html("code", {}, `${covered}(${properties.join(", ")})`), html("span", { class: "quiet" }, kind));
}
