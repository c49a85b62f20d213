// An installation of an application, with what stands before it in one of the ways.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readFileSync, utimesSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { dirname, join } from "node:path";

import { end, freePort, isFree, isRunning, launch, listens, run } from "./programs.mjs";
import { eventually } from "./tools.mjs";
import { Visitor } from "./visitor.mjs";

export async function makeCertificate(folder) {
  const [certificate, key] = [join(folder, "certificate.pem"), join(folder, "key.pem")];
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2".split(" ");
  const name = ["-subj", "/CN=127.0.0.1", "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost"];
  await run(["openssl", ...request, ...name, "-keyout", key, "-out", certificate]);
  return { certificate, key, pem: readFileSync(certificate) };
}

/** Hands each connection to the next port, as a load balancer does. */
async function roundRobin(ports) {
  let turn = 0;
  const options = { allowHalfOpen: true, noDelay: true };
  const balancer = createServer(options, (visitor) => {
    const [port, localAddress] = [ports[turn++ % ports.length], visitor.remoteAddress];
    const edge = connect({ ...options, host: "127.0.0.1", port, localAddress });
    visitor.on("error", () => edge.destroy()).pipe(edge);
    edge.on("error", () => visitor.destroy()).pipe(visitor);
  });
  await once(balancer.listen(0, "127.0.0.1"), "listening");
  return balancer;
}

export class Site {
  /** Where the application listens, and where its visitors go. */
  port;
  url;
  edges = [];
  /** Figures to print below an action's row. */
  notes = [];
  #programs = [];
  #contexts = [];
  #balancer;
  #served;

  constructor(setting) {
    Object.assign(this, setting);
    this.folder = join(this.shared, this.way);
    mkdirSync(this.folder);
  }

  async open({ start, edgeFlags = [], published }) {
    this.port = await freePort();
    this.url = `http://127.0.0.1:${this.port}`;
    const source = published ? [] : ["--origin", this.url];
    if (this.way !== "bare") await this.#startEdges(source, edgeFlags);
    await start(this);
  }

  async #startEdges(source, flags) {
    const common = ["--mesh", randomUUID(), ...flags];
    const first = await this.#startEdge(0, [...common, ...source]);
    this.url = first.url;
    if (this.way !== "three") return;

    const joining = [...common, "--site", first.ticket];
    const all = [first, ...(await Promise.all([1, 2].map((n) => this.#startEdge(n, joining))))];
    for (const n of all.keys()) {
      await eventually("edges to meet", async () => (await this.#status(n)).edges === 3);
    }
    this.#balancer = await roundRobin(all.map(({ url }) => new URL(url).port));
    // A name, unlike the origin's address, shows what an application makes of its `Host`.
    this.url = `http://localhost:${this.#balancer.address().port}`;
  }

  #startEdge(n, flags) {
    const { certificate, key } = this.way === "https" ? this.tls : {};
    const env = { AETHER_CDN__CERTIFICATE: certificate, AETHER_CDN__KEY: key };
    const node = ["--preset", "local", "--data", `edge${n}`, "--api", "127.0.0.1:0"];
    const command = [this.aether, "cdn", "run", ...node, "--http", "127.0.0.1:0", ...flags];
    this.edges.push(this.launch(`edge${n}`, command, env));
    return eventually("an edge to start", () => this.#status(n));
  }

  async #status(n) {
    const command = [this.aether, "cdn", "status", "--data", `edge${n}`, "-o", "json"];
    return JSON.parse(await this.run(command));
  }

  edgesRun() {
    return this.edges.every(isRunning);
  }

  #options(env) {
    return { cwd: this.folder, env: { HOME: this.folder, PORT: this.port, ...env } };
  }

  run(command, env) {
    return run(command, this.#options(env));
  }

  launch(name, command, env) {
    this.#programs.push(launch(command, this.path(`${name}.log`), this.#options(env)));
    return this.#programs.at(-1);
  }

  /** Starts the application, which is to listen on `port`. That is also in its environment. */
  async serve(command, env) {
    this.#served = { command, env, child: this.launch("application", command, env) };
    await listens(this.#served.child, { port: this.port });
  }

  /** Kills the application and starts it again. Returns what `meanwhile` does. */
  async restart(meanwhile) {
    const { command, env, child } = this.#served;
    await end(child);
    // Its workers may hold the port a moment longer.
    await eventually("its port to close", () => isFree(this.port));
    try {
      return await meanwhile?.();
    } finally {
      await this.serve(command, env);
    }
  }

  path(name) {
    return join(this.folder, name);
  }

  write(name, content) {
    mkdirSync(dirname(this.path(name)), { recursive: true });
    writeFileSync(this.path(name), content);
    return this.path(name);
  }

  /** Writes a file that is a month old: caches guess that such a one will stay as it is. */
  writeOld(name, content) {
    const then = new Date(Date.now() - 30 * 86_400_000);
    utimesSync(this.write(name, content), then, then);
  }

  /** An address without the site's own, so that one that leads elsewhere stands out. */
  local(url) {
    return url.startsWith(`${this.url}/`) ? url.slice(this.url.length) : url;
  }

  /** Somebody with curl and cookies of their own. The flags go with each request. */
  visitor(...flags) {
    return new Visitor(this, flags);
  }

  /** Somebody with Chromium, and cookies and a cache of their own. */
  async page(path) {
    const context = await this.browser.newContext({ baseURL: this.url });
    this.#contexts.push(context);
    context.setDefaultTimeout(60_000);
    const page = await context.newPage();
    await page.goto(path);
    return page;
  }

  async closePages() {
    await Promise.all(this.#contexts.splice(0).map((context) => context.close()));
  }

  async close() {
    this.#balancer?.close();
    await Promise.all(this.#programs.map(end));
  }
}
