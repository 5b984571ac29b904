// The words that fit at the editor's caret.

import { KEYWORDS, identifier, tokens } from "./cypher.js";

const OFFERS_MAX = 8;

/** Filled by the overview. */
export const names = { labels: [], types: [], properties: [], functions: [], procedures: [] };

/** Returns where the unfinished word starts, and what it may become. `parameters` is the text of their map. */
export function offers(before, parameters, isAsked) {
  const all = tokens(before);
  const last = all.at(-1);
  if (["string", "comment", "numeral"].includes(last?.kind)) return { start: 0, words: [] };
  const start = !last || ["blank", "symbol"].includes(last.kind) ? before.length : last.start;
  const earlier = all.filter((token) => token.start < start && token.kind !== "blank");
  const matching = (from, words) => {
    const typed = before.slice(from).replace("`", "").toLowerCase();
    const fitting = words.filter((word) => word.replace("`", "").toLowerCase().startsWith(typed) && word !== before.slice(from));
    return { start: from, words: [...new Set(fitting)].slice(0, OFFERS_MAX) };
  };

  const procedure = /\bCALL\s+([\w.]*)$/i.exec(before.slice(-200));
  if (procedure) return matching(before.length - procedure[1].length, names.procedures.map((name) => `${name}(`));
  if (last?.kind === "parameter") {
    const keys = [...parameters.matchAll(/([\p{L}_][\p{L}\p{N}_]*)"?\s*:/gu)];
    return matching(start, keys.map(([, name]) => `$${name}`));
  }
  const { text: mark, bracket } = earlier.at(-1) ?? {};
  if ((mark === ":" && bracket !== "{") || (mark === "|" && before[start - 1] === "|")) {
    return matching(start, (bracket === "[" ? names.types : names.labels).map(identifier));
  }
  const isKey = mark === "{" || (mark === "," && bracket === "{");
  if (mark === "." || (isKey && start < before.length)) return matching(start, names.properties.map(identifier));
  // A single letter is usually a variable.
  if (before.length - start < 2 && !isAsked) return { start, words: [] };
  return matching(start, [...KEYWORDS, ...names.functions.map((name) => `${name}(`)]);
}
