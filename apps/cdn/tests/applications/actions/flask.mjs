import { action } from "../tools.mjs";
import { gunicorn } from "./django.mjs";

export const start = (site) =>
  site.serve([...gunicorn(site, "flask_site"), "--limit-request-field_size", 16_384]);

export const actions = [
  action("the carts of two visitors and a stranger", "tea+jam, oil, empty", async (site) => {
    const [ann, bob] = [site.visitor(), site.visitor()];
    await ann.post("/cart", { item: "tea" });
    await bob.post("/cart", { item: "oil" });
    await ann.post("/cart", { item: "jam" });
    return Promise.all([ann, bob, site.visitor()].map(async (it) => (await it.ask("/cart")).text));
  }),
  action("a page that varies by language", "Hello, Hallo, Hello, Hallo", async (site) => {
    const greetings = [];
    for (const language of ["en", "de", "en", "de"]) {
      const answer = await site.visitor().ask("/greeting", "-H", `Accept-Language: ${language}`);
      greetings.push(answer.text);
    }
    return greetings;
  }),
  action("three cookies of 3 kB, in Chromium", "a+b+c", async (site) => {
    const page = await site.page("/cookies");
    return (await page.reload()).text();
  }),
  action("a streamed table, plain and compressed", "5000, 5000", async (site) => {
    const rows = async (...flags) =>
      (await site.visitor().ask("/export", ...flags)).text.match(/^\d+,\d+$/gm).length;
    return [await rows(), await rows("--compressed")];
  }),
  action("HEAD, OPTIONS, and a method that isn't allowed", "200, 200, 405", async (site) => {
    const status = async (...flags) => (await site.visitor().ask("/cart", ...flags)).status;
    return [await status("-I"), await status("-X", "OPTIONS"), await status("-X", "DELETE")];
  }),
];
