// Events with limited seats. A contract decides who has one; a space has the titles, the names
// and the posters.

import { connect, until } from "/_aether/client.js";
import { encode, read, send } from "./contract.js";
import { addSample, testWallet } from "./testnet.js";

const node = await connect({ wants: { space: "tickets", chain: "evm" } });
await until(node.online, Boolean);
const evm = await node.chain("evm");
/** @type {import("aether-mesh").SharedMap<{ title: string, poster: string }>} By contract. */
const events = node.space("tickets").map("events");
/** @type {import("aether-mesh").SharedMap<string>} By address. */
const names = node.space("tickets").map("names");
const posters = node.space("tickets").blobs;
/** @type {Map<string, Element>} */
const cards = new Map();

/** @type {(selector: string, within?: ParentNode) => HTMLFormElement} */
const find = (selector, within = document) =>
  /** @type {HTMLFormElement} */ (within.querySelector(selector));

/** @param {string} text */
const say = (text) => (find("#status").textContent = text);

const extension = Reflect.get(window, "ethereum");
const wallet = extension ?? testWallet(evm, find("#wallet"));
find("#wallet").hidden = Boolean(extension);

/** @type {(form: HTMLFormElement, action: (form: HTMLFormElement) => Promise<unknown>) => void} */
function onSubmit(form, action) {
  form.inert = !wallet;
  form.onsubmit = async (event) => {
    event.preventDefault();
    form.inert = true;
    say("Waiting for your wallet…");
    try {
      await action(form);
      form.reset();
      form.closest("details")?.removeAttribute("open");
      say("");
    } catch (error) {
      say(/** @type {Error} */ (error).message);
    }
    form.inert = false;
  };
}

/** @type {(contract: string, title: string, poster: string) => void} */
function addCard(contract, title, poster) {
  const card = find("article", document.importNode(find("template").content, true));
  if (poster) find("img", card).src = posters.url(poster);
  find("h2", card).textContent = title;
  onSubmit(find(".take", card), async (form) => {
    const { from = "" } = await send(evm, wallet, encode("take()"), contract);
    await names.put(from, form.who.value);
  });
  onSubmit(find(".give", card), ({ to }) =>
    send(evm, wallet, encode("give(address)", to.value), contract),
  );
  cards.set(contract, card);
  find("main").prepend(card);
}

/** @param {[contract: string, card: Element]} event */
async function showGuests([contract, card]) {
  const [seats = "0"] = await read(evm, contract, "seats()");
  // An array begins with its offset and its length.
  const guests = (await read(evm, contract, "guests()")).slice(2).map((word) => {
    const address = `0x${word.slice(24)}`;
    const textContent = names.get().get(address) ?? `${address.slice(0, 8)}…`;
    return Object.assign(document.createElement("li"), { textContent, title: address });
  });
  find("p", card).textContent = `${guests.length} of ${parseInt(seats, 16)} seats taken`;
  find("ol", card).replaceChildren(...guests);
}

const refresh = () => Promise.allSettled([...cards].map(showGuests));

onSubmit(find("#host"), async (form) => {
  const poster = await posters.add(form.poster.files[0]);
  const { contractAddress = "" } = await send(evm, wallet, encode("constructor", form.seats.value));
  await events.put(contractAddress, { title: form.what.value, poster });
});
events.watch((all) => {
  for (const [contract, { title, poster }] of all) {
    if (!cards.has(contract)) addCard(contract, title, poster);
  }
});
names.watch(refresh);
setInterval(refresh, 1000);
node.online.watch((isOnline) => say(isOnline ? "" : "Offline: the guest lists may be old."));
await addSample(node, evm, encode("constructor", "20")).catch((error) => say(error.message));
