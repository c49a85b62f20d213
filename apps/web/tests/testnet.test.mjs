// The examples and the template, on a testnet.
// With PICTURES=1, this writes the screenshots of the docs.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { createPublicClient, createWalletClient, http, parseAbi } from "viem";
import { mnemonicToAccount } from "viem/accounts";

import {
  aether,
  client,
  eventually,
  folder,
  launch,
  open,
  picture,
  root,
  untilShown,
} from "./support.mjs";
import { approve, choose, walletOf } from "./wallet-user.mjs";

const MARKUP = "<b>tea</b>";
const at = (node, app) => node.api.replace("127.0.0.1", `${app}.localhost`);
const hasForm = () => Boolean(document.forms[0]?.onsubmit);

async function click(page, selector) {
  await page.bringToFront();
  await page.locator(selector).click();
}
const wallet = (page, label) => walletOf(page, () => click(page, `button::-p-text(${label})`));

async function submit(page, form, fields) {
  await page.bringToFront();
  for (const [name, text] of Object.entries(fields)) {
    await page.locator(`${form}:not([inert]) [name=${name}]`).fill(text);
  }
  await click(page, `${form} button`);
}

async function flat(browser, { dir, nodes }) {
  const [ada, ben] = [
    await open(browser, at(nodes[0], "flat"), hasForm),
    await open(browser, at(nodes[1], "flat"), hasForm),
  ];
  for (const text of ["Coffee", "move in there too"]) await untilShown(ben, text);
  await submit(ben, "#join", { who: "Ben" });
  await submit(ben, "#add-item", { text: MARKUP });
  await submit(ada, "#join", { who: "Ada" });
  await untilShown(ada, MARKUP);
  await click(ada, "#items li:last-child button");
  await choose(await wallet(ada, "Choose where"), "carol");
  await aether("testnet", "--dir", dir, "kill", "2");
  for (const text of ["Oat milk", "Lemons"]) await submit(ben, "#add-item", { text });
  await untilShown(ben, "Offline");
  await submit(ada, "#add-note", { text: "The plumber comes on Friday" });
  await submit(ada, "#add-cost", { text: "Market", amount: "48" });
  await aether("testnet", "--dir", dir, "heal");
  await untilShown(ada, "Lemons");
  for (const text of ["Ben owes Ada 24", "Here: Ben, Ada"]) await untilShown(ben, text);
  await picture(ben, "flat");
  const popup = await wallet(ben, "Pay");
  await choose(popup, "main");
  await approve(popup, "dev");
  for (const page of [ada, ben]) await untilShown(page, "All square");
  assert.equal(
    await aether("--data", nodes[0].data, "ledger", "balance", "dev", "carol"),
    "1000024",
  );
}

const testAccount = (addressIndex) =>
  mnemonicToAccount(`${"test ".repeat(11)}junk`, { addressIndex });

/** Opens Tickets with a wallet as in EIP-1193, which doesn't know the chain yet. */
async function openTickets(browser, node, account) {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  let network = { chainId: "0x1" };
  await page.exposeFunction("askWallet", ({ method, params: [first] = [] }) => {
    if (method === "eth_requestAccounts") return [account.address];
    if (method === "eth_chainId") return network.chainId;
    if (method === "wallet_addEthereumChain") return void (network = first);
    const signer = createWalletClient({ account, transport: http(network.rpcUrls[0]) });
    return signer.sendTransaction({ to: first.to, data: first.data, chain: null });
  });
  await page.evaluateOnNewDocument(() => (window.ethereum = { request: window.askWallet }));
  await page.goto(at(node, "tickets"));
  await untilShown(page, "A sample event");
  return page;
}

async function ticketsWithoutExtension(browser, { nodes }) {
  const pages = await Promise.all(nodes.map((node) => open(browser, at(node, "tickets"), hasForm)));
  for (const [index, page] of pages.entries()) {
    await untilShown(page, "A sample event");
    await submit(page, ".take", { who: `Guest ${index}` });
    await untilShown(page, `Guest ${index}`);
  }
  for (const page of pages) {
    await untilShown(page, "2 of 20 seats");
    assert.equal((await page.$$("article")).length, 1);
  }
  const onOtherChain = async () => (await import("/testnet.js")).testWallet({ chain: { id: 1 } });
  assert.equal(await pages[0].evaluate(onOtherChain), undefined);

  const grants = ["space:tickets", "chain:evm"].flatMap((grant) => ["--grant", grant]);
  const source = join(root, "examples/tickets");
  await aether("app", "publish", source, "--name", "own", ...grants, "--api", nodes[0].api);
  const elsewhere = await open(browser, at(nodes[0], "own"), hasForm);
  await untilShown(elsewhere, "you need an Ethereum wallet");
  assert.equal(await elsewhere.$("form:not([inert])"), null);
}

