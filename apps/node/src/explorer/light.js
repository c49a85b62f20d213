// Checks what a node says of a group, by the group's id alone: a light client in the browser.
//
// The formats, and the rules that are checked, are those of the crate `aether-light`, of
// `aether_core::merkle`, and of the files that `aether ledger prove` writes. Whatever isn't as it
// has to be is thrown as an error.

import { hash, join } from "./blake3.js";

const CHOICE_FINALIZE = 3,
  ROW = 2;
const MAX_HEADERS = 8192,
  MAX_SIBLINGS = 256,
  MAX_VALIDATORS = 256;
const EMPTY = new Uint8Array(32);
const GROUP_ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;

/** Why something isn't believed. */
export class Unproved extends Error {}

export function check(is, why) {
  if (!is) throw new Unproved(why);
}

export const same = (one, other) =>
  one.length === other.length && one.every((byte, place) => byte === other[place]);

export const hex = (bytes) =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");

export function unhex(text) {
  check(/^([0-9a-f]{2})*$/.test(text), "those are no hexadecimal digits");
  return Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** Reads bytes in order. Integers are big endian; those of 64 bits are BigInts. */
export class Reader {
  constructor(bytes) {
    this.bytes = bytes;
    this.at = 0;
  }

  array(length) {
    check(this.at + length <= this.bytes.length, "it breaks off");
    this.at += length;
    return this.bytes.subarray(this.at - length, this.at);
  }

  number(length) {
    return this.array(length).reduce((value, byte) => value * 256 + byte, 0);
  }

  u64() {
    return this.array(8).reduce((value, byte) => value * 256n + BigInt(byte), 0n);
  }

  rest() {
    return this.array(this.bytes.length - this.at);
  }

  end() {
    check(this.at === this.bytes.length, "there is more than there should be");
  }

  /** What `read` reads, and the bytes that it took. */
  raw(read) {
    const from = this.at;
    return [read(this), this.bytes.subarray(from, this.at)];
  }
}

function readValidators(reader) {
  const count = reader.number(2);
  check(count > 0 && count <= MAX_VALIDATORS, "a group has 1 to 256 validators");
  return Array.from({ length: count }, () => ({ key: reader.array(32), stake: reader.u64() }));
}

const hashOfValidators = (raw) => hash("aether 2026-11 consensus validators v1", raw);

/** What a group begins with, if this is it. */
export function readGenesis(bytes, id) {
  check(
    same(hash("aether 2026-11 consensus group id v1", bytes), id),
    "the node tells another beginning than the ledger's",
  );
  const reader = new Reader(bytes);
  check(reader.number(1) === 1, "the ledger is of a later release");
  reader.array(32);
  const name = new TextDecoder().decode(reader.array(reader.number(2)));
  const time = reader.u64();
  return { id, name, time, validators: readValidators(reader) };
}

function readHeader(reader, group) {
  const [header, raw] = reader.raw(() => {
    const [height, epoch] = [reader.u64(), reader.u64()];
    reader.array(16);
    const parent = reader.array(32);
    const proposer = reader.number(2);
    const time = reader.u64();
    reader.array(4 + 32);
    const applied = { height: reader.u64(), root: reader.array(32), snapshot: reader.array(32) };
    const mark = reader.number(1);
    check(mark < 2, "a header is of a later release");
    const next = mark === 1 ? reader.array(32) : null;
    return { height, epoch, parent, proposer, time, applied, next };
  });
  return { ...header, hash: hash("aether 2026-11 consensus header v1", group, raw) };
}

function readCertificate(reader) {
  const [vote, raw] = reader.raw(() => {
    const choice = reader.number(1);
    check(choice === CHOICE_FINALIZE, "the certificate finalizes nothing");
    return { epoch: reader.u64(), view: reader.u64(), block: reader.array(32) };
  });
  const count = reader.number(2);
  check(count <= MAX_VALIDATORS, "a certificate has at most 256 signatures");
  const signatures = Array.from({ length: count }, () => ({
    signer: reader.number(2),
    signature: reader.array(64),
  }));
  return { ...vote, raw, signatures };
}

/** Whether a key signed a hash. */
export async function isSigned(key, signature, digest) {
  // Browsers keep `crypto.subtle` from pages that came by plain HTTP from another machine, and in
  // older ones it knows no Ed25519.
  const usable = await crypto.subtle
    ?.importKey("raw", key, "Ed25519", false, ["verify"])
    .catch(() => null);
  if (usable) return crypto.subtle.verify("Ed25519", usable, signature, digest);
  await import("./nacl-fast.js");
  // A proof may have hundreds of signatures: the page gets its turn between them.
  await new Promise((done) => setTimeout(done));
  // Unlike nodes and browsers, TweetNaCl takes a scalar that isn't reduced (RFC 8032, 5.1.7).
  const scalar = signature.subarray(32).reduceRight((sum, byte) => sum * 256n + BigInt(byte), 0n);
  return scalar < GROUP_ORDER && globalThis.nacl.sign.detached.verify(digest, signature, key);
}

// Whether a quorum of an epoch's validators finalized a block.
async function checkFinal(group, { epoch, validators }, header, certificate) {
  const { signatures } = certificate;
  check(header.epoch === epoch && certificate.epoch === epoch, "the block is of another epoch");
  check(same(certificate.block, header.hash), "the certificate finalizes another block");
  const ascends = signatures.every(
    ({ signer }, at) => at === 0 || signatures[at - 1].signer < signer,
  );
  check(ascends && signatures.every(({ signer }) => validators[signer]), "a signer is nobody");
  const total = validators.reduce((sum, { stake }) => sum + stake, 0n);
  const stake = signatures.reduce((sum, { signer }) => sum + validators[signer].stake, 0n);
  check(stake * 3n > total * 2n, "those who signed are no quorum");
  const digest = hash("aether 2026-11 consensus vote v1", group, certificate.raw);
  const checks = signatures.map(({ signer, signature }) =>
    isSigned(validators[signer].key, signature, digest),
  );
  check((await Promise.all(checks)).every(Boolean), "a signature is wrong");
}

/**
 * What a row of the ledger's state is, if this proves it: its value, or null if there is no such
 * row; the block after which it is so; and the stake of how many validators stands for it.
 */
export async function readProof(genesis, bytes, key) {
  const group = genesis.id;
  const reader = new Reader(bytes);
  const title = new TextEncoder().encode("aether proof\n");
  check(same(reader.array(title.length), title), "that is no proof");
  check(reader.number(1) === ROW, "it proves something else");
  let trusted = { epoch: 0n, validators: genesis.validators };
  for (let left = reader.u64(); left > 0n; left--) {
    const header = readHeader(reader, group);
    const certificate = readCertificate(reader);
    const [validators, raw] = reader.raw(readValidators);
    await checkFinal(group, trusted, header, certificate);
    check(header.next && same(header.next, hashOfValidators(raw)), "others vote next");
    trusted = { epoch: trusted.epoch + 1n, validators };
  }
  check(same(reader.array(reader.number(2)), key), "it proves another row");
  const count = reader.number(2);
  check(count > 0 && count <= MAX_HEADERS, "a proof has 1 to 8,192 headers");
  const headers = Array.from({ length: count }, () => readHeader(reader, group));
  const follows = headers.every(
    (header, at) =>
      at === 0 ||
      (same(header.parent, headers[at - 1].hash) && header.epoch === headers[at - 1].epoch),
  );
  check(follows, "its blocks don't follow on each other");
  const certificate = readCertificate(reader);
  await checkFinal(group, trusted, headers.at(-1), certificate);
  const history = reader.array(32);
  const presence = readPresence(reader);
  const mark = reader.number(1);
  const value = reader.rest();
  check(mark === 1 || (mark === 0 && value.length === 0), "the row can't be read");
  const row = mark === 1 ? value : null;
  const root = hash("aether 2026-12 consensus state root v2", history, rootOf(presence, key, row));
  check(same(root, headers[0].applied.root), "the row is another in the state that was agreed on");
  return {
    value: row,
    height: headers[0].applied.height,
    signed: certificate.signatures.length,
    validators: trusted.validators.length,
  };
}

function readPresence(reader) {
  const count = reader.number(2);
  check(count <= MAX_SIBLINGS, "a place has 256 bits");
  const siblings = Array.from({ length: count }, () => reader.array(32));
  const mark = reader.number(1);
  check(mark < 2, "the proof is of a later release");
  return {
    siblings,
    entry: mark === 1 ? { place: reader.array(32), value: reader.array(32) } : null,
  };
}

// The root of the sparse tree that has this value, or none, under a key.
function rootOf({ siblings, entry }, key, value) {
  const place = hash("aether 2026-12 sparse key v2", key);
  place.set(key.subarray(0, 1));
  if (value) {
    const expected = hash("aether 2026-12 sparse value v1", value);
    check(
      entry && same(entry.place, place) && same(entry.value, expected),
      "the row is another than the proof's",
    );
  } else {
    check(!entry || !same(entry.place, place), "there is such a row");
  }
  const isRight = (depth) => (place[depth >> 3] >> (7 - (depth & 7))) & 1;
  const pair = (left, right) => hash("aether 2026-12 sparse node v1", left, right);
  const leaf = entry
    ? hash("aether 2026-12 sparse entry v1", join(entry.place, entry.value))
    : EMPTY;
  return siblings.reduceRight(
    (below, sibling, depth) => (isRight(depth) ? pair(sibling, below) : pair(below, sibling)),
    leaf,
  );
}
