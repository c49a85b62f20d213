import { readFileSync } from "node:fs";

import { action, reads, server } from "../tools.mjs";

export function start(site) {
  const address = ["--server.address", "127.0.0.1", "--server.port", site.port];
  // Else it asks a server outside for this machine's address, when it doubts an origin.
  const quiet = ["--browser.serverAddress", "127.0.0.1", "--browser.gatherUsageStats", false];
  const flags = [...address, ...quiet, "--server.headless", true];
  return site.serve(["streamlit", "run", server("streamlit_site.py"), ...flags]);
}

async function greets(page, name) {
  await page.getByLabel("Name").fill(name);
  await page.keyboard.press("Enter");
  return reads(page, `Hello ${name}`);
}

const inTurn = { inTurn: true };

export const actions = [
  action(
    "two visitors type their names",
    "Hello ann, Hello nobody, Hello bob",
    async (site) => {
      const ann = await greets(await site.page("/"), "ann");
      const page = await site.page("/");
      return [ann, await reads(page, "Hello nobody"), await greets(page, "bob")];
    },
    inTurn,
  ),
  action(
    "upload a file, and download another",
    "QUIET",
    async (site) => {
      const page = await site.page("/");
      await page.setInputFiles("input[type=file]", site.write("words.txt", "quiet"));
      const click = page.getByRole("button", { name: "Shout" }).click();
      const [download] = await Promise.all([page.waitForEvent("download"), click]);
      return readFileSync(await download.path(), "utf8");
    },
    inTurn,
  ),
];
