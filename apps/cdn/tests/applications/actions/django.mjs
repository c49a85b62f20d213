import { action, reads, server, submit } from "../tools.mjs";
import { FORCED_RELOAD } from "../visitor.mjs";

export async function start(site) {
  await site.run(["python3", server("django_site.py")]);
  await site.serve(gunicorn(site, "django_site"));
}

export function gunicorn(site, module) {
  const flags = ["--threads", 8, "--pythonpath", server(""), "--bind", `127.0.0.1:${site.port}`];
  return ["gunicorn", ...flags, `${module}:application`];
}

const token = async (visitor) => (await visitor.ask("/")).find(/token" value="(\w+)"/);
const post = async (visitor, path, fields) =>
  visitor.post(path, { csrfmiddlewaretoken: await token(visitor), ...fields });
const greeting = (answer) => answer.find(/Hello \w+/);

async function loggedIn(site, username) {
  const visitor = site.visitor();
  await post(visitor, "/login/", { username, password: "secret" });
  return visitor;
}

async function upload(site, name, content) {
  const ann = await loggedIn(site, "ann");
  const form = ["--form-string", `name=${name}`, "-F", `file=@${site.write("upload", content)}`];
  const headers = ["-H", `X-CSRFToken: ${await token(ann)}`, "-H", `Origin: ${site.url}`];
  return (await ann.ask("/upload/", ...form, ...headers)).text;
}

export const actions = [
  action("log in, in Chromium", "Hello bob", async (site) => {
    const page = await site.page("/login/");
    await submit(page, { username: "bob", password: "secret" });
    return page.locator("h1").innerText();
  }),
  action(
    "the admin: log in, add a group, log out",
    "was added, Hello AnonymousUser",
    async (site) => {
      const page = await site.page("/admin/auth/group/add/");
      await submit(page, { username: "ann", password: "secret" });
      await submit(page, { name: "Editors" });
      const added = await reads(page, "was added");
      await page.getByRole("button", { name: "Log out" }).click();
      return [added, await reads(page, "Hello AnonymousUser")];
    },
  ),
  action(
    "two visitors and a stranger",
    "Hello ann, Hello bob, Hello AnonymousUser",
    async (site) => {
      const all = [await loggedIn(site, "ann"), await loggedIn(site, "bob"), site.visitor()];
      return Promise.all(all.map((visitor) => visitor.ask("/").then(greeting)));
    },
  ),
  action("a message: for its visitor, another, again", "Saved, none, none", async (site) => {
    const message = async (page) => (await page.innerText("p")) || "none";
    const page = await site.page("/");
    await submit(page, { note: "Saved" });
    const seen = [await message(page), await message(await site.page("/"))];
    await page.goto("/");
    return [...seen, await message(page)];
  }),
  action("a form without a token, and with another's", "403, 403", async (site) => {
    const [ann, bob] = [await loggedIn(site, "ann"), await loggedIn(site, "bob")];
    const without = await ann.post("/", { note: "x" });
    const other = await post(ann, "/", { note: "x", csrfmiddlewaretoken: await token(bob) });
    return [without.status, other.status];
  }),
  action("log out", "Hello AnonymousUser", async (site) =>
    greeting(await post(await loggedIn(site, "bob"), "/logout/")),
  ),
  action("a draft: a stranger, its editor, a stranger", "404, 200, 404", async (site) => {
    const ann = await loggedIn(site, "ann");
    const status = async (visitor) => (await visitor.ask("/draft/")).status;
    return [await status(site.visitor()), await status(ann), await status(site.visitor())];
  }),
  action("a picture before and after its upload", "404, 200", async (site) => {
    const before = await site.visitor().ask("/media/late.png");
    await upload(site, "late.png", "picture");
    return [before.status, (await site.visitor().ask("/media/late.png")).status];
  }),
  action("a picture is replaced; a forced reload", "old, new", async (site) => {
    site.writeOld("media/logo.png", "old");
    const before = await site.visitor().ask("/media/logo.png");
    await upload(site, "logo.png", "new");
    return [before.text, (await site.visitor().ask("/media/logo.png", ...FORCED_RELOAD)).text];
  }),
  action("odd file names", "0, 1, 2, 3, 4", async (site) => {
    const contents = [];
    for (const [n, name] of [
      "a b.txt",
      "a+b.txt",
      "a%20b.txt",
      "größe;1?.txt",
      "A B.txt",
    ].entries()) {
      contents.push((await site.visitor().ask(await upload(site, name, `${n}`))).text);
    }
    return contents;
  }),
  action("an absolute link", "/draft/", async (site) =>
    site.local((await site.visitor().open("/link")).text),
  ),
  action("a page that fails", "500, Server Error (500)", async (site) => {
    const answer = await site.visitor().ask("/fail/");
    return [answer.status, answer.find(/<h1>(.*)<\/h1>/)];
  }),
  action("a session outlasts a restart", "Hello ann", async (site) => {
    const ann = await loggedIn(site, "ann");
    await site.restart();
    return greeting(await ann.ask("/"));
  }),
];
