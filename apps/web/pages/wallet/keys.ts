// The wallet's accounts: the node's key files for its owner, and the keys in this browser.

import { type Bytes, fromHex } from "../../src/ledger/bytes.js";
import { addressOfKey, transactionId } from "../../src/ledger/transaction.js";
import { toHex } from "../../src/util.js";
import * as vault from "./vault.js";

interface NamedKey {
  name: string;
  /** The public key, in hexadecimal. */
  key: string;
}

export interface Account extends NamedKey {
  address: string;
  /** The key, if this browser stores it and the node doesn't. */
  stored?: vault.SealedKey;
}

export interface Wallet {
  isOwner: boolean;
  accounts: Account[];
}

async function ask(path: string, options?: RequestInit): Promise<Response> {
  const answer = await fetch(path, options).catch(() => {
    throw new Error("the node doesn't answer: check that it is running");
  });
  if (answer.ok) return answer;
  const problem = await answer.json().catch(() => ({}));
  throw new Error(problem.detail ?? `the node answered with status ${answer.status}`);
}

async function post(path: string, body: object) {
  const headers = { "content-type": "application/json" };
  return (await ask(path, { method: "POST", headers, body: JSON.stringify(body) })).json();
}

export async function loadWallet(): Promise<Wallet> {
  const files: NamedKey[] | null = await (await ask("/keys")).json();
  const inBrowser = vault.list().map((stored) => ({ name: stored.name, key: stored.key, stored }));
  const keys = [...(files ?? []), ...inBrowser];
  const accounts = keys.map((named) => ({ ...named, address: addressOfKey(fromHex(named.key)) }));
  return { isOwner: files !== null, accounts };
}

export const createKeyFile = (name: string, password: string) => post("/keys", { name, password });

export async function sign(account: Account, password: string, ledger: Bytes, bytes: Bytes) {
  const { name, stored } = account;
  if (stored)
    return (await vault.unlock(stored, password)).sign(transactionId(ledger, bytes), bytes);
  const request = { name, password, ledger: toHex(ledger), transaction: toHex(bytes) };
  return fromHex(await post("/signatures", request));
}
