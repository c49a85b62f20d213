// Seeded histories of three people with two tabs each, who type in ProseMirror and CodeMirror. Ada
// owns the space, Bob has a node of his own, and Carol visits Ada's. Each keystroke is a different
// character. A seed fixes the steps, but not their timing.
//
//   AETHER_SEEDS=1..200 AETHER_BROWSER=firefox node tests/documents-histories.test.mjs

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { bundle, startSpace, startWire } from "./documents-support.mjs";
import { eventually, launch, open, publish, untilKept } from "./support.mjs";

const { AETHER_SEEDS = "1..2", AETHER_BROWSER = "chromium" } = process.env;
assert.match(AETHER_SEEDS, /^\d+(\.\.\d+)?$/, "AETHER_SEEDS must be like 7 or 1..200");
const [FIRST, LAST = FIRST] = AETHER_SEEDS.split("..").map(Number);
const BURSTS = 24;
/** A space takes a member back at most so many times. */
const SEEDS_PER_WORLD = 16;
const FIRST_KEY = 0x4e00;
const BLOCK = "\ufffc";

const files = await bundle(
  `import { start } from "./documents-histories-page.mjs"; await start();`,
);

const call = (tab, ...words) =>
  tab.evaluate((name, ...values) => window.app[name](...values), ...words);

async function openTab(world, url) {
  const tab = await open(world.browser, url, () => Boolean(window.app));
  tab.on("pageerror", (error) => world.errors.push(error.stack ?? error.message));
  return tab;
}

async function startPerson(t, world, name, node, link) {
  const wire = await startWire(t, node.port);
  const url = Object.assign(new URL(link), { port: wire.port });
  const first = await openTab(world, url.href);
  await untilKept(first, ["/main.js", "/automerge.wasm"]);
  const tabs = [first, await openTab(world, url.origin)];
  return { name, node, wire, tabs, url: url.origin, user: await call(first, "user") };
}

async function startWorld(t) {
  const world = { browser: await launch(t, AETHER_BROWSER), errors: [] };
  const home = await startSpace(t, { files, access: "readable" });
  const other = await startSpace(t, { files, seed: home });
  const invite = await home.aether("app", "invite", "a", "carol");
  const ada = await startPerson(t, world, "ada", home, home.url("a"));
  const bob = await startPerson(t, world, "bob", other, other.url("a"));
  const carol = await startPerson(t, world, "carol", home, invite);
  await home.aether("space", "grant", "s", bob.user.node, "writer");
  return { ...world, ada, bob, people: [ada, bob, carol] };
}

class History {
  log = [];
  /** Each has a `person` and a `key`, and may have `isErased` and `mayBeRevoked`. */
  #edits = [];
  #killed = new Set();
  #draws = 0;
  /** Bob was demoted, and his node may still take edits that won't count. */
  #isRevoking = false;

  constructor(world, seed) {
    this.world = world;
    this.name = `seed ${seed}`;
  }

