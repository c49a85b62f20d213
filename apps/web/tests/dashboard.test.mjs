// The dashboard in Chromium. DASHBOARD_NODES is the size of the testnet, at least 4.
// With PICTURES=1, this writes the screenshots of the docs.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { startProxy } from "./dashboard-proxy.mjs";
import { MARKUP, PHONE, WIDE, startTestnet, visit } from "./dashboard-support.mjs";
import { background, eventually, launch, startNode } from "./support.mjs";

const NODES = Number(process.env.DASHBOARD_NODES ?? 4);
const PROBLEM = ".problems .verdict";
const panel = (title) => `section[aria-label^="${title}"]`;
const row = (title) => `${panel(title)} tbody tr`;

async function everyPage(tab) {
  const sees = async (address, title, ...wanted) => {
    if (address) await tab.go(address);
    await tab.shows(row(title), ...wanted);
    await tab.isSound(title);
  };
  const follow = (title, name) => tab.page.locator(`${row(title)} a::-p-text(${name})`).click();
  await sees("mesh", "Nodes", `node${NODES}`, "live");
  await follow("Nodes", "node2");
  await sees("", "Links", "node1", /direct, .* m?s/);
  await sees("services", "Latency", "math", "node2", "closed");
  await sees("spaces", "Spaces", "notes", "in sync");
  await follow("Spaces", "notes");
  await tab.shows(panel("Contents"), MARKUP);
  await sees("", "Replicas", "node2", "nothing");
  await sees("groups", "Members of", "node2", "validator", "working");
  await sees("stores", "Store default", "leader", "current");
  await sees("", "Locks", MARKUP);
  await sees("jobs", "Pipelines", "hot", "running");
  await sees("", "Jobs", "succeeded", /map (\d+)\/\1/);
  await tab.page.locator(`${row("Jobs")} a`).click();
  await tab.shows(panel("Progress"), "aether job result");
  await tab.isSound("a job");
  await sees("sites", "Sites", "node1", "75 %");
  await sees("", "Sites", "/old", `${NODES} of ${NODES} edges`);
  await sees("apps", "Apps", "flat", "space flat");
  await tab.go("charts");
  await tab.page.locator(".chips a::-p-text(node2)").click();
  await tab.shows(`${panel("The last hour on node2")} figure`, /memory\s+[\d.]+ MiB/);
  await tab.isSound("charts");
}

async function messagePath(t, tab, { nodes }) {
  for (const { api } of nodes.slice(1)) background(t, ["topic", "subscribe", "news", "--api", api]);
  await tab.go("topics");
  await tab.shows(row("Joined"), "news", "node2");
  await tab.isSound("topics");
  await tab.go("topics/news");
  const others = NODES > 5 ? `and ${NODES - 5} more` : `node${NODES}`;
  await tab.shows(panel("Path"), "Waiting for a message on node1", others);
  await tab.page.locator("[name=text]").fill("<b>Tea</b> is ready");
  // Refreshing the page must leave the focus and the text alone.
  for (let time = 0; time < 2; time++)
    await tab.page.waitForResponse((answer) => answer.url().includes("arrivals"));
  await tab.page.keyboard.press("Enter");
  await tab.shows(row("Messages"), "node1", "<b>Tea</b> is ready");
  await tab.shows(row("Path"), /^node1\s+0\s+published/);
  await tab.shows(row("Path"), /^node\d+\s+1\s+node1/);
  await eventually(async () => (await tab.page.$$(row("Path"))).length === NODES);
  await tab.isSound("a topic");
  await tab.picture("dashboard-path", 520, "dark");
}

async function stalledQueue(tab, { nodes }) {
  await tab.go("mesh");
  await tab.shows(PROBLEM, "mail", "aether queue work");
  await tab.go("queues");
  await tab.shows(row("Queues"), "mail", "stalled");
  await tab.isSound("queues");
  await tab.go("queues/mail/delayed");
  await tab.shows(row("Tasks"), "later");
  await tab.click("Select all shown");
  await tab.click("Retry");
  await tab.shows("[role=status]", "Retried 1 task.");
  await tab.go("queues/mail/ready");
  await tab.shows(row("Tasks"), "later");
  await tab.shows(row("Tasks"), MARKUP);
  await tab.isSound("tasks");
  await tab.click("Select all shown");
  await tab.click("Cancel");
  await tab.shows("[role=status]", "Cancelled 2 tasks.");
  assert.equal((await (await fetch(`${nodes[0].api}/v1/queues/mail`)).json()).ready, 0);
}

/** Clicks a fault's button on a node's page, and returns to the first page. */
async function inflict(tab, node, button, done) {
  await tab.go("mesh");
  await tab.page.locator(`${row("Nodes")} a::-p-aria([name="${node}"])`).click();
  await tab.click(button);
  await tab.shows("[role=status]", done);
  await tab.go("mesh");
}

