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

let database = new URLSearchParams(location.search).get("database");

/** Chooses the database of all further requests. Without a name the node chooses. */
export function useDatabase(name) {
  database = name;
  history.replaceState(null, "", `${name && name !== "neo4j" ? `?database=${name}` : location.pathname}${location.hash}`);
}

/** Throws an error with a `status` where the node refuses, and one without where it does not answer. */
export async function ask(what, body, signal) {
  const headers = { "content-type": "application/json", ...credentials, ...(database && { "kotoba-database": encodeURIComponent(database) }) };
  const response = await fetch(`/page/${what}`, { method: "POST", headers, body: JSON.stringify(body), signal });
  if (!response.ok) throw Object.assign(new Error((await response.text()).trim()), { status: response.status });
  return response.json();
}

/** Whether the node refused a statement because it writes. Nothing was changed. */
export const isRefusedWrite = (error) => error.status === 422 && error.message.startsWith("The statement writes");

/** Runs a statement that only reads. */
export const read = (statement, parameters = {}, { asOf, signal } = {}) =>
  ask("query", { statement, parameters: JSON.stringify(parameters), as_of: asOf }, signal);
