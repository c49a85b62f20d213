// The integers (LEB128) and run-length encoded columns of Automerge's binary format.

import { fromHex } from "../ledger/bytes.js";
import { toHex } from "../util.js";

export class Input {
  #at = 0;

  constructor(readonly bytes: Uint8Array = new Uint8Array()) {}

  get position(): number {
    return this.#at;
  }

  get isDone(): boolean {
    return this.#at >= this.bytes.length;
  }

  take(length: number): Uint8Array {
    if (this.#at + length > this.bytes.length) throw new RangeError("truncated Automerge change");
    return this.bytes.subarray(this.#at, (this.#at += length));
  }
}

export interface Codec<T> {
  read(input: Input): T;
  write(output: number[], value: T): void;
}

export function append(output: number[], bytes: Iterable<number>): void {
  for (const byte of bytes) output.push(byte);
}

const integer = (isSigned: boolean): Codec<number> => ({
  read(input) {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = input.take(1)[0] ?? 0;
      value += (byte & 127) * scale;
      if (byte < 128) return isSigned && byte & 64 ? value - 128 * scale : value;
    }
  },
  write(output, value) {
    for (let isLast = false; !isLast;) {
      const byte = value & 127;
      value = Math.floor(value / 128);
      isLast = value === (isSigned && byte & 64 ? -1 : 0);
      output.push(isLast ? byte : byte | 128);
    }
  },
});

export const unsigned = integer(false);
export const signed = integer(true);

/** Bytes after their length. They are held as hexadecimal text, which compares by value. */
export const sized: Codec<string> = {
  read: (input) => toHex(input.take(unsigned.read(input))),
  write(output, value) {
    unsigned.write(output, value.length / 2);
    append(output, fromHex(value));
  },
};

export const list = <T>(item: Codec<T>): Codec<T[]> => ({
  read: (input) => Array.from({ length: unsigned.read(input) }, () => item.read(input)),
  write(output, values) {
    unsigned.write(output, values.length);
    for (const value of values) item.write(output, value);
  },
});

function runsOf<T>(values: T[]): { value: T; count: number }[] {
  const runs: { value: T; count: number }[] = [];
  for (const value of values) {
    const last = runs.at(-1);
    if (last && last.value === value) last.count++;
    else runs.push({ value, count: 1 });
  }
  return runs;
}

/** A positive count repeats a value, a negative one precedes single values, and 0 starts a gap. */
const runLength = <T>(item: Codec<T>): Codec<(T | undefined)[]> => ({
  read(input) {
    const values = [];
    while (!input.isDone) {
      const count = signed.read(input);
      const repeated = count > 0 ? item.read(input) : undefined;
      for (let left = Math.abs(count) || unsigned.read(input); left > 0; left--) {
        values.push(count < 0 ? item.read(input) : repeated);
      }
    }
    return values;
  },
  write(output, values) {
    if (values.every((value) => value === undefined)) return;
    const singles: T[] = [];
    const writeSingles = () => {
      if (singles.length) signed.write(output, -singles.length);
      for (const value of singles.splice(0)) item.write(output, value);
    };
    for (const { value, count } of runsOf(values)) {
      if (value !== undefined && count === 1) {
        singles.push(value);
        continue;
      }
      writeSingles();
      signed.write(output, value === undefined ? 0 : count);
      if (value === undefined) unsigned.write(output, count);
      else item.write(output, value);
    }
    writeSingles();
  },
});

export const numbers = runLength(unsigned);
export const strings = runLength(sized);
const steps = runLength(signed);

export const deltas: Codec<(number | undefined)[]> = {
  read(input) {
    let sum = 0;
    return steps.read(input).map((step) => (step === undefined ? step : (sum += step)));
  },
  write(output, values) {
    let last = 0;
    const stepTo = (value?: number) => {
      if (value === undefined) return value;
      const step = value - last;
      last = value;
      return step;
    };
    steps.write(output, values.map(stepTo));
  },
};

/** The lengths of alternating runs, starting with `false`. */
export const booleans: Codec<boolean[]> = {
  read(input) {
    const values = [];
    for (let value = false; !input.isDone; value = !value) {
      for (let left = unsigned.read(input); left > 0; left--) values.push(value);
    }
    return values;
  },
  write(output, values) {
    if (values[0]) output.push(0);
    for (const { count } of runsOf(values)) unsigned.write(output, count);
  },
};
