// A seat is the right to write in some lanes. Seats are stored, and an open page holds one, so a
// browser needs as many as it has had tabs open at once. A page takes its seat before it loads any
// document, and so knows all that was written in these lanes.

import { hash } from "../ledger/blake3.js";
import { toUtf8 } from "../ledger/bytes.js";
import type { User } from "../types.js";
import { localId, path, sleep, toHex } from "../util.js";
import { claim, isClaimed, lacksLocks, removeClaimed } from "./locks.js";
import { keyOf, mayWrite, type SpaceAccess } from "./space.js";

/** How long a page that is being reloaded may take to release its seat. */
const RELEASE_MS = 200;
/** Without locks, a tab that crashes keeps its seat. Beyond this number, the oldest is forgotten. */
const MAX_CLAIMED = 16;

/** What a change's actor is derived from, and what any tab needs to send the change. */
export interface Lane {
  id: string;
  pass?: string;
  /** Set in a stored lane that lasts only as long as this holder's lease. */
  holder?: string;
  /** The session's `lanes`, which differ for each node and user. */
  owner?: string;
  user?: User;
}

interface SeatRecord {
  id: string;
  holder: string;
  leased?: Lane;
  /** No page has had this seat yet. */
  isSpare?: boolean;
}

const seatKey = (space: SpaceAccess, ...id: string[]) => keyOf(space, "tabs", "seats", ...id);
const newRecord = (): SeatRecord => ({ id: localId(), holder: localId() });

async function listSeats(space: SpaceAccess): Promise<SeatRecord[]> {
  return (await space.context.storage.list<SeatRecord>(seatKey(space))).map(([, seat]) => seat);
}

/** Asks the node which lane a holder has now. */
export async function leaseLane(space: SpaceAccess, holder: string, lasting: boolean) {
  const { routes, session } = space.context;
  const route = path`/v1/spaces/${space.grant.id}/documents`;
  const body = lasting ? { holder, lasting } : { holder };
  const { lane: id, pass } = await routes.call<{ lane: string; pass?: string }>(
    "POST",
    route,
    body,
  );
  return (lasting ? { id, pass, owner: session().lanes } : { id, holder }) satisfies Lane;
}

/** Locks a seat until `left`, and returns its id. A used one is best, and then the spare. */
function lockSeat(space: SpaceAccess, seats: SeatRecord[], left: Promise<unknown>) {
  return new Promise<string>((resolve, reject) => {
    let isSeated = false;
    const request = (id: string) => {
      const hold = async () => {
        if (isSeated) return;
        isSeated = true;
        resolve(id);
        await left;
      };
      if (!isSeated) space.context.storage.lock(seatKey(space, id), hold).catch(reject);
    };
    for (const { id, isSpare } of seats) if (!isSpare) request(id);
    void sleep(seats.length && RELEASE_MS).then(() => {
      for (const { id, isSpare } of seats) if (isSpare) request(id);
      request(localId());
    });
  });
}

/** Like `lockSeat`, for a page without locks. */
async function claimSeat(space: SpaceAccess, seats: SeatRecord[], left: Promise<unknown>) {
  const { storage } = space.context;
  const fresh = newRecord();
  for (const { id } of [...seats, fresh]) {
    const release = await claim(storage, seatKey(space, id));
    if (!release) continue;
    left.then(release).catch(console.error);
    if (id !== fresh.id) return id;
  }
  for (const { id } of seats.slice(0, -MAX_CLAIMED)) {
    await removeClaimed(storage, seatKey(space, id));
  }
  return fresh.id;
}

export class Seat {
  #record: SeatRecord;
  /** Whether later pages may have this seat. */
  #isKept = true;
  #leasing?: Promise<string>;
  #spent?: string;

  private constructor(
    readonly space: SpaceAccess,
    record: SeatRecord,
  ) {
    this.#record = record;
  }

