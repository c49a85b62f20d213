// Reads a ledger's state from a node, and believes only what is proved.

import type { Context } from "../types.js";
import { path, toHex } from "../util.js";
import { addressOf, readAddress } from "./address.js";
import { type Bytes, check, fromHex, toInteger } from "./bytes.js";
import { type Genesis, type ProvedRow, readGenesis, readProof } from "./light.js";
import { accountRow, readAccount, readReceipt, receiptRow, refusalRow, tokenRow } from "./rows.js";

/** A transaction took effect, and that can't be undone. */
export interface Final {
  status: "final";
  /** The transaction's id. The package always sets it. */
  id?: string;
  /** The block's height, and its time in milliseconds since 1970. */
  height: number;
  time: number;
}

/** The age up to which a block passes for fresh. */
export const FRESH_MS = 5000;

export type State = ReturnType<typeof openState>;

export function openState({ routes, storage, trust }: Context, ledger: string) {
  const base = path`/v1/ledgers/${ledger}`;
  const seenKey = `ledger/${ledger}/seen`;
  const get = (route: string) => routes.call<Bytes>("GET", base + route);
  const newestSeen = async () => (await storage.get<bigint>(seenKey)) ?? 0n;
  let verified: Genesis | undefined;
  const genesis = async () => (verified ??= readGenesis(await get("/genesis"), fromHex(ledger)));

  /** Proves a row, in a state at least as new as any that this app had seen before the call. */
  async function prove(key: Bytes, route: string): Promise<ProvedRow> {
    const seen = await newestSeen();
    const row = await readProof({ ...(await genesis()), trust }, await get(route), key);
    // Neither time nor height decreases. Time goes first, because a development ledger keeps its
    // id when it is reset to height 0.
    const position = (row.time << 64n) + row.height;
    check(position >= seen, `stale proof: block ${row.height} is older than one already seen`);
    await storage.lock(seenKey, async () => {
      if (position > (await newestSeen())) await storage.write([[seenKey, position]]);
    });
    return row;
  }

  /** An idle ledger's time stands still. With `fresh`, it makes a block if its last is old. */
  async function account(address: string, { fresh = false } = {}) {
    const key = accountRow(readAddress(address));
    const route = fresh ? `/rows/${toHex(key)}/proof?fresh=true` : `/accounts/${address}/proof`;
    const row = await prove(key, route);
    return { ...row, ...readAccount(row.value) };
  }

  async function balance(address: string, token?: string): Promise<bigint> {
    if (!token) return (await account(address)).coins;
    const key = tokenRow(readAddress(address), token);
    const { value } = await prove(key, path`/accounts/${address}/tokens/${token}/proof`);
    return value ? toInteger(value) : 0n;
  }

  /** Proves that a transaction is final, or that it had no effect up to a height. */
  async function receipt(id: string): Promise<Final | { status: "absent"; height: number }> {
    const row = await prove(receiptRow(fromHex(id)), `/transactions/${id}/proof`);
    if (!row.value) return { status: "absent", height: Number(row.height) };
    const { height, time } = readReceipt(row.value);
    return { status: "final", id, height: Number(height), time: Number(time) };
  }

  /** Proves whether a block has refused a transaction and taken its fee. */
  async function isCharged(id: string): Promise<boolean> {
    const key = refusalRow(fromHex(id));
    return !!(await prove(key, `/rows/${toHex(key)}/proof`)).value;
  }

  /** Has the node catch up. Unlike a proof, this fails at a node that reaches no quorum. */
  const catchUp = () => get(`/accounts/${addressOf(new Uint8Array(32))}`);

  return { base, get, genesis, account, balance, receipt, isCharged, catchUp };
}
