// Four validators that found a chain as the guide says, with a ticket.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";

import { balance } from "./balancer.mjs";
import { accounts, rpc, run, start, until } from "./support.mjs";

export class Consortium {
  nodes = [];
  #balancer;

  constructor(aether) {
    this.aether = aether;
  }

  on(node, ...words) {
    return run(this.aether, ["--data", node.data, ...words]);
  }

  running() {
    return this.nodes.filter((node) => node.child);
  }

  /** Returns the URL of a balancer over the nodes that answer. */
  balancer() {
    return (this.#balancer ??= balance(() => this.running().filter((node) => !node.isHung)));
  }

  /** Starts a node, or restarts it on its old port. */
  async start(node = { data: mkdtempSync(join(homedir(), "node-")), url: "http://127.0.0.1:0" }) {
    const seeds = this.running().flatMap((other) => ["--seed", other.seed]);
    const listeners = ["--api", "127.0.0.1:0", "--evm", new URL(node.url).host];
    const words = ["--data", node.data, "run", "--preset", "local", ...listeners, ...seeds];
    const banner = /^evm +(\S+)\npeer +(\S+)\n.*\naddresses +(\S+)[^]*^interface +(\S+)/m;
    const { child, match } = await start(this.aether, words, banner);
    const [, url, peer, seed, api] = match;
    if (!this.nodes.includes(node)) this.nodes.push(node);
    return Object.assign(node, { child, url, peer, seed, api });
  }

  async kill(node) {
    node.child.kill("SIGKILL");
    await once(node.child, "exit");
    node.child = undefined;
  }

  async show(node) {
    return JSON.parse(await this.on(node, "evm", "show", "shop", "-o", "json"));
  }

  async isHealthy(node) {
    return (await this.show(node)).health?.state === "healthy";
  }

  async untilHealthy() {
    for (const node of this.running())
      await until("a healthy chain", () => this.isHealthy(node).catch(() => false));
  }

  async found() {
    for (let count = 0; count < 4; count++) await this.start();
    const [first, ...others] = this.nodes;
    const funds = accounts.flatMap(({ address }) => ["--fund", `${address}=10000`]);
    const ticket = await this.on(first, "evm", "init", "shop", ...funds);
    for (const node of others) await this.on(node, "group", "join", ticket);
    await this.untilHealthy();
  }

  /** Has a new node elected in the place of a validator that is gone. */
  async replace(gone) {
    const voters = this.running();
    const ticket = await this.on(voters[0], "evm", "ticket", "shop");
    const node = await this.start();
    await this.on(node, "evm", "join", ticket);
    for (const voter of voters)
      await this.on(
        voter,
        "group",
        "elect",
        "shop",
        node.peer,
        "--replace",
        gone.peer,
        "--deadline",
        "60s",
      );
    await this.untilHealthy();
  }

  /** Returns what a judge needs to use a node. */
  async target(node) {
    const { viem } = await this.show(node);
    return { ...node, viem, on: (...words) => this.on(node, ...words), consortium: this };
  }

  /** Checks that all running nodes have the same blocks. */
  async checkAgreement() {
    const latest = await rpc(this.running()[0].url, "eth_getBlockByNumber", "latest", false);
    for (const { url } of this.running()) {
      const block = await until("a block", () =>
        rpc(url, "eth_getBlockByNumber", latest.number, false),
      );
      assert.deepEqual(block, latest);
    }
  }
}
