// Seeded histories of two users' tabs, which edit one map through reloads, outages and restarts.
// Each tab's map, ranges and order are compared with a model. A seed fixes the steps, but not their
// timing.
//
//   AETHER_SEEDS=1..200 AETHER_BROWSER=firefox node tests/maps-histories.test.mjs

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";

import { build } from "esbuild";

import { startSpace, startWire } from "./documents-support.mjs";
import { write } from "./maps-support.mjs";
import { eventually, launch, open, untilKept } from "./support.mjs";

const { AETHER_SEEDS = "1..2", AETHER_BROWSER = "chromium" } = process.env;
assert.match(AETHER_SEEDS, /^\d+(\.\.\d+)?$/, "AETHER_SEEDS must be like 7 or 1..200");
const [FIRST, LAST = FIRST] = AETHER_SEEDS.split("..").map(Number);
const STEPS = 40;
const KEYS = [..."abcdefghijklmn"];
const RANGES = [
  { reverse: true, limit: 3 },
  { after: "b", before: "l", limit: 2 },
];

// The node embeds the package as it was when the node was built.
const { outputFiles } = await build({
  stdin: {
    resolveDir: import.meta.dirname,
    contents: `
      import { connect } from "../dist/index.js";
      const errors = [];
      const node = await connect({ onError: (error) => errors.push(error.message) });
      const map = node.space("s").map(location.hash.slice(1) || "none");
      const ranges = ${JSON.stringify(RANGES)}.map((options) => map.range(options));
      const views = [map.order, map, ...ranges];
      for (const view of views) (view.authors ?? view).subscribe(() => {});
      const show = (view) => ({
        status: view.status.get(),
        entries: [...view.get()],
        authors: view.authors && [...view.authors.get()].map(([key, { id }]) => [key, id]),
        hasMore: view.hasMore?.get(),
      });
      window.app = { node, map, ranges, show: () => JSON.stringify([errors, ...views.map(show)]) };`,
  },
  bundle: true,
  format: "esm",
  write: false,
});
const files = {
  "index.html": `<!doctype html><title>test</title><script type="module" src="main.js"></script>`,
  "main.js": outputFiles[0].text,
};
const isReady = () => Boolean(window.app);

async function startUser(t, { browser, node }, link) {
  const wire = await startWire(t, node.port);
  const url = Object.assign(new URL(link), { port: wire.port });
  const tab = await open(browser, url.href, isReady);
  await untilKept(tab, ["/main.js"]);
  const id = await tab.evaluate(() => window.app.node.user.get().id);
  await tab.close();
  return { wire, id, url: url.origin };
}

/**
 * The model has each key's value and author, and the order as an array. Only one user is offline at
 * a time, and only that user edits the order then, so that the model needs no ranks. Meanwhile the
 * others change and delete values, which the offline user's writes replace on arrival.
 */
class History {
  log = [];
  #values = new Map();
  #order = [];
  /** The user who is offline, with the `values` that their tabs show and their `unsent` writes. */
  #away;
  #draws = 0;

  constructor({ browser, node, users }, seed) {
    Object.assign(this, { browser, node, name: `seed${seed}` });
    this.users = users.map((user) => ({ ...user, tabs: [] }));
  }

