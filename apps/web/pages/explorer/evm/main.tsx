// The explorer of EVM chains: their blocks, transactions, accounts and logs, as this node has them.
// Unlike the ledgers' pages, these verify nothing: `aether evm prove` does that.

import { render } from "preact";

import { get, route } from "../../common/api.js";
import { NONE, count, exact } from "../../common/format.js";
import { Tile } from "../../common/marks.js";
import type { Chain as ChainInfo } from "../../common/openapi.js";
import { Age } from "../../common/time.js";
import { Explorer, PULSE_MS, type Visit, redirect, watchNode } from "../frame.js";
import { Message } from "../parts.js";
import { type Block, type Chain, decimal, hex, openChain } from "./chain.js";
import { account, block, tx } from "./details.js";
import { list, transactions } from "./lists.js";

/** How many blocks a page lists. */
const BLOCKS = 12;
const SEARCHED = { block: /^\d{1,15}$/, account: /^0x[0-9a-f]{40}$/, tx: /^0x[0-9a-f]{64}$/ };

const age = ({ timestamp }: Block) =>
  Number(timestamp) ? <Age time={Number(timestamp) * 1000} /> : NONE;

async function overview(chain: Chain, from: string) {
  const head = Number(await chain.call("eth_blockNumber"));
  const last = /^\d+$/.test(from) ? Math.min(Number(from), head) : head;
  const requests = Array.from({ length: Math.min(BLOCKS, last + 1) }, (_, back) =>
    chain.call("eth_getBlockByNumber", hex(last - back), true),
  );
  const blocks = (await Promise.all(requests)).filter((block) => block !== null);
  const latest = blocks.flatMap((block) => block.transactions.toReversed());
  return (
    <>
      <h1>{chain.name}</h1>
      <div class="tiles three">
        <Tile value={count(head)} label="latest block" />
        <Tile value={chain.chain_id} label="chain id" />
        <Tile value={`${decimal(chain.gas_price, 9)} gwei`} label="gas price" />
      </div>
      {list("Blocks", blocks, [
        ["Block", ({ number }) => chain.blockLink(number)],
        ["Age", age],
        ["Transactions", (block) => count(block.transactions.length), "number"],
        ["Gas used", ({ gasUsed }) => exact(gasUsed), "number"],
      ])}
      {transactions(chain, "Their transactions", latest)}
      {last >= BLOCKS && <a href={chain.href("blocks", last - BLOCKS)}>Older blocks</a>}
    </>
  );
}

async function search(chain: Chain, what: string) {
  const text = what.toLowerCase().replaceAll(",", "");
  const [kind] = Object.entries(SEARCHED).find(([, pattern]) => pattern.test(text)) ?? [];
  if (kind) return redirect(chain.href(kind, text));
  return <Message title="Nothing found">“{what}” is no block number, hash or address.</Message>;
}

const PAGES = new Map(Object.entries({ block, tx, account, search }));

async function home({ signal }: Visit) {
  const chains = await get<ChainInfo[]>("chains", signal);
  if (chains.length === 1) return redirect(`#/${chains[0]?.id}`);
  return (
    <>
      <h1>EVM chains</h1>
      {list("On this node", chains, [
        ["Name", ({ id, name }) => <a href={`#/${id}`}>{name}</a>],
        ["Chain id", ({ chain_id }) => chain_id],
      ])}
    </>
  );
}

async function load(visit: Visit) {
  const { id, kind, what, signal } = visit;
  if (!id) return home(visit);
  const loadInfo = () => get<ChainInfo>(route`chains/${id}`, signal);
  const chain = openChain(await loadInfo(), signal);
  visit.setMenu([
    [chain.name, `#/${chain.id}`],
    ["Ledgers", "../explorer"],
  ]);
  // The front page is shown anew after each block, and any page after a reset.
  const check = async () => {
    const growth = ((await loadInfo()).block ?? 0) - (chain.block ?? 0);
    if (growth < 0 || (!kind && growth > 0)) visit.reload();
  };
  try {
    return await (PAGES.get(kind) ?? overview)(chain, what);
  } finally {
    setTimeout(() => watchNode(visit, check), PULSE_MS);
  }
}

render(
  <Explorer hint="Block, transaction or address" dashboard="../" load={load} />,
  document.body,
);
