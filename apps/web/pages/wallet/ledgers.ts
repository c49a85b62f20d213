// The node's ledgers, which only its owner's wallet may use. Payments go the way of an app's: they
// are stored before they are sent, and followed until their outcome is proved.

import { readAddress } from "../../src/ledger/address.js";
import { type Bytes, fromHex } from "../../src/ledger/bytes.js";
import { type Genesis, type Trust, readGenesis, readProof } from "../../src/ledger/light.js";
import { openPayments } from "../../src/ledger/payments.js";
import { accountRow, readAccount } from "../../src/ledger/rows.js";
import { openState } from "../../src/ledger/state.js";
import { browserStorage } from "../../src/storage.js";
import { type Context, NodeError } from "../../src/types.js";
import { toHex } from "../../src/util.js";
import { Refused, ask, get, getBytes, messageOf } from "../common/api.js";
import type { LedgerList } from "../common/openapi.js";

const PATIENCE_MS = 12_000;

export interface Ledger {
  /** Its routes' path below `v1/`. */
  path: string;
  genesis: Genesis;
  payments: ReturnType<typeof openPayments>;
}

/** The wallet has no ticket, and takes the word of the node that serves it for a recovery. */
const trust: Trust = (_, { next }, signatures) => !!next && !signatures;

async function call(method: string, path: string, body?: Bytes) {
  const headers = body && { "content-type": "application/octet-stream" };
  const signal = AbortSignal.timeout(PATIENCE_MS);
  try {
    const answer = await ask(path.replace("/v1/", ""), { method, headers, body, signal });
    return new Uint8Array(await answer.arrayBuffer());
  } catch (error) {
    throw new NodeError(error instanceof Refused ? error.status : 0, messageOf(error));
  }
}

/** Each ledger is opened once, so that each payment is followed once. */
const opened = new Map<string, Ledger>();

async function open(id: string): Promise<Ledger> {
  const closed = new AbortController().signal;
  // Payments need neither a session nor watches.
  const context = { trust, routes: { call }, storage: await browserStorage(), closed } as Context;
  const path = `ledgers/${id}`;
  const genesis = readGenesis(await getBytes(`${path}/genesis`), fromHex(id));
  const ledger = { path, genesis, payments: openPayments(context, openState(context, id), id) };
  opened.set(id, ledger);
  await ledger.payments.sent();
  return ledger;
}

/** Returns the node's ledgers, and resumes the stored payments that have no outcome yet. */
export async function loadLedgers(): Promise<Ledger[]> {
  const { ledgers } = await get<LedgerList>("ledgers");
  return Promise.all(ledgers.map(({ id }) => opened.get(id) ?? open(id)));
}

/** Returns an account's proved coins. */
export async function coinsOf(genesis: Genesis, address: string, signal: AbortSignal) {
  const proof = await getBytes(`ledgers/${toHex(genesis.id)}/accounts/${address}/proof`, signal);
  const row = await readProof({ ...genesis, trust }, proof, accountRow(readAddress(address)));
  return readAccount(row.value).coins;
}
