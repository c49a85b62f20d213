// The explorer of EVM chains: their blocks, transactions, accounts and logs, as this node has them.
// Unlike the ledgers' pages, these verify nothing: `aether evm prove` does that.

import { json } from "./ask.js";
import { askForToken, listenToSearch, notify, watchHealth } from "./frame.js";
import { age, card, count, date, facts, link, make, named, row, table, tile } from "./parts.js";

const PULSE_MS = 2000;
// The number of blocks on a page, and the most rows of any other list.
const BLOCKS = 12;
const MAX_ROWS = 200;

const TRANSFER = "0xddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef";

const hex = (number) => `0x${number.toString(16)}`;
const whole = (quantity) => count(BigInt(quantity));
const mono = (text) => make("span.mono", text);
const missing = (what) => [make("h1", "Nothing found"), make("p.whole", what)];

function decimal(quantity, decimals) {
  const digits = BigInt(quantity)
    .toString()
    .padStart(decimals + 1, "0");
  const fraction = digits.slice(-decimals).replace(/0+$/, "");
  return whole(digits.slice(0, -decimals)) + (fraction && `.${fraction}`);
}
const ether = (wei) => `${decimal(wei, 18)} ETH`;

// One chain of the node, for one page.
class Chain {
  constructor(info, signal) {
    Object.assign(this, info, { signal, base: `#/${info.id}` });
  }

  async call(method, ...params) {
    const options = { signal: this.signal, body: { method, params } };
    const { result, error } = await json(`chains/${this.id}/query`, options);
    if (error) throw new Error(error.message);
    return result;
  }

  blockLink = (number) => link(`${this.base}/block/${BigInt(number)}`, whole(number));
  txLink = (hash) => named(hash, `${this.base}/tx/${hash}`);
  accountLink = (address) => named(address, `${this.base}/account/${address}`);
}

function list(title, names, rows) {
  if (rows.length === 0) return card(title, make("p.soft", "None."));
  const more =
    rows.length > MAX_ROWS && make("p.soft", `And ${count(rows.length - MAX_ROWS)} more.`);
  return card(title, table(names, rows.slice(0, MAX_ROWS))[0], more);
}

function transactions(chain, title, all) {
  const line = ({ hash, blockNumber, from, to, value }) =>
    row(
      chain.txLink(hash),
      chain.blockLink(blockNumber),
      chain.accountLink(from),
      to ? chain.accountLink(to) : "new contract",
      ether(value),
    );
  return list(title, ["Transaction", "Block", "From", "To", "Value"], all.map(line));
}

// Shows a log's topics and data, or what it means if it is the transfer of a token.
function meaning(chain, { topics, data }) {
  const amount = topics[3] ?? data;
  if (topics[0] !== TRANSFER || topics.length < 3 || amount.length !== 66)
    return make("pre", [...topics, data].filter((text) => text !== "0x").join("\n"));
  const [from, to] = [1, 2].map((at) => chain.accountLink(`0x${topics[at].slice(26)}`));
  const what = topics[3] ? `token ${whole(amount)}` : `${whole(amount)} units`;
  return make("span", `Transfer of ${what} from `, from, " to ", to);
}

function logs(chain, title, all) {
  const line = (log) =>
    row(chain.txLink(log.transactionHash), chain.accountLink(log.address), meaning(chain, log));
  return list(title, ["Transaction", "Contract", "Event"], all.map(line));
}

async function overview(chain, from) {
  const head = Number(await chain.call("eth_blockNumber"));
  const last = /^\d+$/.test(from) ? Math.min(Number(from), head) : head;
  const numbers = Array.from({ length: Math.min(BLOCKS, last + 1) }, (_, back) => last - back);
  const load = (number) => chain.call("eth_getBlockByNumber", hex(number), true);
  const blocks = await Promise.all(numbers.map(load));
  const line = (one) =>
    row(
      chain.blockLink(one.number),
      age(one.timestamp * 1000),
      count(one.transactions.length),
      whole(one.gasUsed),
    );
  const latest = blocks.flatMap((one) => one.transactions.toReversed());
  return [
    make("h1", chain.name),
    make(
      ".tiles",
      tile(count(head), "latest block"),
      tile(String(chain.chain_id), "chain id"),
      tile(`${decimal(chain.gas_price, 9)} gwei`, "gas price"),
    ),
    list("Blocks", ["Block", "Age", "Transactions", "Gas used"], blocks.map(line)),
    transactions(chain, "Their transactions", latest),
    last >= BLOCKS ? make("p", link(`${chain.base}/blocks/${last - BLOCKS}`, "Older blocks")) : "",
  ];
}

async function block(chain, what) {
  const isHash = what.startsWith("0x");
  const found = isHash
    ? await chain.call("eth_getBlockByHash", what, true)
    : await chain.call("eth_getBlockByNumber", hex(BigInt(what)), true);
  if (!found) return missing(`This node has no block or transaction ${what}.`);
  const receipts = await chain.call("eth_getBlockReceipts", found.number);
  const parent = link(`${chain.base}/block/${found.parentHash}`, mono(found.parentHash));
  const about = [
    ["Time", date(found.timestamp * 1000)],
    ["Hash", mono(found.hash)],
    ["Parent", Number(found.number) > 0 ? parent : "none"],
    ["Gas used", `${whole(found.gasUsed)} of ${whole(found.gasLimit)}`],
  ];
  return [
    make("h1", `Block ${whole(found.number)}`),
    make("section.card", facts(about)),
    transactions(chain, "Transactions", found.transactions),
    logs(
      chain,
      "Logs",
      receipts.flatMap((receipt) => receipt.logs),
    ),
  ];
}

