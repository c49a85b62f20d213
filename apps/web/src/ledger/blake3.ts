// BLAKE3 in key derivation mode, which the mesh uses for all hashes but those of files.

import { blake3 } from "@noble/hashes/blake3.js";

import { type Bytes, join, toUtf8 } from "./bytes.js";

/** Returns the 32-byte hash of the concatenated pieces, in a domain. */
export function hash(domain: string, ...pieces: Bytes[]): Bytes {
  return blake3(join(...pieces), { context: toUtf8(domain) }) as Bytes;
}
