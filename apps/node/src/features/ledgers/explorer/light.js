// A light client in the browser: verifies a node's claims about a group, given only the group's id.
//
// The formats and verification rules are those of the crate `aether-light`, of
// `aether_core::merkle`, and of the files that `aether ledger prove` writes. Invalid input throws
// an error.

import { hash, join } from "./blake3.js";

const CHOICE_FINALIZE = 3,
  ROW = 2;
const MAX_HEADERS = 8192,
  MAX_SIBLINGS = 256,
  MAX_VALIDATORS = 256;
const EMPTY = new Uint8Array(32);
const GROUP_ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;

/** A verification failure. */
export class Unproved extends Error {}

export function check(is, why) {
  if (!is) throw new Unproved(why);
}

export const same = (one, other) =>
  one.length === other.length && one.every((byte, place) => byte === other[place]);

export const hex = (bytes) =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");

export function unhex(text) {
  check(/^([0-9a-f]{2})*$/.test(text), "invalid hexadecimal string");
  return Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** Reads bytes in order. Integers are big endian; those of 64 bits are BigInts. */
export class Reader {
  constructor(bytes) {
    this.bytes = bytes;
    this.at = 0;
  }

  array(length) {
    check(this.at + length <= this.bytes.length, "unexpected end of data");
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
    check(this.at === this.bytes.length, "unexpected trailing data");
  }

  /** Returns the result of `read`, and the bytes that it consumed. */
  raw(read) {
    const from = this.at;
    return [read(this), this.bytes.subarray(from, this.at)];
  }
}

function readValidators(reader) {
  const count = reader.number(2);
  check(count > 0 && count <= MAX_VALIDATORS, "invalid validator count: expected 1 to 256");
  return Array.from({ length: count }, () => ({ key: reader.array(32), stake: reader.u64() }));
}

const hashOfValidators = (raw) => hash("aether 2026-11 consensus validators v1", raw);

/** Decodes a group's genesis, and verifies it against the group's id. */
export function readGenesis(bytes, id) {
  check(
    same(hash("aether 2026-11 consensus group id v1", bytes), id),
    "the genesis from the node does not match the ledger's id",
  );
  const reader = new Reader(bytes);
  check(reader.number(1) === 1, "unsupported genesis format: it is from a newer release");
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
    check(mark < 2, "unsupported header format: it is from a newer release");
    const next = mark === 1 ? reader.array(32) : null;
    return { height, epoch, parent, proposer, time, applied, next };
  });
  return { ...header, hash: hash("aether 2026-11 consensus header v1", group, raw) };
}

function readCertificate(reader) {
  const [vote, raw] = reader.raw(() => {
    const choice = reader.number(1);
    check(choice === CHOICE_FINALIZE, "the certificate is not a finalization");
    return { epoch: reader.u64(), view: reader.u64(), block: reader.array(32) };
  });
  const count = reader.number(2);
  check(count <= MAX_VALIDATORS, "too many signatures in certificate: the limit is 256");
  const signatures = Array.from({ length: count }, () => ({
    signer: reader.number(2),
    signature: reader.array(64),
  }));
  return { ...vote, raw, signatures };
}

/** Whether a key signed a hash. */
export async function isSigned(key, signature, digest) {
  // `crypto.subtle` is unavailable on pages loaded over plain HTTP from another machine, and lacks
  // Ed25519 in older browsers.
  const usable = await crypto.subtle
    ?.importKey("raw", key, "Ed25519", false, ["verify"])
    .catch(() => null);
  if (usable) return crypto.subtle.verify("Ed25519", usable, signature, digest);
  await import("./nacl-fast.js");
  // A proof may have hundreds of signatures: yield between them to keep the page responsive.
  await new Promise((done) => setTimeout(done));
  // Unlike nodes and browsers, TweetNaCl accepts an unreduced scalar (RFC 8032, 5.1.7).
  const scalar = signature.subarray(32).reduceRight((sum, byte) => sum * 256n + BigInt(byte), 0n);
  return scalar < GROUP_ORDER && globalThis.nacl.sign.detached.verify(digest, signature, key);
}

