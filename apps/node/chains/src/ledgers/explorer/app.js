// The explorer: web pages that show the ledgers of the node that serves them.
//
// A URL identifies a ledger by its id, which is the hash of its genesis. Proofs are therefore
// verified against the id in the link, without trusting this node.

import { json } from "./ask.js";
import { account, block, findToken, token, transaction } from "./details.js";
import { askForToken, listenToSearch, notify, watchHealth } from "./frame.js";
import { Unproved } from "./light.js";
import * as lists from "./lists.js";
import { labelled, loadNames } from "./names.js";
import { home, overview } from "./overview.js";
import { link, make } from "./parts.js";

// How often the node is asked whether it is there, and how long it may take to answer. A node
// that has just lost its quorum takes six seconds.
const PULSE_MS = 2000;
const PATIENCE_MS = 8000;

const RESET = "The ledger was reset, or this node has lost its blocks. The page was reloaded.";

const LISTS = ["transactions", "accounts", "names", "tokens", "escrows"];

// Goes to the page of whatever was typed into the search box.
async function search({ ledger, base, what }, { signal }) {
  const go = (path) => location.replace(`${base}/${path}`);
  const text = what.toLowerCase();
  if (/^\d[\d,]{0,23}$/.test(text)) return go(`block/${text.replaceAll(",", "")}`);
  if (/^[0-9a-f]{64}$/.test(text)) return go(`tx/${text}`);
  if (text.startsWith("aeth1")) return go(`account/${encodeURIComponent(text)}`);
  const symbol = what.toUpperCase();
  const issued = await findToken(ledger, symbol, signal);
  if (issued && what === symbol) return go(`token/${symbol}`);
  if (labelled(text)) return go(`account/${labelled(text)}`);
  const name = text.replace(/^@/, "");
  if (/^[a-z0-9][a-z0-9.-]*$/.test(name)) {
    const path = `ledgers/${ledger.id}/names/${name}?local=true`;
    const found = await json(path, { signal }).catch((error) => {
      if (error.status !== 404) throw error;
    });
    if (found) return go(`account/${found.account}`);
  }
  if (issued) return go(`token/${symbol}`);
  const none = `No block, transaction, account, name or token matches “${what}”.`;
  return [make("h1", "Nothing found"), make("p.whole", none)];
}

const PAGES = new Map([
  ...Object.entries({ block, tx: transaction, account, token, search }),
  ...LISTS.map((name) => [name, lists[name]]),
]);

// Says when the node stops answering, and shows the page anew if the node has lost its blocks.
// A development ledger that is reset keeps its id, so only its blocks tell.
async function watchNode(ledger, signal) {
  const newest = async (query) => {
    const patience = new AbortController();
    const timer = setTimeout(() => patience.abort(), PATIENCE_MS);
    const page = json(`ledgers/${ledger.id}/blocks?limit=1${query}`, patience);
    return (await page.finally(() => clearTimeout(timer))).blocks[0];
  };
  let known;
  let isDown = false;
  while (!signal.aborted) {
    try {
      const again = known && (await newest(`&before=${known.height + 1}`));
      const latest = await newest("");
      if (signal.aborted) return;
      if (again?.id !== known?.id) return show(RESET);
      known = latest;
      if (isDown) notify("");
      isDown = false;
    } catch (error) {
      if (signal.aborted) return;
      // Once the node answers that it has no such ledger, the page says that.
      if (error.status === 401 || error.status === 404) return show();
      isDown = true;
      // A halted member refuses to list blocks, and its health says why.
      const isHalted = error.status && document.querySelector("#health.stopped");
      notify(isHalted ? "" : "The node doesn't answer. This page may be out of date.");
    }
    await new Promise((done) => setTimeout(done, PULSE_MS));
  }
}

function menu(base, name, kind) {
  const item = (list, text) =>
    link(`${base}${list && `/${list}`}`, text, { ariaCurrent: list === kind ? "page" : null });
  const title = (list) => list[0].toUpperCase() + list.slice(1);
  return [item("", name), ...LISTS.map((list) => item(list, title(list)))];
}

async function load(page) {
  const [id, kind = "", what = ""] = location.hash
    .replace(/^#?\/?/, "")
    .split("/")
    .map(decodeURIComponent);
  const where = document.getElementById("where");
  watchHealth(encodeURIComponent(id), page.signal);
  if (!id) {
    where.replaceChildren();
    return home({}, page);
  }
  const ledger = await json(`ledgers/${encodeURIComponent(id)}`, page);
  const isId = /^[0-9a-f]{64}$/.test(id);
  if (!isId) return location.replace(`#/${[ledger.id, kind, what].filter(Boolean).join("/")}`);
  // All proofs are verified against this id, so it must come from the URL and not from the node.
  if (ledger.id !== id)
    throw new Unproved("The node returned a different ledger than requested: do not trust it");
  const base = `#/${id}`;
  where.replaceChildren(...menu(base, ledger.name, kind));
  watchNode(ledger, page.signal);
  const names = await loadNames(ledger, page.signal);
  return (PAGES.get(kind) ?? overview)({ ledger, base, what, names }, page);
}

let shownNow = new AbortController();
async function show(notice = "") {
  shownNow.abort();
  const page = (shownNow = new AbortController());
  notify(notice);
  const content = await load(page).catch((error) =>
    error.status === 401
      ? askForToken(error.message, show)
      : [make("h1", "Failed to load this page"), make("p.whole", error.message)],
  );
  if (page.signal.aborted || !content) return;
  const main = document.getElementById("page");
  main.replaceChildren(...content.flat());
  main.dataset.shown = location.hash;
  scrollTo(0, 0);
}

listenToSearch();
addEventListener("hashchange", () => show());
show();
