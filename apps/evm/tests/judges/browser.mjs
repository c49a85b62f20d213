// The guide's page, with a wallet, in Chromium; and the explorer.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";

import { chromium } from "playwright-core";

import { contracts, payee, require, run, wallet } from "./support.mjs";

// A wallet as EIP-1193 describes it: it keeps the key, and passes all else on to the node.
function provider(target) {
  const { client } = wallet(target, target.account);
  return ({ method, params }) => {
    if (method === "eth_accounts" || method === "eth_requestAccounts")
      return [target.account.address];
    if (method !== "eth_sendTransaction") return client.request({ method, params });
    const [{ to, data, gas }] = params;
    return client.sendTransaction({ to, data, gas: BigInt(gas) });
  };
}

async function pay(tab, target, tea) {
  const files = {
    "/": readFileSync(`${target.root}/examples/token/index.html`),
    "/ethers.js": readFileSync(
      require.resolve("ethers").replace(/lib\.commonjs.*/, "dist/ethers.min.js"),
    ),
  };
  const server = createServer((request, response) => {
    const path = request.url.split("?")[0];
    response.setHeader("content-type", path === "/" ? "text/html" : "text/javascript");
    response.end(files[path]);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  await tab.exposeFunction("askWallet", provider(target));
  await tab.addInitScript(() => (window.ethereum = { request: (call) => window.askWallet(call) }));
  await tab.goto(
    `http://127.0.0.1:${server.address().port}/?token=${tea.address}&rpc=${target.url}`,
  );
  await tab.getByLabel("To").fill(payee);
  await tab.getByLabel("Amount").fill("2.5");
  await tab.getByRole("button").click();
  await tab.getByRole("status").getByText("999997.5 TEA").waitFor();
}

async function explore(tab, target, tea) {
  const reads = (where, text) => tab.locator(where, { hasText: text }).first().waitFor();
  const search = async (text) => {
    await tab.getByRole("searchbox").fill(text);
    await tab.getByRole("searchbox").press("Enter");
  };
  await tab.goto(`${target.api}/explorer/evm`);
  await reads("h1", "shop");
  await search(tea.address);
  await reads("h1", "Contract");
  const log = tab.locator("tr", { hasText: "Transfer of 2,500,000,000,000,000,000 units" });
  await log.getByRole("link").first().click();
  await reads("dd", "succeeded");
  await tab.locator("dt:text-is('Block') + dd a").click();
  await reads("h1", /Block \d/);
  await search(payee);
  await reads("section", /Tokens received.*2,500,000/);
  await search("<b>");
  await reads("p", "“<b>” is no block");
}

export async function page(target) {
  const tea = await wallet(target, target.account).deploy(contracts().Tea, target.account.address);
  const executablePath = await run("sh", ["-c", "command -v chromium"]);
  const browser = await chromium.launch({ executablePath });
  try {
    const tab = await browser.newPage();
    tab.setDefaultTimeout(120_000);
    const errors = [];
    tab.on("pageerror", (error) => errors.push(error));
    await pay(tab, target, tea);
    await explore(tab, target, tea);
    assert.deepEqual(errors, []);
  } finally {
    await browser.close();
  }
}
