// Splits the editor's text into statements, and says where in it one has failed.

import { tokens } from "./cypher.js";

/** @typedef {{text: string, line: number, column: number}} Statement Its position in the script counts characters from 1. */

/**
 * Leaves out empty statements, and the comments between statements.
 * @param {string} script
 * @returns {Statement[]}
 */
export function splitScript(script) {
  const statements = [];
  let [line, column] = [1, 1];
  let current;
  for (const { kind, text } of tokens(script)) {
    // An unfinished comment hides the rest of the script, so the node must report it.
    const isBlank = kind === "blank" || (kind === "comment" && (text.startsWith("//") || text.endsWith("*/")));
    if (text === ";") current = undefined;
    else if (current) current.text += text;
    else if (!isBlank) statements.push((current = { text, line, column }));
    for (const character of text) [line, column] = character === "\n" ? [line + 1, 1] : [line, column + 1];
  }
  return statements;
}

/**
 * Turns an error's position in its statement into the position in the script.
 * @param {string} message
 * @param {Statement} statement
 * @returns {string}
 */
export const relocate = (message, statement) =>
  message.replace(/\(line (\d+), column (\d+)\)$/m, (_, line, column) =>
    `(line ${statement.line + Number(line) - 1}, column ${Number(column) + (line === "1" ? statement.column - 1 : 0)})`);

/**
 * @param {Statement[]} statements
 * @param {number} done How many have succeeded.
 * @returns {string} The line above the error. A single statement has none.
 */
export function stoppedAt(statements, done) {
  if (statements.length === 1) return "";
  const earlier = done ? " Earlier statements are not rolled back." : "";
  return `Stopped at statement ${done + 1} of ${statements.length}, on line ${statements[done].line}.${earlier}\n`;
}
