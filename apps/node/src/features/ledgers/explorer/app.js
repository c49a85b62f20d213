// The explorer: web pages that show the ledgers of the node that serves them.
//
// A URL identifies a ledger by its id, which is the hash of its genesis. Proofs are therefore
// verified against the id in the link, without trusting this node.

import { follow, json, octets, useToken } from "./ask.js";
import {
  accountRow,
  addressOf,
  readAccount,
  readAddress,
  readReceipt,
  readTransaction,
  receiptRow,
} from "./ledger.js";
import { Unproved, readGenesis, readProof, unhex } from "./light.js";
import {
  age,
  amount,
  card,
  coins,
  count,
  facts,
  link,
  make,
  named,
  row,
  short,
  signedBy,
  table,
  tile,
  verdict,
} from "./parts.js";

// Number of blocks listed, and number of blocks used for validator statistics.
const SHOWN = 12;
const LOOKED_AT = 100;

async function home(_, { signal }) {
  const { ledgers } = await json("ledgers", { signal });
  if (ledgers.length === 1) return location.replace(`#/${ledgers[0].id}`);
  const rows = ledgers.map((it) =>
    row(link(`#/${it.id}`, it.name), make("span.mono", short(it.id)), count(it.height)),
  );
  const [list] = table(["Name", "Id", "Newest block"], rows);
  const none = make(
    "p.soft",
    "This node has no ledgers yet. Run `aether ledger dev` to start a test ledger.",
  );
  return [make("h1", "Ledgers"), ledgers.length > 0 ? make("section.card", list) : none];
}

async function overview({ ledger, base }, { signal }) {
  const { blocks } = await json(`ledgers/${ledger.id}/blocks?limit=${LOOKED_AT}`, { signal });
  const [height, newest, rate] = [make("span"), make("span"), make("span")];
  const shown = (block) =>
    row(
      link(`${base}/block/${block.height}`, count(block.height)),
      age(block.time_ms),
      named(block.proposer),
      make(".number", block.transactions > 0 ? count(block.transactions) : "–"),
    );
  const [list, rows] = table(
    ["Block", "Time", "Proposed by", ">Transactions"],
    blocks.slice(0, SHOWN).map(shown),
  );
  const [turns, voters] = table(["Validator", "Uptime", ">Blocks"], []);

  const tellAll = () => {
    height.textContent = count(blocks[0]?.height ?? 0);
    newest.replaceChildren(blocks.length > 0 ? age(blocks[0].time_ms) : "none yet");
    rate.textContent = count(blocks.reduce((sum, it) => sum + it.transactions, 0));
    voters.replaceChildren(
      ...ledger.validators.map((peer) => {
        const led = blocks.filter((it) => it.proposer === peer).length;
        const missed = blocks.filter((it) => it.missed.includes(peer)).length;
        const part = led + missed > 0 ? led / (led + missed) : 1;
        const full = make("i");
        full.style.width = `${part * 100}%`;
        return row(
          named(peer),
          [make("span.bar", full), `${Math.floor(part * 100)} %`],
          make(".number", count(led)),
        );
      }),
    );
  };
  tellAll();
  follow(`ledgers/${ledger.id}/events`, String(blocks[0]?.height ?? 0), signal, (block) => {
    blocks.unshift(block);
    blocks.splice(LOOKED_AT);
    const fresh = shown(block);
    fresh.className = "fresh";
    rows.prepend(fresh);
    while (rows.children.length > SHOWN) rows.lastChild.remove();
    tellAll();
  });
  return [
    make("h1", ledger.name),
    make(
      ".tiles",
      tile(height, "blocks"),
      tile(newest, "newest block"),
      tile(rate, `transactions in the last ${LOOKED_AT} blocks`),
      tile(coins(ledger.fee_text), "minimum fee"),
    ),
    make(
      ".columns",
      card("Newest blocks", list),
      card(
        "Validators",
        make("p.soft", `Share of leader turns that produced a block (last ${LOOKED_AT} blocks)`),
        turns,
      ),
    ),
    make("p.soft.mono.whole", `ledger ${ledger.id}`),
  ];
}

// Summarizes a call in a few words. The call's amounts are strings.
function gist(call) {
  if (!call) return "unknown call";
  const [[name, about]] = Object.entries(call);
  if (name !== "pay") return name.replace("_", " ");
  const sum = about.to.reduce((all, [, paid]) => all + BigInt(paid), 0n);
  return `pays ${coins(sum, about.token)}`;
}

