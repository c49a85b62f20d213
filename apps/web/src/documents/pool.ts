// The documents that a page has in memory: those that the app has open, and a few closed ones while
// their unsent changes go to the node. Each has one replica, since all write in the same lanes.

import { type Live, when } from "../live.js";
import { MAX_PATIENCE_MS, MIN_PATIENCE_MS } from "../silence.js";
import { within } from "../util.js";
import type { Address } from "./address.js";
import { takeLeftovers } from "./leftovers.js";
import { Link } from "./link.js";
import { Replica } from "./replica.js";
import type { Seat } from "./seat.js";
import { listUnfinished, Store } from "./store.js";
import { type News, openTabs, type Share } from "./tabs.js";

/** How many closed documents are sent at a time. */
const MAX_SENDING = 4;
/** How long the tab that has a document open gets to send its changes. */
const QUIET_MS = 2000;
/** How long a first opening waits for a leased lane. */
const LEASE_MS = 2000;

export class Pool {
  /** Resolves when documents can be loaded. */
  readonly ready: Promise<void>;
  readonly #links = new Map<string, { link: Link; users: number }>();
  readonly #share: Share;
  #leased?: Promise<void>;
  #timer?: ReturnType<typeof setTimeout>;
  #isSweeping = false;

  constructor(
    readonly seat: Seat,
    readonly online: Live<boolean>,
  ) {
    const hear = (news: News) => {
      const link = this.#links.get(news.document)?.link;
      if (link) link.hear(news);
      else if (news.added?.length || news.isReplaced) this.#sweepIn(QUIET_MS);
    };
    this.#share = openTabs(seat.space, hear);
    this.ready = takeLeftovers(seat.space, this.#share, hear);
    online.subscribe(() => {
      this.#sweepIn(0);
      if (!online.get()) return;
      this.#leased = seat.tryLease();
      // Without a spare, a new tab takes a free lane.
      this.#leased.then(() => seat.keepSpare()).catch(() => {});
    });
    seat.space.context.closed.addEventListener("abort", () => {
      for (const { link } of this.#links.values()) link.close();
    });
  }

  /** Returns a document's link, which lasts until it is released. */
  acquire(address: Address, isNew = false): Link {
    let entry = this.#links.get(address.id);
    if (!entry) {
      const replica = new Replica(this.seat, new Store(this.seat.space, address, this.#share));
      entry = { link: new Link(replica, this.online, isNew), users: 0 };
      this.#links.set(address.id, entry);
    }
    entry.users++;
    return entry.link;
  }

  release(link: Link): void {
    const { replica } = link;
    const { id } = replica.store.address;
    // The document's next replica must find all of this one's edits.
    void replica.stored.then(() => {
      const entry = this.#links.get(id);
      if (!entry || --entry.users) return;
      const { unsent, error } = link.status.get();
      this.#links.delete(id);
      link.close();
      if (unsent && !error) this.#sweepIn(0);
    });
  }

  /** Waits for the node's content of a document that the browser doesn't have. */
  async catchUp(link: Link): Promise<void> {
    const { isConnecting } = this.seat.space.context.routes;
    await link.catchUp();
    if (isConnecting?.get()) {
      await when([isConnecting], () => !isConnecting.get());
      await link.catchUp();
    }
    if (this.#leased && link.status.get().isCurrent) await within(LEASE_MS, this.#leased);
  }

  /** Gives a healthy link a moment to bring a stored copy up to date. */
  async refresh(link: Link): Promise<void> {
    if (this.seat.space.context.routes.isSilent?.get()) return;
    await within(globalThis.document ? MIN_PATIENCE_MS : MAX_PATIENCE_MS, link.catchUp());
  }

  /** Waits until the edits of these documents, or of all, are stored. */
  async flush(ids = [...this.#links.keys()]): Promise<void> {
    for (const replica of ids.map((id) => this.#links.get(id)?.link.replica)) {
      await replica?.stored;
      if (replica?.storageError) throw replica.storageError;
    }
  }

  #sweepIn(milliseconds: number): void {
    clearTimeout(this.#timer);
    if (!this.online.get()) return;
    this.#timer = setTimeout(() => this.#sweep().catch(console.error), milliseconds);
  }

  /** Sends the changes of closed documents. */
  async #sweep(): Promise<void> {
    if (this.#isSweeping) return this.#sweepIn(QUIET_MS);
    this.#isSweeping = true;
    try {
      const queue = (await listUnfinished(this.seat.space)).values();
      const work = async () => {
        for (const address of queue) await this.#send(address).catch(console.error);
      };
      await Promise.all(Array.from({ length: MAX_SENDING }, work));
    } finally {
      this.#isSweeping = false;
    }
  }

  async #send(address: Address): Promise<void> {
    if (!this.online.get() || this.#links.has(address.id)) return;
    const link = this.acquire(address);
    try {
      await link.loaded;
      await link.until(({ unsent }) => !unsent);
    } finally {
      this.release(link);
    }
  }
}
