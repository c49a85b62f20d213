// The wallet page, for a node's owner and for a visitor. AETHER_SCREENSHOTS names a folder for
// pictures of its screens.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import readQrCode from "jsqr";

import { fromHex } from "../dist/ledger/bytes.js";
import { writePayment } from "../dist/ledger/calls.js";
import { writeUnsigned } from "../dist/ledger/transaction.js";
import { toHex } from "../dist/util.js";
import { startLedger } from "./dev-ledger.mjs";
import {
  BROWSERS,
  eventually,
  folder,
  freePort,
  launch,
  open,
  publish,
  untilShown,
} from "./support.mjs";
import { approve, choose, fill, press, walletOf } from "./wallet-user.mjs";

const OPTIONS = { timeout: 360_000 };
const PASSWORD = "correct horse";

/** Calls `account`, or `pay` with 5 coins, from a click. Returns the wallet's page. */
async function ask(page, request) {
  await page.evaluate((request) => {
    const coins = window.node.ledger("dev");
    const pay = async () => (await (await coins.pay({ ...request, amount: 5n })).outcome).status;
    document.onclick = () => {
      window.result = (request ? pay() : coins.account()).catch((error) => error.message);
    };
  }, request);
  await page.bringToFront();
  return walletOf(page, () => page.mouse.click(5, 5));
}

async function resultOf(page, wallet) {
  await eventually(() => wallet.isClosed());
  return page.evaluate(() => window.result);
}

async function photograph(wallet, name) {
  const into = process.env.AETHER_SCREENSHOTS;
  if (!into) return;
  await wallet.waitForSelector("button:disabled", { hidden: true });
  for (const value of ["dark", "light"]) {
    await wallet.emulateMediaFeatures([{ name: "prefers-color-scheme", value }]);
    await wallet.screenshot({ path: join(into, `wallet-${name}-${value}.png`) });
  }
}

async function createAccount(wallet, name) {
  await press(wallet, "New account");
  await fill(wallet, "name", name);
  await fill(wallet, "password", PASSWORD);
  await fill(wallet, "repeated", PASSWORD);
  await photograph(wallet, "new");
  await press(wallet, "Create");
}

async function ownerPays({ node, browser, name }) {
  const page = await open(browser, node.url("shop"));
  let wallet = await ask(page, { to: node.bob.address, memo: "<b>tea</b>\u202e" });
  await untilShown(wallet, " coins");
  if (name === "chromium") await photograph(wallet, "choice");
  await choose(wallet, "alice");
  for (const text of ["Pay 5 coins", node.url("shop"), node.bob.address, "“<b>tea</b>\ufffd”"]) {
    await untilShown(wallet, text);
  }
  await approve(wallet, "wrong");
  await untilShown(wallet, "password: try again");
  await wallet.keyboard.type("dev");
  await wallet.keyboard.press("Enter");
  assert.equal(await resultOf(page, wallet), "final");

  await page.reload();
  const known = await eventually(() =>
    page.evaluate(() => window.node.ledger("dev").knownAccount()),
  );
  assert.equal(known, node.alice.address);
  wallet = await ask(page, { to: node.bob.address });
  await untilShown(wallet, "Pay 5 coins");
  await wallet.close();
  assert.match(await resultOf(page, wallet), /declined/);
  assert.equal(await page.evaluate(async () => (await window.node.ledger("dev").sent()).length), 1);
}

async function visitorPays({ node, browser, visitorsWallet }) {
  assert.equal(await (await fetch(`${visitorsWallet}/keys`)).json(), null);
  const posted = { method: "POST", headers: { origin: visitorsWallet } };
  assert.equal((await fetch(`${visitorsWallet}/signatures`, posted)).status, 404);

  const downloadPath = folder();
  const phone = await browser.createBrowserContext({
    downloadBehavior: { policy: "allow", downloadPath },
  });
  const page = await open(phone, await node.aether("app", "invite", "shop", "ada"));
  let wallet = await ask(page);
  await createAccount(wallet, "ada");
  await press(wallet, "Save the file");
  const backup = join(downloadPath, "aether-wallet-ada.json");
  await eventually(() => JSON.parse(readFileSync(backup)));
  await untilShown(wallet, "Choose an account");
  await wallet.evaluate(() => localStorage.clear());
  await choose(wallet, "ada");
  await node.aether("ledger", "send", "dev", await resultOf(page, wallet), "5", "--from", "bob");

  wallet = await ask(page, { to: node.bob.address, memo: "Groceries" });
  await press(wallet, "Restore a backup");
  await (await wallet.waitForSelector("[type=file]")).uploadFile(backup);
  await fill(wallet, "password", "wrong");
  await press(wallet, "Restore");
  await untilShown(wallet, "password: try again");
  await photograph(wallet, "restore");
  await fill(wallet, "password", PASSWORD);
  await press(wallet, "Restore");
  await untilShown(wallet, "Pay 5 coins");
  await photograph(wallet, "pay");
  await approve(wallet, PASSWORD);
  assert.equal(await resultOf(page, wallet), "final");
}

