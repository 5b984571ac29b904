// One page in headless Chromium, and the runner of its checks.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { chromium } = require("playwright-core");
const cluster = require("./cluster.js");

const PATIENCE_MS = 90_000;

/** Its `browser` and its current `page`. */
const tab = {};
const complaints = [];

const sees = (selector, hasText) => tab.page.locator(selector, { hasText }).first().waitFor();
const count = (selector) => tab.page.locator(selector).count();
const shoot = (name) => tab.page.screenshot({ path: `target/page/${name}.png` });
const goTo = (name) => tab.page.getByRole("link", { name }).click();

const statement = () => tab.page.getByLabel("Query", { exact: true });
const writes = () => tab.page.getByLabel("Allow writes");
const slider = () => tab.page.getByLabel("History");
/** @type {(name: string | RegExp) => Promise<void>} */
const click = (name) => tab.page.getByRole("button", { name, exact: true }).click();
/** @type {(nodes: number, relationships: number) => Promise<void>} */
const drawn = (nodes, relationships) =>
  eventually(async () => assert.deepEqual([await count(".vertex"), await count(".edge")], [nodes, relationships]));

/** @type {(user: string, password: string) => Promise<void>} */
async function logOn(user, password) {
  await tab.page.getByLabel("User").fill(user);
  await press("Tab");
  await tab.page.keyboard.insertText(password);
  await press("Enter");
}

/** @type {(format: string) => Promise<string>} */
async function download(format) {
  const saving = tab.page.waitForEvent("download");
  await click(format);
  return fs.readFileSync(await (await saving).path(), "utf8");
}

async function press(...keys) {
  for (const key of keys) await tab.page.keyboard.press(key);
}

async function eventually(attempt) {
  for (const until = Date.now() + PATIENCE_MS; ; await tab.page.waitForTimeout(200)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > until) throw error;
    }
  }
}

async function open(origin, options = {}) {
  await tab.page?.close();
  const page = (tab.page = await tab.browser.newPage({ viewport: { width: 1400, height: 800 }, ...options }));
  page.setDefaultTimeout(PATIENCE_MS);
  page.on("pageerror", (error) => complaints.push(error.stack));
  page.on("console", (message) => message.type() === "error" && !/^Failed to load/.test(message.text()) && complaints.push(message.text()));
  page.on("request", (request) => /^https?:\/\/(?!127\.0\.0\.1:)/.test(request.url()) && complaints.push(request.url()));
  await eventually(() => page.request.get(new URL("/livez", origin).href));
  if (process.env.FROM_DISK) {
    const file = (route) => route.request().url().split("/").pop();
    await page.route(/\.(js|css)$/, (route) => route.fulfill({ path: `src/shell/server/service/http/page/${file(route)}` }));
    // The node's own response has the content security policy.
    const index = async (route) => route.fulfill({ response: await route.fetch(), path: "src/shell/server/service/http/page/index.html" });
    await page.route(({ pathname }) => pathname === "/", index);
  }
  await page.goto(origin);
}

async function run(text) {
  await statement().fill(text);
  await press("Control+Enter");
}

/** Each check goes on where the one before has ended. */
async function runChecks(checks) {
  const args = ["--disable-gpu", "--disable-quic", "--disable-background-networking"];
  tab.browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  try {
    for (const [name, check] of Object.entries(checks)) {
      await check(tab.page);
      assert.deepEqual(complaints, []);
      console.log(`ok: ${name}`);
    }
  } catch (error) {
    console.error(complaints.join("\n"));
    await shoot("failed");
    throw error;
  } finally {
    await tab.browser.close();
    await cluster.end();
  }
}

module.exports = { tab, sees, count, shoot, goTo, press, eventually, open, run, runChecks, statement, writes, slider, click, drawn, logOn, download };
