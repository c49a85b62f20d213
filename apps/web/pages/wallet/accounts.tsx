// The screens that create, back up and restore accounts.

import { type Wallet, createKeyFile } from "./keys.js";
import {
  type Back,
  Field,
  type Fields,
  PasswordField,
  Sheet,
  button,
  note,
  show,
  title,
} from "./parts.js";
import * as vault from "./vault.js";

const MIN_PASSWORD_CHARS = 8;
const MAX_BACKUP_BYTES = 4096;
const NEW_PASSWORD = {
  type: "password",
  autocomplete: "new-password",
  minLength: MIN_PASSWORD_CHARS,
} as const;

export const restoreButton = (back: Back) => button("Restore a backup", () => showRestore(back));

export const moreAccounts = (wallet: Wallet, back: Back) => (
  <div class="links">
    {button("New account", () => showCreate(wallet, back))}
    {restoreButton(back)}
  </div>
);

export function showCreate({ isOwner, accounts }: Wallet, back: Back): void {
  async function create({ name = "", password = "", repeated }: Fields) {
    if (password !== repeated) throw new Error("the passwords don't match");
    if (accounts.some((account) => account.name === name)) {
      throw new Error(`account ${name} exists: choose another name`);
    }
    if (isOwner) return createKeyFile(name, password).then(back);
    const key = await vault.generate(name, password);
    vault.store(key);
    showBackup(key, back);
  }
  const place = isOwner ? "in your node's data folder" : "in this browser";
  show(
    title("New account"),
    note(`Its key stays ${place}, locked with a password that nobody can reset.`),
    <Sheet action="Create" submit={create} cancel={button("Back", back)}>
      <Field
        label="Name"
        name="name"
        defaultValue={accounts.length > 0 ? "" : "main"}
        pattern={vault.NAME_PATTERN}
        title="Letters from a to z, digits, - and _"
        autocomplete="username"
      />
      <Field
        label={`Password, ${MIN_PASSWORD_CHARS} characters or more`}
        name="password"
        {...NEW_PASSWORD}
      />
      <Field label="Repeat the password" name="repeated" {...NEW_PASSWORD} />
    </Sheet>,
  );
}

function showBackup(key: vault.SealedKey, back: Back): void {
  const save = () => {
    download(key);
    return back();
  };
  show(
    title("Save a backup"),
    note("Browsers forget what they store, some after a week. The account's money is then lost."),
    note("The backup and your password bring the account back, on any device."),
    <Sheet action="Save the file" submit={save} cancel={button("Later", back)} />,
  );
}

export function download(key: vault.SealedKey): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([JSON.stringify(key)], { type: "application/json" }));
  link.download = `aether-wallet-${key.name}.json`;
  link.click();
}

function showRestore(back: Back): void {
  async function restore({ password = "" }: Fields, form: HTMLFormElement) {
    const file = new FormData(form).get("backup") as File;
    const key = vault.parse(await file.slice(0, MAX_BACKUP_BYTES).text());
    if (!key) throw new Error("not a wallet backup: choose a file like aether-wallet-main.json");
    await vault.unlock(key, password);
    vault.store(key);
    await back();
  }
  show(
    title("Restore a backup"),
    <Sheet action="Restore" submit={restore} cancel={button("Back", back)}>
      <Field label="Backup file" name="backup" type="file" />
      <PasswordField label="Its password" />
    </Sheet>,
  );
}