/** Returns where the menu's links and the faults' buttons are, at both widths. */
async function controls({ page }) {
  await page.waitForSelector(".testnet .buttons");
  const placesOf = (all) =>
    all.map((one) => {
      const { x, y } = one.getBoundingClientRect();
      return `${one.ariaLabel} at ${Math.round(x)}, ${Math.round(y)}`;
    });
  const places = [];
  for (const size of [PHONE, WIDE]) {
    await page.setViewport(size);
    await page.evaluate(() => scrollTo(0, 0));
    places.push(await page.$$eval(`nav a, ${panel("Nodes")} button`, placesOf));
  }
  return places;
}

async function haltedExplorers(browser, url) {
  const tab = await visit(browser, `${url}explorer`);
  await tab.shows("#health .bad", "The ledger has halted", "no quorum");
  await tab.shows(row("Validators"), "node1", "halted");
  assert.doesNotMatch(await tab.page.$eval(panel("Validators"), (one) => one.innerText), /%/);
  await tab.isSound("halted ledger");
  await tab.page.goto(`${url}explorer/evm`);
  await tab.shows("#health .bad", "The chain has halted");
  await tab.isSound("halted chain");
  await tab.page.close();
}

async function testnetSchemas({ nodes }) {
  const text = await (await fetch(`${nodes[0].api}/v1/openapi.json`)).text();
  const document = JSON.parse(text, (key, value) => (key === "description" ? undefined : value));
  const served = Object.entries(document.components.schemas);
  assert.deepEqual(
    JSON.parse(readFileSync(new URL("../pages/common/testnet.json", import.meta.url))),
    Object.fromEntries(served.filter(([name]) => name.startsWith("Testnet"))),
  );
}

test("on a testnet, below a proxy's path", async (t) => {
  const [browser, testnet] = await Promise.all([launch(t), startTestnet(t, NODES)]);
  const proxy = await startProxy(testnet.nodes[0].api);
  t.after(proxy.close);
  const tab = await visit(browser, proxy.url);
  await tab.shows(".verdict.good", "All is well", `${NODES} nodes answered`);
  const places = await controls(tab);
  await t.test("the types of a testnet's routes are current", () => testnetSchemas(testnet));

  // These take a while to be noticed.
  await testnet.on(1, "queue", "push", "mail", MARKUP);
  await testnet.on(1, "queue", "push", "mail", "later", "--delay", "1h");
  await t.test("every page", () => everyPage(tab));
  await t.test("the path of a message", (t) => messagePath(t, tab, testnet));
  await inflict(tab, "node3", "Cut one way", "The link is cut one way.");
  await t.test("a stalled queue", () => stalledQueue(tab, testnet));
  await t.test("no errors, and no request beside the proxy's path", () => {
    assert.deepEqual(tab.faults, []);
    assert.deepEqual(
      tab.asked.filter((url) => !url.startsWith(proxy.url) && !url.startsWith("data:")),
      [],
    );
  });
  await t.test("a one-way cut", async () => {
    await tab.go("mesh");
    await tab.shows(PROBLEM, "node3", "node1", /one way|hear/);
    await tab.shows(".matrix tbody tr", /^node3\s+✕/);
  });
  await t.test("a node killed by a click", async (t) => {
    await tab.click(`Kill node${NODES}`);
    const start = performance.now();
    await tab.shows(row("Nodes"), `node${NODES}`, "suspect");
    t.diagnostic(`suspect after ${Math.round(performance.now() - start)} ms, of ${NODES} nodes`);
    await tab.isSound("problems");
    // In a large testnet, the last node need not be a validator.
    const effect = NODES === 4 ? "ledger dev" : "";
    await tab.shows(PROBLEM, `node${NODES}`, /answering|down/, "aether testnet heal", effect);
    assert.deepEqual(await controls(tab), places);
    await tab.picture("dashboard", 880);
  });
  await t.test("a node delayed, paused and restarted by clicks", async () => {
    await inflict(tab, "node2", "Delay node2", "node2 is delayed.");
    await tab.shows(row("Nodes"), /^node2\s/, "200 ms late");
    await tab.click("Pause node2");
    await tab.shows(row("Nodes"), /^node2\s/, "paused");
    await tab.click("Restart node2");
    await tab.shows("[role=status]", "node2 was restarted.");
    await eventually(() => testnet.on(2, "status"));
  });
  await t.test("a full disk", async () => {
    await inflict(tab, "node2", "Fill the disk node2", "node2 has a full disk.");
    await tab.shows(PROBLEM, "node2", /disk/, /free/i);
  });
  await t.test("a lost majority", async () => {
    await tab.click("Cut node1");
    await eventually(async () => {
      await tab.page.$$eval(`${PROBLEM} details`, (all) => all.forEach((one) => (one.open = true)));
      const texts = await tab.page.$$eval(`${PROBLEM}.bad:has(.advice)`, (all) =>
        all.map((one) => one.innerText),
      );
      return texts.some((text) => text.includes("no leader") && text.includes("aether kv backup"));
    });
    assert.deepEqual(await controls(tab), places);
    await tab.go("queues");
    await tab.shows(".verdict", "stale");
    await tab.shows(row("Queues"), "mail");
  });
  await t.test("the explorers show the halt", () => haltedExplorers(browser, proxy.url));
  await t.test("healing by a click", async () => {
    await tab.page.bringToFront();
    await tab.go("mesh");
    await tab.click("Heal all");
    await tab.shows(".tile", new RegExp(`^${NODES}\\s+live`));
  });
});