function outcome(receipt) {
  if (!receipt) return make("span.mark.out", "waiting at this node");
  return Number(receipt.status) ? make("span.mark", "succeeded") : make("span.mark.no", "failed");
}

async function tx(chain, hash) {
  const found = await chain.call("eth_getTransactionByHash", hash);
  if (!found) return block(chain, hash);
  const receipt = await chain.call("eth_getTransactionReceipt", hash);
  const target = found.to ?? receipt?.contractAddress;
  const fee = receipt && BigInt(receipt.gasUsed) * BigInt(receipt.effectiveGasPrice);
  const about = [
    ["Status", outcome(receipt)],
    ["Hash", mono(found.hash)],
    ["Block", receipt && chain.blockLink(receipt.blockNumber)],
    ["From", chain.accountLink(found.from)],
    [found.to ? "To" : "New contract", target && chain.accountLink(target)],
    ["Value", ether(found.value)],
    ["Nonce", whole(found.nonce)],
    ["Fee", receipt && `${ether(fee)}, for ${whole(receipt.gasUsed)} gas`],
    ["Input", found.input !== "0x" && make("pre", found.input)],
  ];
  return [
    make("h1", "Transaction"),
    make("section.card", facts(about.filter(([, value]) => value))),
    logs(chain, "Logs", receipt?.logs ?? []),
  ];
}

// Returns the logs of the latest blocks that match a filter, as many blocks as the node allows.
async function recentLogs(chain, filter) {
  const head = Number(await chain.call("eth_blockNumber"));
  for (let blocks = 100_000; ; blocks /= 10) {
    const fromBlock = hex(Math.max(0, head + 1 - blocks));
    try {
      return (await chain.call("eth_getLogs", { ...filter, fromBlock })).toReversed();
    } catch (error) {
      if (blocks === 1 || !error.message.includes("block range")) throw error;
    }
  }
}

async function account(chain, address) {
  const read = (method) => chain.call(method, address, "latest");
  const methods = ["eth_getBalance", "eth_getTransactionCount", "eth_getCode"];
  const [balance, nonce, code] = await Promise.all(methods.map(read));
  const isContract = code !== "0x";
  const word = `0x${address.slice(2).padStart(64, "0")}`;
  const filters = isContract
    ? [["Recent logs", { address }]]
    : [
        ["Tokens sent recently", { topics: [TRANSFER, word] }],
        ["Tokens received recently", { topics: [TRANSFER, null, word] }],
      ];
  const find = async ([title, filter]) => logs(chain, title, await recentLogs(chain, filter));
  return [
    make("h1", isContract ? "Contract" : "Account"),
    make("p.mono.whole", address),
    make(
      ".tiles",
      tile(ether(balance), "balance"),
      tile(whole(nonce), "nonce"),
      isContract && tile(count(code.length / 2 - 1), "bytes of code"),
    ),
    await Promise.all(filters.map(find)),
  ];
}

function search(chain, what) {
  const text = what.toLowerCase().replaceAll(",", "");
  const kinds = { block: /^\d{1,15}$/, account: /^0x[0-9a-f]{40}$/, tx: /^0x[0-9a-f]{64}$/ };
  const kind = Object.keys(kinds).find((name) => kinds[name].test(text));
  if (!kind) return missing(`“${what}” is no block number, hash or address.`);
  return location.replace(`${chain.base}/${kind}/${text}`);
}

const PAGES = new Map(Object.entries({ block, tx, account, search }));

async function home(signal) {
  const chains = await json("chains", { signal });
  if (chains.length === 1) return location.replace(`#/${chains[0].id}`);
  const line = ({ id, name, chain_id }) => row(link(`#/${id}`, name), String(chain_id));
  return [make("h1", "EVM chains"), list("On this node", ["Name", "Chain id"], chains.map(line))];
}

// Says when the node stops answering, and shows the overview anew at each block.
async function watch(chain, isLive) {
  while (!chain.signal.aborted) {
    await new Promise((done) => setTimeout(done, PULSE_MS));
    const signal = AbortSignal.timeout(5000);
    const now = await json(`chains/${chain.id}`, { signal }).catch((error) => error);
    if (chain.signal.aborted) return;
    if (now.status === 404 || now.block < chain.block) return show();
    if (isLive && now.block > chain.block) return show(false);
    notify(now.id ? "" : "The node doesn't answer. This page may be out of date.");
  }
}

async function load(signal) {
  const [id, kind, what = ""] = location.hash.replace(/^#?\/?/, "").split("/");
  watchHealth(id, signal);
  if (!id) return home(signal);
  const chain = new Chain(await json(`chains/${id}`, { signal }), signal);
  const where = document.getElementById("where");
  where.replaceChildren(link(chain.base, chain.name), link("/explorer", "Ledgers"));
  watch(chain, !kind);
  return (PAGES.get(kind) ?? overview)(chain, decodeURIComponent(what));
}

let shown = new AbortController();
async function show(scrolls = true) {
  shown.abort();
  const { signal } = (shown = new AbortController());
  notify("");
  const content = await load(signal).catch((error) =>
    error.status === 401
      ? askForToken(error.message, show)
      : [make("h1", "Failed to load this page"), make("p.whole", error.message)],
  );
  if (signal.aborted || !content) return;
  const main = document.getElementById("page");
  main.replaceChildren(...content.flat());
  main.dataset.shown = location.hash;
  if (scrolls) scrollTo(0, 0);
}

listenToSearch();
addEventListener("hashchange", () => show());
show();