// Verifies that a quorum of an epoch's validators finalized a block.
async function checkFinal(group, { epoch, validators }, header, certificate) {
  const { signatures } = certificate;
  check(header.epoch === epoch && certificate.epoch === epoch, "the block is from the wrong epoch");
  check(same(certificate.block, header.hash), "the certificate is for a different block");
  const ascends = signatures.every(
    ({ signer }, at) => at === 0 || signatures[at - 1].signer < signer,
  );
  check(ascends && signatures.every(({ signer }) => validators[signer]), "invalid signers");
  const total = validators.reduce((sum, { stake }) => sum + stake, 0n);
  const stake = signatures.reduce((sum, { signer }) => sum + validators[signer].stake, 0n);
  check(stake * 3n > total * 2n, "the signers do not form a quorum");
  const digest = hash("aether 2026-11 consensus vote v1", group, certificate.raw);
  const checks = signatures.map(({ signer, signature }) =>
    isSigned(validators[signer].key, signature, digest),
  );
  check((await Promise.all(checks)).every(Boolean), "invalid validator signature");
}

/**
 * Verifies a proof of a state row. Returns the row's value (null if the row doesn't exist), the
 * block height that the value refers to, and how many of the validators signed.
 */
export async function readProof(genesis, bytes, key) {
  const group = genesis.id;
  const reader = new Reader(bytes);
  const title = new TextEncoder().encode("aether proof\n");
  check(same(reader.array(title.length), title), "not a proof file");
  check(reader.number(1) === ROW, "not a proof of a state row");
  let trusted = { epoch: 0n, validators: genesis.validators };
  for (let left = reader.u64(); left > 0n; left--) {
    const header = readHeader(reader, group);
    const certificate = readCertificate(reader);
    const [validators, raw] = reader.raw(readValidators);
    await checkFinal(group, trusted, header, certificate);
    check(header.next && same(header.next, hashOfValidators(raw)), "invalid validator handover");
    trusted = { epoch: trusted.epoch + 1n, validators };
  }
  check(same(reader.array(reader.number(2)), key), "the proof is for a different row");
  const count = reader.number(2);
  check(count > 0 && count <= MAX_HEADERS, "invalid header count: expected 1 to 8,192");
  const headers = Array.from({ length: count }, () => readHeader(reader, group));
  const follows = headers.every(
    (header, at) =>
      at === 0 ||
      (same(header.parent, headers[at - 1].hash) && header.epoch === headers[at - 1].epoch),
  );
  check(follows, "the proof's headers do not form a chain");
  const certificate = readCertificate(reader);
  await checkFinal(group, trusted, headers.at(-1), certificate);
  const history = reader.array(32);
  const presence = readPresence(reader);
  const mark = reader.number(1);
  const value = reader.rest();
  check(mark === 1 || (mark === 0 && value.length === 0), "malformed row in proof");
  const row = mark === 1 ? value : null;
  const root = hash("aether 2026-12 consensus state root v2", history, rootOf(presence, key, row));
  check(same(root, headers[0].applied.root), "the row does not match the finalized state root");
  return {
    value: row,
    height: headers[0].applied.height,
    signed: certificate.signatures.length,
    validators: trusted.validators.length,
  };
}

function readPresence(reader) {
  const count = reader.number(2);
  check(count <= MAX_SIBLINGS, "Merkle path too long: the limit is 256");
  const siblings = Array.from({ length: count }, () => reader.array(32));
  const mark = reader.number(1);
  check(mark < 2, "unsupported proof format: it is from a newer release");
  return {
    siblings,
    entry: mark === 1 ? { place: reader.array(32), value: reader.array(32) } : null,
  };
}

// Computes the root of the sparse Merkle tree that has this value, or no value, at a key.
function rootOf({ siblings, entry }, key, value) {
  const place = hash("aether 2026-12 sparse key v2", key);
  place.set(key.subarray(0, 1));
  if (value) {
    const expected = hash("aether 2026-12 sparse value v1", value);
    check(
      entry && same(entry.place, place) && same(entry.value, expected),
      "the row does not match the proof",
    );
  } else {
    check(!entry || !same(entry.place, place), "the row is reported missing, but it exists");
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