test("on a node with tokens", async (t) => {
  const options = { flags: ["--api-auth", "token"], variables: { AETHER_DASHBOARD__NAME: MARKUP } };
  const [browser, node] = await Promise.all([launch(t), startNode(t, options)]);
  const answers = new Map();
  const proxy = await startProxy(node.api, (path) => {
    const answer = answers.get(decodeURIComponent(path));
    return answer && { type: "application/json", body: JSON.stringify(answer) };
  });
  t.after(proxy.close);
  const tab = await visit(browser, proxy.url);
  await tab.shows("h1", "API token required");
  await tab.page
    .locator("[name=token]")
    .fill(await node.aether("api", "token", "--role", "reader"));
  await tab.page.keyboard.press("Enter");

  await t.test("a name stays text, and only a testnet has faults", async () => {
    await tab.shows(row("Nodes"), MARKUP, "live");
    await tab.isSound("mesh");
    assert.equal(await tab.page.$(".buttons"), null);
  });
  await t.test("empty pages say what to type", async () => {
    for (const address of "topics services spaces groups stores queues jobs sites apps".split(
      " ",
    )) {
      await tab.go(address);
      await tab.shows("h1", new RegExp(address, "i"));
      await tab.shows(".empty .command", "aether ");
      await tab.isSound(address);
    }
  });
  await t.test("a refused action names the role", async () => {
    await tab.go("topics/news");
    await tab.page.locator("[name=text]").fill("hello");
    await tab.click("Publish");
    await tab.shows("[role=status]", "requires the writer role");
  });
  await t.test("a malformed answer spoils only its own part", async () => {
    const from = (peer, body) => ({ peer, answer: "ok", status: 200, body, stale: false });
    const sync = (number) => ({
      role: "writer",
      is_complete: true,
      tips: [{ author: "ada", incarnation: "1", number }],
      peers: [],
      warnings: [],
    });
    const replicas = [from("ada", sync(9)), from("bob", sync(4)), from("eve", { tips: 1 })];
    answers.set("/v1/overview/gather?path=/v1/spaces/s/sync", replicas);
    const problems = [{ kind: "expelled", message: "ask an admin", is_warning: true }];
    answers.set("/v1/overview/gather?path=/v1/spaces/s/standing", [from("bob", { problems })]);
    await tab.go("spaces/s");
    await tab.shows(row("Problems"), "bob", "expelled", "ask an admin");
    await tab.shows(row("Replicas"), "bob", "entries 5 to 9 of ada", "isn't connected");
    await tab.shows(panel("Replicas"), "Unreadable answer from eve");

    answers.set("/v1/services", { instances: 1 });
    await tab.go("services");
    await tab.shows(panel("Instances"), "can't be shown");
    await tab.shows(panel("Latency"), "No node has called");
    answers.clear();
    await tab.shows(panel("Instances"), "No program offers");
  });
  await t.test("other sites may link to the page, and get nothing else", async () => {
    const headers = { "sec-fetch-site": "cross-site" };
    const status = async (path) => (await fetch(node.api + path, { headers })).status;
    assert.deepEqual([await status("/"), await status("/v1/openapi.json")], [200, 403]);
  });
  await t.test("a hidden tab stops asking", async () => {
    const other = await visit(browser, `${proxy.url}#/mesh`);
    await eventually(() => tab.page.evaluate(() => document.hidden));
    const before = tab.asked.length;
    const isOverview = (answer) => answer.url().endsWith("/overview");
    for (let time = 0; time < 2; time++) await other.page.waitForResponse(isOverview);
    assert.deepEqual(tab.asked.slice(before), []);
    await other.page.close();
    await tab.page.bringToFront();
  });
  await t.test("the last data stays when the node is gone", async () => {
    await tab.go("mesh");
    await node.kill();
    await tab.shows("#notice", "doesn't answer");
    await tab.shows(panel("Nodes"), "stale since", MARKUP);
  });
});
