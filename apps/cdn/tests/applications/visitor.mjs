// The two kinds of visitor: curl and Chromium.

import { X509Certificate, createHash, randomUUID } from "node:crypto";
import { existsSync, readFileSync, rmSync } from "node:fs";

import { chromium } from "playwright-core";

import { run } from "./programs.mjs";

export async function openBrowser(tls) {
  const key = new X509Certificate(tls.pem).publicKey.export({ type: "spki", format: "der" });
  return chromium.launch({
    executablePath: (await run(["sh", "-c", "command -v chromium"])).trim(),
    args: [
      // Chromium caches nothing from a server whose certificate it merely puts up with.
      `--ignore-certificate-errors-spki-list=${createHash("sha256").update(key).digest("base64")}`,
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
      "--disable-background-networking",
      "--disable-component-update",
    ],
  });
}

/** What a browser adds to a request when its user reloads, and when they force it to. */
export const RELOAD = ["-H", "Cache-Control: max-age=0"];
export const FORCED_RELOAD = ["-H", "Cache-Control: no-cache", "-H", "Pragma: no-cache"];

export class Visitor {
  constructor(site, flags) {
    this.site = site;
    this.version = site.way === "https" ? "2" : "1.1";
    const jar = site.path(`${randomUUID()}.jar`);
    this.curl = ["curl", "-sS", "-m", 600, "-b", jar, "-c", jar, `--http${this.version}`];
    this.curl.push("--cacert", site.tls.certificate, ...flags);
  }

  #url(path) {
    const url = new URL(path, this.site.url);
    if (url.origin !== this.site.url) throw new Error(`led away from the site, to ${url}`);
    return url.href;
  }

  /** Makes one request, on a new connection. */
  async ask(path, ...flags) {
    const [url, file] = [this.#url(path), this.site.path(randomUUID())];
    const told = ["-o", file, "-w", "[%{http_code}, %{size_download}, %{header_json}]"];
    const [status, size, headers] = JSON.parse(
      await this.site.run([...this.curl, ...told, "-D", `${file}.head`, ...flags, url]),
    );
    const head = readFileSync(`${file}.head`, "latin1");
    const bytes = existsSync(file) ? readFileSync(file) : Buffer.alloc(0);
    for (const name of [file, `${file}.head`]) rmSync(name, { force: true });
    if (this.version === "2" && !head.startsWith("HTTP/2")) throw new Error("not by HTTP/2");
    return {
      url,
      status,
      size,
      bytes,
      get text() {
        return bytes.toString();
      },
      header: (name) => headers[name]?.join(", "),
      find(pattern) {
        const found = this.text.match(pattern);
        if (!found) throw new Error(`${path} is ${status}, without ${pattern}`);
        return found[1] ?? found[0];
      },
    };
  }

  /** Makes a request, and follows redirects. */
  async open(path, ...flags) {
    let answer = await this.ask(path, ...flags);
    for (let hops = 0; [301, 302, 303, 307, 308].includes(answer.status); hops++) {
      if (hops === 10) throw new Error("redirects without end");
      answer = await this.ask(new URL(answer.header("location"), answer.url).href);
    }
    return answer;
  }

  /** Sends a form as a browser does. */
  post(path, fields, ...flags) {
    const form = new URLSearchParams(fields).toString();
    return this.open(path, "-H", `Origin: ${this.site.url}`, "--data-raw", form, ...flags);
  }

  json(method, path, value, ...flags) {
    return this.ask(path, "-X", method, "--json", JSON.stringify(value), ...flags);
  }

  /** The SHA-256 of a response that is too large to keep. */
  async digest(path) {
    const piped = ["bash", "-o", "pipefail", "-c", '"$@" | openssl sha256 -r', "-"];
    return (await this.site.run([...piped, ...this.curl, "-f", this.#url(path)])).slice(0, 64);
  }
}