async function block({ ledger, base, what }, { signal }) {
  const found = await json(`ledgers/${ledger.id}/blocks/${what}`, { signal });
  const [list] = table(
    ["Transaction", "From", "Call", ">Fee", ""],
    found.calls.map((it) =>
      row(
        named(it.id, `${base}/tx/${it.id}`),
        named(it.sender, `${base}/account/${it.sender}`),
        gist(it.call_text),
        make(".number", amount(it.fee_text)),
        make(it.done ? "span.mark" : "span.mark.no", it.done ? "applied" : "rejected"),
      ),
    ),
  );
  const about = [
    ["Time", [new Date(found.time_ms).toLocaleString(), " · ", age(found.time_ms)]],
    ["Proposed by", make("span.mono", found.proposer)],
    ["Id", make("span.mono", found.id)],
    [
      "Go to",
      [
        found.height > 1 ? link(`${base}/block/${found.height - 1}`, "previous") : "",
        " ",
        link(`${base}/block/${found.height + 1}`, "next"),
      ],
    ],
  ];
  if (found.missed.length > 0)
    about.push(["Missed turns", found.missed.map((peer) => named(peer))]);
  const content =
    found.calls.length > 0
      ? list
      : make("p.soft", "No transactions. This block commits to the state after earlier blocks.");
  return [
    make("h1", `Block ${count(found.height)}`),
    make("section.card", facts(about)),
    card("Transactions", content),
  ];
}

// JSON replacer: an integer becomes a number, or a string if a number would lose precision.
function exactly(_, value) {
  if (typeof value !== "bigint") return value;
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
}

// Describes a call: the payees of a payment, otherwise the whole call as JSON.
function asked(call, base) {
  if (!call.pay) return ["Call", make("pre", JSON.stringify(call, exactly, 2))];
  const payees = call.pay.to.map(([address, paid]) =>
    make(
      "div",
      `${coins(paid, call.pay.token)} to `,
      link(`${base}/account/${address}`, make("span.mono", address)),
    ),
  );
  return ["Pays", payees];
}

async function genesisOf(ledger, signal) {
  return readGenesis(await octets(`ledgers/${ledger.id}/genesis`, { signal }), unhex(ledger.id));
}

async function transaction({ ledger, base, what }, { signal }) {
  const path = `ledgers/${ledger.id}/transactions/${what}`;
  const title = make("h1", "Transaction");
  const found = await json(path, { signal });
  if (found.standing !== "final") {
    return [
      title,
      make(
        "section.card",
        facts([
          ["Id", make("span.mono", what)],
          ["Status", found.standing],
          ["Reason", found.why ?? "waiting for consensus"],
        ]),
      ),
    ];
  }
  const genesis = await genesisOf(ledger, signal);
  const signed = await readTransaction(
    await octets(`${path}/signed`, { signal }),
    genesis.id,
    unhex(what),
  );
  const checked = async () => {
    const proof = await readProof(
      genesis,
      await octets(`${path}/proof`, { signal }),
      receiptRow(unhex(what)),
    );
    if (!proof.value) throw new Unproved("the proof shows no receipt for this transaction");
    const receipt = readReceipt(proof.value);
    const isSame =
      Number(receipt.height) === found.height && Number(receipt.time) === found.time_ms;
    if (!isSame) throw new Unproved("the reported block or time does not match the proof");
    return [`Final in block ${count(receipt.height)}`, signedBy(proof)];
  };
  const sender = addressOf(signed.sender);
  return [
    title,
    verdict("The node reports this transaction as final", checked()),
    make(
      "section.card",
      facts([
        ["Id", make("span.mono", what)],
        ["From", link(`${base}/account/${sender}`, make("span.mono", sender))],
        ["Signed by", `${signed.needed} of ${signed.keys.length}`],
        ["Block", link(`${base}/block/${found.height}`, count(found.height))],
        ["Time", [new Date(found.time_ms).toLocaleString(), " · ", age(found.time_ms)]],
        ["Fee", coins(signed.fee)],
        ["Nonce", count(signed.nonce)],
        asked(signed.call, base),
      ]),
    ),
  ];
}

