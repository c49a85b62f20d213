// The golden file that the crate `aether-ledger` checks too.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Unproved } from "../dist/ledger.js";
import { readAddress } from "../dist/ledger/address.js";
import { hash } from "../dist/ledger/blake3.js";
import { fromHex, join } from "../dist/ledger/bytes.js";
import { writePayment } from "../dist/ledger/calls.js";
import { readGenesis, readProof } from "../dist/ledger/light.js";
import { hashRequestId } from "../dist/ledger/requests.js";
import * as rows from "../dist/ledger/rows.js";
import { addressOfKey, signerFromSecret } from "../dist/ledger/signer.js";
import { leastFee, readSigned, writeUnsigned } from "../dist/ledger/transaction.js";

const file = new URL("../../ledger/tests/golden/browser.txt", import.meta.url);
const lines = readFileSync(file, "utf8").split("\n");
const cases = (kind) => {
  const found = lines.map((line) => line.split(" ")).filter(([first]) => first === kind);
  assert.ok(found.length > 0, kind);
  return found.map((fields) => fields.slice(1));
};
const genesis = readGenesis(...cases("genesis")[0].map(fromHex));
const optional = (field) => (field === "-" ? undefined : field);

test("hashes and addresses match Rust's", async () => {
  for (const [length, expected] of cases("hash")) {
    const input = Uint8Array.from({ length }, (_, index) => index % 251);
    assert.deepEqual(hash("aether 2026-12 ledger golden file v1", input), fromHex(expected));
  }
  for (const [secret, address] of cases("address")) {
    assert.equal(addressOfKey((await signerFromSecret(secret)).publicKey), address);
    for (const [at, letter] of [...address].entries()) {
      const mistyped = [...address].with(at, letter === "q" ? "p" : "q").join("");
      assert.throws(() => readAddress(mistyped), /invalid address/);
    }
  }
});

test("signed payments match Rust's", async () => {
  for (const [secret, nonce, expires, to, amount, token, memo, id, signed] of cases("payment")) {
    const signer = await signerFromSecret(secret);
    const call = writePayment({
      to,
      amount: BigInt(amount),
      token: optional(token),
      memo: optional(memo),
    });
    const fee = leastFee(genesis, call);
    const body = { nonce: BigInt(nonce), fee, expires: BigInt(expires), call };
    const unsigned = writeUnsigned(genesis.id, signer.publicKey, body);
    assert.deepEqual(join(unsigned, [0], await signer.sign(fromHex(id))), fromHex(signed));
    await readSigned(fromHex(signed), genesis.id, fromHex(id));
  }
});

test("request ids match Rust's", () => {
  for (const [id, expires] of cases("request")) assert.equal(hashRequestId(id), BigInt(expires));
  for (const id of ["", "a b", "a ", "a\n", "café", "a".repeat(65), 17]) {
    assert.throws(() => hashRequestId(id), /invalid request id/);
  }
});

test("proofs verify across a change of validators, and not with any byte altered", async () => {
  for (const [id, height, proof] of cases("receipt")) {
    const { value } = await readProof(genesis, fromHex(proof), rows.receiptRow(fromHex(id)));
    assert.equal(value ? `${rows.readReceipt(value).height}` : "-", height);
  }
  for (const [address, coins, proof] of cases("account")) {
    const read = (bytes) => readProof(genesis, bytes, rows.accountRow(readAddress(address)));
    const bytes = fromHex(proof);
    assert.equal(rows.readAccount((await read(bytes)).value).coins, BigInt(coins));
    for (const [at, byte] of bytes.entries()) {
      await assert.rejects(read(bytes.with(at, byte ^ 1)), Unproved, `byte ${at}`);
    }
  }
});

test("a proof needs more than two thirds of the stake", async () => {
  const [[address, , proof]] = cases("account");
  const [signer] = genesis.validators;
  const read = (stake) => {
    const validators = [
      { ...signer, stake },
      { key: new Uint8Array(32), stake: 1n },
    ];
    return readProof(
      { ...genesis, validators },
      fromHex(proof),
      rows.accountRow(readAddress(address)),
    );
  };
  await read(3n);
  await assert.rejects(read(2n), /quorum/);
});
