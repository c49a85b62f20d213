// What a testnet serves in place of examples/tickets/testnet.js: a wallet with the development
// accounts, and a first event. Everybody knows these keys, and they sign for no other chain id.

import { type Hex, type RpcTransactionReceipt, keccak256, toHex } from "viem";
import { mnemonicToAccount } from "viem/accounts";

import type { EvmChain, connect } from "../../src/index.js";
import { sleep } from "../../src/util.js";

const CHAIN_ID = 31337;
const MNEMONIC = `${"test ".repeat(11)}junk`;
/** The last of the ten accounts hosts the first event, and the others are for users. */
const HOST = 9;
const CHOICE = "test account";
const SAMPLE_GAS = 1_000_000n;
const RECEIPT_TRIES = 120;
const RECEIPT_MS = 250;

type Client = Awaited<ReturnType<typeof connect>>;
type Call = { to?: Hex; data: Hex };

const accountAt = (addressIndex: number) => mnemonicToAccount(MNEMONIC, { addressIndex });
const ask = <T = Hex>(evm: EvmChain, method: string, ...params: unknown[]) =>
  evm.request<T>({ method, params });

async function sign(evm: EvmChain, index: number, call: Call & { nonce: number; gas: bigint }) {
  const gasPrice = BigInt(await ask(evm, "eth_gasPrice"));
  return accountAt(index).signTransaction({ ...call, gasPrice, chainId: CHAIN_ID });
}

async function send(evm: EvmChain, index: number, { to, data }: Call) {
  const from = accountAt(index).address;
  const nonce = Number(await ask(evm, "eth_getTransactionCount", from, "pending"));
  const gas = BigInt(await ask(evm, "eth_estimateGas", { from, to, data }));
  return ask(evm, "eth_sendRawTransaction", await sign(evm, index, { to, data, nonce, gas }));
}

/** Lets the user choose an account. Each node's page starts with another one. */
function showChoice(place: HTMLElement): HTMLSelectElement {
  const select = document.createElement("select");
  const address = document.createElement("small");
  for (let index = 0; index < HOST; index++) select.add(new Option(`test account ${index}`));
  select.ariaLabel = "Account";
  select.selectedIndex = Number(localStorage.getItem(CHOICE) ?? location.port) % HOST;
  const showAddress = () => (address.textContent = accountAt(select.selectedIndex).address);
  select.onchange = () => {
    localStorage.setItem(CHOICE, `${select.selectedIndex}`);
    showAddress();
  };
  showAddress();
  place.replaceChildren("On this testnet you are ", select, address);
  return select;
}

/** Returns a wallet as in EIP-1193, if the chain is a development chain. */
export function testWallet(evm: EvmChain, place: HTMLElement) {
  if (evm.chain.id !== CHAIN_ID) return undefined;
  const choice = showChoice(place);
  return {
    async request({ method, params }: { method: string; params: [Call] }) {
      if (method === "eth_chainId") return toHex(CHAIN_ID);
      if (method === "eth_requestAccounts") return [accountAt(choice.selectedIndex).address];
      if (method === "eth_sendTransaction") return send(evm, choice.selectedIndex, params[0]);
      throw new Error(`the test wallet has no method ${method}`);
    },
  };
}

/** Hosts an event. All pages sign the same transaction, so together they make one contract. */
export async function addSample(node: Client, evm: EvmChain, data: Hex) {
  const events = node.space("tickets").map("events");
  if (evm.chain.id !== CHAIN_ID || (await events.entries()).size > 0) return;
  const signed = await sign(evm, HOST, { data, nonce: 0, gas: SAMPLE_GAS });
  // Another page may have sent it already.
  await ask(evm, "eth_sendRawTransaction", signed).catch(() => {});
  const hash = keccak256(signed);
  for (let tries = 0; tries < RECEIPT_TRIES; tries++) {
    const receipt = await ask<RpcTransactionReceipt | null>(evm, "eth_getTransactionReceipt", hash);
    const contract = receipt?.contractAddress;
    if (contract) return events.put(contract, { title: "A sample event", poster: "" });
    await sleep(RECEIPT_MS);
  }
}
