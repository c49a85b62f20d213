// A development ledger for the checks to look at.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

/** A host name for loopback that the browser treats as a remote machine. */
export const HOST = "explorer.test";

/** Runs a ledger with these options until `use` completes. */
export async function withChain(aether, options, use, address = "127.0.0.1:0") {
  const chain = spawn(aether, ["ledger", "dev", "--api", address, "-o", "json", ...options], {
    stdio: ["ignore", "pipe", "inherit"],
    env: { ...process.env, AETHER_API__HOSTS: HOST },
  });
  const ended = once(chain, "exit");
  try {
    const line = once(createInterface({ input: chain.stdout }), "line");
    const died = ended.then(() => assert.fail("the ledger process exited"));
    const [told] = await Promise.race([line, died]);
    const { api, data, ledger, accounts } = JSON.parse(told);
    const env = { ...process.env, AETHER_DATA: data, AETHER_PASSWORD: "dev" };
    const asAlice = (command, ...rest) =>
      execFileSync(aether, ["ledger", command, "dev", ...rest, "--from", "alice"], {
        encoding: "utf8",
        env,
      }).trim();
    const pay = (amount) => asAlice("send", "bob", amount);
    const call = (json) => asAlice("call", JSON.stringify(json));
    await use({ api, ledger, accounts, pay, call });
  } finally {
    chain.kill("SIGINT");
    await ended;
  }
}
