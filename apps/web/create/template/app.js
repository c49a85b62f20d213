// A text that several people edit, also offline. Those who are here can tip each other.
// `aether testnet up` and `aether ledger dev` have the ledger "dev".

import {
  getCursor,
  getCursorPosition,
  initializeWasm,
  updateText,
} from "@automerge/automerge/slim";
import { connect } from "aether-mesh";
import { documentStatus, openDocument, resetDocument } from "aether-mesh/documents";

await initializeWasm("/vendor/automerge.wasm");
const SPACE = "pad";
const node = await connect({ wants: { space: SPACE, ledger: "dev" } });
const space = node.space(SPACE);

/** @param {string} selector */
const find = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));
/** @param {unknown} text */
const say = (text) => (find("#status").textContent = `${text}`);

// The document is a handle of automerge-repo.
const pad = await openDocument(space, "pad", { text: "" });
const editor = /** @type {HTMLTextAreaElement} */ (find("textarea"));
editor.value = pad.doc().text;
editor.disabled = false;
editor.oninput = () => {
  try {
    pad.change((doc) => updateText(doc, ["text"], editor.value));
  } catch (error) {
    // Without the grant to write, text must not look as if it were saved.
    editor.value = pad.doc().text;
    say(error);
  }
};
pad.on("change", ({ doc, patchInfo: { before } }) => {
  if (editor.value === doc.text) return;
  // Keep the selection at its letters while others type.
  const [start = 0, end = 0] = [editor.selectionStart, editor.selectionEnd].map((at) => {
    try {
      return getCursorPosition(doc, ["text"], getCursor(before, ["text"], at));
    } catch {
      // The letter is gone from the history, as after a reset.
      return at;
    }
  });
  editor.value = doc.text;
  editor.setSelectionRange(start, end);
});

// Edits wait if the node refuses one, or has lost some that it had.
documentStatus(pad).watch(({ error, isCurrent }) => {
  find("#problem").textContent = error?.message ?? "";
  find("#recover").hidden = !(error && isCurrent);
});
find("#recover").onclick = async () => {
  const { text } = await resetDocument(pad);
  pad.change((doc) => updateText(doc, ["text"], text));
};

// Payments are signed in the wallet's window, and proved in this page.
const coins = node.ledger("dev");

/** @param {string} to */
async function tip(to) {
  const sent = await coins.pay({ to, amount: 1n, memo: "Thanks for writing" });
  say(`Your tip is ${(await sent.outcome).status}.`);
}

/** @type {import("aether-mesh").Presence<{ address?: string }>} */
const here = space.presence("people");
here.set({ address: await coins.knownAccount() });
find("#account").onclick = () => coins.account().then((address) => here.set({ address }), say);

function showPeople() {
  const others = here.get();
  find("#here").textContent = node.online.get() ? `${others.length + 1} here` : "Offline";
  const addresses = new Set(others.flatMap(({ value }) => value.address ?? []));
  const buttons = [...addresses].map((address) =>
    Object.assign(document.createElement("button"), {
      textContent: `Tip …${address.slice(-6)}`,
      onclick: () => tip(address).catch(say),
    }),
  );
  find("#tips").replaceChildren(...buttons);
}
here.watch(showPeople);
node.online.watch(showPeople);
