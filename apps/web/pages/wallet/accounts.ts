// The screens that list, create, back up and restore accounts.

import type { Genesis } from "../../src/ledger/light.js";
import { type Account, type Wallet, coinsOf, createKeyFile, loadLedgers } from "./keys.js";
import { box, button, field, form, make, note, passwordField, show, title } from "./parts.js";
import * as vault from "./vault.js";
import { plain, sum } from "./words.js";

const MIN_PASSWORD_CHARS = 8;
const MAX_BACKUP_BYTES = 4096;

/** Loads the accounts again, and returns to the screen that the user came from. */
export type Back = () => Promise<void>;

export const addressLine = (address: string) =>
  make("small", { className: "mono address" }, address);

/** Shows an account. A balance appears once it is proved. */
export function summary({ name, address }: Account, ledgers: Genesis[]): HTMLElement {
  const balances = ledgers.map((ledger) => {
    const line = box("soft");
    const where = ledgers.length > 1 ? ` on ${plain(ledger.name)}` : "";
    coinsOf(ledger, address).then(
      (coins) => line.append(sum(coins) + where),
      () => line.append(`balance unknown${where}`),
    );
    return line;
  });
  return box("", make("b", {}, name), box("balances", ...balances), addressLine(address));
}

export function moreAccounts(wallet: Wallet, back: Back): HTMLElement {
  const create = button("New account", () => showCreate(wallet, back));
  return box("links", create, restoreButton(back));
}

export const restoreButton = (back: Back) => button("Restore a backup", () => showRestore(back));

export async function showAccounts(wallet: Wallet, back: Back): Promise<void> {
  const ledgers = wallet.isOwner ? await loadLedgers().catch(() => []) : [];
  const rows = wallet.accounts.map((account) => {
    const { stored } = account;
    const content = summary(account, ledgers);
    if (stored)
      content.append(
        box(
          "links",
          button("Save a backup", () => download(stored)),
        ),
      );
    return box("account", content);
  });
  show(
    title("Your accounts"),
    note("Apps ask here before they see an address or make a payment. They never see a key."),
    rows.length > 0 ? box("card", ...rows) : note("You have no account yet."),
    moreAccounts(wallet, back),
  );
}

export function showCreate({ isOwner, accounts }: Wallet, back: Back): void {
  const name = field("Name", {
    name: "name",
    value: accounts.length > 0 ? "" : "main",
    pattern: vault.NAME_PATTERN,
    title: "Letters from a to z, digits, - and _",
    autocomplete: "username",
  });
  const secret = {
    type: "password",
    autocomplete: "new-password",
    minLength: MIN_PASSWORD_CHARS,
  } as const;
  const password = field(`Password, ${MIN_PASSWORD_CHARS} characters or more`, {
    ...secret,
    name: "password",
  });
  const repeated = field("Repeat the password", { ...secret, name: "repeated" });
  async function create(): Promise<void> {
    if (password.input.value !== repeated.input.value) throw new Error("the passwords don't match");
    if (accounts.some((account) => account.name === name.input.value)) {
      throw new Error(`account ${name.input.value} exists: choose another name`);
    }
    if (isOwner) return createKeyFile(name.input.value, password.input.value).then(back);
    const key = await vault.generate(name.input.value, password.input.value);
    vault.store(key);
    showBackup(key, back);
  }
  const place = isOwner ? "in your node's data folder" : "in this browser";
  show(
    title("New account"),
    note(`Its key stays ${place}, locked with a password that nobody can reset.`),
    form([name.label, password.label, repeated.label], button("Back", back), "Create", create),
  );
}

function showBackup(key: vault.SealedKey, back: Back): void {
  show(
    title("Save a backup"),
    note("Browsers forget what they store, some after a week. The account's money is then lost."),
    note("The backup and your password bring the account back, on any device."),
    form([], button("Later", back), "Save the file", () => {
      download(key);
      return back();
    }),
  );
}

function download(key: vault.SealedKey): void {
  const href = URL.createObjectURL(new Blob([JSON.stringify(key)], { type: "application/json" }));
  make("a", { href, download: `aether-wallet-${key.name}.json` }).click();
}

function showRestore(back: Back): void {
  const file = field("Backup file", { type: "file" });
  const password = passwordField("Its password");
  async function restore(): Promise<void> {
    const key = vault.parse((await file.input.files?.[0]?.slice(0, MAX_BACKUP_BYTES).text()) ?? "");
    if (!key) throw new Error("not a wallet backup: choose a file like aether-wallet-main.json");
    await vault.unlock(key, password.input.value);
    vault.store(key);
    await back();
  }
  show(
    title("Restore a backup"),
    form([file.label, password.label], button("Back", back), "Restore", restore),
  );
}