  /** Holds a seat until the client closes. */
  static async take(space: SpaceAccess): Promise<Seat> {
    const { storage, closed } = space.context;
    const seats = await listSeats(space);
    closed.throwIfAborted();
    const left = new Promise((resolve) => {
      closed.addEventListener("abort", resolve);
      if (lacksLocks()) addEventListener("pagehide", resolve);
    });
    const id = await (lacksLocks() ? claimSeat : lockSeat)(space, seats, left);
    const stored = await storage.get<SeatRecord>(seatKey(space, id));
    const seat = new Seat(space, { id, holder: localId(), ...stored, isSpare: false });
    if (!stored && seats.some((listed) => listed.id === id)) seat.#leave();
    if (!stored || stored.isSpare) await seat.#save();
    // The back button may bring this page back, when another has the seat.
    void left.then(() => seat.#leave());
    return seat;
  }

  get holder(): string {
    return this.#record.holder;
  }

  /** The lane that was leased last, if it is the present user's. */
  get lane(): string | undefined {
    const { leased } = this.#record;
    return leased?.owner === this.space.context.session().lanes ? leased?.id : undefined;
  }

  /**
   * Returns the first lane that passes a test: the leased one, or else one of the seat's free lanes.
   */
  findLane(isUsable: (lane: Lane) => boolean): Lane {
    const { lanes: owner, user } = this.space.context.session();
    const { id, holder, leased } = this.#record;
    if (leased && this.lane && isUsable(leased)) return { ...leased, user };
    for (let number = 0; ; number++) {
      const end = toHex(hash("aether 2027-01 free lane v1", toUtf8(id + number)).subarray(0, 8));
      const lane = owner ? { id: owner + end, owner, user } : { id: end, holder };
      if (isUsable(lane)) return lane;
    }
  }

  lock(work: () => Promise<void>): Promise<void> {
    return this.space.context.storage.lock(seatKey(this.space, this.#record.id), work);
  }

  /** Asks the node which lane this seat has now. */
  lease(): Promise<string> {
    return (this.#leasing ??= this.#lease().finally(() => (this.#leasing = undefined)));
  }

  /** Leases if that is possible. Otherwise the seat goes on with the lanes that it has. */
  async tryLease(): Promise<void> {
    if (mayWrite(this.space)) await this.lease().catch(() => {});
  }

  /** Asks for another lane, since a document can't go on in the leased one. */
  renew(): void {
    if (this.#spent === this.lane) return;
    this.#spent = this.lane;
    this.#record = { ...this.#record, holder: localId() };
    void this.tryLease();
  }

  /** Keeps later pages out of these lanes, since the storage lacks changes of theirs. */
  async abandon(): Promise<void> {
    this.#isKept = false;
    const key = seatKey(this.space, this.#record.id);
    await this.space.context.storage.write([[key, undefined]]).catch(() => {});
  }

  /** Leases a lane for a tab that is opened offline, unless there is one. */
  async keepSpare(): Promise<void> {
    const { space } = this;
    // Only a page with locks has a service worker, and so can be opened offline.
    if (!globalThis.location || lacksLocks() || !this.lane) return;
    if ((await listSeats(space)).some(({ isSpare }) => isSpare)) return;
    const spare = { ...newRecord(), isSpare: true };
    spare.leased = await leaseLane(space, spare.holder, true);
    await space.context.storage.write([[seatKey(space, spare.id), spare]]);
  }

  async #lease(): Promise<string> {
    const record = this.#record;
    const leased = await leaseLane(this.space, record.holder, true);
    if (record !== this.#record) return this.#lease();
    const isNew = JSON.stringify(leased) !== JSON.stringify(record.leased);
    record.leased = leased;
    if (isNew) void this.#save();
    return leased.id;
  }

  #leave(): void {
    this.#record = newRecord();
    this.#isKept = false;
  }

  /** A failure only makes the next page take new lanes. */
  async #save(): Promise<void> {
    const { storage } = this.space.context;
    const key = seatKey(this.space, this.#record.id);
    // A claimed seat may have been forgotten, and must not come back without its claim.
    if (lacksLocks() && !(await isClaimed(storage, key))) return;
    if (this.#isKept) await storage.write([[key, this.#record]]).catch(console.error);
  }
}
