// Compares the kept writes with the node: forgets those that were replaced, and replays those that
// were lost, unless that might bring back a deleted key.
//
// Of two lost writes, the later one by the nodes' clocks wins, whichever browser returns first. A
// write is listed in `node.lost` instead of being replayed in these cases:
//
// - The node lacks the key, so the write may have been deleted before the restore.
// - Another node of the space is away, and may have the write or its replacement. The write is
//   judged again when a peer brings it, or all nodes have connected.
// - The browser now has another user, or the user may not write. The write is judged again when its
//   author can write.
// - The write was revoked, its first answer was lost, the space was compacted since, or there is no
//   room for the write.

import { live, type Live } from "../live.js";
import { INVALID, mapPath, type Outbox } from "../outbox.js";
import type { ClientContext } from "../session.js";
import type { NodeError } from "../types.js";
import { coalesce, path } from "../util.js";
import { fatesOf, inBatches, replay, revivalsIn, writeAnew, type Batch } from "./replay.js";
import { digestOf, type KeptWrite } from "./store.js";

/** The pauses between reviews while writes are missing, which a peer may bring. */
const MIN_PAUSE_MS = 1000;
const MAX_PAUSE_MS = 15_000;
/** More rows than this are read as one list. */
const MAX_LOOKUPS = 100;

export class Review {
  readonly #held = live<KeptWrite[]>([]);
  /** The writes that the node lacks, and that weren't sent again. */
  readonly held: Live<KeptWrite[]> = this.#held[0];
  /** The receipts, by row, of the writes that need only their user's consent to be replayed. */
  readonly #revivals = new Map<string, string>();
  #isDue = true;
  #pause = MIN_PAUSE_MS;
  #timer?: ReturnType<typeof setTimeout>;

  constructor(
    readonly context: ClientContext,
    readonly outbox: Outbox,
  ) {
    outbox.kept.sightings.subscribe(this.#run);
    outbox.news.subscribe(() => outbox.news.get()[0] === "set aside" && this.#ask());
    context.closed.addEventListener("abort", () => clearTimeout(this.#timer));
    context.routes.online.watch((isOnline) => {
      this.#pause = MIN_PAUSE_MS;
      if (isOnline) this.#ask();
    });
  }

  /**
   * Ends the holding of a write, unless it has been settled. Without `check`, the write is
   * forgotten. Otherwise it is restored, unless `check` throws for its content.
   */
  async release(write: KeptWrite, check?: (content: unknown) => void): Promise<void> {
    const { kept } = this.outbox;
    const row = kept.rowOf(write);
    await this.context.storage.lock(kept.prefix, async () => {
      const now = await kept.get(row);
      if (now?.isLost && now.receipt === write.receipt && !this.#unsent().has(row)) {
        const content = await kept.content(write);
        check?.(content);
        const isReplayed = check && (await this.#revive(now));
        if (check && !isReplayed) await writeAnew(this.outbox, write, content);
        if (!isReplayed) await kept.forget([write]);
      }
      this.#held[1](this.held.get().filter((other) => kept.rowOf(other) !== row));
    });
  }

  #isRevival(write: KeptWrite): boolean {
    return this.#revivals.get(this.outbox.kept.rowOf(write)) === write.receipt;
  }

  /** Replays a write as of its first time, so that a later one wins. Returns whether it could. */
  async #revive(write: KeptWrite): Promise<boolean> {
    if (!this.#isRevival(write) || !this.context.routes.online.get()) return false;
    await this.#replay([write]);
    const { kept } = this.outbox;
    return !(await kept.get(kept.rowOf(write)))?.isLost;
  }

  #replay(batch: Batch): Promise<void> {
    const { kept } = this.outbox;
    return replay(this.context, kept, batch).catch((error: NodeError) => {
      if (![...INVALID, 507].includes(error.status)) throw error;
      return kept.update(batch, { isDoubtful: true });
    });
  }

  #ask(): void {
    this.#isDue = true;
    void this.#run();
  }

  #askLater(): void {
    clearTimeout(this.#timer);
    if (!this.context.closed.aborted) this.#timer = setTimeout(() => this.#ask(), this.#pause);
    this.#pause = Math.min(2 * this.#pause, MAX_PAUSE_MS);
  }

  readonly #run = coalesce(async () => {
    const { storage, routes, session } = this.context;
    const { kept } = this.outbox;
    const review = async () => {
      const differing = await this.#differing();
      const undecided = await this.#forgetReplaced(differing);
      if (!this.#isDue || !routes.online.get() || !session().user) return;
      this.#isDue = false;
      const stored = await this.#findLosses();
      await this.#forgetReplaced(
        undecided.flatMap(({ write, run }) => {
          const now = stored.get(kept.rowOf(write));
          return now?.receipt === write.receipt ? [{ write: now, run }] : [];
        }),
      );
    };
    await storage.lock(kept.prefix, review).catch(() => this.#askLater());
  });

  /** Returns the writes whose keys were seen with another value. */
  async #differing(): Promise<Sighting[]> {
    const { kept } = this.outbox;
    const seen = new Map(kept.seen);
    kept.seen.clear();
    const lookUp = () => Promise.all([...seen.keys()].map((row) => kept.get(row)));
    const writes = await (seen.size > MAX_LOOKUPS ? kept.list() : lookUp());
    return writes.flatMap((write) => {
      const found = write && seen.get(kept.rowOf(write));
      const differs = found && digestOf(write, found.value) !== write.digest;
      return differs ? [{ write, run: found.run }] : [];
    });
  }

