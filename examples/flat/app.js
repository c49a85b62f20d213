// A shopping list, notes and expenses for people who share a flat. All but paying works offline.

import { connect, newId } from "/_aether/client.js";

const node = await connect({ wants: { space: "flat", ledger: "dev" } });
const space = node.space("flat");
const coins = node.ledger("dev");
const here = space.presence("flat");
/** @typedef {import("aether-mesh").SharedMap<Entry>} Entries */
/** @typedef {{ text: string, by: string, amount?: number, among?: string[] }} Entry */
/** @type {Entries} */
const items = space.map("items");
/** @type {Entries} */
const notes = space.map("notes");
/** @type {Entries} */
const costs = space.map("costs");
/** @type {import("aether-mesh").SharedMap<string>} Each person's address, or "". */
const people = space.map("people");
/** @type {import("aether-mesh").SharedMap<{ from: string, to: string, address: string }>} */
const payments = space.map("payments");
/** @type {Map<string, number>} The amounts of the payments that the ledger has proved. */
const proved = new Map(JSON.parse(localStorage.getItem("proved") ?? "[]"));
let me = localStorage.getItem("me") ?? "";
let isPaying = false;

/** @param {string} selector */
const find = (selector) => /** @type {HTMLFormElement} */ (document.querySelector(selector));

/** @type {(tag: string, properties: object, ...children: (Node | string)[]) => HTMLElement} */
function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

/** @type {(action: () => Promise<unknown>) => (event: Event) => void} Shows an action's error. */
const handler = (action) => (event) => {
  event.preventDefault();
  find("#error").textContent = "";
  action().catch((error) => (find("#error").textContent = error.message));
};

/** @type {(map: Entries, kind: string, done: string) => void} Shows a map with its form. */
function showList(map, kind, done) {
  const form = find(`#add-${kind}`);
  form.onsubmit = handler(async () => {
    const cost = form.amount && { amount: +form.amount.value, among: [...people.get().keys()] };
    const entry = { text: form.text.value, by: me, ...cost };
    form.reset();
    await map.put(newId(), entry);
  });
  map.watch((entries) => {
    const rows = [...entries].map(([id, { text, by, amount }]) => {
      const onclick = handler(() => map.delete(id));
      const note = element("small", {}, amount ? `${by} paid ${amount}` : by);
      const button = element("button", { className: "quiet", onclick }, done);
      return element("li", {}, element("span", {}, text, note), button);
    });
    find(`#${kind}s`).replaceChildren(...rows);
  });
}

/** @type {(from: string, to: string) => number} One's shares of another's costs, less payments. */
function owed(from, to) {
  let sum = 0;
  for (const { by, amount = 0, among = [] } of costs.get().values()) {
    if (by === to && among.includes(from)) sum += Math.floor(amount / among.length);
  }
  for (const [id, payment] of payments.get()) {
    if (payment.from === from && payment.to === to) sum -= proved.get(id) ?? 0;
  }
  return sum;
}

/** @type {(to: string, amount: number) => Promise<void>} */
async function settle(to, amount) {
  const address = people.get().get(to);
  if (!address) throw new Error(`${to} has not chosen where to get paid yet.`);
  const sent = await coins.pay({ to: address, amount: BigInt(amount), memo: `Flat: from ${me}` });
  isPaying = true;
  await payments.put(sent.id, { from: me, to, address });
  const { status } = await sent.outcome;
  if (status !== "final") await payments.delete(sent.id);
  await provePayments().finally(() => (isPaying = false));
  showDebts();
  if (status !== "final") throw new Error(`The payment was ${status}. Nothing was paid.`);
}

/** Anyone can write to the map, so a payment counts only once the ledger proves it. */
async function provePayments() {
  for (const [id, { address }] of payments.get()) {
    const payment = proved.has(id) ? undefined : await coins.payment(id).catch(() => undefined);
    if (payment?.status !== "final" || payment.to !== address || payment.token) continue;
    proved.set(id, Number(payment.amount));
    localStorage.setItem("proved", JSON.stringify([...proved]));
    showDebts();
  }
}

function showDebts() {
  const rows = [];
  for (const from of people.get().keys()) {
    for (const to of people.get().keys()) {
      const amount = owed(from, to) - owed(to, from);
      if (amount <= 0) continue;
      const onclick = handler(() => settle(to, amount));
      const pay = from === me ? element("button", { onclick, disabled: isPaying }, "Pay") : "";
      rows.push(element("li", {}, element("span", {}, `${from} owes ${to} ${amount}`), pay));
    }
  }
  find("#debts").replaceChildren(...(rows.length ? rows : [element("li", {}, "All square")]));
  find("#wallet").hidden = Boolean(people.get().get(me));
}

function showStatus() {
  const names = new Set([me, ...here.get().map(({ value }) => value)].filter(Boolean));
  const online = `Here: ${[...names].join(", ") || "you"}`;
  find("#status").textContent = node.online.get() ? online : `Offline, ${node.unsent.get()} to send`;
}

async function enter() {
  find("#join").hidden = Boolean(me);
  find("main").hidden = false;
  find("main").classList.toggle("looking", !me);
  if (!me) return;
  here.set(me);
  showStatus();
  showDebts();
  if ((await people.get(me)) === undefined) await people.put(me, "");
}

find("#join").onsubmit = handler(() => {
  me = find("#join").who.value.trim();
  localStorage.setItem("me", me);
  return enter();
});
find("#wallet").onclick = handler(async () => people.put(me, await coins.account()));
showList(items, "item", "Got it");
showList(notes, "note", "Remove");
showList(costs, "cost", "Remove");
for (const map of [people, costs, payments]) map.watch(showDebts);
for (const value of [here, node.online, node.unsent]) value.watch(showStatus);
setInterval(provePayments, 2000);
await enter();
