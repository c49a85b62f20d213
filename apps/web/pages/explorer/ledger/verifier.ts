// The light client of the explorer, which the node serves as /explorer/light.js. Unlike apps, the
// explorer also verifies where the browser offers no Ed25519.

import { ed25519 } from "@noble/curves/ed25519.js";

import type { Bytes } from "../../../src/ledger/bytes.js";
import { readCall } from "../../../src/ledger/calls.js";
import { type Verify, verifyByWebCrypto } from "../../../src/ledger/ed25519.js";
import * as light from "../../../src/ledger/light.js";
import { readSigned } from "../../../src/ledger/transaction.js";
import { sleep } from "../../../src/util.js";

export { addressOf, readAddress } from "../../../src/ledger/address.js";
export { hash } from "../../../src/ledger/blake3.js";
export { Unproved, fromHex as unhex } from "../../../src/ledger/bytes.js";
export { readGenesis } from "../../../src/ledger/light.js";
export {
  accountRow,
  readAccount,
  readReceipt,
  receiptRow,
  refusalRow,
} from "../../../src/ledger/rows.js";
export { toHex as hex } from "../../../src/util.js";
export { readCall };

const verifyByNoble: Verify = async (key, signature, digest) => {
  // A proof may have hundreds of signatures: yield between them to keep the page responsive.
  await sleep(0);
  return ed25519.verify(signature, digest, key, { zip215: false });
};

// `crypto.subtle` is unavailable on pages loaded over plain HTTP from another machine, and lacks
// Ed25519 in older browsers.
const verify: Verify = (...signed) =>
  verifyByWebCrypto(...signed).catch(() => verifyByNoble(...signed));

// The page has no ticket. It takes its node's word for a recovery, and says so.
export async function readProof(genesis: light.Genesis, bytes: Bytes, key: Bytes) {
  let recovered: bigint | undefined;
  const trust: light.Trust = (_, header, signatures) => {
    if (!header.next || signatures !== 0) return false;
    recovered = header.height;
    return true;
  };
  const row = await light.readProof({ ...genesis, trust }, bytes, key, verify);
  return { ...row, recovered };
}

export async function readTransaction(bytes: Bytes, ledger: Bytes, id: Bytes) {
  const transaction = await readSigned(bytes, ledger, id, verify);
  return { ...transaction, call: readCall(transaction.call) };
}
