// Every encoding of a call that the ledger accepts is displayed as the ledger decoded it.

import assert from "node:assert/strict";
import { createPrivateKey, createPublicKey, sign } from "node:crypto";

// CBOR is written in hexadecimal here.
const digits = (number, bytes) => number.toString(16).padStart(2 * bytes, "0");
const string = (kind) => (word) =>
  digits(kind + Buffer.byteLength(word), 1) + Buffer.from(word).toString("hex");
const [text, bytes] = [string(0x60), string(0x40)];
const fields = (all) => Object.entries(all).map(([name, value]) => text(name) + value);
const map = (all) => digits(0xa0 + Object.keys(all).length, 1) + fields(all).join("");
const call = (name, all) => map({ [name]: map(all) });

// Calls that take effect if they are made in this order. Accounts are given as their 32 bytes.
function spellings(own, one, other) {
  const [self, bob, carol] = [own, one, other].map((account) => `5820${account}`);
  const [to, tea] = [`81 82${bob}05`, text("TEA")];
  const pay = (more) => call("pay", { token: "f6", to, ...more });
  const payWith = (content) => `a1${text("pay")}${content}`;
  const chunked = `5f 41${one.slice(0, 2)} 5f 40 581f${one.slice(2)} ff ff`;
  return {
    canonical: pay(),
    "long heads": `b801 7803706179 b90001 ${text("to")} 9801 9802 590020${one} 1a00000005`,
    "bytes after the end": `${pay()} ff1c`,
    "no token": call("pay", { to }),
    "an undefined token": pay({ token: "f7" }),
    "null in two bytes": pay({ token: "f816" }),
    "an indefinite map and list": payWith(`bf ${text("to")} 9f 82${bob}05 82${carol}06 ff ff`),
    "an address in nested chunks": pay({ to: `81 82${chunked}05` }),
    tags: `d9d9f7 a1 c0${text("pay")} a1 c1${text("to")} c481 c582 c6${bob} c705`,
    "thousands of tags": `${"c6".repeat(20000)}${pay()}`,
    bignums: pay({ to: `82 82${bob} c2420105 82${carol} c6c25f 4100 54${digits(7, 20)} ff` }),
    "an address tagged as a bignum": pay({ to: `81 82 c2${bob} 05` }),
    "names as bytes": `a1 ${bytes("pay")} a1 ${bytes("to")} ${to}`,
    "no map around the call": text("pay") + map({ to }),
    "fields in an array": payWith(`82 f6 ${to}`),
    "fields in an array that never ends": payWith(`9f f6 ${to}`),
    "unknown fields": call("pay", {
      floats: "83 f90016 fa3fc00000 fb3ff8000000000000",
      constructor: "bf 20f7 80c349010000000000000000 ff",
      deep: `${"81".repeat(254)}00`,
      to,
    }),
    "a name with a byte order mark": pay({ "\ufeffto": `81 82${carol}09` }),
    "a payee within the one before": pay({ to: `82 83${bob}05 82${carol}06` }),
    "a pair that claims to be huge": pay({ to: `81 9bffffffffffffffff${bob}05` }),
    "a pair's break that ends the list": pay({ to: `9f 9f${bob}05ff 82${carol}06 ff` }),
    "a field within a pair": payWith(`a2 ${text("to")} 81 84${bob}05 ${text("token")}f6`),
    issue: call("issue", { amount: "c248ff00000000000001", token: "7f 6154 624541 ff" }),
    "a payment of tokens": pay({ token: `c0${tea}` }),
    mint: map({ mint: `82 ${tea} 07` }),
    burn: map({ burn: `9f ${tea} 03 ff` }),
    freeze: map({ freeze: `83 ${tea} ${carol} c6f815` }),
    name: map({ name: `82 ${text("club")} c6${map({ owner: self, account: bob })}` }),
    hold: map({
      hold: `c6${map({
        until: `1b${digits(Date.now() + 3_600_000, 8)}`,
        payer: self,
        payee: bob,
        arbiter: carol,
        amount: "09",
      })}`,
    }),
    settle: (before) => map({ settle: `82 5820${before} f5` }),
  };
}