  /** Returns the sightings that a loss would also explain. */
  async #forgetReplaced(sightings: Sighting[]): Promise<Sighting[]> {
    const { kept } = this.outbox;
    for (const { write } of sightings.filter(({ write, run }) => write.run === run)) {
      // What was seen may be older than the write.
      const isReplaced = await this.#isReplaced(write).catch(() => undefined);
      if (isReplaced) await kept.forget([write]);
      else if (isReplaced === undefined) await kept.update([write], { isDoubtful: true });
    }
    return sightings.filter(({ write, run }) => write.run !== run);
  }

  async #isReplaced(write: KeptWrite): Promise<boolean | undefined> {
    const { routes, session } = this.context;
    const reading = routes.call("GET", mapPath(write) + path`/${write.key}`);
    const value = await reading.catch((error: NodeError) => {
      if (error.status !== 404) throw error;
    });
    return session().run === write.run ? digestOf(write, value) !== write.digest : undefined;
  }

  /** Returns the rows of the keys that have a later write in the outbox. */
  #unsent(): Set<string> {
    return new Set([...this.outbox.writes.values()].map((write) => this.outbox.kept.rowOf(write)));
  }

  /** Settles the writes from earlier runs of the node, and returns all that are left, by row. */
  async #findLosses(): Promise<Map<string, KeptWrite>> {
    const { kept } = this.outbox;
    const { grants, run } = this.context.session();
    const spaces = new Set(grants.map(({ id }) => id));
    const unsent = this.#unsent();
    const isOpen = (write: KeptWrite) =>
      write.run !== run &&
      (write.isUnsent || spaces.has(write.space)) &&
      !unsent.has(kept.rowOf(write));
    const open = (await kept.list()).filter(isOpen);
    for (const space of new Set(open.map(({ space }) => space))) {
      const writes = open.filter((write) => write.space === space);
      const setAside = writes.filter(({ isUnsent }) => isUnsent);
      const acknowledged = writes.filter(({ isUnsent }) => !isUnsent);
      // What fails stays open, and holds up no other space.
      await this.#resume(space, setAside).catch(() => {});
      await this.#settle(space, acknowledged).catch(() => {});
    }
    const left = open.length ? await kept.list() : [];
    this.#held[1](left.filter((write) => write.isLost && isOpen(write)));
    if (left.some(isOpen)) this.#askLater();
    return new Map(left.map((write) => [kept.rowOf(write), write]));
  }

  /** Returns writes to the outbox if their space is back, unless they may have arrived before. */
  async #resume(space: string, writes: KeptWrite[]): Promise<void> {
    if (!this.context.session().spaces?.[space]) return;
    const { kept } = this.outbox;
    const safe = writes.filter(({ isDoubtful }) => !isDoubtful);
    const contents = await Promise.all(safe.map((write) => kept.content(write)));
    // The page may have written the key meanwhile.
    const unsent = this.#unsent();
    const resume = async (write: KeptWrite, at: number) => {
      if (write.digest && contents[at] === undefined) return;
      if (!unsent.has(kept.rowOf(write))) await writeAnew(this.outbox, write, contents[at]);
      await kept.forget([write]);
    };
    await Promise.all(safe.map(resume));
  }

  async #settle(space: string, writes: KeptWrite[]): Promise<void> {
    const { context } = this;
    const { kept } = this.outbox;
    const { run, lanes } = context.session();
    const fates = await fatesOf(context, space, writes);
    const isStored = ({ receipt }: KeptWrite) => fates.get(receipt) === "stored";
    const newlyLost = writes.filter((write) => !isStored(write) && !write.isLost);
    await kept.update(writes.filter(isStored), { run, isLost: false });
    await kept.update(newlyLost, { isLost: true });
    const isSafe = ({ receipt, owner, isDoubtful }: KeptWrite) =>
      fates.get(receipt) === "lost" && owner === lanes && !isDoubtful;
    const isDue = (write: KeptWrite) => isSafe(write) && !this.#isRevival(write);
    for (const batch of inBatches(writes.filter(isDue))) {
      const revivals = await revivalsIn(context, batch);
      for (const write of revivals) this.#revivals.set(kept.rowOf(write), write.receipt);
      for (const rest of inBatches(batch.filter(isDue))) await this.#replay(rest);
    }
  }
}

/** A write whose key had another value in a run of the node. */
interface Sighting {
  write: KeptWrite;
  run: string;
}
