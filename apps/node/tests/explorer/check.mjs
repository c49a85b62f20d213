// See run.sh.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";

import { chromium } from "playwright-core";

import { checkAmounts } from "./amounts.mjs";
import { checkCalls } from "./calls.mjs";
import { HOST, withChain } from "./chain.mjs";
import { checkLists } from "./lists.mjs";

const aether = process.argv[2];
const where = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();

const browser = await chromium.launch({
  executablePath: where,
  args: [`--host-resolver-rules=MAP ${HOST} 127.0.0.1`, "--no-proxy-server"],
});
try {
  await withChain(aether, [], async (chain) => {
    await checkPages(chain);
    await checkWithoutWebCrypto(chain);
    await checkCalls(browser, chain);
  });
  await checkAmounts(browser, aether);
  await checkLists(browser, aether);
} finally {
  await browser.close();
}

async function checkPages({ api, ledger, accounts, pay }) {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  const reads = (text) => page.getByText(text).first().waitFor();
  const open = (what) => page.goto(`${api}/explorer#/${ledger}${what}`);

  // New blocks appear without a reload.
  await page.goto(`${api}/explorer`);
  await page.waitForURL(`**#/${ledger}`);
  await reads("Newest blocks");
  const paid = pay("5");
  await page.locator("tr.fresh").first().waitFor();

  // A search leads to an account, where new payments appear without a reload.
  await page.getByRole("searchbox").fill(accounts[1].address);
  await page.getByRole("searchbox").press("Enter");
  await reads("Balance: 1,000,005 coins");
  pay("2");
  await reads("1,000,007");

  await open(`/tx/${paid}`);
  await reads("Final in block");
  await reads("5 coins to");

  // Forged responses are detected.
  await page.route("**/proof", async (route) => {
    const answer = await route.fetch();
    const body = await answer.body();
    body[body.length - 1] ^= 1;
    await route.fulfill({ response: answer, body });
  });
  await page.reload();
  await reads("Verification failed");
  await page.unroute("**/proof");
  const lie = async (path, change) => {
    await page.route(path, async (route) => {
      const answer = await route.fetch();
      await route.fulfill({ response: answer, json: change(await answer.json()) });
    });
    await page.reload();
  };
  await lie(`**/transactions/${paid}`, (it) => ({ ...it, height: it.height + 1 }));
  await reads("block or time does not match");
  await lie(`**/v1/ledgers/${ledger}`, (it) => ({ ...it, id: "0".repeat(64) }));
  await reads("returned a different ledger");
  await page.unrouteAll();

  const believed = await page.evaluate(alter, { ledger, paid, address: accounts[0].address });
  assert.deepEqual(believed.wrongly, [], "tampered data was accepted");
  assert.deepEqual(errors, []);
  console.log(`explorer ok: ${believed.tried} alterations were detected`);
  await page.close();
}

// Proofs are also verified when the browser offers no Ed25519 to the page.
async function checkWithoutWebCrypto({ api, ledger, accounts, pay }) {
  const [paid, { address }] = [pay("3"), accounts[0]];
  for (const isInsecure of [true, false]) {
    const page = await browser.newPage();
    page.setDefaultTimeout(120_000);
    const errors = [];
    page.on("pageerror", (error) => errors.push(error));
    const explorer = new URL("/explorer", api);
    if (isInsecure) explorer.hostname = HOST;
    else await page.addInitScript(forgetEd25519);

    await page.goto(`${explorer}#/${ledger}/account/${address}`);
    assert.equal(await page.evaluate(() => crypto.subtle === undefined), isInsecure);
    const verdict = page.locator(".verdict.good, .verdict.bad");
    assert.match(await verdict.innerText(), /^Balance: [\d,]+ coins/);
    await page.goto(`${explorer}#/${ledger}/tx/${paid}`);
    await page.getByText("Final in block").waitFor();

    if (isInsecure) {
      const believed = await page.evaluate(alter, { ledger, paid, address });
      assert.deepEqual(believed.wrongly, [], "tampered data was accepted");
    }
    assert.deepEqual(errors, []);
    await page.close();
  }
  console.log("explorer ok: by plain HTTP, and in a browser without Ed25519");
}

// Runs in the page: imitates an older browser.
function forgetEd25519() {
  crypto.subtle.importKey = async () => {
    throw new DOMException("no such algorithm", "NotSupportedError");
  };
}

// Runs in the page: verifies each input with every byte altered in turn, and truncated there.
async function alter({ ledger, paid, address }) {
  const light = await import("/explorer/light.js");
  const get = async (path) =>
    new Uint8Array(await (await fetch(`/v1/ledgers/${ledger}/${path}`)).arrayBuffer());
  const [id, chain] = [light.unhex(paid), light.unhex(ledger)];
  const begun = await get("genesis");
  const genesis = light.readGenesis(begun, chain);
  const rowOf = (key) => (bytes) => light.readProof(genesis, bytes, key);
  const account = light.accountRow(light.readAddress(address));
  const checks = {
    genesis: [begun, async (bytes) => light.readGenesis(bytes, chain)],
    transaction: [
      await get(`transactions/${paid}/signed`),
      (bytes) => light.readTransaction(bytes, chain, id),
    ],
    receipt: [await get(`transactions/${paid}/proof`), rowOf(light.receiptRow(id))],
    account: [await get(`accounts/${address}/proof`), rowOf(account)],
  };
  const wrongly = [];
  let tried = 0;
  for (const [name, [bytes, check]] of Object.entries(checks)) {
    await check(bytes);
    for (let at = 0; at < bytes.length; at++) {
      const altered = bytes.slice();
      altered[at] ^= 1 << (at % 8);
      for (const [how, tampered] of Object.entries({ altered, cut: bytes.slice(0, at) })) {
        tried++;
        await check(tampered).then(
          () => wrongly.push(`${name}, byte ${at} ${how}`),
          () => {},
        );
      }
    }
  }
  // A signature's scalar, its last 32 bytes, is equivalent after adding the group order.
  const [signed, check] = checks.transaction;
  let carry = 2n ** 252n + 27742317777372353535851937790883648493n;
  const unreduced = signed.map((byte, at) => {
    if (at < signed.length - 32) return byte;
    const sum = carry + BigInt(byte);
    carry = sum >> 8n;
    return Number(sum & 255n);
  });
  await check(unreduced).then(
    () => wrongly.push("a scalar that isn't reduced"),
    () => {},
  );
  return { tried, wrongly };
}