const unsigned = ({ ledger, alice }, call, fee = 0n) =>
  writeUnsigned(fromHex(ledger), alice.publicKey, { nonce: 0n, fee, expires: 0n, call });

async function showsWhatItSigns({ node, browser }) {
  const page = await open(browser, node.url("shop"));
  const opening = (url) => void (window.wallet = window.open(url));
  const wallet = await walletOf(page, () => page.evaluate(opening, node.url("wallet")));
  await untilShown(wallet, "Waiting for the app");
  const answer = await fetch(`${node.api}/v1/ledgers/dev/genesis`);
  const genuine = new Uint8Array(await answer.arrayBuffer());
  const post = (fields) => {
    const [ledger, genesis, transaction] = fields.map((bytes) => Uint8Array.from(bytes));
    window.wallet.postMessage({ ledger, genesis, transaction }, "*");
  };
  const send = (transaction, genesis = genuine) =>
    page.evaluate(post, [[...fromHex(node.ledger)], [...genesis], [...transaction]]);
  const pay = (amount, fee) => unsigned(node, writePayment({ to: node.bob.address, amount }), fee);
  const call = (cbor) => unsigned(node, Buffer.from(cbor, "latin1"));
  for (const [text, ...request] of [
    ["Pay 1 coin, plus a fee of 9,000 coins", pay(1n, 9000n)],
    ["Destroy 7 TEA", call("\xa1\x64burn\x82\x63TEA\x07")],
    ["doesn't know what this transaction does", call("\xa1\x64brew\x00")],
    ["trailing data", [...pay(1n), 0]],
    ["Destroy 8 TEA", call(`\xa1\x64burn\x82\x63TEA\x08\x50${"salt".repeat(4)}`)],
    ["trailing data", call(`\xa1\x64burn\x82\x63TEA\x08\x50${"salt".repeat(5)}`)],
    ["genesis does not match", pay(1n), genuine.with(35, 0x78)],
  ]) {
    await send(...request);
    // A second request doesn't replace the first.
    await send(pay(666n));
    await untilShown(wallet, text);
    await press(wallet, "Decline");
  }
}

async function guardsKeyFiles({ node, browser }) {
  const wallet = await browser.newPage();
  const headers = (await wallet.goto(node.url("wallet"))).headers();
  assert.match(headers["content-security-policy"], /script-src 'self';.*frame-ancestors 'none'/);
  await createAccount(wallet, "savings");
  await untilShown(wallet, "Your accounts");
  assert.match(await node.aether("ledger", "keys", "list"), /savings/);
  await photograph(wallet, "accounts");

  const post = async (path, body) => {
    const headers = { "content-type": "application/json" };
    return (await fetch(path, { method: "POST", headers, body: JSON.stringify(body) })).status;
  };
  assert.equal(await wallet.evaluate(post, "/keys", { name: "alice", password: PASSWORD }), 409);
  const request = { name: "alice", ledger: node.ledger, transaction: toHex(unsigned(node, [])) };
  const sign = (password) => wallet.evaluate(post, "/signatures", { ...request, password });
  assert.equal(await sign(""), 422);
  for (let attempt = 0; attempt < 5; attempt++) {
    assert.deepEqual([await sign("dev"), await sign("wrong")], [200, 403]);
  }
  assert.equal(await sign("dev"), 429);
}

/** Opens the wallet directly, and one of its accounts. */
async function openAccount(wallet, node, name) {
  await wallet.goto(node.url("wallet"));
  await wallet.locator(`button[value=${name}]`).click();
}

async function review(wallet, fields) {
  for (const [name, text] of Object.entries(fields)) await fill(wallet, name, text);
  await press(wallet, "Review");
}

