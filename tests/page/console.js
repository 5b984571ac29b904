// The console as a person uses it, on graphs of 20, 200 and 2,000 nodes.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { tab, sees, count, shoot, goTo, press, eventually, open, run, runChecks, statement, writes, slider, drawn, download } = require("./browser.js");
const cluster = require("./cluster.js");

const MARKUP = "<img src=x onerror=alert(1)>";
const TEAM = `
  UNWIND ['Kyoto', 'Oslo', 'Lima'] AS name CREATE (:City {name: name});
  UNWIND ['Acme', 'Globex'] AS name CREATE (:Company {name: name});
  WITH ['Ann', 'Ben', 'Chie', 'Dag', 'Eva', 'Femi', 'Gus', 'Hana', 'Ines', 'Jun', 'Kofi', 'Lena', 'Mio', 'Nils', 'Omar'] AS names
  UNWIND range(0, 14) AS i MATCH (c:City {name: ['Kyoto', 'Oslo', 'Lima'][i % 3]})
  CREATE (:Person {name: names[i], id: i, born: date({year: 1970 + 2 * i, month: i % 12 + 1, day: 3})})-[:LIVES_IN]->(c);
  MATCH (p:Person), (c:Company) WHERE p.id < 8 AND c.name = ['Acme', 'Globex'][p.id % 2] CREATE (p)-[:WORKS_AT]->(c);
  MATCH (a:Person), (b:Person) WHERE a.id >= 10 AND b.id = a.id - 4 CREATE (a)-[:KNOWS {since: 2000 + a.id}]->(b)`;
const SCHEMA = "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.name IS UNIQUE; CREATE INDEX FOR (p:Person) ON (p.born)";

const scale = async () => Number(/scale\((.*)\)/.exec(await tab.page.locator("#canvas > g").getAttribute("transform"))[1]);
const captions = () => tab.page.locator("#canvas > g > g:last-child text.shown").allTextContents();
const fills = () => tab.page.locator(".vertex").evaluateAll((all) => all.map((vertex) => getComputedStyle(vertex).fill));
const radii = () => tab.page.locator(".vertex").evaluateAll((all) => all.map((vertex) => vertex.r.baseVal.value));
const backToNow = () => tab.page.getByRole("button", { name: "Back to now" }).click();

/** A tab in the text presses that key. */
async function type(text) {
  for (const part of text.split(/(\t)/)) await (part === "\t" ? press("Tab") : tab.page.keyboard.type(part));
}

async function vertex(caption) {
  const all = await tab.page.locator("#canvas > g > g:last-child text").allTextContents();
  return tab.page.locator(".vertex").nth(all.indexOf(caption));
}

/** Groups of twenty around a hub, and each hub linked to an earlier one. */
function load(label, nodes) {
  const ids = [...Array(nodes).keys()];
  const line = (id) => JSON.stringify({ node: `${label}${id}`, labels: [id % 20 ? label : `${label}Hub`, "Sample"], properties: { name: `${label} ${id}`, size: nodes } });
  const link = (from, to) => JSON.stringify({ edge: "LINKS", from: `${label}${from}`, to: `${label}${to}` });
  const links = ids.slice(1).map((id) => link(id, id % 20 ? id - (id % 20) : 20 * Math.floor(id / 70)));
  const more = ids.filter((id) => id % 20 > 14).map((id) => link(id, id - 3));
  fs.writeFileSync(`${cluster.directory}/graph.jsonl`, [...ids.map(line), ...links, ...more].join("\n"));
  cluster.command("import", "graph.jsonl");
  return links.length + more.length;
}

