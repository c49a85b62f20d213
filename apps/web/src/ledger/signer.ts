// `aether-mesh/signer`, for programs that hold a key. Apps in a browser leave that to the wallet.

import { fromBase64 } from "../util.js";
import { check, fromHex } from "./bytes.js";
import { ALGORITHM, type Signer } from "./ed25519.js";

export { addressOfKey } from "./transaction.js";

/** What precedes a secret key in PKCS #8 (RFC 8410). */
const PKCS8_PREFIX = "302e020100300506032b657004220420";

/** Returns a signer for a secret key of 64 hexadecimal digits. */
export async function signerFromSecret(secret: string): Promise<Signer> {
  check(secret.length === 64, "invalid secret key: expected 64 hex digits");
  const { subtle } = crypto;
  const encoded = fromHex(PKCS8_PREFIX + secret);
  const key = await subtle.importKey("pkcs8", encoded, ALGORITHM, true, ["sign"]);
  const { x = "" } = await subtle.exportKey("jwk", key);
  return {
    publicKey: fromBase64(x.replaceAll("-", "+").replaceAll("_", "/")),
    sign: async (id) => new Uint8Array(await subtle.sign(ALGORITHM, key, id)),
  };
}
