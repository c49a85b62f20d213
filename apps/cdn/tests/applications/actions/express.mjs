import { randomBytes } from "node:crypto";

import { action, eventually, intact, reads, server } from "../tools.mjs";
import { RELOAD } from "../visitor.mjs";

export const start = (site) => site.serve(["node", server("express.mjs")]);

async function loggedIn(site, user) {
  const visitor = site.visitor();
  await visitor.post("/login", { user });
  return visitor;
}

const texts = async (answers) => (await Promise.all(answers)).map(({ text }) => text);
const until = (site, what, count) =>
  eventually(`${count} ${what}`, async () => {
    return JSON.parse((await site.visitor().ask("/state")).text)[what] === count;
  });

/** A page on which socket.io has changed over from polling, and which shows what it hears. */
async function chat(site, name) {
  const page = await site.page("/");
  await page.evaluate((name) => {
    window.socket = io({ auth: { name } }).on("news", (text) => document.body.append(` ${text}`));
  }, name);
  await page.waitForFunction(() => socket.io.engine.transport.name === "websocket");
  return page;
}

export const actions = [
  action("log in and out", "Account of ann, 401", async (site) => {
    const ann = await loggedIn(site, "ann");
    return [(await ann.ask("/account")).text, (await ann.post("/logout", {})).status];
  }),
  action("upload 5 MB", "intact", async (site) => {
    const sent = randomBytes(5e6);
    const file = `file=@${site.write("upload", sent)}`;
    return intact((await site.visitor().ask("/upload", "-F", file)).bytes, sent);
  }),
  action("a page that isn't there", "404, Cannot GET /none", async (site) => {
    const answer = await site.visitor().ask("/none");
    return [answer.status, answer.find(/Cannot GET \/\w+/)];
  }),
  action("bob's account after ann's, while the application fails", "500", async (site) => {
    const [ann, bob] = [await loggedIn(site, "ann"), await loggedIn(site, "bob")];
    await ann.ask("/account");
    await ann.post("/broken", { is: "yes" });
    const { status } = await bob.ask("/account");
    await ann.post("/broken", { is: "no" });
    return status;
  }),
  action("ann reads a page after a stranger, who then logs in", "Account of ann", async (site) => {
    const [ann, stranger] = [await loggedIn(site, "ann"), site.visitor()];
    await stranger.ask("/news");
    await ann.ask("/news");
    await stranger.post("/login", { user: "bob" });
    return (await ann.ask("/account")).text;
  }),
  action(
    "a slow page, four visitors at a time",
    "a together, b together, c together, d together",
    async (site) => {
      const visitors = await Promise.all([..."abcd"].map((user) => loggedIn(site, user)));
      return texts(visitors.map((visitor) => visitor.ask("/meet?of=4")));
    },
  ),
  action("an error each for two at a time", "ann together, bob together", async (site) => {
    const visitors = [await loggedIn(site, "ann"), await loggedIn(site, "bob")];
    return texts(visitors.map((visitor) => visitor.ask("/meet?of=2&status=500")));
  }),
  action("long polling: two wait for one message", "hello, hello", async (site) => {
    const visitors = [await loggedIn(site, "ann"), await loggedIn(site, "bob")];
    const say = until(site, "polling", 2).then(() =>
      site.visitor().post("/say", { text: "hello" }),
    );
    const [heard] = await Promise.all([texts(visitors.map((it) => it.ask("/poll"))), say]);
    return heard;
  }),
  action("server-sent events, until the listener leaves", "one, two, gone", async (site) => {
    const page = await site.page("/");
    await page.evaluate(() => {
      window.source = new EventSource("/events");
      source.onmessage = ({ data }) => document.body.append(` ${data}`);
    });
    await page.waitForFunction(() => source.readyState === EventSource.OPEN);
    const heard = [];
    for (const text of ["one", "two"]) {
      await site.visitor().post("/say", { text });
      heard.push(await reads(page, text));
    }
    await page.close();
    await until(site, "listening", 0);
    return [...heard, "gone"];
  }),
  action("socket.io by WebSocket: talk, 500 kB, leave", "hello, true, ann left", async (site) => {
    const [ann, bob] = [await chat(site, "ann"), await chat(site, "bob")];
    await ann.evaluate(() => void socket.emit("say", "hello"));
    const heard = await reads(bob, "hello");
    const echoed = await ann.evaluate(async () => {
      const sent = Uint8Array.from({ length: 500_000 }, (_, at) => at % 251);
      return new Uint8Array(await socket.emitWithAck("echo", sent)).join() === sent.join();
    });
    await ann.close();
    return [heard, echoed, await reads(bob, "ann left")];
  }),
  action(
    "a counter with max-age=600: twice, then a reload",
    "1, 2, 3",
    async (site) => {
      const ask = (...flags) => site.visitor().ask("/counter", ...flags);
      return texts([await ask(), await ask(), await ask(...RELOAD)]);
    },
    { proxied: "1, 1, 2", because: "the application lets caches keep it" },
  ),
  action(
    "a stranger asks for an account during a restart",
    "no connection",
    async (site) => {
      await (await loggedIn(site, "ann")).ask("/account");
      const refused = (error) => (error.message.includes("(7)") ? "no connection" : error.message);
      const ask = () => site.visitor().ask("/account");
      return site.restart(() => ask().then(({ status }) => status, refused));
    },
    { proxied: "502", because: "a proxy is there to answer when its origin isn't" },
  ),
  action("the first post after a restart", "Account of bob", async (site) => {
    await site.visitor().ask("/news");
    await site.restart();
    return (await site.visitor().post("/login", { user: "bob" })).text;
  }),
];
