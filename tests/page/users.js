// Logging on, and what the page keeps of a user who is gone.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { tab, sees, shoot, press, open, run, runChecks, statement, writes, click, logOn } = require("./browser.js");
const cluster = require("./cluster.js");

const PASSWORD = "open sesame";
const ORIGIN = `http://${cluster.addresses[0]}`;

/** @type {(text: string) => void} */
const asAdmin = (text) => cluster.command("query", text, "--user=root", "--password-file=password");
const parameters = () => tab.page.getByLabel("Parameters");

/** @type {(secrets: RegExp) => Promise<void>} Also looks at what is hidden. */
async function hasForgotten(secrets) {
  const all = await tab.page.evaluate(() => {
    const values = [...document.querySelectorAll("input, textarea")].map(({ value }) => value);
    return JSON.stringify([document.body.outerHTML, values, { ...localStorage }]);
  });
  assert.doesNotMatch(all, secrets);
  assert.equal(await writes().isChecked(), false);
}

runChecks({
  async "a script that creates the first user says where it stopped, and that user can go on"() {
    cluster.startAlone();
    fs.writeFileSync(`${cluster.directory}/password`, PASSWORD);
    await open(ORIGIN);
    await writes().check();
    await parameters().fill(`{secret: '${PASSWORD}'}`);
    await run("CREATE USER root SET PASSWORD $secret;\nCREATE USER ann SET PASSWORD $secret; CREATE USER nobody SET PASSWORD $secret;\nGRANT ROLE editor ON DATABASE neo4j TO ann");
    await sees("#log-on-notice", /^Statement 1 has succeeded[^]*Stopped at statement 2 of 4, on line 2/);
    await hasForgotten(/sesame|nobody/);
    await shoot("first-user");
    await logOn("root", PASSWORD);
    await sees("#summary", "have not run");
    assert.match(await statement().inputValue(), /^CREATE USER ann /);
    await writes().check();
    await click("Run");
    await sees("#script-note", "3 statements completed");
  },

  async "a user without a role is told so, and the form takes the next one"() {
    await click("Log off");
    await logOn("nobody", PASSWORD);
    await sees("#log-on-problem", "has no role");
    await logOn("root", PASSWORD);
    await sees("#state", /^serving/);
  },

  async "a user without a role in the URL's database can choose another, or make way"() {
    asAdmin("CREATE DATABASE acme; USE acme CREATE (:Order); CREATE (:Shared)");
    await open(`${ORIGIN}/?database=acme`);
    await logOn("nobody", PASSWORD);
    await sees("#log-on-problem", "has no role");
    await logOn("ann", PASSWORD);
    await sees("#problem", "no database acme in which you have a role");
    await click("Log off");
    await logOn("root", PASSWORD);
    await sees("#labels", "Order");
    await click("Log off");
    await logOn("ann", PASSWORD);
    await tab.page.getByLabel("Database").selectOption("neo4j");
    await sees("#labels", "Shared");
  },

  async "a change of the own password succeeds, and the next user finds nothing of it"(page) {
    await run("RETURN 'private result'");
    await sees("#rows", "private result");
    await statement().fill("private draft");
    await click(/^Shared/);
    await writes().check();
    await parameters().fill("{p: 'private parameter'}");
    await run(`ALTER CURRENT USER SET PASSWORD FROM '${PASSWORD}' TO 'private word'; RETURN 'private rest'`);
    await sees("#log-on-notice", "has succeeded");
    assert.equal(await page.textContent("#log-on-problem"), "");
    await logOn("root", PASSWORD);
    await sees("#labels", "Shared");
    await statement().focus();
    await press("Control+z", "Control+z", "Control+ArrowUp", "Control+ArrowDown");
    assert.equal(await statement().inputValue(), "");
    await hasForgotten(/private|sesame/);
  },

  async "a user who loses the role, or is removed, is forgotten"() {
    await click("Log off");
    for (const [change, notice] of [["REVOKE ROLE editor ON DATABASE neo4j FROM ann", "has no role"], ["DROP USER ann", "was removed"]]) {
      asAdmin("GRANT ROLE editor ON DATABASE neo4j TO ann");
      await logOn("ann", "private word");
      await writes().check();
      await run("RETURN 'private result'");
      await sees("#rows", "private result");
      asAdmin(change);
      await sees("#log-on-notice", notice);
      await hasForgotten(/private|Shared|commit:/);
    }
  },
});
