// The form that asks for a user and a password.

import { logOn } from "./api.js";
import { byId, fill } from "./dom.js";

const form = byId("log-on");

/** @type {() => boolean} */
export const isAsking = () => !form.hidden;

/** @type {(notice: string, user: string) => void} The notice says why the last logon has ended, if there was one. */
export function showLogOn(notice, user) {
  fill("log-on-notice", notice);
  fill("log-on-problem");
  form.hidden = false;
  byId("user").value = user;
  byId(user ? "password" : "user").focus();
}

/** @type {(error: {status: number, message: string}) => void} */
export function refuseLogOn({ status, message }) {
  fill("log-on-problem", status === 401 ? "The user's name or the password is wrong." : message);
  byId("password").focus();
}

/** @type {() => string} Returns the name that was given. */
export function hideLogOn() {
  const user = form.dataset.user ?? "";
  delete form.dataset.user;
  form.reset();
  form.hidden = true;
  fill("log-on-notice");
  return user;
}

/** @type {(attempt: () => void) => void} */
export function onLogOn(attempt) {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    form.dataset.user = byId("user").value;
    logOn(byId("user").value, byId("password").value);
    byId("password").value = "";
    fill("log-on-problem");
    attempt();
  });
}