async function tickets(t, browser, { nodes }) {
  const poster = join(folder(), "poster.png");
  const canvas = await browser.newPage();
  const sunset =
    "radial-gradient(circle at 70% 55%,#fe9 50px,#0000 51px),linear-gradient(#326 30%,#d47 50%,#fa6 60%,#214 60%)";
  await canvas.setContent(`<html style="height:100%;background:${sunset}">`);
  await canvas.screenshot({ path: poster });
  const host = await openTickets(browser, nodes[0], testAccount(0));
  const guest = await openTickets(browser, nodes[1], testAccount(1));
  await click(host, "body > details summary");
  await (await host.$("[name=poster]")).uploadFile(poster);
  await submit(host, "#host", { what: "Jazz on the roof", seats: "3" });
  for (const page of [host, guest]) await untilShown(page, "Jazz on the roof");
  await submit(host, ".take", { who: "Ada" });
  await submit(guest, "article:first-child .take", { who: "Ben" });
  for (const text of ["Ada", "Ben", "2 of 3 seats"]) await untilShown(guest, text);
  await eventually(() => guest.$eval("img", (image) => image.naturalWidth > 0));
  await picture(guest, "tickets");
  await submit(guest, "article:first-child .take", { who: "Ben" });
  await untilShown(guest, "you have a ticket already");
  const friend = `0x${"f1".repeat(20)}`;
  await click(guest, "article summary");
  await submit(guest, ".give", { to: friend });
  await untilShown(host, friend.slice(0, 8));

  const node = await client(t, at(nodes[0], "tickets"));
  await node.space("tickets").map("names").put(friend, MARKUP);
  await untilShown(guest, MARKUP);
  const { chain, transport } = await node.chain("evm");
  const events = await node.space("tickets").map("events").entries();
  const [address] = [...events].find(([, { title }]) => title === "Jazz on the roof");
  const take = { address, abi: parseAbi(["function take()"]), functionName: "take" };
  const signer = (index) => createWalletClient({ chain, transport, account: testAccount(index) });
  const hash = await signer(3).writeContract(take);
  await createPublicClient({ chain, transport }).waitForTransactionReceipt({ hash });
  await assert.rejects(signer(4).writeContract(take), /all tickets are taken/);
}

async function template(browser, { nodes }) {
  const source = join(root, "apps/web/create/template");
  const grants = ["--grant", "space:pad", "--grant", "ledger:dev"];
  const ticket = await aether("app", "publish", source, ...grants, "--api", nodes[0].api);
  await aether("app", "open", ticket, "--accept", "--api", nodes[1].api);
  const pages = [];
  for (const node of nodes) {
    const page = await open(browser, at(node, "template"), () =>
      Boolean(document.querySelector("#account").onclick),
    );
    await page.type("textarea", "hi ");
    pages.push(page);
  }
  for (const page of pages) {
    await eventually(() => page.$eval("textarea", ({ value }) => value.length === 6));
    await untilShown(page, "2 here");
  }
  await choose(await wallet(pages[0], "Take tips"), "alice");
  const popup = await wallet(pages[1], "Tip …");
  await choose(popup, "main");
  await approve(popup, "dev");
  await untilShown(pages[1], "Your tip is final");

  await aether("app", "revoke", "template", "space:pad", "--api", nodes[1].api);
  await untilShown(pages[1], "not granted");
  await pages[1].type("textarea", "lost");
  await untilShown(pages[1], "may not write");
  assert.equal(await pages[1].$eval("textarea", ({ value }) => value.length), 6);
}

test("on a testnet", async (t) => {
  const dir = folder();
  t.after(() => aether("testnet", "--dir", dir, "reset"));
  const up = ["up", "--detach", "--port", "0", "-n", "2", "-o", "json"];
  const testnet = JSON.parse(await aether("testnet", "--dir", dir, ...up));
  await t.test("Flat", async (t) => flat(await launch(t), testnet));
  await t.test("Tickets without an extension", async (t) =>
    ticketsWithoutExtension(await launch(t), testnet),
  );
  await t.test("Tickets, and viem", async (t) => tickets(t, await launch(t), testnet));
  await t.test("the template", async (t) => template(await launch(t), testnet));
  await t.test("a service", async (t) => {
    await aether("app", "grant", "flat", "service:math", "--api", testnet.nodes[0].api);
    const math = (await client(t, at(testnet.nodes[0], "flat"))).service("math");
    assert.equal(await math.call("add", [2, 3]), 5);
  });
});

test("each example has under 300 lines", () => {
  for (const app of ["flat", "tickets"].map((name) => join(root, "examples", name))) {
    const text = readdirSync(app).map((file) => readFileSync(join(app, file), "utf8"));
    assert(text.join("").split("\n").length < 300, app);
  }
});
