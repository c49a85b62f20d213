import { createHash, randomBytes } from "node:crypto";
import { mkdirSync } from "node:fs";

import { action, intact, reads, submit } from "../tools.mjs";

export function php(site, root, ...flags) {
  const server = ["-d", `session.save_path=${site.folder}`, "-S", `127.0.0.1:${site.port}`];
  return site.serve(["php", ...flags, ...server, "-t", root], { PHP_CLI_SERVER_WORKERS: 4 });
}

export async function start(site) {
  const folders = "attic cache index locks log media media_attic media_meta meta pages tmp";
  for (const name of folders.split(" ")) mkdirSync(site.path(`data/${name}`), { recursive: true });
  const settings = { savedir: site.path("data"), useacl: 1, updatecheck: 0, dnslookups: 0 };
  const lines = Object.entries(settings).map(([key, value]) => `$conf['${key}'] = '${value}';`);
  const hash = createHash("md5").update("secret").digest("hex");
  const users = ["ann", "bob"].map((name) => `${name}:${hash}:${name}:${name}@example.org:user\n`);
  site.write("conf/local.php", `<?php ${lines.join("\n")}`);
  site.write("conf/users.auth.php", users.join(""));
  site.write("conf/acl.auth.php", "* @ALL 1\n* @user 16\n");
  // Debian's package is used where it is, with these settings instead of the machine's.
  const first = site.write("first.php", `<?php define('DOKU_CONF', '${site.path("conf")}/');`);
  await php(site, "/usr/share/dokuwiki", "-d", `auto_prepend_file=${first}`);
}

async function loggedIn(site, u) {
  const visitor = site.visitor();
  await visitor.post("/doku.php?id=start", { do: "login", u, p: "secret" });
  return visitor;
}

const token = async (visitor) => (await visitor.ask("/doku.php?id=start")).find(/sectok=(\w+)/);
const whose = async (visitor) =>
  (await visitor.ask("/doku.php?id=start")).text.match(/Logged in as: <bdi>(\w+)/)?.[1] ?? "nobody";

export const actions = [
  action("log in and save a page, in Chromium", "First words, /doku.php?id=start", async (site) => {
    const page = await site.page("/doku.php?id=start&do=login");
    await submit(page, { u: "ann", p: "secret" });
    await page.getByTitle("Create this page").click();
    await page.fill("[name=wikitext]", "First words");
    await Promise.all([page.waitForEvent("load"), page.click("#edbtn__save")]);
    return [await reads(page, "First words"), site.local(page.url())];
  }),
  action("the feed's links", "/doku.php", async (site) =>
    site.local((await site.visitor().ask("/feed.php")).find(/<link>([^<]*doku\.php)/)),
  ),
  action("two visitors and a stranger", "ann, bob, nobody", async (site) => {
    const visitors = [await loggedIn(site, "ann"), await loggedIn(site, "bob"), site.visitor()];
    return Promise.all(visitors.map(whose));
  }),
  action("a stranger reads a page that changes", "First words, Second words", async (site) => {
    const [ann, stranger] = [await loggedIn(site, "ann"), site.visitor()];
    const read = async () =>
      (await stranger.ask("/doku.php?id=start")).find(/(?:First|Second) words/);
    const before = await read();
    const edit = { do: "save", sectok: await token(ann), wikitext: "Second words" };
    await ann.post("/doku.php?id=start", edit);
    return [before, await read()];
  }),
  action("upload a file; all of it, and a range", "intact, 206, intact", async (site) => {
    const [ann, sent] = [await loggedIn(site, "ann"), randomBytes(1e6)];
    const upload = `/lib/exe/ajax.php?call=mediaupload&qqfile=a.zip&sectok=${await token(ann)}`;
    const type = ["-H", "Content-Type: application/octet-stream"];
    await ann.ask(upload, ...type, "--data-binary", `@${site.write("a.zip", sent)}`);
    const ask = (...flags) => site.visitor().ask("/lib/exe/fetch.php?media=a.zip", ...flags);
    const [all, part] = [await ask(), await ask("-r", "100-199")];
    return [intact(all.bytes, sent), part.status, intact(part.bytes, sent.subarray(100, 200))];
  }),
  action("a session outlasts a restart", "ann", async (site) => {
    const ann = await loggedIn(site, "ann");
    await site.restart();
    return whose(ann);
  }),
];
