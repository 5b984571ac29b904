// The history slider, and results from another time or database.

const assert = require("node:assert/strict");
const { tab, sees, count, shoot, eventually, open, run, runChecks, statement, writes, slider, click, drawn } = require("./browser.js");
const cluster = require("./cluster.js");

/** @type {() => Promise<string>} */
const note = () => tab.page.textContent("#time-note");
/** @type {(text: string) => unknown[][]} */
const query = (text) => JSON.parse(cluster.command("query", text, "--output=json")).rows;

/** @type {(text: string, summary: string) => Promise<void>} */
async function write(text, summary) {
  await writes().check();
  await run(text);
  await sees("#summary", summary);
  await writes().uncheck();
}

/** @type {(name: string) => Promise<void>} */
async function useNewDatabase(name) {
  cluster.command("query", `CREATE DATABASE ${name}`);
  await tab.page.getByLabel("Database").selectOption(name);
  await sees("#sample", "is empty");
}

runChecks({
  async "deleted data comes back by the commit that the slider names"() {
    cluster.startAlone();
    await open(`http://${cluster.addresses[0]}`);
    await click("Create a sample graph");
    await drawn(30, 50);
    await write("CREATE (:Invoice {no: 1})", "nodes created: 1");
    await write("MATCH (c:City {island: 'Kyushu'}) DETACH DELETE c", "nodes deleted: 6");
    await run("MATCH (n) RETURN n");
    await drawn(25, 38);
    const [, newest] = /^Now, after (commit:\S+) · .* · 18 deleted$/.exec(await note());
    await slider().press("ArrowLeft");
    await drawn(31, 50);
    const [, commit] = /^Before (commit:\S+) · .* · 18 deleted$/.exec(await note());
    assert.equal(commit, newest);
    await shoot("before-a-deletion");
    await click("Revert…");
    assert.equal(await statement().inputValue(), `CALL db.revert('${commit}')`);
    await drawn(25, 38);
    await write(await statement().inputValue(), "18 rows");
    await run("MATCH (n) RETURN n");
    await drawn(31, 50);
    await sees("#labels", "City24Invoice1");
  },

  async "another client's commits appear, and the stop that is shown stays"() {
    await slider().press("ArrowLeft");
    await drawn(25, 38);
    const [before, stops] = [await note(), Number(await slider().getAttribute("max"))];
    cluster.command("query", "UNWIND range(1, 3) AS i CREATE (:Passing {i: i})");
    cluster.command("query", "MATCH (p:Passing) DELETE p");
    await eventually(async () => assert.equal(Number(await slider().getAttribute("max")), stops + 2));
    assert.equal(await note(), before);
    await slider().press("ArrowRight");
    await sees("#time-note", /^Before .* 3 created$/);
    await click("One commit later");
    await sees("#time-note", /^Before .* 3 deleted$/);
    await drawn(34, 50);
    await click("One commit later");
    await sees("#time-note", /^Now, after .* 3 deleted$/);
  },

  async "a statement with AS OF or USE is drawn and expanded in its own time and database"(page) {
    const [[then]] = query("CALL db.timestamp() YIELD timestamp RETURN toString(timestamp)");
    cluster.command("query", "MATCH (a:Lake {name: 'Biwa'}), (b:Lake {name: 'Shikotsu'}) CREATE (a)-[:LATER]->(b)");
    cluster.command("query", "MATCH (:Lake)-[r:NEAR]->() DELETE r");
    await slider().press("Home");
    await run(`AS OF ${then} MATCH (n:Lake) RETURN n`);
    await sees("#source", /^as of \d{4}-/);
    assert.match(await note(), /^Now/);
    await drawn(2, 0);
    await page.locator(".vertex").first().dblclick();
    await drawn(4, 3);

    cluster.command("query", "CREATE DATABASE acme; USE acme CREATE (:Order)-[:OF]->(:Order)-[:BY]->(:Customer)");
    await run("USE acme MATCH (n:Order) RETURN n");
    await sees("#source", /^in acme$/);
    await drawn(2, 1);
    await shoot("another-database");
    for (const key of ["ArrowRight", "Enter", "ArrowRight", "Enter"]) await page.locator("#canvas").press(key);
    await drawn(3, 2);
    await slider().press("Home");
    await sees("#summary", "Run a read");
    await run("USE acme MATCH (n:Order) RETURN n");
    await sees("#failure", "past of the selected database");
  },

  async "an emptied database does not call its past empty"(page) {
    await useNewDatabase("emptied");
    cluster.command("query", "USE emptied CREATE (:Gone)");
    await sees("#labels", "Gone1");
    await write("MATCH (n) DELETE n", "nodes deleted: 1");
    await sees("#sample", "is empty");
    await run("MATCH (n) RETURN n");
    await sees("#summary", /^0 rows/);
    await slider().press("ArrowLeft");
    await drawn(1, 0);
    assert(await page.locator("#sample").isHidden());
    const past = await page.getAttribute("#time-note", "title");
    await click("Back to now");
    await sees("#sample", "is empty");
    await run(`${past} MATCH (n) RETURN n`);
    await drawn(1, 0);
    assert(await page.locator("#sample").isHidden());
  },

  async "an erasure by another client leaves the slider and the past that is shown"(page) {
    await useNewDatabase("people");
    for (const name of ["Ann", "Erika", "Ben"]) cluster.command("query", `USE people CREATE (:Person {name: '${name}'})`);
    cluster.command("query", "USE people MATCH (p:Person) SET p.seen = true");
    await sees("#time-note", /^Now, after .* 3 updated$/);
    await run("MATCH (p:Person) RETURN p.name ORDER BY p.name");
    await slider().press("ArrowLeft");
    await sees("#time-note", /^Before .* 3 updated$/);
    await sees("#rows", /AnnBenErika$/);
    cluster.command("query", "USE people MATCH (p:Person {name: 'Erika'}) CALL db.erase(p) YIELD nodes RETURN nodes");
    await sees("#time-note", /^Before .* 2 updated · without what was erased since$/);
    await sees("#rows", /AnnBen$/);
    await shoot("after-an-erasure");
    await slider().press("Home");
    for (const [changes, names] of [["1 created", ""], ["1 created", "Ann"], ["2 updated", "AnnBen"], ["1 erased", "AnnBen"]]) {
      await sees("#time-note", new RegExp(`^Before commit:.* ${changes}`));
      await sees("#rows", new RegExp(`^p.name${names}$`));
      assert.equal(await page.locator("#revert").isHidden(), changes === "1 erased");
      await slider().press("ArrowRight");
    }
    await sees("#time-note", /^Now/);
    assert.doesNotMatch(await page.textContent("#result"), /Erika/);
  },

  async "the commits after a large write are named, and each of a long history can be reached"(page) {
    await useNewDatabase("long");
    cluster.command("query", "USE long UNWIND range(1, 6000) AS i CREATE (:Bulk)");
    cluster.command("query", "USE long CREATE (:Small)");
    await page.reload();
    await sees("#time-note", /^Now, after commit:.* 1 created$/);
    await slider().press("Home");
    await sees("#time-note", /^Before commit:.* 6,000 created$/);
    await click("Back to now");

    for (let i = 0; i < 3; i++) cluster.command("query", `USE long CREATE (:Early {i: ${i}})`);
    cluster.command("query", "USE long UNWIND range(1, 210) AS i CALL (i) { MATCH (n:Small) SET n.i = i } IN TRANSACTIONS OF 1 ROW");
    cluster.command("query", "USE long MATCH (n:Small) DELETE n");
    await sees("#time-note", /^Now, after commit:.* 1 deleted$/);
    const commits = query("USE long CALL db.changes() YIELD commit RETURN DISTINCT commit").flat();
    assert(Number(await slider().getAttribute("max")) !== commits.length, "the early stops are spread over time");
    await slider().press("Home");
    for (const [button, places] of [["later", [1, 2, 3, 4, 5]], ["earlier", [4, 3, 2, 1, 0]]]) {
      for (const place of places) {
        await click(`One commit ${button}`);
        await sees("#time-note", `Before ${commits[place]} `);
      }
    }
    await slider().fill("100");
    await sees("#time-note", /^Before commit:.* 1 (cre|upd)ated$/);
    const [timestamp] = /\d+/.exec(await page.getAttribute("#time-note", "title"));
    const [[next]] = query(`USE long CALL db.changes(${timestamp}) YIELD commit RETURN commit LIMIT 1`);
    assert((await note()).includes(`${next} `));
  },

  async "commits that share a timestamp are offered one by one, also on a phone"(page) {
    await useNewDatabase("shared");
    const sharing = "USE shared CALL db.changes() YIELD timestamp, commit WITH timestamp, collect(commit) AS all WHERE size(all) > 1 RETURN timestamp, all";
    // Single writes share a timestamp until their partition's clock moves.
    const [[timestamp, commits]] = await eventually(() => {
      for (let i = 0; i < 4; i++) cluster.command("node", "create", `name=${process.hrtime.bigint()}`, "--database=shared");
      const found = query(sharing);
      assert(found.length);
      return found;
    });
    await page.setViewportSize({ width: 390, height: 800 });
    await page.reload();
    await slider().press("Home");
    while ((await page.getAttribute("#time-note", "title")) !== `AS OF ${timestamp}`) await slider().press("ArrowRight");
    await sees("#time-note", `Before ${commits.length} commits`);
    assert.equal(await count("#sharers option"), commits.length);
    await page.getByLabel("Commit", { exact: true }).selectOption(`${commits[1]} · 1 created`);
    assert.equal(await page.evaluate(() => document.querySelector("main").scrollWidth), 390);
    await shoot("shared-timestamp-phone");
    await click("Revert…");
    assert.equal(await statement().inputValue(), `CALL db.revert('${commits[1]}')`);
  },
});
