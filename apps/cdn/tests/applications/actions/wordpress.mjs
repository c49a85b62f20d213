import { randomBytes } from "node:crypto";
import { userInfo } from "node:os";

import { listens } from "../programs.mjs";
import { action, intact, reads, server, submit } from "../tools.mjs";
import { php } from "./dokuwiki.mjs";

export async function start(site) {
  const socket = site.path("database.sock");
  const data = ["--no-defaults", `--datadir=${site.path("data")}`, "--innodb-log-file-size=4M"];
  // A server that starts deletes the temporary tables that it finds, even another's.
  data.push(`--tmpdir=${site.folder}`);
  const local = [`--user=${userInfo().username}`, `--socket=${socket}`, "--skip-networking"];
  await site.run(["mariadb-install-db", ...data]);
  const database = site.launch("database", ["mariadbd", ...data, ...local, "--skip-grant-tables"]);
  await listens(database, { path: socket });

  await site.run(["cp", "-rL", "/usr/share/wordpress", "www"]);
  await site.run(["cp", server("wp-config.php"), "www"]);
  const install = `
    define('WP_INSTALLING', true);
    define('WP_SITEURL', '${site.url}');
    require 'www/wp-load.php';
    require 'www/wp-admin/includes/upgrade.php';
    wp_install('Notes', 'ann', 'ann@example.org', false, '', 'secret');
    update_option('show_avatars', 0);`;
  await site.run(["php", "-r", install]);
  await php(site, "www");
}

async function loggedIn(site) {
  const ann = site.visitor();
  await ann.post("/wp-login.php", { log: "ann", pwd: "secret" });
  return ann;
}

const status = async (visitor, path) => (await visitor.open(path)).status;

export const actions = [
  action("the front page", "/, Hello world!", async (site) => {
    const page = await site.page("/");
    return [site.local(page.url()), await reads(page, "Hello world!")];
  }),
  action(
    "publish and trash a post in its editor; a stranger reads",
    "200, 404",
    async (site) => {
      const page = await site.page("/wp-admin/post-new.php");
      const button = (name) => page.getByRole("button", { name, exact: true });
      // The form clears itself until it has taken the focus.
      await page.locator("#user_login:focus").waitFor();
      await submit(page, { log: "ann", pwd: "secret" });
      await button("Close dialog").click();
      await page.getByRole("textbox", { name: "Add title" }).fill("News");
      await button("Publish").click();
      await page.locator(".editor-post-publish-panel .editor-post-publish-button").click();
      const link = await page
        .locator(".post-publish-panel__postpublish-header a")
        .getAttribute("href");
      const published = await status(site.visitor(), link);
      await button("Close panel").click();
      await button("Move to trash").click();
      await page.waitForURL(/edit\.php\?trashed=1/);
      return [published, await status(site.visitor(), link)];
    },
    { inTurn: true },
  ),
  action("upload a file", "201, intact", async (site) => {
    const [ann, sent] = [await loggedIn(site), randomBytes(500_000).toString("hex")];
    const nonce = (await ann.ask("/wp-admin/admin-ajax.php?action=rest-nonce")).text;
    const form = ["-H", `X-WP-Nonce: ${nonce}`, "-F", `file=@${site.write("a.txt", sent)}`];
    const made = await ann.ask("/?rest_route=/wp/v2/media", ...form);
    const { bytes } = await site.visitor().ask(JSON.parse(made.text).source_url);
    return [made.status, intact(bytes, Buffer.from(sent))];
  }),
  action("a post has the toolbar: for ann, for a stranger", "true, false", async (site) => {
    const toolbar = async (visitor) => (await visitor.open("/?p=1")).text.includes("Howdy");
    return [await toolbar(await loggedIn(site)), await toolbar(site.visitor())];
  }),
  action("log in and out", "/wp-admin/profile.php, /wp-login.php", async (site) => {
    const ann = await loggedIn(site);
    const before = await ann.open("/wp-admin/profile.php");
    await ann.open(before.find(/href='([^']*action=logout[^']*)/).replaceAll(/&(amp|#038);/g, "&"));
    const after = await ann.open("/wp-admin/profile.php");
    return [before, after].map(({ url }) => site.local(url).split("?")[0]);
  }),
];
