// A program that pays 5 coins with the package: payer.mjs URL SECRET PAYEE FILE COUNT [ID-PREFIX]
//
// It prints each final payment. When it is started again, it goes on from its file.

import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { deserialize, serialize } from "node:v8";

import WebSocket from "ws";

import { connect, memoryStorage } from "../dist/index.js";
import { signerFromSecret } from "../dist/ledger/signer.js";

const [url, secret, to, file, count, prefix] = process.argv.slice(2);

async function fileStorage() {
  const memory = memoryStorage();
  if (existsSync(file)) await memory.write(deserialize(readFileSync(file)));
  async function write(entries) {
    await memory.write(entries);
    writeFileSync(`${file}.new`, serialize(await memory.list("")));
    renameSync(`${file}.new`, file);
  }
  return { ...memory, write: (entries) => memory.lock("file", () => write(entries)) };
}

async function retried(work) {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      console.error(error.message);
      await sleep(200);
    }
  }
}

// With ids, a program needs no memory.
const storage = prefix ? memoryStorage() : await fileStorage();
const node = await retried(() => connect({ url, WebSocket, storage, onError() {} }));
const coins = node.ledger("coins");
const signer = await signerFromSecret(secret);
let paid = 0;

async function report(sent) {
  const outcome = await sent.outcome;
  if (outcome.status !== "final") return console.error(outcome.reason);
  console.log(JSON.stringify({ name: sent.requestId ?? sent.id, id: outcome.id }));
  paid++;
}

for (const sent of await coins.sent()) await report(sent);
while (paid < Number(count)) {
  const id = prefix && prefix + paid;
  await report(await retried(() => coins.pay({ to, amount: 5n, id }, signer)));
}
node.close();
