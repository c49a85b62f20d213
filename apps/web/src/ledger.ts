// Native ledgers. All that a handle reports is proved here, against the ledger's id.

import { addressOf, readAddress } from "./ledger/address.js";
import { type Bytes, check, fromHex } from "./ledger/bytes.js";
import { type Transfer, readPayment } from "./ledger/calls.js";
import type { Signer } from "./ledger/ed25519.js";
import { type PaymentRequest, type Sent, checkRequest, openPayments } from "./ledger/payments.js";
import { type Ask, withWallet } from "./ledger/popup.js";
import { type Final, type State, openState } from "./ledger/state.js";
import { addressOfKey, readSigned } from "./ledger/transaction.js";
import { watchProved } from "./ledger/watch.js";
import type { Live } from "./live.js";
import { type Context, type Grant, NodeError } from "./types.js";
import { checkSignedUp, mayWrite } from "./wants.js";

export { Unproved } from "./ledger/bytes.js";
export type { Outcome } from "./ledger/outcome.js";
export { WalletError } from "./ledger/popup.js";
export type { PaymentRequest, Sent, Signer };

/** A payment that is final, or that has had no effect up to a block. */
export type Payment = FinalPayment | { status: "absent"; height: number };

export interface FinalPayment extends Final, Transfer {
  from: string;
  /** All whom the transaction paid. `to` and `amount` are those of the first. */
  payees: [address: string, amount: bigint][];
}

/**
 * A ledger. Reads return final state, never older than what this app has seen before. They fail
 * while offline, and throw `Unproved` if the node's answer fails verification.
 */
export interface Ledger {
  readonly id: string;
  /** Has the wallet ask which account to show this app, and returns its address. Needs a click. */
  account(): Promise<string>;
  /** Returns the address that the user last chose, without asking. */
  knownAccount(): Promise<string | undefined>;
  /** Returns an account's balance of coins, or of a token. */
  balance(address: string, token?: string): Promise<bigint>;
  /** Follows a balance. It is undefined until it is proved, and after a wrong proof. */
  watchBalance(address: string, token?: string): Live<bigint | undefined>;
  /**
   * Has the wallet, which needs a click, or else a signer sign a payment. Returns once the payment
   * is stored. A signer is asked again if another program takes the nonce, but only until this
   * returns. If this throws, as it does while offline, this call pays nothing.
   */
  pay(request: PaymentRequest, signer?: Signer): Promise<Sent>;
  /** Returns the last 100 payments that this app stored, oldest first, also after a reload. */
  sent(): Promise<Sent[]>;
  /** Returns anybody's payment. With an honest node, the read is linearizable. */
  payment(id: string): Promise<Payment>;
}

/** Opens a ledger, and resumes the stored payments that have no outcome yet. */
export function openLedger(context: Context, { id, name }: Grant): Ledger {
  const { routes, storage } = context;
  const state = openState(context, id);
  const payments = openPayments(context, state, id);
  const accountKey = `ledger/${id}/account`;
  const watches: Record<string, Live<bigint | undefined>> = {};
  // If the storage fails, the app hears of it when it calls `sent` or `pay`.
  payments.sent().catch(() => {});

  async function askWallet(ask: Ask, transaction?: Bytes): Promise<Bytes> {
    const genesis = await state.genesis();
    try {
      const answer = await ask({ ledger: genesis.id, genesis: genesis.bytes, transaction });
      if (!transaction) await storage.write([[accountKey, answer]]);
      return answer;
    } catch (error) {
      const isUnknown = (error as Error).cause === "unknown account";
      if (isUnknown) await storage.write([[accountKey, undefined]]);
      throw error;
    }
  }

  function checkOnline(): void {
    if (routes.online.get() || routes.isConnecting?.get()) return;
    throw new NodeError(0, "offline: try again when the node is back");
  }

  return {
    id,
    balance: state.balance,
    sent: payments.sent,
    payment: (transaction) => provePayment(state, id, transaction),
    async account() {
      checkOnline();
      return addressOfKey(await withWallet(context.session().wallet, askWallet));
    },
    async knownAccount() {
      const key = await storage.get<Bytes>(accountKey);
      return key && addressOfKey(key);
    },
    watchBalance(address, token = "") {
      readAddress(address);
      const prove = () => state.balance(address, token);
      return (watches[address + token] ??= watchProved(context, state.base, prove));
    },
    async pay(request, signer) {
      checkSignedUp(context.session());
      if (!mayWrite(context.session(), id)) {
        throw new NodeError(403, `can't pay: this app may only read ledger ${name}`);
      }
      checkOnline();
      // Refuse an invalid request before a window opens.
      checkRequest(request);
      if (signer) return payments.pay(request, signer);
      return withWallet(context.session().wallet, async (ask) =>
        payments.payByUser(request, {
          publicKey: (await storage.get<Bytes>(accountKey)) ?? (await askWallet(ask)),
          sign: (_, transaction) => askWallet(ask, transaction),
        }),
      );
    },
  };
}

async function provePayment(state: State, ledger: string, id: string): Promise<Payment> {
  let receipt = await state.receipt(id);
  if (receipt.status === "absent") {
    // A node that is cut off proves old states too.
    await state.catchUp();
    receipt = await state.receipt(id);
  }
  if (receipt.status === "absent") return receipt;
  const bytes = await state.get(`/transactions/${id}/signed`);
  const { sender, call } = await readSigned(bytes, fromHex(ledger), fromHex(id));
  const paid = readPayment(call);
  check(paid?.to[0], `transaction ${id} is not a payment`);
  const [to, amount] = paid.to[0];
  const token = paid.token ?? undefined;
  return {
    ...receipt,
    from: addressOf(sender),
    to,
    amount,
    token,
    memo: paid.memo,
    payees: paid.to,
  };
}
