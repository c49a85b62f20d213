// The front page of a ledger, and the list of a node's ledgers.

import { follow, json } from "./ask.js";
import { CALL_COLUMNS, callCells } from "./calls.js";
import { callsOf } from "./lists.js";
import { age, card, coins, count, link, make, named, row, short, table, tile } from "./parts.js";

// Number of blocks and transactions listed, and number of blocks used for validator statistics.
const SHOWN = 8;
const LOOKED_AT = 100;

export async function home(_, { signal }) {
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

// Returns the card of the newest transactions, and a function that adds those of a new block.
async function newestCalls(place, blocks, signal) {
  const [list, rows] = table(["Time", ...CALL_COLUMNS], []);
  const none = make("p.soft", `None in the last ${LOOKED_AT} blocks.`);
  const shown = (call) => row(age(call.time_ms), ...callCells(place, call));
  const load = async (block) => (await callsOf(place.ledger, block, { signal })).slice(0, SHOWN);
  const trim = () => {
    while (rows.children.length > SHOWN) rows.lastChild.remove();
    list.hidden = rows.children.length === 0;
    none.hidden = !list.hidden;
  };
  for (const block of blocks.filter((block) => block.transactions > 0)) {
    if (rows.children.length < SHOWN) rows.append(...(await load(block)).map(shown));
  }
  trim();

  // One block is requested at a time. On a busy ledger, all but the newest few are skipped.
  let waiting = [];
  let isLoading = false;
  const add = async (block) => {
    if (block.transactions > 0) waiting = [...waiting, block].slice(-SHOWN);
    if (isLoading) return;
    isLoading = true;
    while (waiting.length > 0) {
      const fresh = (await load(waiting.shift()).catch(() => [])).map(shown);
      for (const line of fresh) line.className = "fresh";
      rows.prepend(...fresh);
      trim();
    }
    isLoading = false;
  };
  return [card("Newest transactions", list, none), add];
}

function describeRules({ version, upgrade }) {
  const next = upgrade ? `; version ${upgrade.version} from block ${count(upgrade.height)}` : "";
  return `Rules: version ${version}${next}`;
}

export async function overview(place, { signal }) {
  const { ledger, base } = place;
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
  const [payments, addCalls] = await newestCalls(place, blocks, signal);
  const rules = await json(`ledgers/${ledger.id}/rules`, { signal });
  follow(`ledgers/${ledger.id}/events`, String(blocks[0]?.height ?? 0), signal, (block) => {
    blocks.unshift(block);
    blocks.splice(LOOKED_AT);
    const fresh = shown(block);
    fresh.className = "fresh";
    rows.prepend(fresh);
    while (rows.children.length > SHOWN) rows.lastChild.remove();
    tellAll();
    addCalls(block);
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
    payments,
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
    make("p.soft", describeRules(rules)),
  ];
}
