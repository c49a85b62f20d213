// BLAKE3 in key derivation mode (BLAKE3 paper, section 2.3), which the mesh uses for all hashes.

const IV = Uint32Array.of(
  0x6a09e667,
  0xbb67ae85,
  0x3c6ef372,
  0xa54ff53a,
  0x510e527f,
  0x9b05688c,
  0x1f83d9ab,
  0x5be0cd19,
);
const ORDER = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];
const CHUNK_START = 1,
  CHUNK_END = 2,
  PARENT = 4,
  ROOT = 8,
  CONTEXT = 32,
  MATERIAL = 64;
const CHUNK = 1024,
  BLOCK = 64;

function mix(v, a, b, c, d, x, y) {
  const turn = (word, by) => (word >>> by) | (word << (32 - by));
  v[a] += v[b] + x;
  v[d] = turn(v[d] ^ v[a], 16);
  v[c] += v[d];
  v[b] = turn(v[b] ^ v[c], 12);
  v[a] += v[b] + y;
  v[d] = turn(v[d] ^ v[a], 8);
  v[c] += v[d];
  v[b] = turn(v[b] ^ v[c], 7);
}

function compress(key, block, counter, length, flags) {
  const v = new Uint32Array(16);
  v.set(key);
  v.set(IV.subarray(0, 4), 8);
  v.set([counter, 0, length, flags], 12);
  let m = block;
  for (let round = 0; round < 7; round++) {
    mix(v, 0, 4, 8, 12, m[0], m[1]);
    mix(v, 1, 5, 9, 13, m[2], m[3]);
    mix(v, 2, 6, 10, 14, m[4], m[5]);
    mix(v, 3, 7, 11, 15, m[6], m[7]);
    mix(v, 0, 5, 10, 15, m[8], m[9]);
    mix(v, 1, 6, 11, 12, m[10], m[11]);
    mix(v, 2, 7, 8, 13, m[12], m[13]);
    mix(v, 3, 4, 9, 14, m[14], m[15]);
    m = ORDER.map((place) => m[place]);
  }
  return v.subarray(0, 8).map((word, place) => word ^ v[place + 8]);
}

function words(bytes) {
  const whole = new Uint8Array(BLOCK);
  whole.set(bytes);
  const view = new DataView(whole.buffer);
  return Uint32Array.from({ length: 16 }, (_, place) => view.getUint32(4 * place, true));
}

// Hashes a subtree of the input. `first` is the index of its first chunk.
function part(key, input, first, flags, root) {
  if (input.length > CHUNK) {
    const chunks = Math.ceil(input.length / CHUNK);
    const left = 2 ** Math.floor(Math.log2(chunks - 1));
    const halves = new Uint32Array(16);
    halves.set(part(key, input.subarray(0, left * CHUNK), first, flags, 0));
    halves.set(part(key, input.subarray(left * CHUNK), first + left, flags, 0), 8);
    return compress(key, halves, 0, BLOCK, flags | PARENT | root);
  }
  const last = Math.max(0, Math.ceil(input.length / BLOCK) - 1);
  let value = key;
  for (let at = 0; at <= last; at++) {
    const block = input.subarray(at * BLOCK, (at + 1) * BLOCK);
    const ends = (at === 0 ? CHUNK_START : 0) | (at === last ? CHUNK_END | root : 0);
    value = compress(value, words(block), first, block.length, flags | ends);
  }
  return value;
}

const keys = new Map();

/** Returns the 32-byte hash of the concatenated pieces, in a domain. */
export function hash(domain, ...pieces) {
  if (!keys.has(domain)) {
    keys.set(domain, part(IV, new TextEncoder().encode(domain), 0, CONTEXT, ROOT));
  }
  const input = join(...pieces);
  const value = part(keys.get(domain), input, 0, MATERIAL, ROOT);
  const bytes = new Uint8Array(32);
  value.forEach((word, place) => new DataView(bytes.buffer).setUint32(4 * place, word, true));
  return bytes;
}

/** Concatenates byte arrays. */
export function join(...pieces) {
  const all = new Uint8Array(pieces.reduce((length, piece) => length + piece.length, 0));
  let at = 0;
  for (const piece of pieces) {
    all.set(piece, at);
    at += piece.length;
  }
  return all;
}
