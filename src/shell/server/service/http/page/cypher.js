// What the editor knows of Cypher: its tokens and keywords.

export const KEYWORDS = `ALL AND AS ASC BY CALL CASE CONSTRAINT CONSTRAINTS CONTAINS CREATE CSV DELETE DESC DETACH DISTINCT DROP ELSE END
  ENDS EXISTS EXPLAIN FALSE FOR FOREACH FROM FULLTEXT HEADERS IF IN INDEX INDEXES IS LIMIT LOAD MATCH MERGE NOT NULL OF ON OPTIONAL OR
  ORDER PROFILE REMOVE REQUIRE RETURN SET SHOW SKIP STARTS TERMINATE THEN TRANSACTIONS TRUE UNION UNIQUE UNWIND VECTOR WHEN WHERE WITH
  XOR YIELD`.split(/\s+/);

/** Strings and comments may be unfinished. */
const TOKEN = new RegExp(
  [
    /(?<comment>\/\/[^\n]*|\/\*[^]*?(?:\*\/|$))/,
    /(?<string>'(?:[^'\\]|\\[^]?)*'?|"(?:[^"\\]|\\[^]?)*"?)/,
    /(?<parameter>\$[\p{L}\p{N}_]*)/u,
    /(?<name>`[^`]*`?|[\p{L}_][\p{L}\p{N}_]*)/u,
    /(?<numeral>\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)/,
    /(?<blank>\s+)/,
    /(?<symbol>[^])/,
  ].map(({ source }) => source).join("|"),
  "gu",
);

/** Each token has its `text`, its `kind`, its `start`, and the `bracket` that is open around it. */
export function tokens(statement) {
  const [found, brackets] = [[], []];
  let previous;
  for (const match of statement.matchAll(TOKEN)) {
    const [text, start] = [match[0], match.index];
    const token = { text, start, kind: Object.keys(match.groups).find((kind) => match.groups[kind] !== undefined), bracket: brackets.at(-1) };
    if (token.kind === "name") token.kind = kindOfName(token, previous, statement[start + text.length]);
    if (token.kind === "symbol" && "([{".includes(text)) brackets.push(text);
    if (token.kind === "symbol" && ")]}".includes(text)) brackets.pop();
    if (!["blank", "comment"].includes(token.kind)) previous = token;
    found.push(token);
  }
  return found;
}

function kindOfName({ text, bracket }, previous, next) {
  if (previous?.text === ".") return next === "(" ? "function" : "property";
  if (previous?.text === ":" && bracket !== "{") return "label";
  if (bracket === "{" && next === ":") return "property";
  if (KEYWORDS.includes(text.toUpperCase())) return "keyword";
  return next === "(" ? "function" : "name";
}

/** A label, type or property key as a statement must write it. */
export const identifier = (name) => (/^[A-Za-z_]\w*$/.test(name) ? name : `\`${name.replaceAll("`", "``")}\``);
