// BLAKE3 in key derivation mode (BLAKE3 paper, section 2.3), which the mesh uses for all hashes.

import { type Bytes, join, repeat, toUtf8 } from "./bytes.js";

const IV = [
  0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
];
const PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];

const enum Flag {
  ChunkStart = 1,
  ChunkEnd = 2,
  Parent = 4,
  Root = 8,
  Context = 32,
  Material = 64,
}

const CHUNK = 1024;
const BLOCK = 64;

/** Words of 32 bits. */
type Words = number[];

/** Reads an item. A short block is padded with zeros. */
const get = (items: ArrayLike<number>, index: number) => items[index] ?? 0;

function compress(key: Words, block: Words, counter: number, length: number, flags: number): Words {
  const state = [...key, ...IV.slice(0, 4), counter, 0, length, flags];
  // A quarter of the paper's function G.
  const step = (sum: number, addend: number, rotated: number, bits: number, message = 0) => {
    state[sum] = (get(state, sum) + get(state, addend) + message) | 0;
    const word = get(state, rotated) ^ get(state, sum);
    state[rotated] = (word >>> bits) | (word << (32 - bits));
  };
  for (let round = 0; round < 7; round++) {
    // The state is a 4 by 4 matrix. Mix its four columns, then its four diagonals.
    for (let line = 0; line < 8; line++) {
      const cell = (row: number) => 4 * row + ((line < 4 ? line : line + row) % 4);
      step(cell(0), cell(1), cell(3), 16, block[2 * line]);
      step(cell(2), cell(3), cell(1), 12);
      step(cell(0), cell(1), cell(3), 8, block[2 * line + 1]);
      step(cell(2), cell(3), cell(1), 7);
    }
    block = PERMUTATION.map((index) => get(block, index));
  }
  return repeat(8, (index) => get(state, index) ^ get(state, index + 8));
}

const toWords = (block: Bytes): Words =>
  repeat(16, (index) =>
    block.subarray(4 * index, 4 * index + 4).reduceRight((word, byte) => (word << 8) | byte, 0),
  );

/** Hashes a subtree of the input. `first` is the index of its first chunk. */
function subtree(key: Words, input: Bytes, first: number, flags: number, root: number): Words {
  if (input.length > CHUNK) {
    let left = 1;
    while (2 * left * CHUNK < input.length) left *= 2;
    const halves = [
      ...subtree(key, input.subarray(0, left * CHUNK), first, flags, 0),
      ...subtree(key, input.subarray(left * CHUNK), first + left, flags, 0),
    ];
    return compress(key, halves, 0, BLOCK, flags | Flag.Parent | root);
  }
  let value = key;
  for (let at = 0; at === 0 || at < input.length; at += BLOCK) {
    const block = input.subarray(at, at + BLOCK);
    const ends =
      (at === 0 ? Flag.ChunkStart : 0) | (at + BLOCK >= input.length ? Flag.ChunkEnd | root : 0);
    value = compress(value, toWords(block), first, block.length, flags | ends);
  }
  return value;
}

/** Returns the 32-byte hash of the concatenated pieces, in a domain. */
export function hash(domain: string, ...pieces: Bytes[]): Bytes {
  const key = subtree(IV, toUtf8(domain), 0, Flag.Context, Flag.Root);
  const words = subtree(key, join(...pieces), 0, Flag.Material, Flag.Root);
  return join(...words.map((word) => [word, word >> 8, word >> 16, word >> 24]));
}
