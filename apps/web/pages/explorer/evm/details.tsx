// The pages of one block, transaction or account.

import type { RpcTransactionReceipt } from "viem";

import { messageOf } from "../../common/api.js";
import { count, exact } from "../../common/format.js";
import { Mark, State, Tile } from "../../common/marks.js";
import { When } from "../../common/time.js";
import { FactCard, Message, mono } from "../parts.js";
import { type Chain, ether, hex } from "./chain.js";
import { TRANSFER, logs, transactions } from "./lists.js";

export async function block(chain: Chain, what: string) {
  const found = what.startsWith("0x")
    ? await chain.call("eth_getBlockByHash", what, true)
    : await chain.call("eth_getBlockByNumber", hex(BigInt(what)), true);
  if (!found) {
    return <Message title="Nothing found">This node has no block or transaction {what}.</Message>;
  }
  const receipts = await chain.call("eth_getBlockReceipts", found.number);
  const emitted = receipts.flatMap((receipt) => receipt.logs);
  const parent = <a href={chain.href("block", found.parentHash)}>{mono(found.parentHash)}</a>;
  return (
    <>
      <h1>Block {exact(found.number)}</h1>
      <FactCard
        of={{
          Time: <When time={Number(found.timestamp) * 1000} />,
          Hash: mono(found.hash),
          Parent: Number(found.number) > 0 ? parent : "none",
          "Gas used": `${exact(found.gasUsed)} of ${exact(found.gasLimit)}`,
        }}
      />
      {transactions(chain, "Transactions", found.transactions)}
      {logs(chain, "Logs", emitted)}
    </>
  );
}

function outcome(receipt: RpcTransactionReceipt | null) {
  if (!receipt) return <Mark tone="accent">waiting at this node</Mark>;
  return <State of={Number(receipt.status) ? "succeeded" : "failed"} />;
}

const fee = ({ gasUsed, effectiveGasPrice }: RpcTransactionReceipt) =>
  `${ether(BigInt(gasUsed) * BigInt(effectiveGasPrice))}, for ${exact(gasUsed)} gas`;

export async function tx(chain: Chain, hash: string) {
  const found = await chain.call("eth_getTransactionByHash", hash);
  if (!found) return block(chain, hash);
  const receipt = await chain.call("eth_getTransactionReceipt", hash);
  const target = found.to ?? receipt?.contractAddress;
  return (
    <>
      <h1>Transaction</h1>
      <FactCard
        of={{
          Status: outcome(receipt),
          Hash: mono(found.hash),
          Block: receipt && chain.blockLink(receipt.blockNumber),
          From: chain.accountLink(found.from),
          [found.to ? "To" : "New contract"]: target && chain.accountLink(target),
          Value: ether(found.value),
          Nonce: exact(found.nonce),
          Fee: receipt && fee(receipt),
          Input: found.input !== "0x" && <pre>{found.input}</pre>,
        }}
      />
      {logs(chain, "Logs", receipt?.logs ?? [])}
    </>
  );
}

/** Lists the logs of the latest blocks that match a filter, as many blocks as the node allows. */
async function recentLogs(chain: Chain, title: string, filter: object) {
  const head = Number(await chain.call("eth_blockNumber"));
  for (let blocks = 100_000; ; blocks /= 10) {
    const fromBlock = hex(Math.max(0, head + 1 - blocks));
    try {
      const found = await chain.call("eth_getLogs", { ...filter, fromBlock });
      return logs(chain, title, found.toReversed());
    } catch (error) {
      if (blocks === 1 || !messageOf(error).includes("block range")) throw error;
    }
  }
}

export async function account(chain: Chain, address: string) {
  const [balance, nonce, code] = await Promise.all([
    chain.call("eth_getBalance", address, "latest"),
    chain.call("eth_getTransactionCount", address, "latest"),
    chain.call("eth_getCode", address, "latest"),
  ]);
  const isContract = code !== "0x";
  const word = `0x${address.slice(2).padStart(64, "0")}`;
  const lists = isContract
    ? [recentLogs(chain, "Recent logs", { address })]
    : [
        recentLogs(chain, "Tokens sent recently", { topics: [TRANSFER, word] }),
        recentLogs(chain, "Tokens received recently", { topics: [TRANSFER, null, word] }),
      ];
  return (
    <>
      <h1>{isContract ? "Contract" : "Account"}</h1>
      <p class="mono whole">{address}</p>
      <div class="tiles">
        <Tile value={ether(balance)} label="balance" />
        <Tile value={exact(nonce)} label="nonce" />
        {isContract && <Tile value={count(code.length / 2 - 1)} label="bytes of code" />}
      </div>
      {await Promise.all(lists)}
    </>
  );
}
