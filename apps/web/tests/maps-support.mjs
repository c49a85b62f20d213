// Links and data for the tests of maps.

import assert from "node:assert/strict";

import WebSocket from "ws";

import { eventually } from "./support.mjs";

/** Writes to the map `m` of the space `s` by the node's API. `undefined` deletes. */
export async function write(node, entries, map = "m") {
  for (let at = 0; at < entries.length; at += 1000) {
    const some = entries.slice(at, at + 1000);
    const remove = some.filter(([, value]) => value === undefined).map(([key]) => key);
    const answer = await fetch(`${node.api}/v1/spaces/s/maps/${map}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ put: Object.fromEntries(some), remove }),
    });
    assert(answer.ok, await answer.text());
  }
}

/** Returns a link whose `WebSocket` notes its calls, and which can be cut or hold answers back. */
export function newLink() {
  const link = { calls: [], isCut: false };
  let socket;
  let hold;
  link.cut = () => {
    link.isCut = true;
    socket?.terminate();
  };
  /** Holds back the next answer with entries. Resolves with a function that delivers it. */
  link.holdPage = () => new Promise((resolve) => (hold = resolve));
  link.pages = () => link.calls.filter(({ path }) => path.includes("/maps/m?limit"));
  link.WebSocket = class extends WebSocket {
    constructor(url, options) {
      socket = super(link.isCut ? `${url}-not` : url, options);
    }
    send(text) {
      const { call } = JSON.parse(text);
      if (call) link.calls.push(call);
      super.send(text);
    }
    emit(name, data, ...rest) {
      const deliver = () => super.emit(name, data, ...rest);
      if (!hold || name !== "message" || !JSON.parse(data).body?.entries) return deliver();
      hold(deliver);
      hold = undefined;
    }
  };
  return link;
}

export const keysOf = (view) => [...view.get().keys()].join(" ");

export const untilKeys = (view, keys) => eventually(() => assert.equal(keysOf(view), keys));
