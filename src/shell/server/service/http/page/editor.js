// The statement editor: a transparent text area over its highlighted copy, with completion and history.

import { isLoggedOn } from "./api.js";
import { offers } from "./completion.js";
import { tokens } from "./cypher.js";
import { button, byId, html, set } from "./dom.js";

const HISTORY_MAX = 50;
/** Longer statements are neither highlighted nor stored. */
const LENGTH_MAX = 20_000;
const LISTED_LENGTH_MAX = 1000;

const [input, copy, list] = ["statement", "highlighted", "completions"].map(byId);
let offered = { start: 0, words: [] };
let chosen = 0;
/** @type {string[] | undefined} Newest first: what has run, and what was typed and then replaced. Undefined until it is loaded. */
let history;
/** The editor has typed text that has not run. */
let isDraft = false;
/** @type {string | undefined} The draft that the page has replaced last. The browser cannot undo that. */
let replaced;

/** @type {(text: string) => void} A draft goes to the recent statements. */
export function setStatement(text) {
  shelveDraft();
  input.value = text;
  highlight();
  closeList();
}

/** @type {() => void} */
function shelveDraft() {
  if (isDraft && input.value.trim()) addToHistory((replaced = input.value));
  isDraft = false;
}

/** @type {() => void} Forgets all that is in memory. The browser has stored nothing of a user who has logged on. */
export function clearEditor() {
  [isDraft, replaced, history] = [false, undefined, undefined];
  setStatement("");
  for (const element of [list, byId("recent")]) element.replaceChildren();
}

function highlight() {
  const span = ({ kind, text }) => (["blank", "symbol", "name"].includes(kind) ? text : html("span", { class: kind }, text));
  copy.replaceChildren(...(input.value.length > LENGTH_MAX ? [input.value] : tokens(input.value).map(span)), "\n");
  copy.scrollTop = input.scrollTop;
}

function closeList() {
  list.hidden = true;
  input.removeAttribute("aria-activedescendant");
}

function openList(isAsked) {
  if (input.value.length > LENGTH_MAX) return closeList();
  offered = offers(input.value.slice(0, input.selectionStart), byId("parameters").value, isAsked);
  if (!offered.words.length) return closeList();
  list.replaceChildren(...offered.words.map((word, nth) => html("li", { role: "option", id: `completion-${nth}` }, word)));
  list.hidden = false;
  const [caret, frame] = [boxAt(offered.start), byId("editor").getBoundingClientRect()];
  list.style.left = `${Math.max(0, Math.min(caret.left - frame.left - 10, frame.width - list.offsetWidth))}px`;
  list.style.top = `${caret.bottom - frame.top + 4}px`;
  choose(0);
}

/** Where a character of the statement is on the screen. */
function boxAt(offset) {
  const [walker, range] = [document.createTreeWalker(copy, NodeFilter.SHOW_TEXT), document.createRange()];
  for (let rest = offset; walker.nextNode(); rest -= walker.currentNode.length) {
    if (rest >= walker.currentNode.length) continue;
    range.setStart(walker.currentNode, rest);
    range.setEnd(walker.currentNode, rest + 1);
    break;
  }
  return range.getBoundingClientRect();
}

function choose(nth) {
  chosen = (nth + offered.words.length) % offered.words.length;
  for (const [place, item] of [...list.children].entries()) item.ariaSelected = place === chosen;
  input.setAttribute("aria-activedescendant", `completion-${chosen}`);
}

function accept() {
  input.setSelectionRange(offered.start, input.selectionEnd);
  // Unlike an assignment, this can be undone.
  document.execCommand("insertText", false, offered.words[chosen]);
  closeList();
}

/** @type {(statement: string) => boolean} */
const hasPassword = (statement) => /password/i.test(statement);

/** @type {(statement: string) => void} Notes that a statement runs. */
export function remember(statement) {
  loadHistory();
  if (statement === input.value) isDraft = false;
  if (hasPassword(statement)) setHistory(history.filter((earlier) => earlier !== statement));
  else addToHistory(statement);
}

/** @type {(statement: string) => void} */
function addToHistory(statement) {
  loadHistory();
  setHistory([statement, ...history.filter((earlier) => earlier !== statement)].slice(0, HISTORY_MAX));
}

/** A user's statements stay in memory, like the password. */
export function loadHistory() {
  try {
    history ??= isLoggedOn() ? [] : JSON.parse(localStorage.history ?? "[]").map(String);
  } catch {
    history = [];
  }
  showHistory();
}

function setHistory(statements) {
  history = statements;
  const stored = statements.filter((statement) => statement.length <= LENGTH_MAX && !hasPassword(statement));
  try {
    if (!statements.length) localStorage.removeItem("history");
    else if (!isLoggedOn()) localStorage.history = JSON.stringify(stored);
  } catch {
    // The browser stores nothing: the history lasts as long as the page.
  }
  showHistory();
}

function showHistory() {
  const entry = (statement) => {
    const element = button(statement.slice(0, LISTED_LENGTH_MAX), () => {
      setStatement(statement);
      input.focus();
    });
    return html("li", {}, set(element, { class: "link", title: element.textContent }));
  };
  byId("recent").replaceChildren(...history.map(entry));
}

function recall(step) {
  shelveDraft();
  const statement = history?.[history.indexOf(input.value) + step];
  if (statement !== undefined) setStatement(statement);
}

/** @type {() => void} */
function restoreDraft() {
  setStatement(replaced);
  [isDraft, replaced] = [true, undefined];
}

/** What a key does, if the editor takes it. */
function actionOf({ key, ctrlKey, metaKey, shiftKey }) {
  const step = { ArrowUp: -1, ArrowDown: 1 }[key];
  if ((ctrlKey || metaKey) && key === "z") return !isDraft && replaced !== undefined && restoreDraft;
  if (ctrlKey || metaKey) return step ? () => recall(-step) : key === " " && (() => openList(true));
  if (list.hidden || shiftKey) return undefined;
  return step ? () => choose(chosen + step) : { Tab: accept, Escape: closeList }[key];
}

input.addEventListener("keydown", (event) => {
  const action = !event.isComposing && actionOf(event);
  if (action) {
    event.preventDefault();
    event.stopPropagation();
    action();
  } else if (["Enter", "ArrowLeft", "ArrowRight", "Home", "End"].includes(event.key)) {
    closeList();
  }
});
input.addEventListener("input", ({ inputType, data }) => {
  [isDraft, replaced] = [true, undefined];
  highlight();
  if (inputType === "insertText" && data?.length === 1) openList(false);
  else closeList();
});
input.addEventListener("scroll", () => (copy.scrollTop = input.scrollTop));
for (const type of ["blur", "pointerdown"]) input.addEventListener(type, closeList);
list.addEventListener("pointerdown", (event) => {
  // The text area keeps the focus.
  event.preventDefault();
  if (!event.target.matches("li")) return;
  choose([...list.children].indexOf(event.target));
  accept();
});
byId("forget").addEventListener("click", () => setHistory([]));
highlight();
