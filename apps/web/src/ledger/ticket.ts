// The checkpoint in a group's ticket. The formats are those of `PinnedTicket` and `Checkpoint`.

import { hash } from "./blake3.js";
import { type Bytes, Reader, check, same } from "./bytes.js";
import { type Genesis, type Pin, readGenesis, readHeader, readValidators } from "./light.js";

const MAX_PINS = 255;

function fromBase32(text: string): Bytes {
  const digit = (letter: string) => "abcdefghijklmnopqrstuvwxyz234567".indexOf(letter);
  const bits = text.replace(/./g, (letter) => digit(letter).toString(2).padStart(5, "0"));
  return Uint8Array.from(bits.match(/.{8}/g) ?? [], (byte) => parseInt(byte, 2));
}

/** Returns the genesis of the group with this id, and the blocks that its ticket pins. */
export function readTicket(ticket: string, id: Bytes): Genesis {
  const bytes = fromBase32(ticket.trim().toLowerCase().slice("group-".length));
  const reader = new Reader(bytes.subarray(0, -4));
  const sum = hash("aether 2026-12 group ticket v1", reader.bytes).subarray(0, 4);
  // Version 1, of a group that has started.
  check(same(sum, bytes.subarray(-4)) && reader.number(2) === 0x102, "invalid ledger ticket");
  const genesis = readGenesis(reader.sized(), id);
  for (let seeds = reader.number(1); seeds > 0; seeds--) reader.sized();
  if (reader.at === reader.bytes.length) return genesis;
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
  return {
    ...genesis,
    pins: [...pins, ...recoveries],
    trustsRecovery: (block) => recoveries.some((recovery) => same(recovery.hash, block)),
  };
}
