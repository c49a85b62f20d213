// Addresses as text: Bech32m (BIP 350) with the prefix `aeth`.

import { bech32m } from "@scure/base";

import { type Bytes, check } from "./bytes.js";

/** Encodes an account's address as text. */
export function addressOf(bytes: Bytes): string {
  check(bytes.length === 32, "invalid address: expected 32 bytes");
  return bech32m.encode("aeth", bech32m.toWords(bytes));
}

/** Decodes an address. Throws if it is malformed or its checksum is wrong. */
export function readAddress(text: string): Bytes {
  const decoded = bech32m.decodeUnsafe(text);
  const bytes = Uint8Array.from((decoded && bech32m.fromWordsUnsafe(decoded.words)) || []);
  // An address has one spelling, so this also checks its prefix and its case.
  const isValid = bytes.length === 32 && addressOf(bytes) === text;
  check(isValid, `invalid address ${text}: check for typos`);
  return bytes;
}
