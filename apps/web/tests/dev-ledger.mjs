// A node with the ledger `dev`, and the key files alice and bob.

import { once } from "node:events";
import { createInterface } from "node:readline";

import { NodeError, memoryStorage } from "../dist/index.js";
import { openLedger } from "../dist/ledger.js";
import { signerFromSecret } from "../dist/ledger/signer.js";
import { trustTickets } from "../dist/ledger/ticket.js";
import { aether, background, folder, freePort } from "./support.mjs";

export async function startLedger(t, variables) {
  const data = folder();
  const port = await freePort();
  const words = ["ledger", "dev", "--accounts", "2", "--api", `127.0.0.1:${port}`];
  let child;
  function start() {
    child = background(t, [...words, "--data", data, "-o", "json"], variables);
    let log = "";
    child.stderr.on("data", (text) => (log += text));
    return new Promise((resolve, reject) => {
      createInterface(child.stdout).once("line", (line) => resolve(JSON.parse(line)));
      child.on("close", () => reject(new Error(`the node has exited: ${log}`)));
    });
  }
  const { api, ledger, accounts } = await start();
  const withSigner = async (account) => ({ ...account, ...(await signerFromSecret(account.key)) });
  return {
    api,
    ledger,
    alice: await withSigner(accounts[0]),
    bob: await withSigner(accounts[1]),
    url: (app) => `http://${app}.localhost:${port}`,
    aether: (...words) => aether("--data", data, ...words),
    kill: () => child.kill("SIGKILL") && once(child, "exit"),
    start,
  };
}

/** Opens a ledger by HTTP. Each call passes through `link.answer`, which a test can replace. */
export function intercepted(t, node, { storage = memoryStorage(), ticket } = {}) {
  const closing = new AbortController();
  async function honest(path, body) {
    const answer = await fetch(node.api + path, body && { method: "POST", body });
    if (!answer.ok) throw new NodeError(answer.status, (await answer.json()).detail);
    return body ? answer.json() : new Uint8Array(await answer.arrayBuffer());
  }
  const link = { honest, answer: honest, storage, close: () => closing.abort() };
  t.after(link.close);
  const routes = { online: { get: () => true }, call: async (_, ...call) => link.answer(...call) };
  const grant = { id: node.ledger, write: true };
  const session = () => ({ grants: [grant] });
  const coins = openLedger(
    { routes, session, storage, closed: closing.signal, trust: ticket && trustTickets(ticket) },
    grant,
  );
  return { coins, link };
}
