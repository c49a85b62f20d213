// Says in words what a call does.

import type { Call } from "../../src/ledger/calls.js";
import { coins } from "../common/format.js";

export type Fact = [label: string, value: string | { address: string; gets?: string }];
export type Words = [headline: string, ...facts: Fact[]];

/** Makes control characters visible, since they can hide or reorder the text around them. */
export const plain = (text: string) =>
  text.replace(/[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu, "\ufffd");

function symbol(token: string): string {
  if (/^[A-Z][A-Z0-9]{2,11}$/.test(token)) return token;
  throw new Error("the transaction has an invalid token symbol");
}

export function sum(amount: bigint, token: string | null = null): string {
  return coins(amount, token === null ? null : symbol(token));
}

export function date(time: bigint): string {
  const at = new Date(Number(time));
  if (Number.isNaN(at.getTime())) return "never";
  return at.toLocaleString(undefined, { dateStyle: "medium", timeStyle: "short" });
}

function payment({ to, token, memo }: NonNullable<Call["pay"]>): Words {
  const total = to.reduce((all, [, amount]) => all + amount, 0n);
  const facts = to.map(([address, amount]): Fact => {
    return ["To", { address, gets: to.length > 1 ? sum(amount, token) : undefined }];
  });
  if (memo) facts.push(["Memo", `“${plain(memo)}”`]);
  return [`Pay ${sum(total, token)}`, ...facts];
}

function escrow({ amount, token, payee, arbiter, until }: NonNullable<Call["hold"]>): Words {
  return [
    `Put ${sum(amount, token)} in escrow`,
    ["For", { address: payee }],
    ["Arbiter", arbiter ? { address: arbiter } : "none"],
    ["Refundable", date(until)],
  ];
}

function naming({ name, named }: NonNullable<Call["name"]>): Words {
  const fact: Fact = ["Name", `@${plain(name)}`];
  if (!named) return ["Give up a name", fact];
  return [
    "Assign a name",
    fact,
    ["Points to", { address: named.account }],
    ["Owner", { address: named.owner }],
  ];
}

/** Throws for a call that it can't describe: the wallet signs nothing blindly. */
export function describe(call: Call): Words {
  const { pay, hold, name, issue, mint, burn, freeze, settle, stake, unstake, redeem } = call;
  if (pay) return payment(pay);
  if (hold) return escrow(hold);
  if (name) return naming(name);
  if (issue) return [`Issue ${sum(issue.amount, issue.token)}, a new token`];
  if (mint) return [`Mint ${sum(mint.amount, mint.token)}`];
  if (burn) return [`Destroy ${sum(burn.amount, burn.token)}`];
  if (freeze) {
    const verb = freeze.is_frozen ? "Freeze" : "Unfreeze";
    return [
      `${verb} an account's ${symbol(freeze.token)}`,
      ["Account", { address: freeze.account }],
    ];
  }
  if (settle)
    return [`${settle.is_paid ? "Pay out" : "Refund"} an escrow`, ["Escrow", settle.escrow]];
  if (stake) return [`Stake ${sum(stake.coins)}`, ["Validator", stake.validator]];
  if (unstake) return ["Withdraw a validator", ["Validator", unstake.validator]];
  if (redeem) return ["Take back staked coins", ["Validator", redeem.validator]];
  if (call.upgrade) {
    const { rules, height } = call.upgrade;
    return ["Change the ledger's rules", ["Version", `${rules}`], ["From block", `${height}`]];
  }
  throw new Error("the wallet doesn't know what this transaction does");
}
