// The app's side of the wallet page. They talk by `postMessage`, so the browser tells each the
// other's origin. The wallet says "ready" when it has loaded, and answers one request at a time.

import type { Bytes } from "./bytes.js";

const POLL_MS = 200;
/** A click opens only one window, so it stays for a request that follows at once. */
const LINGER_MS = 500;

export interface WalletRequest {
  ledger: Bytes;
  genesis: Bytes;
  /** The transaction to sign. Without one, the app asks for a public key. */
  transaction?: Bytes;
}

/** A public key or a signature, or else why there is none. */
export type WalletAnswer = Bytes | "declined" | "unknown account";

export type Ask = (request: WalletRequest) => Promise<Bytes>;

/** The wallet signed nothing. */
export class WalletError extends Error {
  override name = "WalletError";
}

let shared: { popup: Window; users: number; queue: Promise<unknown> } | undefined;

/** Keeps the wallet open during some work. Browsers allow that only in answer to a click. */
export async function withWallet<T>(address: string | null, work: (ask: Ask) => Promise<T>) {
  if (!address || !globalThis.open) throw new WalletError("no wallet page here: pass a signer");
  if (!shared || shared.popup.closed) {
    const popup = open(address, "_blank", "width=420,height=720");
    if (!popup) throw new WalletError("the wallet's window was blocked: call this from a click");
    shared = { popup, users: 0, queue: Promise.resolve() };
  }
  const wallet = shared;
  wallet.users++;
  try {
    return await work((request) => {
      const next = () => exchange(wallet.popup, new URL(address).origin, request);
      return (wallet.queue = wallet.queue.then(next, next));
    });
  } finally {
    setTimeout(() => --wallet.users === 0 && wallet.popup.close(), LINGER_MS);
  }
}

function exchange(popup: Window, origin: string, request: WalletRequest): Promise<Bytes> {
  return new Promise((resolve, reject) => {
    const finish = (answer: WalletAnswer) => {
      clearInterval(timer);
      removeEventListener("message", hear);
      if (answer instanceof Uint8Array) resolve(answer);
      else reject(new WalletError(`${answer} in the wallet`, { cause: answer }));
    };
    const hear = (event: MessageEvent<WalletAnswer | "ready">) => {
      if (event.source !== popup || event.origin !== origin) return;
      if (event.data === "ready") popup.postMessage(request, origin);
      else finish(event.data);
    };
    const timer = setInterval(() => popup.closed && finish("declined"), POLL_MS);
    addEventListener("message", hear);
    // A wallet that has loaded already says "ready" again.
    popup.postMessage("hello", "*");
  });
}
