// Asks the node. The password is in this module's memory and nowhere else.

let credentials = {};

export const isLoggedOn = () => "authorization" in credentials;

export function logOn(user, password) {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  credentials = { authorization: `Basic ${btoa(String.fromCharCode(...bytes))}` };
}

export function logOff() {
  credentials = {};
}

let selected = null;

/** @type {() => string | null} */
export const selectedDatabase = () => selected;

/** @type {(name: string | null) => void} Chooses the database of all further requests. With null the node chooses. */
export function useDatabase(name) {
  selected = name;
}

/** Throws an error with a `status` where the node refuses, and one without where it does not answer. */
export async function ask(what, body, signal, database = selected) {
  const headers = { "content-type": "application/json", ...credentials, ...(database && { "kotoba-database": encodeURIComponent(database) }) };
  const response = await fetch(`/page/${what}`, { method: "POST", headers, body: JSON.stringify(body), signal });
  if (!response.ok) throw Object.assign(new Error((await response.text()).trim()), { status: response.status });
  return response.json();
}

/** Whether the node refused a statement because it writes. Nothing was changed. */
export const isRefusedWrite = (error) => error.status === 422 && error.message.startsWith("The statement writes");

/** @type {(error: {status?: number}) => boolean} Whether the node wants another user or password. */
export const needsLogOn = ({ status }) => status === 401 || (status === 403 && isLoggedOn());

/** @type {(error: {status?: number}) => boolean} A database in which the user has no role does not exist either. */
export const lacksDatabase = ({ status }) => status === 404;

/** Runs one of the page's own statements, which only read. The node's statistics sum them up in one row. */
export const read = (statement, parameters = {}, { asOf, database, signal } = {}) =>
  ask("query", { statement, parameters: JSON.stringify(parameters), as_of: asOf, background: true }, signal, database);

/** @type {(ms: number, signal?: AbortSignal) => Promise<void>} The signal ends the pause early. */
export const pause = (ms, signal) => new Promise((resolve) => {
  if (signal?.aborted) resolve();
  signal?.addEventListener("abort", () => resolve());
  setTimeout(resolve, ms);
});
