// A folder served by Python's http.server, which says nothing about caching.

import { rmSync } from "node:fs";

import { action, sleep } from "../tools.mjs";
import { RELOAD } from "../visitor.mjs";

export function start(site) {
  site.write("www/robots.txt", "");
  return site.serve(["python3", "-m", "http.server", "-b", "127.0.0.1", "-d", "www", site.port]);
}

/** Writes a page, and a service worker that answers /version. */
function release(write, version) {
  const register = "<script>navigator.serviceWorker.register('worker.js')</script>";
  const worker = `
    oninstall = () => skipWaiting();
    onactivate = (event) => event.waitUntil(clients.claim());
    onfetch = (event) => {
      if (event.request.url.endsWith("/version")) event.respondWith(new Response("${version}"));
    };`;
  write("www/index.html", `<h1>${version}</h1>${register}`);
  write("www/worker.js", worker);
}

async function versions(page) {
  return page.evaluate(async () => {
    const registration = await (await navigator.serviceWorker.ready).update();
    const settled = () => navigator.serviceWorker.controller === registration.active;
    while (registration.installing || registration.waiting || !settled()) {
      await new Promise((later) => setTimeout(later, 100));
    }
    return [document.querySelector("h1").innerText, await (await fetch("/version")).text()];
  });
}

export const newRelease = (publish) =>
  action("a new release and a reload: page and service worker", "1, 1, 2, 2", async (site) => {
    release(site.writeOld.bind(site), 1);
    await publish?.(site);
    const page = await site.page("/");
    const before = await versions(page);
    release(site.write.bind(site), 2);
    await publish?.(site);
    await page.reload();
    return [...before, ...(await versions(page))];
  });

/** Deletes a file that was just asked for, and returns how to ask for it again. */
async function deleted(site, name) {
  const status = async (...flags) => (await site.visitor().ask(name, ...flags)).status;
  site.writeOld(`www/${name}`, "text");
  if ((await status()) !== 200) throw new Error("it isn't there");
  rmSync(site.path(`www/${name}`));
  return status;
}

export const actions = [
  newRelease(),
  action("a file is deleted; a reload", "404", async (site) =>
    (await deleted(site, "a.css"))(...RELOAD),
  ),
  action(
    "a file is deleted; at once, and after 11 s",
    "404, 404",
    async (site) => {
      const status = await deleted(site, "b.css");
      return [await status(), await sleep(11).then(() => status())];
    },
    { proxied: "200, 404", because: "a lifetime of up to 10 s is guessed for an old file" },
  ),
];
