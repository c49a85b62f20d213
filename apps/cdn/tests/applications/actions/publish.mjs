// A folder that `aether cdn publish` hands to the edges. Bare, http.server serves it.

import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";

import { action, digest, intact } from "../tools.mjs";
import { newRelease } from "./files.mjs";

export { start } from "./files.mjs";
export const published = true;

async function publish(site, files = {}) {
  for (const [name, content] of Object.entries(files)) site.write(`www/${name}`, content);
  if (site.way !== "bare")
    await site.run([site.aether, "cdn", "publish", "www", "--data", "edge0"]);
}

const large = randomBytes(60e6);

export const actions = [
  newRelease(publish),
  action("pages in Latin-1 and in UTF-8", "café, café", async (site) => {
    const page = (charset) => Buffer.from(`<meta charset="${charset}">café`, charset);
    await publish(site, { "latin.html": page("latin1"), "utf.html": page("utf-8") });
    const text = async (path) => (await site.page(path)).innerText("body");
    return [await text("/latin.html"), await text("/utf.html")];
  }),
  action("a file is deleted", "200, 404", async (site) => {
    await publish(site, { "gone.txt": "text" });
    const before = await site.visitor().ask("/gone.txt");
    rmSync(site.path("www/gone.txt"));
    await publish(site);
    return [before.status, (await site.visitor().ask("/gone.txt")).status];
  }),
  action("types", "font/woff2, text/css, image/svg+xml, application/wasm", async (site) => {
    const names = ["a.woff2", "a.css", "a.svg", "a.wasm"];
    await publish(site, Object.fromEntries(names.map((name) => [name, name])));
    const answers = await Promise.all(names.map((name) => site.visitor().ask(name)));
    return answers.map((answer) => answer.header("content-type").split(";")[0]);
  }),
  action("a file of 60 MB", "true", async (site) => {
    await publish(site, { "large.bin": large });
    return (await site.visitor().digest("/large.bin")) === digest(large);
  }),
  action(
    "a range of it, which http.server can't give",
    "206, intact",
    async (site) => {
      const { status, bytes } = await site.visitor().ask("/large.bin", "-r", "50000000-52999999");
      return [status, intact(bytes, large.subarray(50e6, 53e6))];
    },
    { ways: ["edge", "https", "three"] },
  ),
];
