// Keys that the browser stores, each encrypted with a password: PBKDF2 with SHA-256, and AES-GCM.
// A backup is the same JSON as a file.

import { fromHex, toUtf8 } from "../../src/ledger/bytes.js";
import type { Signer } from "../../src/ledger/ed25519.js";
import { signerFromSecret } from "../../src/ledger/signer.js";
import { toHex } from "../../src/util.js";

const FORMAT = "aether wallet key 1";
const ITERATIONS = 600_000;
const PREFIX = "key/";
export const NAME_PATTERN = "[A-Za-z0-9_\\-]{1,64}";

/** Bytes are in hexadecimal. */
export interface SealedKey {
  format: string;
  name: string;
  /** The public key. */
  key: string;
  salt: string;
  nonce: string;
  /** The encrypted secret key. */
  sealed: string;
}

const PATTERNS: SealedKey = {
  format: FORMAT,
  name: NAME_PATTERN,
  key: "[0-9a-f]{64}",
  salt: "[0-9a-f]{32}",
  nonce: "[0-9a-f]{24}",
  sealed: "[0-9a-f]{96}",
};

const random = (length: number) => toHex(crypto.getRandomValues(new Uint8Array(length)));

/** Encrypts or decrypts a secret key, bound to its public key. */
async function crypt(
  direction: "encrypt" | "decrypt",
  { key, salt, nonce }: Omit<SealedKey, "sealed">,
  password: string,
  input: string,
): Promise<string> {
  const { subtle } = crypto;
  const typed = toUtf8(password.normalize("NFC"));
  const derived = await subtle.deriveKey(
    { name: "PBKDF2", hash: "SHA-256", salt: fromHex(salt), iterations: ITERATIONS },
    await subtle.importKey("raw", typed, "PBKDF2", false, ["deriveKey"]),
    { name: "AES-GCM", length: 256 },
    false,
    [direction],
  );
  const cipher = { name: "AES-GCM", iv: fromHex(nonce), additionalData: fromHex(key) };
  return toHex(new Uint8Array(await subtle[direction](cipher, derived, fromHex(input))));
}

export async function generate(name: string, password: string): Promise<SealedKey> {
  const secret = random(32);
  const key = toHex((await signerFromSecret(secret)).publicKey);
  const header = { format: FORMAT, name, key, salt: random(16), nonce: random(12) };
  return { ...header, sealed: await crypt("encrypt", header, password, secret) };
}

export async function unlock(key: SealedKey, password: string): Promise<Signer> {
  const secret = await crypt("decrypt", key, password, key.sealed).catch(() => {
    throw new Error("wrong password: try again");
  });
  return signerFromSecret(secret);
}

export function parse(text: string): SealedKey | undefined {
  try {
    const key = JSON.parse(text);
    const isValid = Object.entries(PATTERNS).every(([name, pattern]) =>
      key[name].match(`^${pattern}$`),
    );
    return isValid ? key : undefined;
  } catch {
    return undefined;
  }
}

/** Stores a key under its public key, so that it never replaces another. */
export function store(key: SealedKey): void {
  localStorage.setItem(PREFIX + key.key, JSON.stringify(key));
}

export function list(): SealedKey[] {
  return Object.entries(localStorage)
    .flatMap(([name, text]) => (name.startsWith(PREFIX) && parse(text)) || [])
    .sort((one, other) => one.name.localeCompare(other.name));
}
