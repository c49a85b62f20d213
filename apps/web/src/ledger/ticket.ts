// `aether-mesh/tickets`: the checkpoints in ledgers' tickets.
// The formats are those of `PinnedTicket` and `Checkpoint`.

import { hash } from "./blake3.js";
import { type Bytes, Reader, check, same } from "./bytes.js";
import { type Header, type Trust, readHeader, readValidators } from "./light.js";

const MAX_PINS = 255;

/** A block's place in a history. `next` is truthy if the block ends its epoch. */
interface Pin {
  height: bigint;
  epoch: bigint;
  time: bigint;
  hash: Bytes;
  next: Bytes | boolean;
}

/** Returns the client's option `trust`: proofs must fit these tickets, and pass their recoveries. */
export function trustTickets(...tickets: string[]): Trust {
  const checkpoints = tickets.map(readTicket);
  return (group, header, signatures) => {
    const { pins = [], recoveries = [] } = checkpoints.find(({ id }) => same(id, group)) ?? {};
    const fits = [...pins, ...recoveries].every((pin) => agree(pin, header));
    check(fits, `block ${header.height} is not of the history that the ticket names`);
    if (signatures === undefined && pins.some((pin) => nextEpoch(pin) > header.epoch)) {
      const named = [...pins.map((pin) => pin.hash), ...recoveries.map(({ parent }) => parent)];
      check(
        named.some((block) => same(block, header.hash)),
        `block ${header.height} is signed by former validators: ask a node that has caught up`,
      );
    }
    return recoveries.some((recovery) => same(recovery.hash, header.hash));
  };
}

const nextEpoch = (pin: Pin): bigint => pin.epoch + (pin.next ? 1n : 0n);

/** Whether one history can have both blocks. */
function agree(one: Pin, other: Pin): boolean {
  if (one.height > other.height) return agree(other, one);
  if (one.height === other.height) return same(one.hash, other.hash);
  return one.time <= other.time && nextEpoch(one) <= other.epoch;
}

function fromBase32(text: string): Bytes {
  const digit = (letter: string) => "abcdefghijklmnopqrstuvwxyz234567".indexOf(letter);
  const bits = text.replace(/./g, (letter) => digit(letter).toString(2).padStart(5, "0"));
  return Uint8Array.from(bits.match(/.{8}/g) ?? [], (byte) => parseInt(byte, 2));
}

function readTicket(ticket: string): { id: Bytes; pins?: Pin[]; recoveries?: Header[] } {
  const bytes = fromBase32(ticket.trim().toLowerCase().slice("group-".length));
  const reader = new Reader(bytes.subarray(0, -4));
  const sum = hash("aether 2026-12 group ticket v1", reader.bytes).subarray(0, 4);
  // Version 1, of a group that has started.
  check(same(sum, bytes.subarray(-4)) && reader.number(2) === 0x102, "invalid ledger ticket");
  const id = hash("aether 2026-11 consensus group id v1", reader.sized());
  for (let seeds = reader.number(1); seeds > 0; seeds--) reader.sized();
  if (reader.at === reader.bytes.length) return { id };
  const pins = reader.list<Pin>(MAX_PINS, () => ({
    height: reader.u64(),
    epoch: reader.u64(),
    time: reader.u64(),
    hash: reader.array(32),
    next: reader.flag(),
  }));
  const recoveries = reader.list(MAX_PINS, () => {
    const header = readHeader(reader, id);
    readValidators(reader);
    return header;
  });
  return { id, pins, recoveries };
}
