// When a page whose node is away tries to connect, in mocked time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";

import { openConnection } from "../dist/connection.js";

/** Opens a connection whose attempts all fail. `random` is what `Math.random` returns. */
async function setUp(t, random) {
  const window = new EventTarget();
  const browser = {
    addEventListener: window.addEventListener.bind(window),
    removeEventListener: window.removeEventListener.bind(window),
    document: { hidden: false },
  };
  Object.assign(globalThis, browser);
  let now = 0;
  const attempts = [];
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => now);
  t.mock.method(Math, "random", () => random);
  t.mock.method(globalThis, "fetch", async () => {
    attempts.push(now);
    throw new TypeError("no network");
  });
  const closing = new AbortController();
  t.after(() => closing.abort());
  const owner = { wants: {}, closed: closing.signal, patience: () => 400, failed() {} };
  openConnection({ url: "http://127.0.0.1", headers: {} }, owner);
  await settle();
  const pass = async (milliseconds) => {
    for (const end = now + milliseconds; now < end; await settle()) {
      now += 125;
      t.mock.timers.tick(125);
    }
  };
  const emit = (type) => settle(window.dispatchEvent(new Event(type)));
  return { attempts, pass, emit };
}

for (const [random, expected] of [
  [0, [500, 1000, 2000, 4000, 5000, 5000]],
  [0.5, [375, 750, 1500, 3000, 3750, 3750, 3750]],
]) {
  test(`pauses double up to a limit, with a jitter of ${random}`, async (t) => {
    const { attempts, pass } = await setUp(t, random);
    await pass(18_000);
    const pauses = attempts.slice(1).map((time, at) => time - attempts[at]);
    assert.deepEqual(pauses, expected);
  });
}

test("a pause ends when the browser comes online or the tab becomes visible", async (t) => {
  const { attempts, pass, emit } = await setUp(t, 0);
  await pass(8125);
  const before = attempts.length;
  globalThis.document.hidden = true;
  await emit("visibilitychange");
  assert.equal(attempts.length, before);
  await emit("online");
  assert.equal(attempts.length, before + 1);
  globalThis.document.hidden = false;
  await emit("visibilitychange");
  assert.equal(attempts.length, before + 2);
});
