// See run.sh. Each file in actions/ exports `actions`, and `start(site)`, which starts the
// application. It may export `prepare(folder)`, for what all ways share; `edgeFlags`; and
// `published`, if the edges are to have no origin.

import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";

import { showLogs } from "./programs.mjs";
import { Site, makeCertificate } from "./site.mjs";
import { sleep } from "./tools.mjs";
import { openBrowser } from "./visitor.mjs";

const [aether, scratch, ...names] = process.argv.slice(2);
const ways = (process.env.APPLICATIONS_WAYS ?? "bare,edge,https,three").split(",");
const tls = await makeCertificate(scratch);
const browser = await openBrowser(tls);
const counts = { alike: 0, declared: 0, failed: 0 };

const row = (name, cells, rest) =>
  console.log(`${name.padEnd(60)}${cells.map((cell) => cell.padEnd(9)).join("")}${rest}`);

/** How an action ends at a site, in words. */
async function outcome(action, site) {
  const late = sleep(action.seconds, { ref: false }).then(() => `no end in ${action.seconds} s`);
  try {
    return [await Promise.race([action.run(site), late])].flat().join(", ");
  } catch (error) {
    return `error: ${error.message.split("\n").slice(0, 4).join(" ")}`;
  } finally {
    await site.closePages();
  }
}

/** Runs an action in each way, and prints its row. */
async function judge(action, sites) {
  const outcomes = new Map();
  const run = async (site) => outcomes.set(site, await outcome(action, site));
  const chosen = sites.filter((site) => action.ways?.includes(site.way) ?? true);
  if (action.inTurn) for (const site of chosen) await run(site);
  else await Promise.all(chosen.map(run));

  const remarks = action.because ? [`behind edges "${action.proxied}": ${action.because}`] : [];
  const cells = sites.map((site) => {
    if (!outcomes.has(site)) return "-";
    const got = outcomes.get(site);
    const declared = action.because && site.way !== "bare";
    remarks.push(...site.notes.splice(0).map((note) => `${site.way}: ${note}`));
    if (got === (declared ? action.proxied : action.expected)) return declared ? "declared" : "ok";
    remarks.push(`${site.way} got: ${got}`);
    return "DIFFERS";
  });
  row(`  ${action.name}`, cells, action.expected);
  for (const remark of remarks) console.log(`      ${remark}`);
  counts[cells.includes("DIFFERS") ? "failed" : action.because ? "declared" : "alike"]++;
}

for (const name of names) {
  const application = await import(`./actions/${name}.mjs`);
  const [began, failed] = [Date.now(), counts.failed];
  const shared = join(scratch, name);
  mkdirSync(shared);
  // Each way has an installation of its own, so that none finds what another has left.
  const sites = ways.map((way) => new Site({ way, shared, aether, tls, browser }));
  console.log();
  row(name, ways, "outcome");
  try {
    await application.prepare?.(shared);
    const starts = await Promise.allSettled(sites.map((site) => site.open(application)));
    for (const { reason } of starts) if (reason) throw reason;
    for (const action of application.actions) await judge(action, sites);
    if (!sites.every((site) => site.edgesRun())) throw new Error("an edge has ended");
  } catch (error) {
    console.log(`  FAILED: ${error.message}`);
    counts.failed++;
  }
  await Promise.all(sites.map((site) => site.close()));
  if (counts.failed > failed) for (const site of sites) showLogs(site.folder);
  rmSync(shared, { recursive: true });
  console.log(`  in ${Math.round((Date.now() - began) / 1000)} s`);
}

await browser.close();
const { alike, declared, failed } = counts;
console.log(`\napplications: ${alike} alike, ${declared} differ as declared, ${failed} failed`);
process.exit(failed ? 1 : 0);
