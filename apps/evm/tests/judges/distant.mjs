// Four validators and two followers that are 25 ms apart. One validator's clock is 20 s fast.
//
// Many kernels can't delay packets. So the nodes run as those of `aether testnet` do, which take a
// delay on stdin, and this file plays their supervisor.

import { once } from "node:events";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { homedir } from "node:os";
import { join } from "node:path";

import { Consortium } from "./consortium.mjs";
import { run, start } from "./support.mjs";

const FAULTS = { number: 1, blocked: [], delay: { secs: 0, nanos: 25_000_000 } };
const MANIFEST = { version: 1, founders: 4, nodes: 6, port: 0 };

async function freeAddress() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return `127.0.0.1:${port}`;
}

async function fastClock() {
  return {
    LD_PRELOAD: await run("faketime", ["-m", "-f", "+0", "printenv", "LD_PRELOAD"]),
    FAKETIME: "+20s",
    FAKETIME_DONT_FAKE_MONOTONIC: "1",
    FAKETIME_FORCE_MONOTONIC_FIX: "0",
  };
}

export class DistantConsortium extends Consortium {
  async start() {
    const folder = mkdtempSync(join(homedir(), "node-"));
    const [data, config] = [join(folder, "data"), join(folder, "aether.toml")];
    const listen = await freeAddress();
    const settings = `
      preset = "local"
      network.seeds = ${JSON.stringify(this.running().map((other) => other.seed))}
      api.listen = "127.0.0.1:0"
      evm.listen = "${listen}"`;
    writeFileSync(config, settings);
    writeFileSync(join(folder, "testnet.json"), JSON.stringify(MANIFEST));
    const clock = this.nodes.length === 3 ? await fastClock() : {};
    const env = { ...process.env, ...clock, SUPERVISING_AETHER_TESTNET: folder };
    const words = ["testnet", "node", "--config", config, "--data", data];
    const input = `${JSON.stringify(FAULTS)}\n`;
    const { child } = await start(this.aether, words, /^1$/m, { env, input });
    const { api, peer } = JSON.parse(readFileSync(join(data, "api.json"), "utf8"));
    const { addresses } = JSON.parse(await this.on({ data }, "status", "-o", "json"));
    const node = { data, child, url: `http://${listen}`, peer, seed: addresses[0], api };
    this.nodes.push(node);
    return node;
  }

  async found() {
    await super.found();
    const ticket = await this.on(this.nodes[0], "evm", "ticket", "shop");
    for (let count = 0; count < 2; count++)
      await this.on(await this.start(), "evm", "join", ticket);
    await this.untilHealthy();
  }

  /** With a wrong clock among them, the nodes are ready but never call the chain healthy. */
  async isHealthy(node) {
    const { health } = await this.show(node);
    return health !== undefined && (await fetch(`${node.api}/health/ready`)).ok;
  }
}