async function account({ ledger, base, what }, { signal }) {
  const path = `ledgers/${ledger.id}/accounts/${what}`;
  const address = readAddress(what);
  const [found, { payments }] = await Promise.all([
    json(`${path}?local=true`, { signal }),
    json(`${path}/payments`, { signal }),
  ]);
  const checked = async () => {
    const genesis = await genesisOf(ledger, signal);
    const proof = await readProof(
      genesis,
      await octets(`${path}/proof`, { signal }),
      accountRow(address),
    );
    return [
      `Balance: ${coins(readAccount(proof.value).coins)} after block ${count(proof.height)}`,
      signedBy(proof),
    ];
  };
  const [has, sent] = [make("span", amount(found.coins_text)), make("span", count(found.nonce))];
  const shown = (it) => {
    const other = it.from === what ? it.to : it.from;
    return row(
      link(`${base}/block/${it.height}`, count(it.height)),
      make(it.from === what ? "span.mark.out" : "span.mark", it.from === what ? "out" : "in"),
      make(".number", coins(it.amount_text, it.token)),
      named(other, `${base}/account/${other}`),
      named(it.id, `${base}/tx/${it.id}`),
    );
  };
  const [list, rows] = table(["Block", "", ">Amount", "Party", "Transaction"], payments.map(shown));
  follow(`${path}/events`, String(found.height), signal, async (payment) => {
    if (payments.some((it) => it.id === payment.id && it.height === payment.height)) return;
    const fresh = shown(payment);
    fresh.className = "fresh";
    rows.prepend(fresh);
    const now = await json(`${path}?local=true`, { signal });
    [has.textContent, sent.textContent] = [amount(now.coins_text), count(now.nonce)];
  });
  const tokens = Object.entries(found.tokens_text).map(([token, has]) => tile(amount(has), token));
  return [
    make("h1", "Account"),
    make("p.mono.whole", what),
    verdict(`The node reports a balance of ${coins(found.coins_text)}`, checked()),
    make(".tiles", tile(has, "coins"), tile(sent, "transactions"), tokens),
    card("Payments, newest first", list),
  ];
}

const PAGES = { block, tx: transaction, account };

function askForToken(detail) {
  const input = make("input", { type: "password", ariaLabel: "Token", placeholder: "Token" });
  const form = make("form", input, {
    onsubmit: (event) => {
      event.preventDefault();
      useToken(input.value.trim());
      show();
    },
  });
  return [make("h1", "API token required"), make("p.soft", detail), form];
}

let shownNow = new AbortController();
async function show() {
  shownNow.abort();
  const page = (shownNow = new AbortController());
  const [id, kind, what] = location.hash
    .replace(/^#?\/?/, "")
    .split("/")
    .map(decodeURIComponent);
  const [main, where] = [document.getElementById("page"), document.getElementById("where")];
  let content;
  try {
    if (!id) {
      where.replaceChildren();
      content = await home({}, page);
    } else {
      const ledger = await json(`ledgers/${encodeURIComponent(id)}`, page);
      const isId = /^[0-9a-f]{64}$/.test(id);
      if (!isId) return location.replace(`#/${[ledger.id, kind, what].filter(Boolean).join("/")}`);
      // All proofs are verified against this id, so it must come from the URL and not from the
      // node.
      if (ledger.id !== id)
        throw new Unproved("The node returned a different ledger than requested: do not trust it");
      const base = `#/${id}`;
      where.replaceChildren("/ ", link(base, ledger.name));
      content = await (PAGES[kind] ?? overview)({ ledger, base, what }, page);
    }
  } catch (error) {
    content =
      error.status === 401
        ? askForToken(error.message)
        : [make("h1", "Failed to load this page"), make("p", error.message)];
  }
  if (page.signal.aborted || !content) return;
  main.replaceChildren(...content.flat());
  main.dataset.shown = location.hash;
  scrollTo(0, 0);
}

document.getElementById("search").addEventListener("submit", (event) => {
  event.preventDefault();
  const what = new FormData(event.target).get("what").trim().replaceAll(",", "");
  const [id] = location.hash.replace(/^#\//, "").split("/");
  if (!what || !id) return;
  const kind = /^\d{1,18}$/.test(what) ? "block" : what.startsWith("aeth1") ? "account" : "tx";
  location.hash = `#/${id}/${kind}/${what}`;
  event.target.reset();
});
addEventListener("hashchange", show);
show();