  get #tabs() {
    return this.world.people.flatMap(({ tabs }) => tabs);
  }

  async run() {
    for (const tab of this.world.bob.tabs) {
      await eventually(async () => (await call(tab, "role")) === "writer");
    }
    await Promise.all(this.#tabs.map((tab) => call(tab, "open", this.name)));
    await call(this.#tabs[0], "begin");
    for (const tab of this.#tabs) {
      await eventually(async () => (await call(tab, "read")).content.rich === BLOCK);
    }
    const steps = Array.from({ length: BURSTS }, () => () => this.#burst());
    for (const fault of this.#faults()) {
      let at = 0;
      for (const step of fault) {
        at += Math.floor(this.#random() * (steps.length - at + 1));
        steps.splice(at++, 0, step);
      }
    }
    for (const step of steps) await step();
    await eventually(() =>
      this.#check().catch((error) => sleep(250).then(() => assert.fail(error))),
    );
    assert.deepEqual(this.world.errors, []);
  }

  #random() {
    const digest = createHash("sha256").update(`${this.name} ${this.#draws++}`).digest();
    return digest.readUInt32BE() / 2 ** 32;
  }

  #pick(items) {
    return items[Math.floor(this.#random() * items.length)];
  }

  /** Returns the steps of each fault, which end with its repair. */
  #faults() {
    const { ada, bob, people } = this.world;
    const outage = (person) =>
      [this.#pick(["down", "down", "silent"]), "up"].map((state) => () => {
        this.log.push(`${person.name}'s link is ${state}`);
        person.wire.set(state);
      });
    const victim = this.#pick([ada, bob]);
    const reopen = () => this.#reopen(this.#pick(people), this.#pick([0, 1]));
    const faults = [outage(this.#pick(people)), outage(this.#pick(people))];
    faults.push(this.#random() < 0.4 ? [() => this.#release(), reopen] : [reopen]);
    if (this.#random() < 0.6) faults.push([() => this.#kill(victim), () => this.#start(victim)]);
    if (this.#random() < 0.6) faults.push([() => this.#demote(), () => this.#promote()]);
    return faults;
  }

  async #burst() {
    const person = this.#pick(this.world.people);
    const at = this.#pick([0, 1]);
    const tab = person.tabs[at];
    const editor = this.#pick(["rich", "rich", "rich", "plain", "plain", "list"]);
    const isBob = person === this.world.bob;
    if (isBob && this.#isRevoking) this.#isRevoking = (await call(tab, "role")) === "writer";
    for (let left = this.#pick([1, 2, 3]); left > 0; left--) {
      const action = this.#pick([...Array(8).fill("type"), "erase", "erase", "split"]);
      const typed = String.fromCharCode(FIRST_KEY + this.#draws);
      const erased = await call(tab, "edit", editor, action, this.#random(), typed);
      const key = action === "type" ? typed : erased;
      this.log.push(`${person.name} ${at} ${editor} ${action} ${key ?? ""}`);
      const mayBeRevoked = isBob && this.#isRevoking;
      if (key) this.#edits.push({ person, key, isErased: action === "erase", mayBeRevoked });
    }
    await sleep(this.#pick([0, 0, 20, 200]));
  }

  async #reopen(person, at) {
    this.log.push(`${person.name} closes tab ${at}, and opens another`);
    await call(person.tabs[at], "flush");
    await person.tabs[at].close();
    person.tabs[at] = await openTab(this.world, person.url);
    await call(person.tabs[at], "open", this.name);
  }

  async #kill(person) {
    this.log.push(`${person.name}'s node is killed`);
    this.#killed.add(person);
    await person.node.kill();
  }

  async #start(person) {
    if (!this.#killed.delete(person)) return;
    this.log.push(`${person.name}'s node starts`);
    await person.node.start();
  }

  async #promote() {
    const { ada, bob } = this.world;
    await this.#start(ada);
    this.log.push("bob becomes a writer");
    await ada.node.aether("space", "grant", "s", bob.user.node, "writer");
  }

  /** A demotion revokes the edits that Bob's node has taken, and Ada's lacks. */
  async #demote() {
    const { ada, bob } = this.world;
    await this.#start(ada);
    const seen = await ada.node.aether("doc", "show", "s", this.name);
    await ada.node.aether("space", "expel", "s", bob.user.node);
    this.log.push("bob becomes a reader");
    this.#isRevoking = true;
    for (const edit of this.#edits.filter(({ person }) => person === bob)) {
      edit.mayBeRevoked = edit.isErased || !seen.includes(edit.key);
    }
  }

  async #release() {
    const { ada, bob } = this.world;
    this.log.push("a new release");
    const page = files["index.html"].replace("test", this.name);
    for (const { node } of [ada, bob].filter((person) => !this.#killed.has(person))) {
      await publish(node, "a", ["space:s"], { ...files, "index.html": page });
    }
  }

  async #check() {
    const states = await Promise.all(this.#tabs.map((tab) => call(tab, "read")));
    const [{ content }] = states;
    const rich = content.rich.slice(1).replaceAll(BLOCK, "\n");
    const status = { unsent: 0, isCurrent: true, error: null };
    const expected = { status, content, shown: { rich, plain: content.plain } };
    assert.deepEqual(states, Array(states.length).fill(expected));

    const all = Object.values(content).join("");
    const typed = this.#edits.filter(({ isErased }) => !isErased);
    for (const { key, mayBeRevoked } of typed) {
      const erasures = this.#edits.filter((edit) => edit.isErased && edit.key === key);
      const least = mayBeRevoked || erasures.length ? 0 : 1;
      const most = erasures.some(({ mayBeRevoked }) => !mayBeRevoked) ? 0 : 1;
      const count = all.split(key).length - 1;
      assert.ok(least <= count && count <= most, `${key} is ${count} times in ${all}`);
    }
    for (const [key, author] of await call(this.#tabs[0], "authors")) {
      const { person } = typed.find((edit) => edit.key === key);
      assert.equal(author, person.user.id, `the author of ${key}`);
    }
  }
}

test(`${AETHER_BROWSER}: all editors end alike, with each permitted keystroke once`, async (t) => {
  const cleanups = [];
  let world;
  const endWorld = async () => {
    world = undefined;
    for (const cleanup of cleanups.splice(0)) await cleanup();
  };
  t.after(endWorld);
  for (let seed = FIRST; seed <= LAST; seed++) {
    if (seed % SEEDS_PER_WORLD === 0) await endWorld();
    world ??= await startWorld({ after: (cleanup) => cleanups.push(cleanup) });
    await t.test(`seed ${seed}`, async () => {
      const history = new History(world, seed);
      try {
        await history.run();
      } catch (error) {
        const variables = `AETHER_SEEDS=${seed} AETHER_BROWSER=${AETHER_BROWSER}`;
        const repeat = `to repeat: ${variables} node ${import.meta.filename}`;
        console.error([history.log.join("; "), ...world.errors, repeat].join("\n"));
        await endWorld();
        throw error;
      }
    });
  }
});