runChecks({
  async "an empty graph says what to do, and the overview follows a refresh"() {
    for (const node of [0, 1, 2]) cluster.start(node);
    await open(`http://${cluster.addresses[0]}`);
    await sees("#state", /^serving/);
    await sees("#welcome", "import");
    for (const script of [TEAM, SCHEMA]) cluster.command("query", script);
    await tab.page.getByRole("button", { name: "Refresh" }).click();
    await sees("#labels", "City3Company2Person15");
    await sees("#types", "KNOWS5");
    await sees("#indexes", ":Person(born)range index:Person(name)uniqueness constraint");
  },

  async "20 nodes: captions, relationships between them, properties, zoom and drag"(page) {
    await run("MATCH (n) RETURN n");
    await drawn(20, 28);
    await eventually(async () => assert.equal((await captions()).length, 20));
    await (await vertex("Kofi")).click();
    await sees("#panel", 'borndate("1990-11-03")id10name"Kofi"');
    await shoot("20-nodes");
    const fitted = await scale();
    await page.mouse.wheel(0, -200);
    await eventually(async () => assert((await scale()) > 1.5 * fitted));
    await press("0");
    assert.equal(await scale(), fitted);
    const ann = await vertex("Ann");
    await ann.dragTo(page.locator("#canvas"), { targetPosition: { x: 30, y: 30 } });
    assert((await ann.boundingBox()).x - (await page.locator("#canvas").boundingBox()).x < 30);
    await press("Escape");
    await page.getByLabel("Caption of Person").selectOption("id");
    assert((await captions()).includes("14"));
    await page.getByLabel("Caption of Person").selectOption("");
  },

  async "a node is expanded and hidden, by pointer and by keyboard"(page) {
    await page.getByRole("button", { name: /^Company/ }).click();
    await drawn(2, 0);
    await (await vertex("Acme")).dblclick();
    await drawn(6, 4);
    await press("Delete");
    await drawn(1, 0);
    await press("ArrowRight", "Enter");
    await drawn(5, 4);
  },

  async "the editor highlights, completes, takes parameters and recalls"(page) {
    await statement().fill("");
    await type("mat\t (p:Pe\t)-[:K\t]->() WHERE p.na\t = $w");
    assert.equal(await statement().inputValue(), "MATCH (p:Person)-[:KNOWS]->() WHERE p.name = $w");
    assert.deepEqual(await page.locator("#highlighted :is(.keyword, .label)").allTextContents(), ["MATCH", "Person", "KNOWS", "WHERE"]);
    await page.getByLabel("Parameters").fill("{who: 'Kofi'}");
    await statement().focus();
    await type("h\t RETURN p.b");
    await sees("#completions", "born");
    await shoot("completion");
    await press("Tab", "Control+Enter");
    await sees("#rows", "1990-11-03");
    await press("Control+ArrowUp");
    assert.equal(await statement().inputValue(), "MATCH (n:Company) RETURN n LIMIT 100");
    await page.reload();
    await sees("#recent", "$who RETURN p.born");
  },

  async "a plan is a tree"() {
    await run("PROFILE MATCH (p:Person)-[:LIVES_IN]->(c) WHERE EXISTS { (p)-[:KNOWS]->() } RETURN c.name, count(*) ORDER BY c.name");
    await sees("#plan li li .operator", "rows");
    await shoot("plan");
  },

  async "the slider shows the graph before a deletion"(page) {
    cluster.command("query", "MATCH (c:Company) DETACH DELETE c");
    await run("MATCH (n) RETURN n");
    await drawn(18, 20);
    await sees("#time-note", /^Now, after commit:.* 10 deleted$/);
    await page.getByLabel("History").press("ArrowLeft");
    await drawn(20, 28);
    await sees("#time-note", /^Before commit:\S+ · \d{4}-.* · 10 deleted$/);
    await shoot("history");
    await press("Home");
    await drawn(0, 0);
    await backToNow();
    await drawn(18, 20);
  },

  async "with writes allowed, a read stays in the past and a write there is refused"() {
    await writes().check();
    await slider().press("Home");
    await run("MATCH (n) RETURN count(n) AS nodes");
    await sees("#rows", /^nodes0$/);
    await run("CREATE (:Late)");
    await sees("#failure", "Back to now");
    await shoot("write-in-the-past");
    await backToNow();
    await run("MATCH (n) RETURN count(n) AS nodes");
    await sees("#rows", /^nodes18$/);
    await writes().uncheck();
  },

  async "a write's result is never shown as the past"(page) {
    await writes().check();
    await run("MATCH (c:City) SET c.seen = true RETURN count(c) AS cities");
    await sees("#rows", "cities3");
    await slider().press("Home");
    await sees("#summary", "Run a read");
    assert.equal(await page.textContent("#rows"), "");
    await backToNow();
    await run("CALL apoc.util.sleep(2000) MATCH (c:City) REMOVE c.seen RETURN count(c) AS cities");
    await slider().press("Home");
    await sees("#rows", "cities3");
    assert.match(await page.textContent("#time-note"), /^Now/);
    await writes().uncheck();
  },

  async "an aggregate over the empty past has a row, unless it has a grouping key"() {
    await slider().press("Home");
    await run("RETURN COUNT { (n) } AS nodes, COUNT { ()-->() } AS rels");
    await sees("#rows", /^nodesrels00$/);
    await run("MATCH (n) RETURN count(n) AS nodes, COUNT { ()-->() } AS key");
    await sees("#rows", /^nodeskey$/);
    await backToNow();
    await sees("#rows", /^nodeskey1820$/);
  },

  async "an erasure happens once, and a revert takes the commit of a stop"(page) {
    const drafts = async (count) => {
      await run("MATCH (d:Draft) RETURN count(d) AS drafts");
      await sees("#rows", new RegExp(`^drafts${count}$`));
    };
    const erase = "MATCH (d:Draft) WITH d LIMIT 1 CALL db.erase(d) YIELD nodes";
    cluster.command("query", "UNWIND range(1, 3) AS i CREATE (:Draft {i: i})");
    await run(`${erase} RETURN nodes`);
    await sees("#failure", "Allow writes");
    await writes().check();
    await run(`${erase} CREATE (:Audit)`);
    await sees("#failure", "may not write");
    await run(`${erase} RETURN nodes`);
    await sees("#rows", /^nodes1$/);
    await slider().press("Home");
    await sees("#summary", "Run a read");
    await backToNow();
    await drafts(2);
    await eventually(async () => {
      await slider().press("End");
      await press("ArrowLeft", "ArrowLeft");
      assert.match(await page.textContent("#time-note"), /^Before commit:.* · 2 created/);
    });
    const [commit] = /commit:\S+/.exec(await page.textContent("#time-note"));
    await shoot("commit-of-a-stop");
    await backToNow();
    await run(`CALL db.revert('${commit}') YIELD operation RETURN count(*) AS reverted`);
    await sees("#rows", /^reverted2$/);
    await drafts(0);
    await writes().uncheck();
  },

  async "only a cancelled write may have been committed"(page) {
    await writes().check();
    await run("CALL apoc.util.sleep(20000)");
    await press("Escape");
    await sees("#failure", /^Cancelled\.$/);
    const sent = page.waitForRequest((request) => request.postDataJSON()?.writes);
    await run("CALL apoc.util.sleep(20000) CREATE (:Late)");
    await sent;
    await press("Escape");
    await sees("#failure", "may have been committed");
    await writes().uncheck();
  },

  async "a mistake in the parameters is told in terms of what was typed"(page) {
    const mistakes = [
      ["{a:", /ends too early/],
      ["a: 1", /in braces/],
      ["  {a 1}", /Expected :, found 1 \(column 6\)$/],
      ["{a: 1} x", /Expected the end, found x \(column 8\)$/],
      ['{"a": 1,}', /JSON.*column 9/],
    ];
    for (const [typed, message] of mistakes) {
      await page.getByLabel("Parameters").fill(typed);
      await run("RETURN $a");
      await sees("#failure", message);
    }
    await page.getByLabel("Parameters").fill("");
  },

  async "a command of Neo4j Browser gets a hint"() {
    for (const [command, hint] of [[":help", "Ctrl+Enter"], ["// all\n:SCHEMA", "overview lists"], [":param x => 1", "Parameters box"]]) {
      await run(command);
      await sees("#failure", hint);
    }
    await shoot("command");
  },

  async "the graph stays in view when the window shrinks"(page) {
    const isWhole = () => page.locator("#canvas").evaluate((canvas) => {
      const frame = canvas.getBoundingClientRect();
      const boxes = [...canvas.querySelectorAll(".vertex")].map((vertex) => vertex.getBoundingClientRect());
      return boxes.every(({ left, top, right, bottom }) => left >= frame.left && top >= frame.top && right <= frame.right && bottom <= Math.min(frame.bottom, innerHeight));
    });
    await run("MATCH (n) RETURN n");
    await drawn(18, 20);
    const fitted = await scale();
    for (const isZoomed of [false, true]) {
      if (isZoomed) await page.getByLabel("Zoom out").click();
      await page.setViewportSize({ width: 900, height: 500 });
      await eventually(async () => assert(await isWhole()));
      await shoot("small-window");
      await page.setViewportSize({ width: 1400, height: 800 });
      await eventually(async () => assert.equal(await scale(), fitted));
    }
  },

  async "a label keeps its colour when another is created"(page) {
    const colour = () => page.getByRole("button", { name: /^Person/ }).evaluate((chip) => getComputedStyle(chip).backgroundColor);
    await page.reload();
    const before = await colour();
    cluster.command("query", "CREATE (:Airport)");
    await page.reload();
    await sees("#labels", "Airport");
    assert.equal(await colour(), before);
  },

  async "the SVG download is well-formed whatever the captions hold"(page) {
    cluster.command("query", "CREATE (:Odd {name: 'a\\u0000\\u001b\\uffff😀'})");
    await run("MATCH (n:Odd) RETURN n");
    await drawn(1, 0);
    await eventually(async () => assert.equal((await captions()).length, 1));
    const parse = (text) => new DOMParser().parseFromString(text, "image/svg+xml").documentElement.textContent;
    const svg = await download("SVG");
    // The console's content security policy forbids DOMParser.
    const blank = await page.context().browser().newPage();
    assert.equal(await blank.evaluate(parse, svg), "a\uFFFD\uFFFD\uFFFD😀");
    await blank.close();
  },

  async "users' text stays text, in the page and in downloads"(page) {
    cluster.command("query", `CREATE (:\`${MARKUP}\` {name: '${MARKUP}', \`<b>\`: '=1+1'})`);
    await page.getByRole("button", { name: "Refresh" }).click();
    await page.getByRole("button", { name: MARKUP }).first().click();
    await drawn(1, 0);
    await page.locator(".vertex").click();
    await sees("#panel", `${MARKUP}ExpandHide<b>"=1+1"`);
    assert.equal(await count("main img, main b:not(.operator b, #partitions b)"), 0);
    assert.match(await download("SVG"), /^<svg xmlns=.*<circle .*>&lt;img src=x/s);
    await run("RETURN '=1+1' AS `@a`, 'x\"y;-z' AS b, -9007199254740993 AS c, null AS d");
    await sees("#rows", "=1+1");
    assert.equal(await download("CSV"), `\uFEFF"'@a","b","c","d"\r\n"'=1+1","x""y;'-z",-9007199254740993,\r\n`);
    assert.equal(await download("JSON"), '{"columns":["@a","b","c","d"],"rows":[["=1+1","x\\"y;-z",-9007199254740993,null]]}\n');
  },

  async "200 and 2,000 nodes are drawn whole, with captions at every zoom"(page) {
    for (const [label, nodes] of [["Item", 200], ["Part", 2000]]) {
      const relationships = load(label, nodes);
      await page.getByRole("button", { name: "Refresh" }).click();
      await run(`MATCH (n:Sample {size: ${nodes}}) RETURN n`);
      await drawn(nodes, relationships);
      await eventually(async () => assert((await captions()).length >= 20));
      await page.waitForTimeout(500);
      await shoot(`${nodes}-nodes`);
      const before = await captions();
      while ((await scale()) < 0.8) await page.getByLabel("Zoom in").click();
      await eventually(async () => assert((await captions()).some((caption) => !before.includes(caption))));
      await shoot(`${nodes}-nodes-zoomed`);
    }
  },

  async "a running statement is listed and terminated"(page) {
    await run("CALL apoc.util.sleep(29000)");
    await goTo("Statements");
    await sees("#running", "apoc.util.sleep");
    await shoot("statements");
    await page.locator("#running tr", { hasText: "sleep" }).getByRole("button", { name: "Terminate" }).click();
    await goTo("Console");
    await sees("#failure", /terminated/i);
  },

  async "the console fits a dark screen and a phone"(page) {
    await page.emulateMedia({ colorScheme: "dark" });
    await page.getByRole("button", { name: /^LIVES_IN/ }).click();
    await drawn(18, 20);
    await shoot("console-dark");
    await page.setViewportSize({ width: 390, height: 800 });
    assert.equal(await page.evaluate(() => document.querySelector("main").scrollWidth), 390);
    await page.getByRole("button", { name: "Fit" }).click();
    await shoot("console-phone");
  },

  async "the selector switches to another database, also after a reload"(page) {
    await page.setViewportSize({ width: 1400, height: 800 });
    cluster.command("query", "CREATE DATABASE acme; USE acme CREATE (:Order {name: 'First'})-[:OF]->(:Customer {name: 'Ito'})");
    await page.getByLabel("Database").selectOption("acme");
    await page.getByRole("button", { name: /^OF/ }).click();
    await drawn(2, 1);
    await shoot("database");
    await page.reload();
    await page.getByRole("button", { name: /^Order/ }).waitFor();
    await page.getByLabel("Database").selectOption("neo4j");
    await page.getByRole("button", { name: /^LIVES_IN/ }).waitFor();
  },

  async "only an empty database offers the sample graph"(page) {
    const offer = page.getByRole("button", { name: "Create a sample graph" });
    await page.emulateMedia({ colorScheme: "light" });
    assert(await offer.isHidden());
    cluster.command("query", "CREATE DATABASE places");
    await page.getByLabel("Database").selectOption("places");
    await offer.waitFor();
    await shoot("empty");
    await writes().check();
    cluster.command("query", "USE places CREATE ()");
    await offer.click();
    await offer.waitFor({ state: "hidden" });
    await run("MATCH (n) DETACH DELETE n RETURN count(*) AS deleted");
    await sees("#rows", /^deleted1$/);
    await writes().uncheck();
    await offer.click();
    await drawn(30, 50);
    await sees("#labels", "City24Lake2Mountain4");
    assert(await offer.isHidden());
    assert.equal(await page.textContent("#notifications"), "");
    assert.equal(new Set(await fills()).size, 3);
    await shoot("sample");
    await page.getByLabel("Colour by").selectOption("island");
    await page.getByLabel("Size by").selectOption("latitude");
    assert.equal(new Set(await fills()).size, 4);
    await shoot("sample-by-island");
  },

  async "a script is split outside strings, comments and backticks"(page) {
    await writes().check();
    await page.getByLabel("Parameters").fill("{p: '!'}");
    await run([
      String.raw`CREATE (:Step {i: 1, text: 'a;\'//' + $p}); // it's;${"\u2028"} a comment`,
      String.raw`CREATE (:Step /* ; " */ {i: 2, text: "/*;\\"});;`,
      "MATCH (s:Step) RETURN s.text + $p AS `x;``'y` ORDER BY s.i; /* end; */",
    ].join("\n"));
    await sees("#rows", "x;`'ya;'//!!/*;\\!");
    await sees("#script-note", "3 statements completed");
    await page.getByLabel("Parameters").fill("");
    await slider().press("Home");
    await sees("#summary", /^0 rows/);
    await backToNow();
    await sees("#summary", /^2 rows/);
  },

  async "a script stops at its first error, or when it is cancelled"(page) {
    await run(`CREATE (:Kept {name: '${MARKUP}'});\n\nRETURN 1; MATCH (a RETURN a;\nCREATE (:Skipped)`);
    await sees("#failure", /^Stopped at statement 3 of 4, on line 3\.[^]*\(line 3, column 20\)/);
    await sees("#labels", "Kept1");
    await page.locator("#script-note").click();
    await sees("#steps", MARKUP);
    await shoot("script");
    for (const [script, message] of [
      ["RETURN 1; /* open; CREATE (:Skipped)", /statement 2 of 2[^]*no end/],
      ["CREATE (:Skipped);\n:rollback", /^Nothing was run/],
      ["; // nothing", /no statement/],
    ]) {
      await run(script);
      await sees("#failure", message);
    }
    await run("CREATE (:Kept); CALL apoc.util.sleep(20000); CREATE (:Skipped)");
    await sees("#summary", "statement 2 of 3");
    await press("Escape");
    await sees("#failure", /statement 2 of 3.*\sCancelled\.$/);
    await writes().uncheck();
    await run("RETURN 1; CREATE (:Skipped)");
    await sees("#failure", /statement 2 of 2[^]*Allow writes/);
    await run("MATCH (n:Skipped) RETURN count(n) AS skipped");
    await sees("#rows", /^skipped0$/);
  },

  async "nodes are coloured and sized by a property, with a legend"(page) {
    cluster.command("query", `USE places
      UNWIND [[0, 9223372036854775807, 1e-9], [1, 9223372036854775807, 0.5], [2, 9223372036854775806, 2.5], [3, '${MARKUP}', 0.0 / 0.0], [4, null, null]] AS row
      CREATE (:Scored {id: row[0], community: row[1], score: row[2], \`${MARKUP}\`: 1})`);
    await run("MATCH (n:Scored) RETURN n ORDER BY n.id");
    await drawn(5, 0);
    const classes = async () => (await fills()).map((fill, _, all) => all.indexOf(fill));
    await page.getByLabel("Colour by").selectOption("community");
    assert.deepEqual(await classes(), [0, 0, 2, 3, 4]);
    const entries = await page.locator("#colour-legend .chip").evaluateAll((all) => all.map((chip) => [chip.firstChild.data, getComputedStyle(chip, "::before").backgroundColor]));
    const [, first, second, text, none] = await fills();
    assert.deepEqual(Object.fromEntries(entries), { "9223372036854775807": first, "9223372036854775806": second, [`"${MARKUP}"`]: text, "no value": none });
    await page.getByLabel("Size by").selectOption(MARKUP);
    assert((await radii()).every((radius, _, all) => radius > 0 && radius === all[0]));
    assert.equal(await count("main img"), 0);
    await page.getByLabel("Size by").selectOption("score");
    const [low, middle, high, notANumber, missing] = await radii();
    assert(notANumber === missing && missing < low && low < middle && middle < high);
    await shoot("by-community");
    await page.getByLabel("Colour by").selectOption("score");
    assert.deepEqual(await classes(), [0, 1, 2, 3, 3]);
    await sees("#colour-legend", /2\.5no number2$/);
    assert((await download("SVG")).includes(`fill="${(await fills())[2]}"`));
    await page.emulateMedia({ colorScheme: "dark" });
    await shoot("by-score");
  },

  async "no two labels share a colour"() {
    await writes().check();
    await run(`${Array.from({ length: 30 }, (_, i) => `CREATE (:Kind${i} {kind: ${i}});`).join(" ")} MATCH (n) WHERE n.kind >= 0 RETURN n`);
    await drawn(30, 0);
    assert.equal(new Set(await fills()).size, 30);
    await shoot("30-labels");
  },
});
