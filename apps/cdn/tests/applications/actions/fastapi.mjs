import { randomBytes } from "node:crypto";

import { action, intact, server } from "../tools.mjs";

export function start(site) {
  site.writeOld("invoice.txt", "Invoice of ann");
  return site.serve(["uvicorn", "--app-dir", server(""), "--port", site.port, "fastapi_site:app"]);
}

const invoice = (path, header) =>
  action(
    `ann's file by ${header.split(":")[0]}: ann, bob, a stranger`,
    "200, 403, 403",
    async (site) => {
      const status = async (...flags) => (await site.visitor().ask(path, ...flags)).status;
      return [
        await status("-H", `${header}ann`),
        await status("-H", `${header}bob`),
        await status(),
      ];
    },
  );

export const actions = [
  invoice("/invoice/cookie", "Cookie: user="),
  invoice("/invoice/bearer", "Authorization: Bearer "),
  invoice("/invoice/key", "X-API-Key: "),
  action("a redirect to the path with a slash", "/client/", async (site) =>
    site.local((await site.visitor().ask("/client")).header("location")),
  ),
  action("the address of a visitor, and of one who lies", "127.0.0.2, 127.0.0.3", async (site) => {
    const lie = ["-H", "X-Forwarded-For: 127.0.0.9"];
    const honest = await site.visitor("--interface", "127.0.0.2").ask("/client/");
    const lying = await site.visitor("--interface", "127.0.0.3").ask("/client/", ...lie);
    return [honest.text, lying.text];
  }),
  action("an upload in chunks, after 100 Continue", "intact", async (site) => {
    const sent = randomBytes(3e6);
    const how = ["-H", "Expect: 100-continue", "-H", "Transfer-Encoding: chunked"];
    const file = ["-F", `file=@${site.write("upload", sent)}`];
    return intact((await site.visitor().ask("/upload", ...how, ...file)).bytes, sent);
  }),
];
