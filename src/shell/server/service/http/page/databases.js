// The choice of a database. The selector, the URL and the requests always name the same one.

import { selectedDatabase, useDatabase } from "./api.js";
import { byId } from "./dom.js";

const select = byId("database");

/** @type {() => string | null} */
const inUrl = () => new URLSearchParams(location.search).get("database");
let lastInUrl = inUrl();

/** @type {() => void} Without a name in the URL, the node chooses one that the user may read. */
export function followUrl() {
  lastInUrl = inUrl();
  useDatabase(lastInUrl);
}

/** @type {(readable: string[]) => void} */
export function showDatabases(readable) {
  const current = selectedDatabase();
  const names = readable.includes(current) ? readable : [current, ...readable];
  // Replacing the options would close the open list.
  if (`${[...select.options].map(({ value }) => value)}` !== `${names}`) select.replaceChildren(...names.map((name) => new Option(name, name)));
  for (const option of select.options) option.disabled = !readable.includes(option.value);
  select.value = current;
  select.hidden = names.every((name) => name === "neo4j");
}

/** @type {() => void} */
export function clearDatabases() {
  select.replaceChildren();
  select.hidden = true;
}

/** @type {(changed: () => void) => void} */
export function onDatabaseChange(changed) {
  select.addEventListener("change", () => {
    const search = select.value === "neo4j" ? "" : `?${new URLSearchParams({ database: select.value })}`;
    history.pushState(null, "", `${location.pathname}${search}${location.hash}`);
    lastInUrl = inUrl();
    useDatabase(select.value);
    changed();
  });
  window.addEventListener("popstate", () => {
    if (inUrl() === lastInUrl) return;
    followUrl();
    changed();
  });
}
