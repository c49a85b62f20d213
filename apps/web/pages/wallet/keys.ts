// The wallet's accounts: the node's key files for its owner, and the keys in this browser.

import { readAddress } from "../../src/ledger/address.js";
import { type Bytes, fromHex } from "../../src/ledger/bytes.js";
import { type Genesis, readGenesis, readProof } from "../../src/ledger/light.js";
import { accountRow, readAccount } from "../../src/ledger/rows.js";
import { addressOfKey, transactionId } from "../../src/ledger/transaction.js";
import { toHex } from "../../src/util.js";
import * as vault from "./vault.js";

/** How long a balance may hold one of the browser's six connections. */
const BALANCE_MS = 10_000;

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

const bytesOf = async (answer: Response) => new Uint8Array(await answer.arrayBuffer());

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

/** Returns the node's ledgers. Only its owner may ask. */
export async function loadLedgers(): Promise<Genesis[]> {
  const { ledgers }: { ledgers: { id: string }[] } = await (await ask("/v1/ledgers")).json();
  const load = async ({ id }: { id: string }) =>
    readGenesis(await bytesOf(await ask(`/v1/ledgers/${id}/genesis`)), fromHex(id));
  return Promise.all(ledgers.map(load));
}

/** Returns an account's proved coins. Only the node's owner may ask. */
export async function coinsOf(genesis: Genesis, address: string): Promise<bigint> {
  const path = `/v1/ledgers/${toHex(genesis.id)}/accounts/${address}/proof`;
  const proof = await bytesOf(await ask(path, { signal: AbortSignal.timeout(BALANCE_MS) }));
  // The wallet has no ticket, and takes the word of the node that serves it for a recovery.
  const trusted: Genesis = {
    ...genesis,
    trust: (_, { next }, signatures) => !!next && !signatures,
  };
  const row = await readProof(trusted, proof, accountRow(readAddress(address)));
  return readAccount(row.value).coins;
}
