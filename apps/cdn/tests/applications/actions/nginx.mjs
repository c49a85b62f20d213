import { userInfo } from "node:os";

import { action, intact } from "../tools.mjs";

const lines = Array.from({ length: 5000 }, (_, n) => `<p>This is line number ${n}.</p>`);
const long = Buffer.from(lines.join("\n"));

export function nginx(site, directives) {
  const kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  const configuration = `
    daemon off; pid nginx.pid; user ${userInfo().username}; events {}
    http {
      access_log off; types { text/html html; video/mp4 mp4; }
      ${kinds.map((kind) => `${kind}_temp_path ${kind};`).join(" ")}
      server { listen 127.0.0.1:${site.port}; ${directives} }
    }`;
  const file = site.write("nginx.conf", configuration);
  return site.serve(["nginx", "-p", site.folder, "-e", "stderr", "-c", file]);
}

export function start(site) {
  site.writeOld("www/long.html", long);
  site.writeOld("www/inside/index.html", "Inside");
  site.writeOld("www/folder/index.html", "Folder");
  return nginx(site, "root www; gzip on; location /inside/ { allow 127.0.0.1; deny all; }");
}

export const actions = [
  action("a page of 160 kB with gzip, and without", "small, intact, intact", async (site) => {
    const gzip = ["--compressed", "-H", "Accept-Encoding: gzip"];
    const packed = await site.visitor().ask("/long.html", ...gzip);
    const plain = await site.visitor().ask("/long.html");
    const size = packed.size < 20_000 ? "small" : packed.size;
    return [size, intact(packed.bytes, long), intact(plain.bytes, long)];
  }),
  action("a folder without its slash", "/folder/, Folder", async (site) => {
    const { url, text } = await site.visitor().open("/folder");
    return [site.local(url), text];
  }),
  action("a range, one beyond the end, and a condition", "206, intact, 416, 304", async (site) => {
    const ask = (...flags) => site.visitor().ask("/long.html", ...flags);
    const [part, beyond] = [await ask("-r", "1000-1999"), await ask("-r", "900000-")];
    const known = await ask("-H", `If-None-Match: ${part.header("etag")}`);
    const bytes = intact(part.bytes, long.subarray(1000, 2000));
    return [part.status, bytes, beyond.status, known.status];
  }),
  action(
    "what `allow 127.0.0.1` guards, from 127.0.0.2",
    "403",
    async (site) => (await site.visitor("--interface", "127.0.0.2").ask("/inside/")).status,
    { proxied: "200", because: "nginx sees the proxy's address, unless it has `set_real_ip_from`" },
  ),
];
