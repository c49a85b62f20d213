// Runs the suite against an edge, and against other proxies that are installed, all at once.
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import suites from "http-cache-tests/tests/index.mjs";

// Four of those required no cache can pass: what the origin has counted is to be in a response that
// it never gave. The rest is this cache's own choice: of several ages it believes the first (RFC 9111,
// section 5.1), it gives no parts of what it hasn't whole, and it doesn't say that a client's copy is
// still good which is older than what is stored. And it doesn't store responses that set a cookie,
// as two of the required and one of the optimal want: who got them next would be the user before.
const FLOOR = { required: 147, optimal: 79 };

const suite = join(import.meta.dirname, "node_modules/http-cache-tests");
const scratch = mkdtempSync(join(tmpdir(), "aether-conformance-"));
const programs = [];

function start(program, args, options = {}) {
  const child = spawn(program, args, { stdio: ["ignore", "ignore", "inherit"], ...options });
  child.on("error", (error) => fail(`${program} doesn't start: ${error.message}`));
  programs.push(child);
  return child;
}

process.on("exit", () => {
  for (const program of programs) program.kill("SIGKILL");
  rmSync(scratch, { recursive: true, force: true });
});

function fail(why) {
  console.error(why);
  process.exit(1);
}

function freePort() {
  return new Promise((resolve) => {
    const server = createServer();
    server.listen(0, "127.0.0.1", () => {
      const { port } = server.address();
      server.close(() => resolve(port));
    });
  });
}

async function reachable(port) {
  for (let tries = 0; tries < 1200; tries++) {
    const is = await new Promise((resolve) => {
      const socket = connect(port, "127.0.0.1", () => resolve(true));
      socket.on("error", () => resolve(false));
      socket.unref();
    });
    if (is) return;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  fail(`nobody listens on port ${port}`);
}

const has = (program) => spawnSync("which", [program]).status === 0;

// Proxies before the origin: what starts each, if it is here.
const proxies = {
  aether(port, origin) {
    const data = join(scratch, "aether");
    const env = { ...process.env, HOME: scratch };
    const edge = ["--preset", "local", "--api", "127.0.0.1:0", "--log", "error"];
    const quiet = ["--log-format", "json"];
    const site = ["--origin", `http://127.0.0.1:${origin}`, "--http", `127.0.0.1:${port}`];
    start(process.argv[2], ["--data", data, "cdn", "run", ...site, ...edge, ...quiet], { env });
  },
  nginx(port, origin) {
    if (!has("nginx")) return false;
    const config = join(scratch, "nginx.conf");
    const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    writeFileSync(
      config,
      `daemon off; master_process off; user root; pid ${scratch}/nginx.pid; error_log ${scratch}/nginx.log;
      events {} http { access_log off; proxy_cache_path ${scratch}/nginx keys_zone=all:10m;
      ${paths.map((path) => `${path}_temp_path ${scratch}/${path};`).join(" ")}
      server { listen 127.0.0.1:${port}; location / { proxy_pass http://127.0.0.1:${origin};
      proxy_cache all; proxy_cache_revalidate on; } } }`,
    );
    start("nginx", ["-c", config, "-e", `${scratch}/nginx.log`], { stdio: "ignore" });
  },
  varnish(port, origin) {
    if (!has("varnishd")) return false;
    const backend = ["-b", `127.0.0.1:${origin}`, "-a", `127.0.0.1:${port}`];
    // Nothing is kept that nobody says may be.
    const own = ["-n", join(scratch, "varnish"), "-s", "malloc,64m", "-p", "default_ttl=0"];
    start("varnishd", ["-F", ...backend, ...own], { stdio: "ignore" });
  },
};

// The suite's own client: what became of each question.
function ask(port) {
  const env = {
    ...process.env,
    npm_config_base: `http://127.0.0.1:${port}`,
    npm_package_config_id: "",
  };
  const stdio = ["ignore", "pipe", "inherit"];
  const client = start("node", ["--no-warnings", "cli.mjs"], { cwd: suite, env, stdio });
  let text = "";
  client.stdout.on("data", (piece) => (text += piece));
  return new Promise((resolve) => client.on("close", () => resolve(JSON.parse(text))));
}

const questions = new Map();
for (const { tests } of suites) {
  for (const test of tests) {
    if (!test.browser_only && !test.cdn_only) questions.set(test.id, test);
  }
}

// Who fails what a question builds on has answered it by chance.
function passes(results, id) {
  const on = questions.get(id)?.depends_on ?? [];
  return results[id] === true && on.every((id) => !questions.has(id) || passes(results, id));
}

function count(results, kind) {
  const of = [...questions.values()].filter((test) => (test.kind ?? "required") === kind);
  return `${of.filter((test) => passes(results, test.id)).length} of ${of.length}`;
}

const origin = await freePort();
const env = {
  ...process.env,
  npm_config_port: origin,
  npm_config_protocol: "http",
  npm_config_pidfile: join(scratch, "origin.pid"),
};
start("node", ["server/server.mjs"], { cwd: suite, env });
await reachable(origin);

const asking = [];
for (const [name, proxy] of Object.entries(proxies)) {
  const port = await freePort();
  if (proxy(port, origin) === false) {
    const omit = join(import.meta.dirname, "../../../../testkit/checks/omit.sh");
    execFileSync(omit, [`caching/${name}`, `${name} is not installed`]);
    continue;
  }
  await reachable(port);
  asking.push(ask(port).then((results) => [name, results]));
}
const measured = Object.fromEntries(await Promise.all(asking));

const rows = Object.entries(measured).map(([name, results]) => [name, results, "asked now"]);
for (const name of ["apache", "squid", "trafficserver", "varnish", "nginx"]) {
  const published = JSON.parse(readFileSync(join(suite, "results", `${name}.json`)));
  if (!(name in measured)) rows.push([name, published, "published with the suite"]);
}
console.log("PROXY          REQUIRED    OPTIMAL");
for (const [name, results, when] of rows) {
  const counts = ["required", "optimal"].map((kind) => count(results, kind).padEnd(12));
  console.log(`${name.padEnd(15)}${counts.join("")}${when}`);
}

const { aether, nginx, varnish } = measured;
const lost = [...questions.values()].filter(({ id, kind }) => {
  const others = [nginx, varnish].some((results) => results && passes(results, id));
  return kind !== "check" && others && !passes(aether, id);
});
for (const { id } of lost) console.error(`another passes ${id}: ${JSON.stringify(aether[id])}`);
const short = Object.entries(FLOOR).filter(([kind, least]) => {
  return parseInt(count(aether, kind)) < least;
});
for (const [kind, least] of short) console.error(`of those ${kind}, ${least} passed before`);
process.exit(lost.length + short.length > 0 ? 1 : 0);
