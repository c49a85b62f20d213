// Building blocks for pages. Text is never interpreted as HTML.
//
// `make("td.number", ...)` creates an element with classes. The remaining arguments are child nodes
// and strings, or objects with properties to set.

import { Unproved, hash } from "./light.js";

export function make(tag, ...children) {
  const [name, ...classes] = tag.split(".");
  const element = document.createElement(name || "div");
  if (classes.length > 0) element.className = classes.join(" ");
  for (const child of children.flat()) {
    if (child instanceof Node || typeof child === "string") element.append(child);
    else if (child) Object.assign(element, child);
  }
  return element;
}

export const link = (to, ...children) => make("a", { href: to }, ...children);
export const count = (number) => number.toLocaleString("en");
export const short = (text) => (text.length > 20 ? `${text.slice(0, 10)}…${text.slice(-6)}` : text);
// Amounts are strings or BigInts, because JavaScript numbers would round large ones.
export const amount = (exact) => count(BigInt(exact));
export const coins = (exact, token) =>
  `${amount(exact)} ${token ?? (BigInt(exact) === 1n ? "coin" : "coins")}`;

// Shows an id with a colour derived from it, so that it is easy to recognize. A label, if there is
// one, takes the place of its digits.
export function named(text, to, label) {
  const dot = make("i.dot");
  const [hue] = hash("aether 2026-12 explorer colour v1", new TextEncoder().encode(text));
  dot.style.background = `hsl(${(hue * 360) / 256} 65% 58%)`;
  const name = make(label ? "span" : "span.mono", { title: text }, label ?? short(text));
  return make("span", dot, to ? link(to, name) : name);
}

// Shows a time in the reader's zone and language.
export function date(time) {
  const at = new Date(Number(time));
  if (Number.isNaN(at.getTime())) return "never";
  const text = at.toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });
  return make("time", { dateTime: at.toISOString(), title: at.toISOString() }, text);
}

const ages = new Set();
export function age(time) {
  const element = make("time", { title: new Date(Number(time)).toLocaleString() });
  element.dataset.time = String(time);
  ages.add(element);
  tell(element);
  return element;
}
function tell(element) {
  const seconds = Math.max(0, Math.round((Date.now() - element.dataset.time) / 1000));
  const [unit, size] = [
    ["d", 86400],
    ["h", 3600],
    ["min", 60],
    ["s", 1],
  ].find(([, size]) => seconds >= size || size === 1);
  element.textContent = `${Math.floor(seconds / size)} ${unit} ago`;
}
setInterval(() => {
  for (const element of ages) element.isConnected ? tell(element) : ages.delete(element);
}, 1000);

export function table(names, rows) {
  const head = names.map((name) =>
    make(name.startsWith(">") ? "th.number" : "th", name.replace(">", "")),
  );
  const body = make("tbody");
  // On a phone there is no header, so each cell names its column.
  const label = ({ addedNodes }) =>
    addedNodes.forEach((line) =>
      head.forEach((cell, at) => (line.children[at].dataset.column = cell.textContent)),
    );
  new MutationObserver((changes) => changes.forEach(label)).observe(body, { childList: true });
  body.append(...rows);
  return [make(".scroll", make("table", make("thead", make("tr", head)), body)), body];
}
export const row = (...cells) =>
  make(
    "tr",
    cells.map((cell) => make("td", cell)),
  );
export const card = (title, ...children) => make("section.card", make("h2", title), ...children);
export const tile = (value, name) => make(".tile", make("b", value), make("span", name));
export const facts = (entries) =>
  make(
    "dl",
    entries.flatMap(([name, value]) => [make("dt", name), make("dd", value)]),
  );

// Shows a claim, then replaces it with the result of verifying it.
export function verdict(claim, checked) {
  const line = make("b", claim);
  const why = make("div", "verifying the proof in this browser");
  const element = make(".verdict", { role: "status" }, make("div", line, why));
  checked.then(
    ([said, because]) => {
      element.classList.add("good");
      line.textContent = said;
      why.textContent = because;
    },
    (error) => {
      if (error.name === "AbortError") return;
      element.classList.add("bad");
      line.textContent = error instanceof Unproved ? "Verification failed" : "Not verified";
      why.textContent = error.message;
    },
  );
  return element;
}
export const signedBy = ({ signed, validators, recovered }) =>
  `Signed by ${signed} of ${validators} validators; verified in this browser against ` +
  (recovered ? `this node's word for the recovery in block ${recovered}` : "the ledger id");
