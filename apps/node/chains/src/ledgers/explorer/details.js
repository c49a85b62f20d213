// The pages of one block, transaction, account or token.

import { follow, json, octets } from "./ask.js";
import { CALL_COLUMNS, callFacts, callRow } from "./calls.js";
import {
  Unproved,
  accountRow,
  addressOf,
  readAccount,
  readAddress,
  readGenesis,
  readProof,
  readReceipt,
  readTransaction,
  receiptRow,
  unhex,
} from "./light.js";
import { party, wholeParty } from "./names.js";
import {
  age,
  amount,
  card,
  coins,
  count,
  date,
  facts,
  link,
  make,
  named,
  row,
  signedBy,
  table,
  tile,
  verdict,
} from "./parts.js";

export async function block(place, { signal }) {
  const { ledger, base, what } = place;
  const found = await json(`ledgers/${ledger.id}/blocks/${what}`, { signal });
  const [list] = table(
    CALL_COLUMNS,
    found.calls.map((call) => callRow(place, call)),
  );
  const about = [
    ["Time", [date(found.time_ms), " · ", age(found.time_ms)]],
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

async function genesisOf(ledger, signal) {
  return readGenesis(await octets(`ledgers/${ledger.id}/genesis`, { signal }), unhex(ledger.id));
}

export async function transaction(place, { signal }) {
  const { ledger, base, what } = place;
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
        ["From", wholeParty(place, sender)],
        ["Signed by", `${signed.needed} of ${signed.keys.length}`],
        ["Block", link(`${base}/block/${found.height}`, count(found.height))],
        ["Time", [date(found.time_ms), " · ", age(found.time_ms)]],
        ["Fee", coins(signed.fee)],
        ["Nonce", count(signed.nonce)],
        ...callFacts(place, signed.call),
      ]),
    ),
  ];
}

// Returns a function that gives an element for a block's time, and fills it in later.
function blockTimes(ledger, signal) {
  const times = new Map();
  return (height) => {
    const path = `ledgers/${ledger.id}/blocks?limit=1&before=${height + 1}`;
    if (!times.has(height)) times.set(height, json(path, { signal }));
    const element = make("span", "–");
    // A node that joined late lacks early blocks.
    const fill = ({ blocks }) =>
      blocks.length > 0 && element.replaceChildren(date(blocks[0].time_ms));
    times.get(height).then(fill, () => {});
    return element;
  };
}

export async function account(place, { signal }) {
  const { ledger, base, what } = place;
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
  const timeOf = blockTimes(ledger, signal);
  const shown = (it) => {
    const other = it.from === what ? it.to : it.from;
    return row(
      link(`${base}/block/${it.height}`, count(it.height)),
      timeOf(it.height),
      make(it.from === what ? "span.mark.out" : "span.mark", it.from === what ? "out" : "in"),
      make(".number", coins(it.amount_text, it.token)),
      party(place, other),
      named(it.id, `${base}/tx/${it.id}`),
    );
  };
  const [list, rows] = table(
    ["Block", "Time", "", ">Amount", "Party", "Transaction"],
    payments.map(shown),
  );
  follow(`${path}/events`, String(found.height), signal, async (payment) => {
    if (payments.some((it) => it.id === payment.id && it.height === payment.height)) return;
    const fresh = shown(payment);
    fresh.className = "fresh";
    rows.prepend(fresh);
    const now = await json(`${path}?local=true`, { signal });
    [has.textContent, sent.textContent] = [amount(now.coins_text), count(now.nonce)];
  });
  const tokens = Object.entries(found.tokens_text).map(([token, has]) =>
    tile(amount(has), link(`${base}/token/${token}`, token)),
  );
  return [
    make("h1", place.names.has(what) ? `Account ${place.names.get(what)}` : "Account"),
    make("p.mono.whole", what),
    verdict(`The node reports a balance of ${coins(found.coins_text)}`, checked()),
    make(".tiles", tile(has, "coins"), tile(sent, "transactions"), tokens),
    card("Payments, newest first", list),
  ];
}

/** Returns the token with a symbol, if it has been issued. */
export async function findToken(ledger, symbol, signal) {
  for (let after = ""; ;) {
    const page = await json(`ledgers/${ledger.id}/tokens${after}`, { signal });
    const last = page.at(-1)?.token;
    if (!last || last >= symbol) return page.find(({ token }) => token === symbol);
    after = `?after=${last}`;
  }
}

export async function token(place, { signal }) {
  const found = await findToken(place.ledger, place.what, signal);
  if (!found) throw new Error(`No token ${place.what} has been issued.`);
  const about = [
    ["Supply", amount(found.amount_text)],
    ["Issuer", wholeParty(place, found.issuer)],
  ];
  return [make("h1", `Token ${found.token}`), make("section.card", facts(about))];
}