// Calls that a development ledger refuses, though it can read them.
const validator = "ab".repeat(32);
const READ_ONLY = [
  [map({ stake: `82 5820${validator} 05` }), { stake: { validator, coins: "5" } }],
  [map({ unstake: `81 5820${validator}` }), { unstake: { validator } }],
  [map({ redeem: `81 5820${validator}` }), { redeem: { validator } }],
  [call("upgrade", { height: "09", rules: "03" }), { upgrade: { rules: "3", height: "9" } }],
  [call("pay", { to: "40" }), { pay: { token: null, to: [] } }],
  [map({ ballots: "c6420102" }), { ballots: "0102" }],
];

export async function checkCalls(browser, { api, ledger, accounts }) {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  await page.goto(`${api}/explorer#/${ledger}`);
  const base = `${api}/v1/ledgers/${ledger}`;
  const get = async (path) => (await fetch(`${base}/${path}`)).json();
  const unhex = (hex) => Buffer.from(hex.replaceAll(" ", ""), "hex");

  const sender = accounts[3];
  const pkcs8 = unhex(`302e020100300506032b657004220420${sender.key}`);
  const key = createPrivateKey({ key: pkcs8, format: "der", type: "pkcs8" });
  const signer = createPublicKey(key).export({ format: "der", type: "spki" }).toString("hex", 12);
  async function submit(nonce, cbor) {
    const [fee, expires, length] = [digits(1000, 8), digits(0, 8), digits(unhex(cbor).length, 2)];
    const unsigned = unhex(
      `0101 ${signer} ${ledger.slice(0, 8)} ${digits(nonce, 8)} ${fee}${expires} ${length}${cbor}`,
    );
    const id = await page.evaluate(idOf, ledger + unsigned.toString("hex"));
    const answer = await fetch(`${base}/transactions`, {
      method: "POST",
      headers: { "content-type": "application/octet-stream" },
      body: Buffer.concat([unsigned, Buffer.of(0), sign(null, unhex(id), key)]),
    });
    return answer.json();
  }

  const parties = [sender, accounts[1], accounts[2]].map(({ address }) => address);
  const all = Object.entries(spellings(...(await page.evaluate(bytesOf, parties))));
  const wrongly = [];
  let before;
  for (const [nonce, [how, cbor]] of all.entries()) {
    const done = await submit(nonce, typeof cbor === "string" ? cbor : cbor(before));
    assert.equal(done.standing, "final", `${how}: ${JSON.stringify(done)}`);
    before = done.id;
    const { calls } = await get(`blocks/${done.height}`);
    const meant = calls.find(({ id }) => id === done.id).call_text;

    const place = `#/${ledger}/tx/${done.id}`;
    await page.goto(`${api}/explorer${place}`);
    const main = page.locator(`main[data-shown="${place}"]`);
    await main.waitFor();
    try {
      assert.equal(await main.locator("h1").innerText(), "Transaction", await main.innerText());
      const shown = await main.locator("dd").last().innerText();
      if (meant.pay) {
        const line = ([to, paid]) => `${paid} ${meant.pay.token ?? "coins"} to ${to}`;
        assert.deepEqual(shown.split("\n"), meant.pay.to.map(line));
      } else {
        const asText = (_, value) => (typeof value === "number" ? String(value) : value);
        assert.deepEqual(JSON.parse(shown, asText), meant);
      }
      await main.locator(".verdict.good").waitFor();
    } catch (error) {
      wrongly.push(`${how}: ${error.message}`);
    }
  }
  assert.deepEqual(wrongly, [], "accepted by the ledger, but displayed differently");
  for (const [cbor, meant] of READ_ONLY) {
    assert.deepEqual(JSON.parse(await page.evaluate(read, unhex(cbor).toString("hex"))), meant);
  }
  await page.close();
  console.log(`explorer ok: ${all.length} call encodings are decoded as the ledger does`);
}

// In the page: a transaction's id.
async function idOf(signed) {
  const { hash, hex, unhex } = await import("/explorer/light.js");
  return hex(hash("aether 2026-12 ledger transaction v1", unhex(signed)));
}

// In the page: the bytes of addresses.
async function bytesOf(addresses) {
  const { readAddress, hex } = await import("/explorer/light.js");
  return addresses.map((address) => hex(readAddress(address)));
}

// In the page: a call as JSON.
async function read(cbor) {
  const { readCall, unhex } = await import("/explorer/light.js");
  return JSON.stringify(readCall(unhex(cbor)), (_, it) => (typeof it === "bigint" ? `${it}` : it));
}
