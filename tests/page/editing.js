// Slips of the hand, limits and changes of the database: nothing is lost, repeated or mislabelled.

const assert = require("node:assert/strict");
const { tab, sees, count, shoot, goTo, press, eventually, open, run, runChecks, statement, writes, click, download } = require("./browser.js");
const cluster = require("./cluster.js");

/** @type {(text: string) => unknown[][]} */
const query = (text) => JSON.parse(cluster.command("query", text, "--output=json")).rows;
const database = () => tab.page.getByLabel("Database");

runChecks({
  async "a statement counts once among the costly ones, and the console's own reads are not listed"() {
    cluster.startAlone();
    await open(`http://${cluster.addresses[0]}`);
    await sees("#sample", "is empty");
    await writes().check();
    await run("CREATE (:Once {a_long_name_of_a_property: 1, another_long_name_of_a_property: 2})");
    await sees("#labels", "Once1");
    await goTo("Statements");
    await sees("#costly", "Once");
    assert.equal(await count("#costly tbody tr"), 1);
    const cell = (column) => tab.page.textContent(`#costly td[data-column="${column}"]`);
    assert.deepEqual([await cell("Calls"), await cell("Failures")], ["1", "0"]);
    await shoot("costly");
  },

  async "on a phone the statements' text is on the screen"(page) {
    await goTo("Console");
    await run("CALL apoc.util.sleep(29000)");
    await goTo("Statements");
    await page.setViewportSize({ width: 390, height: 800 });
    await sees("#running", "sleep");
    const edges = await page.locator("#activity-page td :is(code, button)").evaluateAll((all) => all.map((part) => part.getBoundingClientRect().right));
    assert(edges.length >= 3 && edges.every((right) => right <= 390), `${edges}`);
    await shoot("statements-phone");
    await click("Terminate");
    await page.setViewportSize({ width: 1400, height: 800 });
    await goTo("Console");
    await sees("#failure", /terminated/i);
  },

  async "a double click or a held key runs a write once, and nothing moves under the pointer"(page) {
    let sent = 0;
    const counting = (request) => (sent += Number(request.postData()?.includes("CREATE (:Twice)") ?? 0));
    page.on("request", counting);
    await statement().fill("CREATE (:Twice)");
    await page.locator("#run").hover();
    // The second click comes after the first one's statement has ended.
    for (const clickCount of [1, 2]) {
      await page.mouse.down({ clickCount });
      await page.mouse.up({ clickCount });
      await sees("#summary", "nodes created: 1");
    }
    await statement().focus();
    await page.keyboard.down("Control");
    for (let repeat = 0; repeat < 2; repeat++) {
      await page.keyboard.down("Enter");
      await sees("#labels", "Twice2");
    }
    for (const key of ["Enter", "Control"]) await page.keyboard.up(key);
    await writes().uncheck();

    const place = await writes().boundingBox();
    await run("CALL apoc.util.sleep(20000)");
    await sees("#summary", "Running");
    assert.deepEqual(await writes().boundingBox(), place);
    await page.getByRole("button", { name: "Cancel" }).dblclick({ delay: 50 });
    await sees("#failure", "Cancelled");
    assert.deepEqual([await writes().isChecked(), sent, query("MATCH (n:Twice) RETURN count(n)")], [false, 2, [[2]]]);
    page.off("request", counting);
  },

  async "typed text that the page replaces can be brought back"(page) {
    const draft = "MATCH (unfinished";
    await statement().fill(draft);
    for (const label of [/^Once/, /^Twice/]) await click(label);
    await statement().press("Control+z");
    assert.equal(await statement().inputValue(), draft);

    const secret = "CREATE USER ann SET PASSWORD 'not stored'";
    await statement().fill(secret);
    await press("Control+ArrowUp");
    assert.equal(await statement().inputValue(), "MATCH (n:Twice) RETURN n LIMIT 100");
    await press("Control+ArrowDown");
    assert.equal(await statement().inputValue(), secret);
    assert.doesNotMatch(await page.evaluate(() => localStorage.history), /not stored/);
    await click(draft);
    assert.equal(await statement().inputValue(), draft);
  },

  async "named graphs change only with the tick"() {
    const script = "CALL gds.graph.project('g', '*', '*'); CALL gds.degree.write('g', {writeProperty: 'degree'})";
    await run(script);
    await sees("#failure", /statement 1 of 2[^]*Allow writes/);
    await writes().check();
    await run(script);
    await sees("#script-note", "2 statements completed");
    await writes().uncheck();
    await run("CALL gds.graph.drop('g')");
    await sees("#failure", "Allow writes");
    assert.deepEqual(query("RETURN gds.graph.exists('g')"), [[true]]);
  },

  async "a row that is cut is not counted or downloaded as a row"(page) {
    const wide = (sizes) => run(`WITH reduce(s = 'x ', i IN range(1, 10) | s + s) AS s UNWIND ${sizes} AS n RETURN n, [i IN range(1, n) | s] AS list`);
    await wide("[5000]");
    await sees("#summary", "Cut off within row 1, which downloads leave out");
    assert(await page.locator("#downloads").isHidden());
    await wide("[0, 5000]");
    await sees("#summary", "Cut off within row 2");
    const saving = page.waitForEvent("download");
    assert.equal(await download("CSV"), '\uFEFF"n","list"\r\n0,"[]"\r\n');
    assert.equal((await saving).suggestedFilename(), "result-first-1.csv");
    await run("RETURN 1");
  },

  async "the URL, the selector and the data agree after going back and forward"(page) {
    cluster.command("query", "CREATE DATABASE acme OPTIONS {partitions: 8}; USE acme CREATE (:Order)");
    await goTo("Statements");
    await goTo("Console");
    await writes().check();
    await run("CALL apoc.util.sleep(20000) CREATE (:Late)");
    await database().selectOption("acme");
    await sees("#failure", "has cancelled what was running");
    for (const [move, name, search, label] of [[() => {}, "acme", "?database=acme", "Order"], [() => page.goBack(), "neo4j", "", "Once"], [() => page.goForward(), "acme", "?database=acme", "Order"]]) {
      await move();
      await sees("#labels", label);
      assert.deepEqual([await database().inputValue(), new URL(page.url()).search], [name, search]);
    }
    assert.equal(await writes().isChecked(), false);
  },

  async "another database's partitions are no change of leaders"(page) {
    await goTo("Cluster");
    await sees("#partitions-note", "all have one");
    await database().selectOption("neo4j");
    await sees("#about", /^4 partitions/);
    const changes = await page.textContent("#changes");
    await database().selectOption("acme");
    await sees("#about", /^8 partitions/);
    assert.deepEqual([await page.textContent("#changes"), await count("#partitions .moved")], [changes, 0]);
  },

  async "a database that is dropped, or was never there, leads to the others"(page) {
    await goTo("Console");
    await writes().check();
    await run("DROP DATABASE acme; RETURN 1");
    await sees("#problem", /There is no database acme[^]*Stopped at statement 2 of 2/);
    await page.reload();
    await sees("#problem", "There is no database acme");
    await shoot("no-such-database");
    await database().selectOption("neo4j");
    await sees("#labels", "Once");
    await open(`http://${cluster.addresses[0]}/?database=system`);
    await sees("#problem", "has no data");
    await database().selectOption("neo4j");
    await eventually(async () => assert.equal(await tab.page.textContent("#state"), "serving"));
  },
});
