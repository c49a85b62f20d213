import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { userInfo } from "node:os";

import { action, intact, reads, submit } from "../tools.mjs";
import { RELOAD } from "../visitor.mjs";

const PASSWORD = "secret-secret";

export async function start(site) {
  const settings = `
    RUN_USER = ${userInfo().username}
    I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
    [server]
    HTTP_ADDR = 127.0.0.1
    HTTP_PORT = ${site.port}
    ROOT_URL = ${site.url}/
    OFFLINE_MODE = true
    DISABLE_SSH = true
    [database]
    DB_TYPE = sqlite3
    [security]
    INSTALL_LOCK = true
    [cron.update_checker]
    ENABLED = false`;
  const gitea = ["gitea", "-w", site.folder, "-c", site.write("app.ini", settings)];
  await site.run([...gitea, "migrate"]);
  for (const name of ["ann", "bob"]) {
    const user = ["--username", name, "--email", `${name}@example.org`, "--password", PASSWORD];
    await site.run([...gitea, "admin", "user", "create", ...user, "--must-change-password=false"]);
  }
  await site.serve([...gitea, "web"]);
}

const api = (site, method, path, value) =>
  site.visitor("-u", `ann:${PASSWORD}`).json(method, `/api/v1/${path}`, value);

function git(site, ...args) {
  const settings = ["user.name=ann", "user.email=ann@example.org"].flatMap((it) => ["-c", it]);
  return site.run(["git", ...settings, ...args], { GIT_SSL_CAINFO: site.tls.certificate });
}

const remote = (site) => `${site.url.replace("//", `//ann:${PASSWORD}@`)}/ann/open.git`;

async function push(site, name, content) {
  site.write(`clone/${name}`, content);
  await git(site, "-C", "clone", "add", name);
  await git(site, "-C", "clone", "commit", "-m", name);
  await git(site, "-C", "clone", "push");
}

async function loggedIn(site, user_name) {
  const visitor = site.visitor();
  const _csrf = (await visitor.ask("/user/login")).find(/name="_csrf" value="([^"]+)"/);
  await visitor.post("/user/login", { _csrf, user_name, password: PASSWORD });
  return visitor;
}

const whose = async (visitor) =>
  (await visitor.ask("/user/settings")).find(/Signed in as <strong>(\w+)/);

export const actions = [
  action("make a public and a private project", "201, 201", async (site) => {
    const make = async (project) =>
      (await api(site, "POST", "user/repos", { auto_init: true, ...project })).status;
    return [await make({ name: "open" }), await make({ name: "closed", private: true })];
  }),
  action("log in and report a bug, in Chromium", "/ann/open/issues/1, It leaks", async (site) => {
    const page = await site.page("/ann/open/issues/new");
    await submit(page, { user_name: "bob", password: PASSWORD });
    await submit(page, { title: "It leaks" });
    return [site.local(page.url()), await reads(page, "It leaks")];
  }),
  action("clone, push 8 MB, and clone again", "intact", async (site) => {
    const sent = randomBytes(8e6);
    await git(site, "clone", remote(site), "clone");
    await push(site, "large.bin", sent);
    await git(site, "clone", remote(site), "again");
    return intact(readFileSync(site.path("again/large.bin")), sent);
  }),
  action("a private file: ann, bob, a stranger", "200, 404, 404", async (site) => {
    const statuses = [];
    for (const it of [await loggedIn(site, "ann"), await loggedIn(site, "bob"), site.visitor()]) {
      statuses.push((await it.ask("/ann/closed/raw/branch/main/README.md")).status);
    }
    return statuses;
  }),
  action(
    "a raw file changes: before, after, a reload",
    "old, new, new",
    async (site) => {
      // A first visit gets cookies, and a response with those is never stored.
      const visitor = site.visitor();
      await visitor.ask("/ann/open");
      const raw = async (...flags) =>
        (await visitor.ask("/ann/open/raw/branch/main/a.txt", ...flags)).text;
      await push(site, "a.txt", "old");
      // Once at each edge.
      const [before] = [await raw(), await raw(), await raw()];
      await push(site, "a.txt", "new");
      return [before, await raw(), await raw(...RELOAD)];
    },
    { proxied: "old, old, new", because: "Gitea says `public, max-age=21600`" },
  ),
  action("two visitors, and one after a restart", "ann, bob, ann", async (site) => {
    const visitors = [await loggedIn(site, "ann"), await loggedIn(site, "bob")];
    const names = await Promise.all(visitors.map(whose));
    await site.restart();
    return [...names, await whose(await loggedIn(site, "ann"))];
  }),
];
