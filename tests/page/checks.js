// The page on three nodes: the cluster view, failures, and who may see what.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const { tab, sees, count, shoot, goTo, press, eventually, open, run, runChecks, writes, slider, click, logOn } = require("./browser.js");
const cluster = require("./cluster.js");

const PASSWORD = "open: sésame";
const PEOPLE = `
  CREATE (k:City {name: 'Kyoto'}), (o:City {name: 'Oslo'}), (l:City {name: 'Lima'}), (c:Company {name: 'Acme'})-[:IN]->(k)
  WITH c, [k, o, l] AS cities, ['Ann', 'Ben', 'Chie', 'Dag', 'Eva', 'Femi', 'Gus', 'Hana', 'Ines'] AS names
  UNWIND range(0, 8) AS i WITH c, i, names[i] AS name, cities[i % 3] AS city
  CREATE (p:Person {name: name, age: 30 + i})-[:LIVES_IN]->(city)
  WITH c, p, i WHERE i IN [0, 1, 2, 4] CREATE (p)-[:WORKS_AT]->(c)`;
const ALL = "MATCH (a)-[r]->(b) RETURN a, r, b";
const ENDLESS = "UNWIND range(1, 99999) AS i UNWIND range(1, 99999) AS j RETURN sum(j), 'secret'";

const checks = {
  async "a node says whom it waits for, and then shows the cluster"() {
    cluster.start(0);
    await open(`http://${cluster.addresses[0]}`);
    await sees("#problem", cluster.addresses[1]);
    cluster.start(1);
    cluster.start(2);
    await sees("#state", /^serving/);
    assert.deepEqual([await count("#members tbody tr"), await count("#partitions li")], [3, 33]);
    await eventually(() => cluster.command("query", "RETURN 1"));
  },

  async "by keyboard: a write must be allowed"(page) {
    await press("/", "ControlOrMeta+a");
    await page.keyboard.insertText(PEOPLE);
    await press("Tab", "Enter");
    await sees("#failure", "Allow writes");
    await press("Tab", "Space", "Control+Enter");
    await sees("#summary", "nodes created: 13");
    await press("Space");
  },

  async "data is never markup, mistakes are explained, large results are cut"() {
    await run("RETURN '<img src=x>' AS `<b>`, 9007199254740993 AS n");
    await sees("#rows", "<b>n<img src=x>9007199254740993");
    await run("MATCH (a RETURN a");
    await sees("#failure", "SyntaxError");
    await run("UNWIND range(1, 50000) AS i RETURN i");
    await sees("#summary", "Cut off after 10,000 rows");
  },

  async "a cancelled statement ends, and is listed as slow without its values"(page) {
    await eventually(async () => {
      await run(ENDLESS);
      await page.waitForTimeout(1000);
      await press("Escape");
      await sees("#failure", "Cancelled");
      assert.match(await page.textContent("#slow"), /sum\(j\), \?failed/);
    });
    const ms = await page.locator("#slow tr", { hasText: "failed" }).last().locator(".number").textContent();
    assert(Number(ms.replace(",", "")) < 30_000, "it was not its time-out that ended it");
  },

  async "leaders move when a node dies, in light, in dark and on a phone"(page) {
    await run(ALL);
    await sees("#summary", "14 rows");
    await goTo("Cluster");
    await cluster.kill(2);
    await sees("#changes", "node3: up → unreachable");
    await sees("#state", "degraded");
    await sees("#partitions-note", "all have one");
    assert.doesNotMatch(await page.textContent("#partitions"), /node3/);
    const ground = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await ground();
    await shoot("light");
    await page.emulateMedia({ colorScheme: "dark" });
    assert.notEqual(await ground(), light);
    await page.locator("#details summary").press("Enter");
    await shoot("dark");
    await page.getByLabel("Colours").selectOption("light");
    assert.equal(await ground(), light);
    await page.setViewportSize({ width: 390, height: 800 });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
    await shoot("phone");
    await page.setViewportSize({ width: 1400, height: 800 });
  },

  async "a lost quorum and a dead node are shown, and the page recovers"() {
    await cluster.kill(1);
    await sees("#state", "not serving");
    await sees("#partitions-note", "33 without a leader");
    await shoot("no-quorum");
    await cluster.kill(0);
    await sees("#state", "no answer");
    for (const node of [0, 1, 2]) cluster.start(node);
    await sees("#state", /^serving/);
  },

  async "another site cannot write"() {
    const other = await tab.browser.newPage();
    const site = http.createServer((_, response) => response.end("another site")).listen(cluster.SPARE_PORT, "127.0.0.1").unref();
    await once(site, "listening");
    await other.goto(`http://127.0.0.1:${cluster.SPARE_PORT}`);
    const send = (mode) => other.evaluate(([url, mode]) => {
      const body = JSON.stringify({ statement: "CREATE (:Foreign)", writes: true });
      return fetch(url, { method: "POST", mode, headers: { "content-type": "application/json" }, body }).then(({ type }) => type);
    }, [`http://${cluster.addresses[0]}/page/query`, mode]);
    await assert.rejects(send("cors"));
    assert.equal(await send("no-cors"), "opaque");
    await other.close();
    await goTo("Console");
    await run("MATCH (n) RETURN count(n) AS nodes");
    await sees("#rows", /^nodes13$/);
  },

  async "once there is a user, an open page asks for a password and stores none"(page) {
    await page.getByRole("button", { name: "Clear" }).click();
    fs.writeFileSync(`${cluster.directory}/password`, PASSWORD);
    cluster.command("user", "add", "ann", "--new-password-file=password");
    await logOn("ann", "another one");
    await sees("#log-on", "wrong");
    assert.equal(await page.textContent("#rows"), "");
    await shoot("log-on");
    await logOn("ann", PASSWORD);
    await run(ALL);
    await sees("#summary", "14 rows");
    assert.deepEqual(await page.evaluate(() => ({ ...localStorage, ...sessionStorage })), { theme: "light" });
    assert.deepEqual(await page.context().cookies(), []);
    await page.getByText("Log off").click();
    await sees("#state", "not logged on");
  },

  async "with TLS a user logs on from anywhere"() {
    for (const line of [["authority"], ["node", "all", "127.0.0.1"], ["client", "browser"]]) cluster.command("cert", ...line, "--dir=.");
    for (const node of [0, 1, 2]) await cluster.kill(node);
    for (const node of [0, 1, 2]) cluster.start(node, "--tls-cert=node-all.pem", "--tls-key=node-all.key", "--tls-ca=ca.pem");
    const [origin, files] = [`https://${cluster.addresses[0]}`, `${cluster.directory}/client-browser`];
    await open(origin, {
      clientCertificates: [{ origin, certPath: `${files}.pem`, keyPath: `${files}.key` }],
      // The browser does not know the authority that was just made.
      ignoreHTTPSErrors: true,
      extraHTTPHeaders: { "x-forwarded-for": "unknown" },
    });
    await logOn("ann", "another one");
    await sees("#log-on-problem", "wrong");
    assert(await tab.page.locator("#board").isHidden());
    await logOn("ann", PASSWORD);
    await sees("#state", /^serving/);
    assert.equal(await tab.page.evaluate(() => location.protocol), "https:");
    await run(ALL);
    await sees("#summary", "14 rows");
    await writes().check();
    await run("CREATE (:Encrypted)");
    await sees("#summary", "nodes created: 1");
    await slider().press("ArrowLeft");
    await sees("#time-note", /^Before commit:.* 1 created by ann$/);
    await click("Log off");
    await sees("#state", "not logged on");
  },
};

runChecks(checks);
