// The chain that a page shows: calls to it, and links into it.

import type { RpcBlock, RpcLog, RpcTransaction, RpcTransactionReceipt } from "viem";

import { post, route } from "../../common/api.js";
import { exact } from "../../common/format.js";
import type { Chain as ChainInfo } from "../../common/openapi.js";
import { Named } from "../parts.js";

export type Block = RpcBlock<"latest", true>;

/** The results of Ethereum's JSON-RPC, which the OpenAPI document doesn't describe. */
interface Results {
  eth_blockNumber: string;
  eth_getBalance: string;
  eth_getBlockByHash: Block | null;
  eth_getBlockByNumber: Block | null;
  eth_getBlockReceipts: RpcTransactionReceipt[];
  eth_getCode: string;
  eth_getLogs: RpcLog[];
  eth_getTransactionByHash: RpcTransaction | null;
  eth_getTransactionCount: string;
  eth_getTransactionReceipt: RpcTransactionReceipt | null;
}

export const hex = (number: number | bigint) => `0x${number.toString(16)}`;

export function decimal(quantity: string | number | bigint, decimals: number) {
  const digits = `${BigInt(quantity)}`.padStart(decimals + 1, "0");
  const fraction = digits.slice(-decimals).replace(/0+$/, "");
  return exact(digits.slice(0, -decimals)) + (fraction && `.${fraction}`);
}

export const ether = (wei: string | bigint) => `${decimal(wei, 18)} ETH`;

export type Chain = ReturnType<typeof openChain>;

export function openChain(info: ChainInfo, signal: AbortSignal) {
  const href = (kind: string, what: string | number) => route`#/${info.id}/${kind}/${what}`;
  return {
    ...info,
    href,
    async call<Method extends keyof Results>(method: Method, ...params: unknown[]) {
      signal.throwIfAborted();
      type Answer = { result: Results[Method]; error?: { message: string } };
      const { result, error } = await post<Answer>(`chains/${info.id}/query`, { method, params });
      if (error) throw new Error(error.message);
      return result;
    },
    blockLink: (number: string) => <a href={href("block", Number(number))}>{exact(number)}</a>,
    txLink: (hash: string) => <Named id={hash} href={href("tx", hash)} />,
    accountLink: (address: string) => <Named id={address} href={href("account", address)} />,
  };
}
