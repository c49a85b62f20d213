// A seat is a lane's holder together with its unsent changes. Seats are stored, and an open page
// locks one, so a browser needs as many lanes as it has had tabs open at once.

import type { Context, Grant } from "../types.js";
import { newId, path, sleep } from "../util.js";
import type { Address } from "./address.js";

/** How long a page that is being reloaded may take to release its seat. */
const RELEASE_MS = 200;

/** What `node.space(name)` returns. */
export interface SpaceAccess {
  readonly context: Context;
  readonly grant: Grant;
}

export interface StoredChange {
  holder: string;
  address: Address;
  generation?: number;
  bytes: Uint8Array;
}

/** Returns a storage key, which is also the prefix of the keys below it. */
export const keyOf = ({ grant }: SpaceAccess, ...parts: string[]) =>
  ["documents", grant.id, ...parts, ""].join("/");

export const mayWrite = ({ context, grant }: SpaceAccess) =>
  context.session().grants.some(({ id, write }) => id === grant.id && write);

/** Returns the documents with unsent changes, by holder. */
export async function listUnsent(space: SpaceAccess): Promise<Map<string, Address[]>> {
  const found = new Map<string, Address[]>();
  const stored = await space.context.storage.list<StoredChange>(keyOf(space, "unsent"));
  for (const [, { holder, address }] of stored) {
    const addresses = found.get(holder) ?? [];
    if (addresses.at(-1)?.id !== address.id) found.set(holder, [...addresses, address]);
  }
  return found;
}

export class Seat {
  #leasing?: Promise<string>;

  constructor(
    readonly space: SpaceAccess,
    readonly holder = newId(),
    /** The lane that was leased last. */
    public lane?: string,
  ) {}

  /** Locks a seat until the client closes. One with unsent changes is preferred. */
  static async take(space: SpaceAccess): Promise<Seat> {
    const { storage, closed } = space.context;
    const stored = await storage.list<Pick<Seat, "holder" | "lane">>(keyOf(space, "seats"));
    const unsent = await listUnsent(space);
    const seats = stored.map(([, { holder, lane }]) => new Seat(space, holder, lane));
    seats.sort((one, other) => Number(unsent.has(other.holder)) - Number(unsent.has(one.holder)));
    closed.throwIfAborted();
    const released = new Promise((resolve) => closed.addEventListener("abort", resolve));
    const seat = await new Promise<Seat>((resolve, reject) => {
      let isSeated = false;
      const request = (seat: Seat, delay: number) => {
        const hold = async () => {
          if (delay) await sleep(delay);
          if (isSeated) return;
          isSeated = true;
          resolve(seat);
          await released;
        };
        seat.lock(hold).catch(reject);
      };
      for (const seat of seats) request(seat, 0);
      request(new Seat(space), seats.length ? RELEASE_MS : 0);
    });
    if (!seats.includes(seat)) await seat.#save();
    return seat;
  }

  lock(work: () => Promise<void>): Promise<void> {
    return this.space.context.storage.lock(keyOf(this.space, "seats", this.holder), work);
  }

  /** Asks the node which lane this seat has now. */
  lease(): Promise<string> {
    return (this.#leasing ??= this.#lease().finally(() => (this.#leasing = undefined)));
  }

  async #lease(): Promise<string> {
    const { context, grant } = this.space;
    const route = path`/v1/spaces/${grant.id}/documents`;
    const body = { holder: this.holder };
    const { lane } = await context.routes.call<{ lane: string }>("POST", route, body);
    if (lane !== this.lane) {
      this.lane = lane;
      // The stored lane only saves rewriting changes.
      this.#save().catch(console.error);
    }
    return lane;
  }

  #save(): Promise<void> {
    const { space, holder, lane } = this;
    return space.context.storage.write([[keyOf(space, "seats", holder), { holder, lane }]]);
  }
}
