/** A template tag that percent-encodes each value of a path. */
export function path(parts: TemplateStringsArray, ...values: (string | number | bigint)[]): string {
  return String.raw(parts, ...values.map((value) => encodeURIComponent(wellFormed(`${value}`))));
}

/** Replaces each half of a surrogate pair by U+FFFD, as UTF-8 and documents do. */
export const wellFormed = (text: string) => text.replace(/\p{Cs}/gu, "\ufffd");

/** Returns JSON whose texts are well-formed, since the node reads no other. */
export function toJson(value: unknown): string {
  // Only the halves that stand alone are escaped.
  const escapes = /\\\\|\\ud[89a-f]../g;
  return JSON.stringify(value).replace(escapes, (found) => (found.length > 2 ? "\ufffd" : found));
}

export function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Returns 128 random bits in hex. */
export const newSecret = () => toHex(crypto.getRandomValues(new Uint8Array(16)));

export function toBase64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

export function fromBase64(text: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0));
}

let lastTime = 0;

/** Returns a unique id for the package's own rows, by this machine's clock. */
export function localId(): string {
  lastTime = Math.max(lastTime + 1, Date.now());
  return idAt(lastTime);
}

export function idAt(time: number): string {
  return time.toString(16).padStart(12, "0") + toHex(crypto.getRandomValues(new Uint8Array(8)));
}

/** Returns the time of the id with which a text ends. */
export const timeOf = (text: string) => parseInt(text.slice(-28, -16), 16) || 0;

export function sleep(milliseconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}

/** Returns the result of work, or `undefined` if it takes longer. The work goes on. */
export function within<T>(milliseconds: number, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(undefined), milliseconds);
    void work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** Returns a function that runs work, one run at a time. Calls during a run share the next one. */
export function coalesce(work: () => Promise<void>): () => Promise<void> {
  let last = Promise.resolve();
  let isQueued = false;
  const run = () => {
    isQueued = false;
    return work();
  };
  return () => {
    if (!isQueued) last = last.then(run, run);
    isQueued = true;
    return last;
  };
}

/** Returns a function that opens each key once, and then returns the same value. */
export function openOnce(): <T>(key: string, open: () => T) => T {
  const opened = new Map<string, unknown>();
  return <T>(key: string, open: () => T) =>
    (opened.get(key) ?? opened.set(key, open()).get(key)) as T;
}
