// A light client: verifies a node's claims about a group, given only the group's id.
//
// The formats and rules are those of the crate `aether-light`, and of the files that
// `aether ledger prove` writes. Invalid input throws `Unproved`.

import { hash } from "./blake3.js";
import { type Bytes, Reader, check, fromUtf8, same } from "./bytes.js";
import { type Signature, type Verify, checkSignatures, verifyByWebCrypto } from "./ed25519.js";

const CHOICE_FINALIZE = 3;
const ROW_PROOF = "aether proof\n\x02";
const MAX_HEADERS = 8192;
const MAX_SIBLINGS = 256;
const MAX_VALIDATORS = 256;

interface Validator {
  key: Bytes;
  stake: bigint;
}

export interface Genesis {
  id: Bytes;
  bytes: Bytes;
  name: string;
  validators: Validator[];
  application: Bytes;
  trust?: Trust;
}

/**
 * Judges a block that has this many signatures. Throws if it is of another history, and returns
 * whether it is a recovery, which needs none. The block that a proof rests on is judged once more,
 * without the number.
 */
export type Trust = (group: Bytes, header: Header, signatures?: number) => boolean;

export interface ProvedRow {
  /** The row's value, or null if the row doesn't exist. */
  value: Bytes | null;
  /** The block after which the row had this value. */
  height: bigint;
  /** The later block that commits to that state, and its time. */
  block: bigint;
  time: bigint;
  /** How many of the validators signed. */
  signed: number;
  validators: number;
}

/** The validators whose word counts in an epoch of a group. */
interface Trusted extends Genesis {
  epoch: bigint;
}

export type Header = ReturnType<typeof readHeader>;

const consensusHash = (subject: string, ...pieces: Bytes[]) =>
  hash(`aether 2026-11 consensus ${subject} v1`, ...pieces);

const sparseHash = (subject: string, ...pieces: Bytes[]) =>
  hash(`aether 2026-12 sparse ${subject}`, ...pieces);

export const readValidators = (reader: Reader): Validator[] =>
  reader.list(MAX_VALIDATORS, () => ({ key: reader.array(32), stake: reader.u64() }));

/** Decodes a group's genesis, and verifies it against the group's id. */
export function readGenesis(bytes: Bytes, id: Bytes): Genesis {
  check(same(consensusHash("group id", bytes), id), "the genesis does not match the ledger's id");
  const reader = new Reader(bytes);
  check(reader.number(1) === 1, "the genesis is from a newer release");
  reader.array(32); // The mesh.
  const name = fromUtf8(reader.sized());
  reader.u64(); // The start time.
  return { id, bytes, name, validators: readValidators(reader), application: reader.sized() };
}

export function readHeader(reader: Reader, group: Bytes) {
  const start = reader.at;
  return {
    height: reader.u64(),
    epoch: reader.u64(),
    views: reader.array(16),
    parent: reader.array(32),
    proposer: reader.number(2),
    time: reader.u64(),
    payload: reader.array(4 + 32),
    applied: reader.u64(),
    root: reader.array(32),
    snapshot: reader.array(32),
    next: reader.flag() && reader.array(32),
    hash: consensusHash("header", group, reader.since(start)),
  };
}

/** Verifies that a quorum finalized a block. Returns how many validators signed. */
async function readCertificate(reader: Reader, trusted: Trusted, header: Header, verify: Verify) {
  const { id, epoch, validators } = trusted;
  const start = reader.at;
  const isFinal = reader.number(1) === CHOICE_FINALIZE;
  check(reader.u64() === epoch && header.epoch === epoch, "block from the wrong epoch");
  reader.u64(); // The view.
  check(isFinal && same(reader.array(32), header.hash), "unfinalized or different block");
  const digest = consensusHash("vote", id, reader.since(start));
  const signatures = reader.list<Signature>(MAX_VALIDATORS, () => [
    reader.number(2),
    reader.array(64),
  ]);
  const total = validators.reduce((sum, { stake }) => sum + stake, 0n);
  const stake = signatures.reduce((sum, [signer]) => sum + (validators[signer]?.stake ?? 0n), 0n);
  check(
    trusted.trust?.(id, header, signatures.length) || stake * 3n > total * 2n,
    "the signers do not form a quorum",
  );
  const keys = validators.map(({ key }) => key);
  await checkSignatures(keys, signatures, digest, verify);
  return signatures.length;
}

/** Verifies a proof of a state row. */
export async function readProof(
  genesis: Genesis,
  bytes: Bytes,
  key: Bytes,
  verify = verifyByWebCrypto,
): Promise<ProvedRow> {
  const reader = new Reader(bytes);
  check(fromUtf8(reader.array(ROW_PROOF.length)) === ROW_PROOF, "not a proof of a state row");
  const trusted: Trusted = { ...genesis, epoch: 0n };
  for (const epoch = reader.u64(); trusted.epoch < epoch; trusted.epoch++) {
    const header = readHeader(reader, genesis.id);
    await readCertificate(reader, trusted, header, verify);
    const start = reader.at;
    trusted.validators = readValidators(reader);
    const next = consensusHash("validators", reader.since(start));
    check(header.next && same(header.next, next), "invalid validator handover");
  }
  check(same(reader.sized(), key), "the proof is for a different row");
  const [first, ...later] = reader.list(MAX_HEADERS, () => readHeader(reader, genesis.id));
  check(first, "the proof has no header");
  let last = first;
  for (const header of later) {
    check(
      same(header.parent, last.hash) && header.epoch === last.epoch,
      "the headers do not form a chain",
    );
    last = header;
  }
  genesis.trust?.(genesis.id, last);
  const signed = await readCertificate(reader, trusted, last, verify);
  return {
    value: readRow(reader, key, first.root),
    height: first.applied,
    block: first.height,
    time: first.time,
    signed,
    validators: trusted.validators.length,
  };
}

/** Reads a row's value and its path in the sparse Merkle tree, and verifies them against a root. */
function readRow(reader: Reader, key: Bytes, stateRoot: Bytes): Bytes | null {
  const history = reader.array(32);
  const siblings = reader.list(MAX_SIBLINGS, () => reader.array(32));
  const entry = reader.flag() && { place: reader.array(32), value: reader.array(32) };
  const value = reader.flag() ? reader.array(reader.bytes.length - reader.at) : null;
  reader.end();
  const place = sparseHash("key v2", key);
  place.set(key.subarray(0, 1));
  const exists = entry && same(entry.place, place);
  const matches = value ? exists && same(entry.value, sparseHash("value v1", value)) : !exists;
  check(matches, "the row does not match the proof");
  const isRight = (depth: number) => ((place[depth >> 3] ?? 0) >> (7 - (depth & 7))) & 1;
  const rows = siblings.reduceRight(
    (below, sibling, depth) =>
      sparseHash("node v1", ...(isRight(depth) ? [sibling, below] : [below, sibling])),
    entry ? sparseHash("entry v1", entry.place, entry.value) : new Uint8Array(32),
  );
  const root = hash("aether 2026-12 consensus state root v2", history, rows);
  check(same(root, stateRoot), "the row does not match the state root");
  return value;
}