async function sends({ node, browser }) {
  const issue = JSON.stringify({ issue: { token: "TEA", amount: 9 } });
  await node.aether("ledger", "call", "dev", issue, "--from", "alice");
  const wallet = await browser.newPage();
  await openAccount(wallet, node, "alice");
  await untilShown(wallet, "+9 TEA");
  await press(wallet, "Send");
  for (const [to, amount, error] of [
    ["bob", "1.5", "invalid amount"],
    [node.bob.address.slice(0, -1), "5", "invalid address"],
    ["bob", "2000000", "insufficient funds"],
  ]) {
    await review(wallet, { to, amount });
    await untilShown(wallet, `Nothing was paid: ${error}`);
  }
  await review(wallet, { amount: "5" });
  await untilShown(wallet, "Pay 5 coins");
  await press(wallet, "Decline");
  await review(wallet, { memo: "Tea" });
  await untilShown(wallet, node.bob.address);
  await approve(wallet, "dev");
  await untilShown(wallet, "Final in block");
  await press(wallet, "Done");
  for (const text of ["999,995 coins", "To bob", "−5 coins", "Tea"]) await untilShown(wallet, text);

  // A payment that didn't reach the node is still listed after a reload, and is made once.
  let isCut = true;
  await wallet.setRequestInterception(true);
  wallet.on("request", (request) =>
    isCut && request.url().includes("/transactions?") ? request.abort() : request.continue(),
  );
  await press(wallet, "Send");
  await (await wallet.waitForSelector("select")).select("TEA");
  await review(wallet, { to: node.bob.address, amount: "2" });
  await approve(wallet, "dev");
  await untilShown(wallet, "Waiting for the ledger");
  await openAccount(wallet, node, "alice");
  await untilShown(wallet, "Waiting for the ledger");
  isCut = false;
  for (const text of ["−2 TEA", "7 TEA"]) await untilShown(wallet, text);
}

async function receives({ node, browser }) {
  const wallet = await browser.newPage();
  await openAccount(wallet, node, "bob");
  await untilShown(wallet, "no payments");
  await node.aether("ledger", "send", "dev", "bob", "3", "--from", "alice");
  for (const text of ["From alice", "+3 coins", "1,000,003"]) await untilShown(wallet, text);

  await press(wallet, "Receive");
  const pixels = await wallet.$eval(".qr path", (path) => {
    const canvas = new OffscreenCanvas(150, 150).getContext("2d");
    canvas.fillStyle = "white";
    canvas.fillRect(0, 0, 150, 150);
    canvas.fillStyle = getComputedStyle(path).fill;
    canvas.scale(3, 3);
    canvas.fill(new Path2D(path.getAttribute("d")));
    return [...canvas.getImageData(0, 0, 150, 150).data];
  });
  assert.equal(readQrCode(Uint8ClampedArray.from(pixels), 150, 150).data, node.bob.address);
  const permissions = ["clipboard-read", "clipboard-sanitized-write"];
  await browser.defaultBrowserContext().overridePermissions(node.url("wallet"), permissions);
  await wallet.locator(".command button").click();
  await untilShown(wallet, "Copied");
  assert.equal(await wallet.evaluate(() => navigator.clipboard.readText()), node.bob.address);
}

const CHECKS = {
  "it sends through the signing sheet, and resumes after a reload": sends,
  "it shows an address to scan or copy, and what arrives": receives,
  "the owner pays with a key file, or declines": ownerPays,
  "a visitor makes a key, loses it, restores it and pays": visitorPays,
  "it shows what the bytes say, and refuses what it can't read": showsWhatItSigns,
  "it creates key files, and limits wrong passwords": guardsKeyFiles,
};

for (const name of BROWSERS) {
  test(`the wallet in ${name}`, OPTIONS, async (t) => {
    const browser = await launch(t, name);
    for (const [title, check] of Object.entries(CHECKS)) {
      if (name !== "chromium" && check !== ownerPays) continue;
      await t.test(title, async (t) => {
        const address = `127.0.0.1:${await freePort()}`;
        const listen = `wallet=${address},shop=127.0.0.1:${await freePort()}`;
        const node = await startLedger(t, { AETHER_APPS__LISTEN: listen });
        await publish(node, "shop", ["ledger:dev"]);
        await check({ node, browser, name, visitorsWallet: `http://${address}` });
      });
    }
  });
}
