// Reading and writing the bytes of a ledger's formats. Integers are big endian.

export type Bytes = Uint8Array<ArrayBuffer>;

/** Data that is malformed, or that fails verification. */
export class Unproved extends Error {
  override name = "Unproved";
}

export function check(condition: unknown, message: string): asserts condition {
  if (!condition) throw new Unproved(message);
}

export const same = (one: Bytes, other: Bytes): boolean =>
  one.length === other.length && one.every((byte, at) => byte === other[at]);

export const repeat = <T>(length: number, make: (index: number) => T): T[] =>
  Array.from({ length }, (_, index) => make(index));

export const toUtf8 = (text: string): Bytes => new TextEncoder().encode(text);

/** Keeps a byte order mark: a name that starts with one is a different name. */
export const fromUtf8 = (bytes: Bytes): string =>
  new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);

export function fromHex(text: string): Bytes {
  check(/^([0-9a-f]{2})*$/.test(text), "invalid hexadecimal string");
  return Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

export const toInteger = (bytes: Bytes): bigint =>
  bytes.reduce((value, byte) => value * 256n + BigInt(byte), 0n);

export function fromInteger(value: bigint | number, length: number): Bytes {
  const digits = value.toString(16).padStart(2 * length, "0");
  check(digits.length === 2 * length, `number too large: ${value}`);
  return fromHex(digits);
}

export function join(...pieces: ArrayLike<number>[]): Bytes {
  const all = new Uint8Array(pieces.reduce((length, piece) => length + piece.length, 0));
  let at = 0;
  for (const piece of pieces) {
    all.set(piece, at);
    at += piece.length;
  }
  return all;
}

/** Reads bytes in order. */
export class Reader {
  at = 0;

  constructor(readonly bytes: Bytes) {}

  array(length: number): Bytes {
    check(this.at + length <= this.bytes.length, "unexpected end of data");
    this.at += length;
    return this.since(this.at - length);
  }

  number(length: number): number {
    return Number(toInteger(this.array(length)));
  }

  u64(): bigint {
    return toInteger(this.array(8));
  }

  /** Reads a byte that says whether an optional field follows. */
  flag(): boolean {
    const flag = this.number(1);
    check(flag < 2, "the format is from a newer release");
    return flag === 1;
  }

  /** Reads bytes that follow their 16-bit length. */
  sized(): Bytes {
    return this.array(this.number(2));
  }

  /** Reads items that follow their 16-bit count. */
  list<T>(limit: number, read: () => T): T[] {
    const count = this.number(2);
    check(count <= limit, `list too long: ${count} items, the limit is ${limit}`);
    return repeat(count, read);
  }

  /** Returns the bytes that were read since a position. */
  since(start: number): Bytes {
    return this.bytes.subarray(start, this.at);
  }

  end(): void {
    check(this.at === this.bytes.length, "unexpected trailing data");
  }
}
