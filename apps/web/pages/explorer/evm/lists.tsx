// Lists of transactions and logs.

import type { RpcLog, RpcTransaction } from "viem";

import { exact } from "../../common/format.js";
import { Card } from "../../common/panel.js";
import { type Column, Table } from "../../common/table.js";
import { byPosition } from "../parts.js";
import { type Chain, ether } from "./chain.js";

/** The first topic of a token's event `Transfer`. */
export const TRANSFER = "0xddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef";

export const list = <T,>(title: string, rows: T[], columns: Column<T>[]) => (
  <Card title={title}>
    <Table rows={rows} id={byPosition} columns={columns} empty="None." />
  </Card>
);

export const transactions = (chain: Chain, title: string, rows: RpcTransaction[]) =>
  list(title, rows, [
    ["Transaction", ({ hash }) => chain.txLink(hash)],
    ["Block", ({ blockNumber }) => blockNumber && chain.blockLink(blockNumber)],
    ["From", ({ from }) => chain.accountLink(from)],
    ["To", ({ to }) => (to ? chain.accountLink(to) : "new contract")],
    ["Value", ({ value }) => ether(value), "number"],
  ]);

/** Shows a log's topics and data, or what it means if it is the transfer of a token. */
function meaning(chain: Chain, { topics, data }: RpcLog) {
  const [event, from, to, token] = topics;
  const amount = token ?? data;
  if (event !== TRANSFER || !from || !to || amount.length !== 66) {
    return <pre>{[...topics, data].filter((text) => text !== "0x").join("\n")}</pre>;
  }
  const party = (word: string) => chain.accountLink(`0x${word.slice(26)}`);
  const what = token ? `token ${exact(amount)}` : `${exact(amount)} units`;
  return [`Transfer of ${what} from `, party(from), " to ", party(to)];
}

export const logs = (chain: Chain, title: string, rows: RpcLog[]) =>
  list(title, rows, [
    ["Transaction", ({ transactionHash }) => transactionHash && chain.txLink(transactionHash)],
    ["Contract", ({ address }) => chain.accountLink(address)],
    ["Event", (log) => meaning(chain, log)],
  ]);
