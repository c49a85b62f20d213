// Signatures, by WebCrypto.

import { type Bytes, check } from "./bytes.js";

/** Says whether a key signed a hash. */
export type Verify = (key: Bytes, signature: Bytes, digest: Bytes) => Promise<boolean>;

/** An Ed25519 key that signs in place of the wallet page. */
export interface Signer {
  publicKey: Bytes;
  /** Signs the 32 bytes of `id`, which is the hash of the ledger's id and the transaction. */
  sign(id: Bytes, transaction: Bytes): Promise<Bytes>;
}

/** A signature, with the index of its key in a list. */
export type Signature = [signer: number, bytes: Bytes];

export const ALGORITHM = "Ed25519";

export const verifyByWebCrypto: Verify = async (key, signature, digest) => {
  check(crypto.subtle, "can't verify proofs: open this page by HTTPS or on localhost");
  const imported = await crypto.subtle.importKey("raw", key, ALGORITHM, false, ["verify"]);
  return crypto.subtle.verify(ALGORITHM, imported, signature, digest);
};

/** Checks that distinct keys of a list signed a hash. */
export async function checkSignatures(
  keys: Bytes[],
  signatures: Signature[],
  digest: Bytes,
  verify: Verify,
): Promise<void> {
  let previous = -1;
  for (const [signer, signature] of signatures) {
    const key = keys[signer];
    check(key && signer > previous, "invalid signers");
    check(await verify(key, signature, digest), "invalid signature");
    previous = signer;
  }
}
