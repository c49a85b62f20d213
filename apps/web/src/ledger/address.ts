// Addresses as text: Bech32m (BIP 350) with the prefix `aeth`.

import { type Bytes, check, fromInteger, repeat, toInteger } from "./bytes.js";

const LETTERS = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const GENERATORS = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];
/** The high bits of each letter of `aeth`, a zero, and the low bits. */
const EXPANDED_PREFIX = [3, 3, 3, 3, 0, 1, 5, 20, 8];

function checksum(digits: number[]): number {
  let sum = 1;
  for (const digit of [...EXPANDED_PREFIX, ...digits, 0, 0, 0, 0, 0, 0]) {
    const top = sum >>> 25;
    sum = ((sum & 0x1ffffff) << 5) ^ digit;
    for (const [bit, generator] of GENERATORS.entries()) if ((top >> bit) & 1) sum ^= generator;
  }
  return sum ^ 0x2bc830a3;
}

const toDigits = (value: bigint, count: number) =>
  repeat(count, (index) => Number((value >> BigInt(5 * (count - 1 - index))) & 31n));

/** Encodes an account's address as text. */
export function addressOf(bytes: Bytes): string {
  check(bytes.length === 32, "invalid address: expected 32 bytes");
  // 52 digits of 5 bits leave 4 bits of padding.
  const digits = toDigits(toInteger(bytes) << 4n, 52);
  digits.push(...toDigits(BigInt(checksum(digits)), 6));
  return `aeth1${digits.map((digit) => LETTERS[digit]).join("")}`;
}

/** Decodes an address. Throws if it is malformed or its checksum is wrong. */
export function readAddress(text: string): Bytes {
  let value = 0n;
  for (const letter of String(text).slice(5, 57)) {
    value = value * 32n + BigInt(LETTERS.indexOf(letter) & 31);
  }
  const bytes = fromInteger(value >> 4n, 32);
  // An address has one spelling, so this checks its prefix, letters, padding and checksum.
  check(addressOf(bytes) === text, `invalid address ${text}: check for typos`);
  return bytes;
}