  #pick(all) {
    const hash = createHash("sha256").update(`${this.name} ${this.#draws++}`).digest();
    return all[hash.readUInt32LE() % all.length];
  }

  async run() {
    for (const user of this.users) await this.#openTab(user);
    const edits = [this.#insert, this.#insert, this.#move, this.#edit, this.#delete];
    const others = [this.#reload, this.#toggleTab, this.#toggleLink, this.#more, this.#command];
    const steps = [...edits, this.#command, ...others, ...others, this.#restart];
    for (let step = 0; step < STEPS; step++) {
      // A burst of edits meets the next step unsettled.
      const user = this.#pick(this.users);
      const tab = this.#pick(user.tabs);
      for (let count = this.#pick([0, 0, 1, 4]); count; count--) {
        await this.#pick(edits).call(this, user, tab);
      }
      await this.#pick(steps).call(this, user, tab);
      await this.#check();
    }
    if (this.#away) await this.#toggleLink();
    await this.#check();
    for (const { page } of this.users.flatMap(({ tabs }) => tabs)) await page.close();
  }

  #note(user, ...words) {
    this.log.push(`${this.users.indexOf(user)} ${words.map((word) => JSON.stringify(word))}`);
  }

  #isAway = (user) => this.#away?.user === user;
  #mayOrder = (user) => !this.#away || this.#isAway(user);
  #valuesOf = (user) => (this.#isAway(user) ? this.#away.values : this.#values);
  /** The order at the node stays as it was while a user is away. */
  #orderOf(user) {
    const order = this.#mayOrder(user) ? this.#order : this.#away.order;
    return order.filter((key) => this.#valuesOf(user).get(key));
  }

  #set(user, key, value) {
    const maps = this.#isAway(user) ? [this.#away.values, this.#away.unsent] : [this.#values];
    for (const map of maps) map.set(key, value === undefined ? undefined : [value, user.id]);
  }

  #place(user, key) {
    this.#order = this.#order.filter((other) => other !== key);
    const [side, anchor] = [this.#pick(["before", "after"]), this.#pick(this.#orderOf(user))];
    const at = anchor ? this.#order.indexOf(anchor) + (side === "after" ? 1 : 0) : 0;
    this.#order.splice(at, 0, key);
    return { [side]: anchor };
  }

  #callOrder(user, { page }, ...words) {
    this.#note(user, ...words);
    return page.evaluate((name, ...values) => window.app.map.order[name](...values), ...words);
  }

  async #insert(user, tab) {
    if (!this.#mayOrder(user)) return this.#edit(user, tab);
    const key = this.#pick(KEYS);
    this.#set(user, key, this.#draws);
    await this.#callOrder(user, tab, "insert", key, this.#draws, this.#place(user, key));
  }

  async #move(user, tab) {
    const key = this.#pick(this.#orderOf(user));
    if (key && this.#mayOrder(user))
      await this.#callOrder(user, tab, "move", key, this.#place(user, key));
  }

  async #delete(user, tab) {
    const key = this.#pick(this.#orderOf(user));
    if (!key || !this.#mayOrder(user)) return;
    this.#order = this.#order.filter((other) => other !== key);
    this.#set(user, key, undefined);
    await this.#callOrder(user, tab, "delete", key);
  }

  async #edit(user, { page }) {
    const key = this.#pick(this.#orderOf(user));
    if (!key) return;
    this.#note(user, "put", key, this.#draws);
    this.#set(user, key, this.#draws);
    await page.evaluate((...words) => window.app.map.put(...words), key, this.#draws);
  }

  /** Changes or deletes a value by the node's API, whose writes are those of the node's user. */
  async #command() {
    await this.#check();
    const key = this.#pick(KEYS.filter((key) => this.#values.get(key)));
    const value = this.#pick([this.#draws, undefined]);
    if (!key) return;
    this.log.push(`command ${key} ${value}`);
    this.#values.set(key, value && [value, this.users[0].id]);
    await write(this.node, [[key, value]], this.name);
  }

  async #openTab(user) {
    const page = await open(this.browser, `${user.url}/#${this.name}`, isReady);
    user.tabs.push({ page, sizes: RANGES.map(({ limit }) => limit) });
  }

  async #toggleTab(user, tab) {
    this.#note(user, "tabs", user.tabs.length);
    if (user.tabs.length < 2) return this.#openTab(user);
    user.tabs.splice(user.tabs.indexOf(tab), 1);
    await tab.page.close();
  }

  async #reload(user, tab) {
    this.#note(user, "reload");
    await tab.page.reload();
    await eventually(() => tab.page.evaluate(isReady));
    tab.sizes = RANGES.map(({ limit }) => limit);
  }

  async #more(user, tab) {
    if (this.#isAway(user)) return;
    await this.#check();
    const at = this.#pick([...RANGES.keys()]);
    this.#note(user, "more", at);
    if (this.#spanOf(user, RANGES[at]).length > tab.sizes[at]) tab.sizes[at] += RANGES[at].limit;
    await tab.page.evaluate((at) => window.app.ranges[at].more(), at);
  }

  async #restart() {
    this.log.push("restart");
    await this.node.kill();
    await this.node.start();
  }

  async #toggleLink(user) {
    await this.#check();
    this.#note(this.#away?.user ?? user, this.#away ? "online" : "offline");
    if (this.#away) {
      for (const [key, value] of this.#away.unsent) this.#values.set(key, value);
      this.#away.user.wire.set("up");
      this.#away = undefined;
    } else {
      const [values, order] = [new Map(this.#values), [...this.#order]];
      this.#away = { user, values, order, unsent: new Map() };
      user.wire.set("down");
    }
  }

  #spanOf(user, { after = "", before = "z", reverse }) {
    const keys = KEYS.filter((key) => this.#valuesOf(user).get(key) && key > after && key < before);
    return reverse ? keys.reverse() : keys;
  }

  #check() {
    const compareAll = async () => {
      for (const user of this.users) for (const tab of user.tabs) await this.#compare(user, tab);
    };
    return eventually(compareAll);
  }

  async #compare(user, { page, sizes }) {
    const [shown, unsent] = await page.evaluate(() => [
      window.app.show(),
      window.app.node.unsent.get(),
    ]);
    const [errors, order, map, ...ranges] = JSON.parse(shown);
    const isAway = this.#isAway(user);
    const status = isAway ? "offline" : "current";
    const column = (keys, at) => keys.map((key) => [key, this.#valuesOf(user).get(key)?.[at]]);
    const view = (keys) => ({ status, entries: column(keys, 0), authors: column(keys, 1) });
    assert.deepEqual(errors, []);
    assert(isAway || unsent === 0, "all is sent");
    assert.deepEqual(map, view(this.#spanOf(user, {})));
    assert.deepEqual(order, { status, entries: column(this.#orderOf(user), 0) });
    for (const [at, range] of ranges.entries()) {
      const keys = this.#spanOf(user, RANGES[at]);
      // Offline, a range can't refill, but it has no gaps and never ends early without saying so.
      const size = isAway ? Math.min(range.entries.length, sizes[at]) : sizes[at];
      const hasMore = keys.length > size || (isAway && range.hasMore);
      assert.deepEqual(range, { ...view(keys.slice(0, size)), hasMore });
    }
  }
}

test(`${AETHER_BROWSER}: maps, ranges and orders show what their model has`, async (t) => {
  const browser = await launch(t, AETHER_BROWSER);
  const node = await startSpace(t, { files });
  const users = [];
  for (const link of [node.url("a"), await node.aether("app", "invite", "a", "bob")]) {
    users.push(await startUser(t, { browser, node }, link));
  }
  for (let seed = FIRST; seed <= LAST; seed++) {
    const history = new History({ browser, node, users }, seed);
    await history.run().catch((error) => {
      const variables = `AETHER_SEEDS=${seed} AETHER_BROWSER=${AETHER_BROWSER}`;
      console.error(
        `${history.log.join("; ")}\nto repeat: ${variables} node ${import.meta.filename}`,
      );
      throw error;
    });
  }
});
